"""Validates and stores the posts on jobs: shares, comments and copies. A post is on disk before the response is sent. A
caller's `space` is its tenant's id, and `gate` is the node's `Authenticator`."""

from __future__ import annotations

from collections.abc import Collection

from quorate.access.caller import Caller
from quorate.crypto.digests import value_digest
from quorate.crypto.signing import verify
from quorate.errors import AboveCap, InvalidField
from quorate.model.units import CLOCK_SKEW_MS_MAX, DIGEST_BYTES, Digest, JobId, NodeId
from quorate.model.users.job_posts import COLLEAGUES_MAX, POST_DOMAIN, POSTS_MAX, JobPost, JobThread, SignedPost
from quorate.node.access.grants import GrantBook
from quorate.node.access.tenant_registry import Registry
from quorate.node.loop.rows import pack, unpack
from quorate.node.node import Node
from quorate.node.roles.requester.job_handler import JobHandler

_POST, _THREAD = "job_post", "job_thread"


class PostBook:
    def __init__(self, node: Node, registry: Registry, grants: GrantBook, jobs: JobHandler) -> None:
        self._node = node
        self._registry = registry
        self._grants = grants
        self._rows = node.expiry_index.rows
        self.jobs = jobs

    def thread(self, caller: Caller, job: bytes) -> JobThread:
        posts = tuple(self._load_visible_posts(job).values())
        return JobThread(posts, tuple(sorted(self._people(caller))[:COLLEAGUES_MAX]))

    async def add(self, caller: Caller, signed: SignedPost) -> None:
        post, key = signed.post, value_digest(signed.post)
        if (post.network, post.author) != (self._node.network, self._grants.account_of(signed.bundle)):
            raise InvalidField(
                "the post (a comment, share or copy of a job) names another network, or an author other than its "
                "signer",
                field="post",
                fix="sign the post with your own key",
            )
        verify(post.author, signed.bundle, POST_DOMAIN, post.network, key, signed.signature)
        if self._rows.load(_POST, key) is None:
            self._validate_post(caller, post)
            self._rows.put(_POST, key, pack(signed))
            for job in post.jobs:
                self._rows.put(_THREAD, job, b"".join([*self._load_visible_posts(job), key]))
            expiry = self._node.expiry_index
            expiry.use([(_POST, key), *((_THREAD, job) for job in post.jobs)], expiry.usual_days)
        await self._registry.saved()

    def _validate_post(self, caller: Caller, post: JobPost) -> None:
        senders = [self.jobs.state(JobId(Digest(job))).job.signer for job in post.jobs]
        if post.kind == "share":
            fits = post.subject in self._people(caller) and self._is_granted(post)
            limit = "a person of your tenant, to whom you have granted the result"
        elif post.kind == "copy":
            fits = post.subject != post.job and senders[-1] == post.author and not post.content
            limit = "another job that you submitted"
        else:
            fits, limit = post.subject == post.job, "the job"
        if not fits:
            raise InvalidField(
                f"the subject of this {post.kind} is not valid: a post on a job names the wrong recipient or job",
                field="subject",
                limit=limit,
                fix="set the subject to what the limit describes",
            )
        if abs(post.time_ms - self._registry.now_ms()) > CLOCK_SKEW_MS_MAX:
            raise InvalidField(
                "the timestamp of this comment, share or copy of a job is too far from the node's clock",
                field="time_ms",
                fix="set your clock",
            )
        for job, sender in zip(post.jobs, senders, strict=True):
            # Reserve a quarter of the posts for the job's submitter, so that colleagues cannot block its shares.
            posts_max = POSTS_MAX if post.author == sender else POSTS_MAX * 3 // 4
            if len(self._load_visible_posts(job)) >= posts_max:
                limit = f"{posts_max} shares, comments and copies"
                raise AboveCap(
                    "this job has too many shares, comments and copies to add another",
                    field="posts",
                    limit=limit,
                    fix="continue the discussion on a newer job",
                )

    def _load_visible_posts(self, job: bytes) -> dict[bytes, SignedPost]:
        """Return the job's posts by digest, without shares whose grant has ended."""
        index = self._rows.load(_THREAD, job) or b""
        keys = (index[start : start + DIGEST_BYTES] for start in range(0, len(index), DIGEST_BYTES))
        posts = {key: unpack(row, SignedPost) for key in keys if (row := self._rows.load(_POST, key))}
        return {key: one for key, one in posts.items() if one.post.kind != "share" or self._is_granted(one.post)}

    def _people(self, caller: Caller) -> Collection[NodeId]:
        tenant = self._registry.gate.tenants.get(caller.space)
        return tenant.people.keys() if tenant else ()

    def _is_granted(self, post: JobPost) -> bool:
        grant = self._grants.standing(post.nonce)
        wanted = ("result", post.job, post.author, post.subject)
        return grant is not None and (grant.kind, grant.object, grant.owner, grant.to) == wanted
