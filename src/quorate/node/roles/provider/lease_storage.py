"""Stores a provider's jobs (*leases*): everything for two days after the end, and the settlement for a year.

A provider that has deleted its claim must never run the job again, because a second commitment would cost its bond. The
archived record prevents that. After a year the agreement has long expired, so its assignment is refused anyway.
"""

from __future__ import annotations

from collections.abc import Container, Iterator, Mapping

from msgspec.structs import replace

from quorate.crypto.sealed_backups import open_sealed_backup
from quorate.crypto.wrapping import SealKey
from quorate.execute.kinds import blobs_of
from quorate.jobs.events import Abandoned
from quorate.jobs.member import lease
from quorate.jobs.member.lease import LeaseEvent, LeaseState
from quorate.model.claim import Opening
from quorate.model.effects import Effect
from quorate.model.networks.node_departure import Obligations
from quorate.model.serialization.codec import decode
from quorate.model.transaction import ForceReveal
from quorate.node.loop.rows import pack
from quorate.node.roles.provider.blob_readers import list_outputs, list_reader_rows
from quorate.node.state_machines import MachineKind, Needs, RetentionRule
from quorate.ports import Row


def _needs(state: LeaseState) -> Needs:
    if state.refusal:
        return Needs()  # its job description is unvalidated
    brief = state.context
    later = filter(None, (state.commit, state.close, state.delivery_ack))
    statements = (state.assignment, brief.job, brief.agreement, *brief.escrow.checkpoints, *later)
    given = (digest for _, digest in blobs_of(state.job))
    return Needs((*given, *list_outputs(state)), statements, list_reader_rows(state))


def _archived(state: LeaseState) -> bytes:
    return state.settlement.event if state.settlement else b""


LEASE: MachineKind[LeaseState, LeaseEvent, Effect] = MachineKind(
    noun="lease",
    form=LeaseState,
    step=lease.step,
    deadline=lease.deadline,
    must_save=lease.must_save,
    is_over=lambda state: state.stage == "done",
    tick=lease.LeaseTick,
    restarted=lease.Restarted(),
    retention_rule=RetentionRule(days=2, needs=_needs, remains=_archived),
    abandoned=Abandoned(),
)


def uncounted_rows(live: Mapping[bytes, LeaseState]) -> list[Row]:
    """Return rows that undo the run count of running jobs, so that a clean shutdown does not count as their crash."""
    running = ((key, state) for key, state in live.items() if state.stage in ("running", "proving"))
    return [Row(LEASE.noun, key, pack(replace(state, runs=state.runs - 1))) for key, state in running]


def lost_reveals(found: Obligations, live: Container[bytes], key: SealKey, now_ms: int) -> Iterator[ForceReveal]:
    """Yield reveals for commitments whose leases are not in `live`, to save their bonds. A provider that has lost its
    store recovers its openings from the ledger, where it posted them encrypted to itself."""
    for due in found.due:
        is_time = now_ms > due.commit_by_ms  # an earlier reveal could be copied by others
        if due.sealed_opening and is_time and due.agreement not in live:
            opening = decode(open_sealed_backup(key, due.sealed_opening, due.agreement), Opening)
            yield ForceReveal(opening.network, due.agreement, opening.round, opening, result=b"")
