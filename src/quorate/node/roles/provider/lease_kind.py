"""Describes leases to the host that saves, restores and ages them."""

from __future__ import annotations

from collections.abc import Mapping

from msgspec.structs import replace

from quorate.jobs.events import Abandoned
from quorate.jobs.member import lease
from quorate.jobs.member.lease import LeaseEvent, LeaseState
from quorate.model.effects import Effect
from quorate.node.roles.provider.retention import LEASE_RETENTION
from quorate.node.rows import pack
from quorate.node.state_machines import MachineKind
from quorate.ports import Row

LEASE: MachineKind[LeaseState, LeaseEvent, Effect] = MachineKind(
    noun="lease",
    form=LeaseState,
    step=lease.step,
    deadline=lease.deadline,
    must_save=lease.must_save,
    is_over=lambda state: state.stage == "done",
    tick=lease.LeaseTick,
    restarted=lease.Restarted(),
    retention_rule=LEASE_RETENTION,
    abandoned=Abandoned(),
)


def uncounted_rows(live: Mapping[bytes, LeaseState]) -> list[Row]:
    """Runs that a clean stop of the node ends do not count as crashes of their jobs."""
    running = ((key, state) for key, state in live.items() if state.stage in ("running", "proving"))
    return [Row(LEASE.noun, key, pack(replace(state, runs=state.runs - 1))) for key, state in running]
