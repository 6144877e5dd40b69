"""Finds the jobs of a requester's node, old ones too. It reads only those that the caller takes."""

from __future__ import annotations

import heapq
from collections.abc import Iterator
from itertools import takewhile

from quorate.jobs.requester.state import JobEvent, JobState
from quorate.model.effects import Effect
from quorate.model.units import NodeId
from quorate.node.host import Machines
from quorate.node.retention.calendar import Thing
from quorate.node.rows import beginnings, unpack
from quorate.ports import Store

_LISTED = "listed_job"
_SHORT_BYTES = 8
"""How much of the requester's id and of the job's id a listing has. Each job keeps its listing for a year."""
_BACKWARDS = bytes(reversed(range(256)))
"""Translates keys so that the store, which reads upwards, finds the largest first."""


def listing(state: JobState) -> tuple[Thing]:
    """The row that lists a job under its requester, by the time of its submission."""
    return ((_LISTED, state.job.signer[:_SHORT_BYTES] + _place(state)),)


def _place(state: JobState) -> bytes:
    return (state.submitted_ms.to_bytes(6) + state.job_id[:_SHORT_BYTES]).translate(_BACKWARDS)


class JobHistory:
    def __init__(self, jobs: Machines[JobState, JobEvent, Effect], store: Store) -> None:
        self._jobs = jobs
        self._store = store

    def get(self, job: bytes) -> JobState | None:
        state = self._jobs.get(job)
        remains = self._jobs.old.get(job) if state is None else None
        return unpack(remains.data, JobState) if remains else state

    def beginning(self, text: str) -> Iterator[JobState]:
        """The jobs whose ids begin with these hexadecimal digits."""
        return filter(None, map(self.get, self._jobs.keys_beginning(text)))

    def newest(self, requester: NodeId | None = None) -> Iterator[JobState]:
        """The jobs of one requester, or of all, newest first."""
        accounts = [requester[:_SHORT_BYTES]] if requester else beginnings(self._store, _LISTED, _SHORT_BYTES)
        for place in heapq.merge(*map(self._places, accounts)):
            keys = self._jobs.saved_keys_beginning(place[-_SHORT_BYTES:].translate(_BACKWARDS).hex())
            for state in filter(None, map(self.get, keys)):
                if _place(state) == place and requester in (None, state.job.signer):
                    yield state

    def _places(self, account: bytes) -> Iterator[bytes]:
        rows = takewhile(lambda row: row[0].startswith(account), self._store.scan(_LISTED, after=account))
        return (key.removeprefix(account) for key, _ in rows)
