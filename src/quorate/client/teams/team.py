"""Shares a job with a colleague, comments on it, and runs a changed copy: `client.team` (docs/adr/access.md)."""

from __future__ import annotations

import contextlib
from collections.abc import Callable
from dataclasses import replace
from typing import TYPE_CHECKING, Protocol

import msgspec

from quorate import errors
from quorate.api import endpoints
from quorate.api.endpoints import job_posts
from quorate.client import wall_clock
from quorate.client.blocking_methods import Blocking, blocking
from quorate.client.keys.job_keys import grant_info
from quorate.client.recovery.key_check import require_keys_of
from quorate.client.transport.response_checks import require_job
from quorate.crypto.digests import blob_digest, body_digest, digest, value_digest
from quorate.crypto.sealing import open_chunks, seal_chunks
from quorate.crypto.signing import verify
from quorate.crypto.vault import grant_key
from quorate.crypto.wrapping import unwrap, wrap
from quorate.model.job import Job, JobCore
from quorate.model.serialization.codec import decode
from quorate.model.units import DIGEST_BYTES, Digest, JobId, Millis, NodeId
from quorate.model.users.grant import GRANT_DAYS, GrantView, account_of, did_of
from quorate.model.users.job_posts import COMMENT_CHARACTERS_MAX, POST_DOMAIN, JobPost, JobThread, PostKind, SignedPost
from quorate.privacy.sealed_programs import open_modules
from quorate.privacy.tier import JobKeys
from quorate.privacy.tiers import tier_of

if TYPE_CHECKING:
    from quorate.client.draft import Draft
    from quorate.client.grants import GrantsClient
    from quorate.client.keys.sealing import Parties
    from quorate.client.submission.submitter import ClientParts
    from quorate.client.teams.job_copies import OriginalJob
    from quorate.model.responses.views import JobView


class PostView(msgspec.Struct, frozen=True):
    """A share, comment or copy record whose signature this client has verified.

    `subject` is the recipient of a share, or the id of the copy of `job`. `text` is None for a comment that the user's
    keys cannot decrypt. A share ends when its `grant` ends.
    """

    kind: PostKind
    author: str
    time_ms: int
    job: str
    subject: str = ""
    text: str | None = ""
    grant: str = ""


class ThreadView(msgspec.Struct, frozen=True):
    """The verified posts about a job.

    `unproven` counts the posts that were left out because they lack a valid signature for this job. `colleagues` lists
    the tenant's other people as the node reports them, unverified.
    """

    posts: tuple[PostView, ...]
    unproven: int
    colleagues: tuple[str, ...]


class JobSender(Protocol):
    """The part of `Client` that `TeamClient` uses."""

    parties: Parties
    proposer: ClientParts

    @property
    def grants(self) -> GrantsClient: ...
    async def submit(self, draft: Draft, key: str = "") -> str: ...
    async def status(self, job: str) -> JobView: ...


class TeamClient:
    """Shares, discusses and copies jobs within a tenant. It is available as `client.team`."""

    def __init__(self, client: JobSender) -> None:
        self._client = client
        self._api = client.proposer.courier
        self._identity = client.proposer.draw_verifier.identity
        self._keys = client.proposer.submitter.keys
        self._draw = client.proposer.draw

    async def share(self, job: str, to: str, *, days: int = GRANT_DAYS) -> GrantView:
        """Let a person of your tenant read all of a job: its script, files, variables, data sets, result and comments.

        Args:
            job: The id of the job in hexadecimal, or a unique prefix of it.
            to: The person's address, from their `grants.address()`.
            days: How long they have access, in days. Default: 7.

        Raises:
            NotAllowed: The person does not belong to your tenant.
        """
        recipient = account_of(to)
        job_id = await self._id(job)
        if recipient not in (await self._posts(job_id)).colleagues:
            fix = "share only the result, with quorate grant add"
            raise errors.NotAllowed("this person does not belong to your tenant", field="to", fix=fix)
        grant = await self._client.grants.add(job_id.hex(), to, days=days)
        content = b""
        try:
            if keys := await self._keys.unless_public(job_id):
                public = await self._client.grants.key_of(recipient)
                content = wrap(public, keys.input_secret, _share_info(keys.job, recipient, public))
            await self._post("share", job_id, recipient, content, bytes.fromhex(grant.id))
        except errors.QuorateError:
            await self._client.grants.remove(grant.id)
            raise
        return grant

    async def comment(self, job: str, text: str) -> None:
        """Add a comment to a job. If the job is encrypted, only those who can decrypt its result can read the comment.

        Args:
            job: The id of the job in hexadecimal, or a unique prefix of it.
            text: The comment.
        """
        if not text.strip() or len(text) > COMMENT_CHARACTERS_MAX:
            message, fix = (
                ("the comment is too long", "split it into several comments")
                if text.strip()
                else ("the comment is empty", "write something")
            )
            raise errors.InvalidField(message, field="comment", limit=f"{COMMENT_CHARACTERS_MAX:,} characters", fix=fix)
        job_id = await self._id(job)
        nonce = self._draw(DIGEST_BYTES)
        content = text.encode(errors="replace")
        if keys := await self._keys.unless_public(job_id):
            content = seal_chunks(_comment_key(keys, self._identity.node_id, nonce), content, job_id)
        await self._post("comment", job_id, job_id, content, nonce)

    async def thread(self, job: str) -> ThreadView:
        """Return the history of a job's sharing, comments and copies, oldest first.

        Args:
            job: The id of the job in hexadecimal, or a unique prefix of it.
        """
        job_id = await self._id(job)
        found = await self._posts(job_id)
        proven = [one.post for one in found.posts if await self._is_proven(one, job_id)]
        try:
            keys = await self._keys.unless_public(job_id) if proven else None
            is_readable = True
        except errors.MissingKey:
            keys = None
            is_readable = False
        views = tuple(_view(post, keys, is_readable=is_readable) for post in dict.fromkeys(proven))
        others = tuple(did_of(one) for one in found.colleagues if one != self._identity.node_id)
        return ThreadView(views, len(found.posts) - len(proven), others)

    async def original(self, job: str) -> OriginalJob:
        """Download and decrypt one of your jobs, or one that was shared with you, including its input.

        `quorate.client.teams.job_copies.copy_of` turns it into a modified draft for `submit_copy`.

        Args:
            job: The id of the job in hexadecimal, or a unique prefix of it.
        """
        from quorate.client.teams.job_copies import require_copyable

        return await self.open_job(job, require_copyable)

    async def open_job(self, job: str, require_fit: Callable[[JobCore], None]) -> OriginalJob:
        """Return a job with its input. For internal use. `require_fit` may reject it before any large download."""
        from quorate.client.teams.job_copies import OriginalJob

        job_id = await self._id(job)
        body = (await self._api.ask(endpoints.job_secrets, endpoints.JobName(job_id.hex()))).body
        require_job(body_digest("job", body).hex(), job_id.hex())
        value = decode(body, Job)
        require_fit(value.core)
        tier = tier_of(value.core)
        keys = await self._input_keys(job_id, await self._posts(job_id)) if tier.wraps_keys else None
        plain = tier.owner.input_in(value, keys, await self._blob(value.input_digest))
        blobs = [await self._blob(one) for one in value.core.module_blobs]
        modules = [one.code for one in open_modules(value, keys.secret if keys else None, blobs)]
        return OriginalJob(job_id.hex(), value.core, plain, tuple(modules), keys)

    async def submit_copy(self, original: str, draft: Draft, key: str = "") -> str:
        """Submit a draft as your own job, with a signed record that it is a copy of another job.

        Args:
            original: The id of the job that was copied.
            draft: The copy.
            key: An idempotency key, as for `Client.submit`.

        Returns:
            The id of the new job.
        """
        view = await self._client.status(original)
        job = await self._client.submit(replace(draft, listed_name=draft.listed_name or view.name), key)
        first = _job_id(view.job)
        copy = _job_id(job)
        try:
            if not any(one.post.jobs == (first, copy) for one in (await self._posts(copy)).posts):
                await self._post("copy", first, copy, b"", self._draw(DIGEST_BYTES))
        except errors.QuorateError as error:
            error.message = f"job {job[:12]} was submitted, but not recorded as a copy: {error.message}"
            raise
        return job

    async def _input_keys(self, job: JobId, thread: JobThread) -> JobKeys:
        """Return the keys that decrypt the job's input, from the user's vault or from a share.

        The job contains a commitment to its input key, so a forged key is useless.
        """
        with contextlib.suppress(errors.MissingKey):
            keys = await self._keys.of(job)
            own = grant_key(self._identity)
            me = self._identity.node_id
            if keys.input_secret:
                return keys
            for post in (one.post for one in thread.posts if (one.post.kind, one.post.subject) == ("share", me)):
                if post.author == keys.job.core.requester:
                    return keys._replace(input_secret=unwrap(own, post.content, _share_info(keys.job, me, own.public)))
        fix = f"ask its sender to run: quorate team share {job.hex()[:12]} --to {did_of(self._identity.node_id)}"
        raise errors.MissingKey("this job is not shared with you", field="job", fix=fix)

    async def _is_proven(self, signed: SignedPost, job: JobId) -> bool:
        post = signed.post
        network = self._client.parties.network
        try:
            await require_keys_of(self._api, network, post.author, signed.bundle)
            verify(post.author, signed.bundle, POST_DOMAIN, network, value_digest(post), signed.signature)
        except errors.PeerError:
            return False
        return job in post.jobs

    async def _post(self, kind: PostKind, job: JobId, subject: bytes, content: bytes, nonce: bytes) -> None:
        network, author, _ = self._client.parties
        post = JobPost(network, Digest(job), author, kind, subject, content, Millis(wall_clock.now_ms()), nonce)
        signature = self._identity.sign(POST_DOMAIN, network, value_digest(post))
        await self._api.ask(job_posts.add_post, SignedPost(post, self._identity.bundle, signature))

    async def _blob(self, named: Digest) -> bytes:
        if blob_digest(content := await self._api.get(named)) != named:
            raise errors.BadCommitment(
                "the node responded with data that does not match its digest",
                field="job",
                fix="report this to the operator of your node, which is faulty or dishonest",
            )
        return content

    async def _posts(self, job: JobId) -> JobThread:
        return await self._api.ask(job_posts.job_thread, endpoints.JobName(job.hex()))

    async def _id(self, job: str) -> JobId:
        view = await self._client.status(job)
        if not view.kind:
            message = "the job or its node is from an earlier release"
            fix = "upgrade the node, or run the job again"
            raise errors.PolicyRefused(message, field="job", fix=fix)
        return _job_id(view.job)


def _job_id(job: str) -> JobId:
    return JobId(endpoints.digest_named(job, "job"))


def _share_info(job: Job, recipient: NodeId, public: bytes) -> bytes:
    return digest("shared input", grant_info(job, recipient, public))


def _comment_key(keys: JobKeys, author: NodeId, nonce: bytes) -> bytes:
    """Derive a comment's key from the seed of the job's result key, because providers know the job's other secrets.

    The key depends on the author, so nobody can sign another person's encrypted comment as their own.
    """
    return digest("job comment key", keys.result_seed, author, nonce)


def _view(post: JobPost, keys: JobKeys | None, *, is_readable: bool) -> PostView:
    head = (post.kind, did_of(post.author), post.time_ms, post.job.hex())
    if post.kind == "share":
        return PostView(*head, did_of(post.subject), grant=post.nonce.hex())
    if post.kind == "copy":
        return PostView(*head, post.subject.hex())
    content = post.content
    try:
        if keys:
            content = open_chunks(_comment_key(keys, post.author, post.nonce), content, post.job)
    except errors.PeerError:
        is_readable = False
    return PostView(*head, text=content.decode(errors="replace") if is_readable else None)


class BlockingTeam(Blocking[TeamClient]):
    """`TeamClient` without asyncio."""

    share = blocking(TeamClient.share)
    comment = blocking(TeamClient.comment)
    thread = blocking(TeamClient.thread)
    original = blocking(TeamClient.original)
    submit_copy = blocking(TeamClient.submit_copy)
