"""Decides which peer may download which blob from a requester's node. Knowing a digest does not grant access."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Mapping
from functools import partial

from quorate.execute.kinds import blobs_of, kind_of
from quorate.jobs.requester.state import JobState
from quorate.model.units import Digest, NodeId
from quorate.node.loop.loop_turn import Turn
from quorate.node.retention.expiry_index import ExpiryIndex


class BlobAccess:
    """Lets a job's providers fetch its blobs while it is open, and anybody the programs and states of contracts."""

    def __init__(self, live: Mapping[bytes, JobState], expiry_index: ExpiryIndex, began_ms: int) -> None:
        self._began_ms = began_ms
        self._live = live
        self._expiry_index = expiry_index
        self._needs: dict[bytes, set[Digest]] = {}
        self._jobs = defaultdict[Digest, set[bytes]](set)
        self.locks: set[Digest] = set()
        """The digests of open jobs' programs that are lock files, which list wheels."""

    def allows(self, peer: NodeId, digest: Digest) -> bool:
        return any(self.jobs_needing(peer, digest)) or self._expiry_index.is_held(digest)

    def jobs_needing(self, peer: NodeId, digest: Digest) -> Iterator[bytes]:
        states = (self._live.get(job) for job in self._jobs.get(digest, ()))
        return (state.job_id for state in states if state and self._may_work(state, peer))

    def _may_work(self, state: JobState, peer: NodeId) -> bool:
        """Return whether `peer` works on the job. After a restart its draw may be lost, so accept all candidates."""
        if state.roster and state.submitted_ms < self._began_ms:
            return any(entry.provider == peer for entry in state.roster.entries)
        return any(slot.member == peer for one in state.rounds for slot in one.slots)

    def changed(self, state: JobState, turn: Turn) -> None:
        job = state.job_id
        if state.stage == "done":
            turn.after.append(partial(self._forget, job))
        elif state.roster and job not in self._needs:
            value = state.value
            self._needs[job] = {*(digest for _, digest in blobs_of(value)), *(use.digest for use in value.core.data)}
            for digest in self._needs[job]:
                self._jobs[digest].add(job)
            if kind_of(value.core.program).has_wheels:
                self.locks.add(value.core.program.digest)
            turn.undoing.append(partial(self._forget, job))

    def _forget(self, job: bytes) -> None:
        for digest in self._needs.pop(job, ()):
            self._jobs[digest].remove(job)
            if not self._jobs[digest]:
                del self._jobs[digest]
                self.locks.discard(digest)
