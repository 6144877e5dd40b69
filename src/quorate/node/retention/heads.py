"""Keeps the program of each contract that a node has dealt with, and the newest state that it knows of.

The ledger has only their digests, so a contract is lost if all nodes remove these bytes. They have no time limit.
"""

from __future__ import annotations

from quorate.model.job import Job
from quorate.model.settlement import Settlement
from quorate.model.units import Digest
from quorate.node.retention.calendar import Calendar


def hold_head(calendar: Calendar, contract: Digest, version: int, program: Digest, state: Digest) -> None:
    """Notes a head that the ledger has stated. The state before it may go. An older head changes nothing."""
    known = calendar.rows.load("held_version", contract)
    if known is None or int.from_bytes(known) < version:
        calendar.rows.put("held_version", contract, version.to_bytes(8))
        calendar.hold(contract, (program, state))


def hold_head_after(calendar: Calendar, job: Job, settlement: Settlement) -> None:
    """Notes the head after a job, if it was a call."""
    if call := settlement.call:
        hold_head(calendar, call.contract, call.version, job.core.program.digest, call.state)
