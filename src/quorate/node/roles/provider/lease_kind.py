"""Describes leases to the host that saves, restores and ages them."""

from __future__ import annotations

from quorate.jobs.events import Abandoned
from quorate.jobs.member import lease
from quorate.jobs.member.lease import LeaseEvent, LeaseState
from quorate.model.effects import Effect
from quorate.node.host import MachineKind
from quorate.node.roles.provider.ageing import LEASE_AGEING

LEASE: MachineKind[LeaseState, LeaseEvent, Effect] = MachineKind(
    noun="lease",
    form=LeaseState,
    step=lease.step,
    deadline=lease.deadline,
    must_save=lease.must_save,
    is_over=lambda state: state.stage == "done",
    tick=lease.LeaseTick,
    restarted=lease.Restarted(),
    ageing=LEASE_AGEING,
    abandoned=Abandoned(),
)
