"""Looks up and lists the jobs of a requester's node, including old ones. Job states are loaded lazily."""

from __future__ import annotations

import asyncio
import heapq
from collections.abc import Callable, Collection, Iterable, Iterator
from typing import TypeAlias

from quorate.jobs.requester.state import JobEvent, JobState
from quorate.model.effects import Effect
from quorate.model.job_listing import BACKWARDS, SHORT_BYTES, JobFilter, compute_list_position
from quorate.model.outcome import ENDINGS
from quorate.model.responses.views import JobList, JobView
from quorate.model.units import NodeId
from quorate.node.loop.rows import key_prefixes, unpack
from quorate.node.retention.expiry_index import Thing
from quorate.node.roles.requester.lost_jobs import LostJobs
from quorate.node.state_machines import Machines
from quorate.ports import Row, Store

_LISTED = "listed_job"  # the table that indexes jobs by requester and submission time
WORK_OF_A_JOB, WORK_AT_ONCE, WORK_MAX = 100, 1_000, 120_000
"""Costs of listing, counted in index rows: of loading a job, between two pauses, and at most for one page."""

Accounts: TypeAlias = Collection[NodeId] | None
"""The accounts whose jobs a caller may see. None means all accounts."""


def listing(state: JobState) -> tuple[Thing]:
    """Return the name of the index row that lists a job under its requester, ordered by submission time."""
    return ((_LISTED, state.job.signer[:SHORT_BYTES] + _sort_key(state)),)


def final_listing(state: JobState) -> Row:
    """Return the index row of a settled job. It holds the state and name, so that a search need not load the job."""
    return Row(*listing(state)[0], _summary(state))


def _summary(state: JobState) -> bytes:
    return f"{state.state} {state.name}".encode()


def _sort_key(state: JobState) -> bytes:
    return compute_list_position(state.submitted_ms, state.job_id)


class JobHistory:
    def __init__(self, jobs: Machines[JobState, JobEvent, Effect], store: Store, lost: LostJobs) -> None:
        self._jobs = jobs
        self._store = store
        self._lost = lost

    def get(self, job: bytes) -> JobState | None:
        state = self._jobs.get(job)
        remains = self._jobs.old.get(job) if state is None else None
        return unpack(remains.data, JobState) if remains else state

    def beginning(self, text: str) -> Iterator[JobState]:
        """Yield the jobs whose ids start with the hexadecimal digits in `text`."""
        return filter(None, map(self.get, self._jobs.keys_beginning(text)))

    def unsettled(self, accounts: Accounts) -> list[JobState]:
        return [state for state in self._jobs.live.values() if accounts is None or state.job.signer in accounts]

    async def page(
        self, accounts: Accounts, wanted: JobFilter, after: bytes, limit: int, show: Callable[[JobState], JobView]
    ) -> JobList:
        """Return a page of the matching jobs after the cursor `after`, newest first. The search pauses for other tasks.
        If it reaches `WORK_MAX`, it ends early and returns the next cursor."""
        found = list[JobView]()
        work = 0
        pause_at = WORK_AT_ONCE
        lost_jobs = self._lost.list_jobs(accounts, wanted.since_ms)
        lost = {compute_list_position(one.settled_ms, one.job): one for one in lost_jobs}
        lost_rows = sorted((place, b"failed ") for place in lost if place > after)
        for place, row in heapq.merge(self._list_index_rows(accounts, wanted, after), lost_rows):
            key, (word, _, name) = place.translate(BACKWARDS), row.decode().partition(" ")
            if int.from_bytes(key[:-SHORT_BYTES]) < wanted.since_ms:
                break
            if len(found) >= limit or work >= WORK_MAX:
                return JobList(tuple(found), next=after.hex())
            after, work = place, work + 1
            if not row or wanted.admits(word, name, key[-SHORT_BYTES:]):
                there = self._load_jobs_at(place, accounts)
                found += [show(state) for state in there if wanted.admits(state.state, state.name, state.job_id)]
                found += [lost[place].build_view()] if place in lost else []
                work += WORK_OF_A_JOB
            if work >= pause_at:
                pause_at = work + WORK_AT_ONCE
                await asyncio.sleep(0)
        return JobList(tuple(found))

    def _list_index_rows(self, accounts: Accounts, wanted: JobFilter, after: bytes) -> Iterable[tuple[bytes, bytes]]:
        if wanted.states and wanted.states.isdisjoint(ENDINGS):
            places = ((_sort_key(state), _summary(state)) for state in self.unsettled(accounts))
            return sorted(entry for entry in places if entry[0] > after)
        named = key_prefixes(self._store, _LISTED, SHORT_BYTES) if accounts is None else accounts
        return heapq.merge(
            *(self._scan_account(short, after) for short in {account[:SHORT_BYTES] for account in named})
        )

    def _scan_account(self, account: bytes, after: bytes) -> Iterator[tuple[bytes, bytes]]:
        """Yield an account's index rows. They are read in small batches, because a list may merge many accounts."""
        while rows := list(self._store.scan(_LISTED, after=account + after, limit=32)):
            for key, row in rows:
                if not key.startswith(account):
                    return
                yield (after := key[SHORT_BYTES:]), row

    def _load_jobs_at(self, place: bytes, accounts: Accounts) -> Iterator[JobState]:
        keys = self._jobs.saved_keys_beginning(place[-SHORT_BYTES:].translate(BACKWARDS).hex())
        for state in filter(None, map(self.get, keys)):
            if _sort_key(state) == place and (accounts is None or state.job.signer in accounts):
                yield state
