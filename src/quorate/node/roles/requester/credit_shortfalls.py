"""Handles jobs whose escrow the ledger has refused because their requester has too few free credits.

The requester's other jobs hold credits, and release most of them when they end. So such a job waits for them, up to its
timeout for finding providers. Otherwise it fails, with a message that states the balance and the amount needed.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable, Mapping
from functools import partial

from quorate.errors import QuorateError
from quorate.jobs.events import TransactionRefused
from quorate.jobs.ledger_refusals import FIX, advise_getting_credits
from quorate.jobs.requester.lifecycle import CREDITS_BACK
from quorate.jobs.requester.state import JobState
from quorate.jobs.requester.timeouts import phase_deadline
from quorate.ledger.status_codes import Status
from quorate.market.amount_formatting import in_credits
from quorate.market.pricing import escrow_micro
from quorate.model.payments.money import Holdings
from quorate.model.transaction import Answer, OpenEscrow
from quorate.model.units import NodeId
from quorate.node.ledger_queries.ledger_client import LedgerClient
from quorate.node.loop.loop_turn import Turn
from quorate.node.node import Node

POLL_S = 0.25
MARGIN_MS = 2_000
"""A job fails this long before its timeout, which would report a misleading cause."""


class Shortfalls:
    def __init__(
        self, node: Node, live: Mapping[bytes, JobState], step: Callable[[bytes, TransactionRefused, Turn], None]
    ) -> None:
        self._node, self._live, self._step = node, live, step
        self._ledger_client = node.part(LedgerClient)
        self._needs: dict[NodeId, dict[bytes, int]] = {}

    def refused(self, job: bytes, opening: OpenEscrow, answer: Answer) -> None:
        """Queue a refused job. Keep the amount in the first refusal, as only that includes a contract call's
        deposit."""
        account = opening.agreement.requester
        needed_micro = int(answer.detail) if answer.detail.isdecimal() else escrow_micro(opening.agreement)
        if account not in self._needs:
            self._node.spawn_contained(job, self._poll_balance(account))
        self._needs.setdefault(account, {}).setdefault(job, needed_micro)

    async def _poll_balance(self, account: NodeId) -> None:
        needs = self._needs[account]
        try:
            while needs:
                # Count the other jobs first: one that ends meanwhile has then already released its credits.
                others = sum(
                    key not in needs and one.value.core.requester == account for key, one in self._live.items()
                )
                with contextlib.suppress(QuorateError):
                    self._decide(needs, await self._ledger_client.holdings(account), others)
                for job in [job for job in needs if job not in self._live or self._live[job].stage != "escrow"]:
                    del needs[job]
                await asyncio.sleep(POLL_S)
        finally:
            del self._needs[account]

    def _decide(self, needs: dict[bytes, int], funds: Holdings, others: int) -> None:
        free_micro, posted = int(funds.balance_micro), {one.key for one in self._node.transactions.pending.values()}
        for job, needed_micro in list(needs.items()):
            if (state := self._live.get(job)) is None or state.stage != "escrow" or job in posted:
                continue
            if needed_micro <= free_micro:
                free_micro -= needed_micro
                others += 1
                status = CREDITS_BACK
                detail = ""
            elif state.ended_ms or not others or self._node.now() + MARGIN_MS > phase_deadline(state):
                status, detail = Status.BALANCE_TOO_LOW, self._describe_shortfall(state, needed_micro, funds, others)
            else:
                continue
            del needs[job]
            self._node.put(partial(self._step, job, TransactionRefused("open_escrow", status, detail)))

    def _describe_shortfall(self, state: JobState, needed_micro: int, funds: Holdings, others: int) -> str:
        room_micro = funds.balance_micro - state.terms.bond_micro
        fixes = [
            f"pass a --budget of at most {room_micro} (micro-credits)" if room_micro > 0 else "pass a lower --budget"
        ]
        fixes += ["wait until your other jobs release the credits that they hold"] * bool(others)
        fixes.append(advise_getting_credits(funds.name or state.value.core.requester.hex()))
        detail = (
            f"the job needs {in_credits(needed_micro)} while it runs, and {in_credits(funds.balance_micro)} are free"
        )
        return f"{detail}{FIX}{', or '.join(fixes)}"
