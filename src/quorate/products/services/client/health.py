"""Whether a service runs. The ledger alone cannot say: it sees work once an hour, and does not see a member die."""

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

STANDING_S = 3.0
"""So long a list waits for the members of one service. A lost call is repeated once in that time."""
StandingCode: TypeAlias = Halt | Literal["running", "lapsed", "no_program", "too_few_members", "unknown"]


class ServiceStanding(NamedTuple):
    """It is `unknown` if the members cannot be asked, or differ. With `too_few_members`, so many are `answering`."""

    record: ServiceRecord
    state: StandingCode
    answering: int = 0


def halt_on_ledger(record: ServiceRecord, now_ms: int) -> StandingCode | None:
    """What is sure without the members."""
    if has_lapsed(record, now_ms):
        return "lapsed"
    if record.status != "running":
        return record.status
    if owes_rent(record):
        return "rent_unpaid"
    if can_work(record, now_ms):
        return None
    return "no_money" if compute_end_ms(record) else "day_used"


async def standing_at(members: ServiceMembers, now_ms: int) -> ServiceStanding:
    """It runs if so many members could take a message as must sign its answer."""
    record = members.record
    said = Counter[StandingCode]()
    faults = list[QuorateError]()
    with contextlib.suppress(TimeoutError):
        async with members.at_once(lambda seat: members.ask(seat, AskHead(), HeadShown)) as tasks:
            async with asyncio.timeout(STANDING_S):
                async for shown in outcomes(tasks, faults):
                    head = shown.head
                    state = (find_halt_reason(record, head, now_ms) or "running") if head.release else "no_program"
                    said[state] += 1
                    if said[state] >= record.needed:
                        return ServiceStanding(record, state)
    is_refused = any(isinstance(fault, UserError) for fault in faults)  # by the node, so no member has heard it
    if is_refused or said.total() >= record.needed:
        return ServiceStanding(record, "unknown")
    return ServiceStanding(record, "too_few_members", said.total())
