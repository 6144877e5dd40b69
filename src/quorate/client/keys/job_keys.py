"""Finds a private job's keys in memory, an old key file, a vault or a grant (docs/spec/keys.md)."""

from __future__ import annotations

import contextlib
from collections.abc import Iterable

from cachetools import FIFOCache

from quorate.api import endpoints
from quorate.client.keys.keyring import Keyring
from quorate.client.transport.api_client import ApiClient
from quorate.crypto.digests import KEY_BYTES, body_digest, remembered_digest
from quorate.crypto.sealing import check_out_key
from quorate.crypto.signing import Identity
from quorate.crypto.vault import grant_key
from quorate.crypto.wrapping import SealKey, WrapInfo, seal_key_digest, unwrap, wrap, wrap_info
from quorate.errors import BadCommitment, BadSeal, MissingKey, UnknownJob
from quorate.model.job import Job
from quorate.model.serialization.codec import decode
from quorate.model.shares.mpc_owners import has_owners
from quorate.model.submission import JobSecrets
from quorate.model.units import Digest, JobId, NodeId
from quorate.model.users.grant import GRANTEE_DOMAIN, Grantee
from quorate.privacy.tier import JobKeys
from quorate.verify.methods import method_of

RECENT_MAX = 4_096  # the most jobs in each of the finder's caches


class KeyFinder:
    """Finds the keys of jobs. It caches those of this client's newest jobs, to save a request to the node."""

    def __init__(self, identity: Identity, keyring: Keyring, api: ApiClient) -> None:
        self._identity = identity
        self.keyring = keyring
        self._api = api
        self._recent: FIFOCache[JobId, JobKeys | None] = FIFOCache(RECENT_MAX)
        self._proved: FIFOCache[JobId, None] = FIFOCache(RECENT_MAX)

    def remember(self, fresh: Iterable[tuple[JobId, JobKeys | None]]) -> None:
        """Cache the keys of jobs that were just submitted. Do not pass a job that demands a proof (`is_proved`)."""
        self._recent.update(fresh)

    async def of(self, job: JobId) -> JobKeys:
        """Return the keys of a private job. Raises MissingKey for a public one."""
        if (keys := await self.unless_public(job)) is None:
            raise MissingKey("a public job has no keys, because its input and result are not encrypted", field="job")
        return keys

    async def unless_public(self, job: JobId) -> JobKeys | None:
        """Return the keys of a job, or None if it is public. Raises MissingKey, or WrongKey for a damaged file.

        The job's own bytes decide whether it is public. Otherwise a node could pass off any plaintext as its result.
        """
        if job in self._recent:
            return self._recent[job]
        if known := self.keyring.old_keys(job):
            return known
        secrets = await self._api.ask(endpoints.job_secrets, endpoints.JobName(job.hex()))
        if JobId(body_digest("job", secrets.body)) != job:
            raise BadCommitment(
                "the node responded with a different job than the one requested",
                field="job",
                fix="report this to the operator of your node, which is faulty or dishonest",
            )
        if not (value := decode(secrets.body, Job)).private:
            if method_of(value.core.proof).is_proved:
                self._proved[job] = None
            return None
        found = self._own(job, secrets) or self._granted(secrets)
        if found is None:
            fix = "copy the vault that sealed it, select its pseudonym with --as, or ask its owner for a grant"
            raise MissingKey(
                f"there is no key for job {job.hex()[:16]} under {self.keyring.folder}", field="key", fix=fix
            )
        return found

    def is_proved(self, job: JobId) -> bool:
        """Return whether the job demands a proof of its run. Call this right after `unless_public` has read the job.
        The node is not asked, because it could report a weaker method to bypass the check."""
        return job in self._proved

    async def can_wrap(self, job: JobId) -> bool:
        """Return whether this client can, by itself, wrap (encrypt) the job's input key for the drawn members.

        Secret shares are wrapped only on the machine that created them, as only it can detect a second draw, which
        could give a member two shares. A job with several data owners needs the keys of all, and not only its
        proposer's.
        """
        try:
            keys = await self.of(job)
            if keys.job.parts:
                self.keyring.plan(job)
        except (MissingKey, UnknownJob):  # UnknownJob: a grant covers only the job's status
            return False
        return bool(keys.input_secret) and not has_owners(keys.job.core)

    def _own(self, job: JobId, secrets: JobSecrets) -> JobKeys | None:
        nonce = decode(secrets.body, Job).core.nonce
        for vault in self.keyring.vaults():
            with contextlib.suppress(BadSeal):
                return JobKeys.of_owner(secrets.body, vault.recall(job, secrets.kept), vault.seeds(nonce).result)
        return None

    def _granted(self, secrets: JobSecrets) -> JobKeys | None:
        if not secrets.granted:
            return None
        job = decode(secrets.body, Job)
        key = grant_key(self._identity)
        for sealed in secrets.granted:
            with contextlib.suppress(BadSeal):
                both = unwrap(key, sealed, grant_info(job, self._identity.node_id, key.public))
                seed = both[:KEY_BYTES]
                out_key = both[KEY_BYTES:]
                check_out_key(out_key, Digest(job.out_key_commitment))
                if len(out_key) == KEY_BYTES and SealKey(seed).public == job.core.result_key:
                    return JobKeys(secrets.body, b"", seed, out_key)
        return None


def grantee_of(identity: Identity, network: Digest) -> Grantee:
    public = grant_key(identity).public
    return Grantee(identity.bundle, public, identity.sign(GRANTEE_DOMAIN, network, seal_key_digest(public)))


def wrapped_for(keys: JobKeys, recipient: NodeId, public: bytes) -> bytes:
    """Wrap the keys that decrypt and verify a job's result and log, for a grant. They do not decrypt the input."""
    return wrap(public, keys.result_seed + keys.out_key, grant_info(keys.job, recipient, public))


def grant_info(job: Job, recipient: NodeId, public: bytes) -> bytes:
    named = remembered_digest(job)
    return wrap_info(
        WrapInfo(
            network=job.core.network,
            job=named,
            agreement=named,
            sender=job.core.requester,
            recipient=recipient,
            key=seal_key_digest(public),
            role="grant",
        )
    )
