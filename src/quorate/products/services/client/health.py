"""Checks whether a service is running. The ledger is not enough: it records work hourly, and misses crashed members."""

from __future__ import annotations

import asyncio
import contextlib
from collections import Counter
from typing import Literal, NamedTuple, TypeAlias

from quorate.errors import QuorateError, UserError
from quorate.hosting.money import Halt, can_work, compute_end_ms, find_halt_reason, has_lapsed, owes_rent
from quorate.model.services.service import ServiceRecord
from quorate.model.services.service_admin_calls import AskHead, HeadShown
from quorate.products.services.client.member_calls import ServiceMembers, outcomes

HEALTH_TIMEOUT_S = 3.0
"""How long a listing waits for the members of one service. This allows one retry of a lost call."""
HealthCode: TypeAlias = Halt | Literal["running", "lapsed", "no_program", "too_few_members", "unknown"]


class ServiceStanding(NamedTuple):
    """The status of a service. `state` is `unknown` if the members cannot be queried or disagree.
    For `too_few_members`, `answering` is the number of members that responded.
    """

    record: ServiceRecord
    state: HealthCode
    answering: int = 0


def halt_on_ledger(record: ServiceRecord, now_ms: int) -> HealthCode | None:
    """Return why the service is halted, if the ledger's record alone shows it."""
    if has_lapsed(record, now_ms):
        return "lapsed"
    if record.status != "running":
        return record.status
    if owes_rent(record):
        return "rent_unpaid"
    if can_work(record, now_ms):
        return None
    return "no_money" if compute_end_ms(record) else "day_used"


async def query_health(members: ServiceMembers, now_ms: int) -> ServiceStanding:
    """Query the members for their latest state (head), and return the status that `record.needed` of them report."""
    record = members.record
    votes = Counter[HealthCode]()
    errors = list[QuorateError]()
    with contextlib.suppress(TimeoutError):
        async with members.at_once(lambda seat: members.ask(seat, AskHead(), HeadShown)) as tasks:
            async with asyncio.timeout(HEALTH_TIMEOUT_S):
                async for shown in outcomes(tasks, errors):
                    head = shown.head
                    state = (find_halt_reason(record, head, now_ms) or "running") if head.release else "no_program"
                    votes[state] += 1
                    if votes[state] >= record.needed:
                        return ServiceStanding(record, state)
    is_refused = any(isinstance(error, UserError) for error in errors)  # our own node rejected the call
    if is_refused or votes.total() >= record.needed:
        return ServiceStanding(record, "unknown")
    return ServiceStanding(record, "too_few_members", votes.total())
