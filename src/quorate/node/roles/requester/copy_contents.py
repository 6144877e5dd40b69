"""What the copies of jobs contain, and how a job's state is put together from them.

From protocol 13 on, a copy leaves out the offers that no receipt shows, and what its provider has in earlier copies.
"""

from __future__ import annotations

from dataclasses import dataclass, field

import msgspec

from quorate.crypto.digests import blob_digest
from quorate.jobs.requester.receipt import list_drawn_members
from quorate.jobs.requester.state import JobState, replace
from quorate.jobs.requester.statements import collect_reveals
from quorate.ledger.result_parts import is_large
from quorate.model.units import NodeId
from quorate.node.retention.expiry_index import Thing
from quorate.node.rows import pack, unpack
from quorate.verify.methods import method_of

_STAGES = ("delivering", "settling", "done")


class Update(msgspec.Struct, frozen=True):
    """The fields of a job that have changed since the copy whose packed state has the digest `base`."""

    job: bytes
    base: bytes
    fields: dict[str, bytes]


class Batch(msgspec.Struct, omit_defaults=True):
    states: list[bytes] = []
    rows: dict[Thing, bytes] = {}
    blobs: list[bytes] = []
    tenants: dict[NodeId, str] = {}
    updates: list[Update] = []

    @property
    def size_bytes(self) -> int:
        changes = (value for update in self.updates for value in update.fields.values())
        return sum(map(len, (*self.states, *self.rows.values(), *self.blobs, *changes)))


@dataclass
class FoundJobs:
    """Collects the `latest` state of each job from one provider's copies, which arrive in any order."""

    latest: dict[bytes, JobState] = field(default_factory=dict)
    _bases: dict[bytes, bytes] = field(default_factory=dict)
    _updates: dict[bytes, Update] = field(default_factory=dict)

    def add(self, batch: Batch) -> list[JobState]:
        """Return the states that the batch has in full."""
        states = [unpack(row, JobState) for row in batch.states]
        for row, state in zip(batch.states, states, strict=True):
            self._note(state)
            if state.stage != "done":
                self._bases[blob_digest(row)] = row
        self._updates.update((update.base, update) for update in batch.updates)
        for base in sorted(self._bases.keys() & self._updates.keys()):
            fields = unpack(self._bases.pop(base), dict[str, msgspec.Raw])
            fields.update((name, msgspec.Raw(value)) for name, value in self._updates.pop(base).fields.items())
            self._note(unpack(msgspec.msgpack.encode(fields), JobState))
        return states

    def _note(self, state: JobState) -> None:
        known = self.latest.get(state.job_id, state)
        if _rank(state) >= _rank(known):
            self.latest[state.job_id] = state


def _rank(state: JobState) -> int:
    return _STAGES.index(state.stage) if state.stage in _STAGES else -1


def build_update(base: JobState, state: JobState) -> Update:
    changed = (name for name in state.__struct_fields__ if getattr(state, name) != getattr(base, name))
    fields = {name: msgspec.msgpack.encode(getattr(state, name)) for name in changed}
    return Update(state.job_id, blob_digest(pack(base)), fields)


def narrow_roster(state: JobState) -> JobState:
    """Return the state with only those candidates whose offers its receipt shows. It serves only to list its needs."""
    if state.roster is None:
        return state
    drawn = list_drawn_members(state)
    entries = tuple(entry for entry in state.roster.entries if entry.provider in drawn)
    return replace(state, roster=msgspec.structs.replace(state.roster, entries=entries))


def list_early_holders(state: JobState) -> tuple[NodeId, ...]:
    """Return the members that can keep the job's copy before its result has arrived.

    If all have revealed the same result, the verdict is final, and each of them has saved what the copy lacks.
    Sealed results differ between members. A restored node could then acknowledge a second one, which costs its bond.
    """
    if state.stage != "delivering" or state.settlement or state.current.tally is None:
        return ()
    terms = state.terms
    if terms.channel or terms.is_joint or method_of(terms.proof).is_proved or state.value.core.effective_call:
        return ()
    agreed = state.current.tally.agreed
    reveals = collect_reveals(state.current).values()
    is_unanimous = len(agreed) == len(state.current.live) and len({one.body.result_digest for one in reveals}) == 1
    return agreed if is_unanimous and not any(map(is_large, reveals)) else ()
