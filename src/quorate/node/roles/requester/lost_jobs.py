"""Records the jobs that the ledger has settled for this node, but that are missing from its restored store.

The ledger notifies the node of each job that ends during the recovery. Earlier jobs are found only among the last
movements of an account. A job whose copy comes back from a provider is no longer lost.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable, Collection
from functools import partial

import msgspec

from quorate.errors import QuorateError, UnknownJob
from quorate.market.amount_formatting import in_credits
from quorate.model.responses.views import LOST, JobView
from quorate.model.settlement import Settlement
from quorate.model.units import DAY_MS, NodeId
from quorate.node.ledger_queries.ledger_client import LedgerClient
from quorate.node.loop.loop_turn import Turn, in_turn
from quorate.node.loop.rows import pack, unpack
from quorate.node.node import Node
from quorate.node.retention.expiry_index import YEAR_DAYS

PAUSE_S = 5
_LOST_JOB = "lost_job"
_FIX = "run it again, unless it comes back within a few minutes from a provider that has a copy"


class LostJob(msgspec.Struct, frozen=True):
    """The facts that the ledger has about a lost job."""

    job: bytes
    requester: NodeId
    paid_micro: int
    settled_ms: int

    def describe(self) -> str:
        paid = in_credits(self.paid_micro)
        return f"job {self.job.hex()[:12]} was lost when this node was restored, and it cost {paid}"

    def build_view(self) -> JobView:
        """Return a view whose times are those of the settlement. Fields that the ledger lacks are placeholders."""
        return JobView(
            job=self.job.hex(),
            state="failed",
            outcome="",
            doing=LOST,
            round=0,
            rounds_max=0,
            replied=0,
            replicas=0,
            elements=0,
            elapsed_ms=0,
            submitted_ms=self.settled_ms,
            ended_ms=self.settled_ms,
            clock="none",
            error=UnknownJob.__name__,
            detail=self.describe(),
            private=False,
            privacy="sealed",  # Released clients refuse a list with a word that is not a tier.
            proof="",
            program="",
            input_media="",
            output_media="",
            fuel_max=0,
            run_ms_max=0,
            memory_bytes_max=0,
            output_bytes_max=0,
            price_max_micro=self.paid_micro,
            paid_micro=self.paid_micro,
            settled=True,
            needs_wraps=False,
            agreed=0,
            setbacks=(),
            requester=self.requester.hex(),
        )


class LostJobs:
    """Tracks lost jobs. `knows` returns whether the node has a job's state, and `name_tenant` a key's tenant or ""."""

    def __init__(self, node: Node, knows: Callable[[bytes], bool], name_tenant: Callable[[NodeId], str]) -> None:
        self._node = node
        self._knows = knows
        self._name_tenant = name_tenant
        self._ledger_client = node.part(LedgerClient)
        self._records: dict[bytes, LostJob] = {}
        self._cancelled: set[bytes] = set()
        self._is_restored = False

    def restore(self) -> None:
        node = self._node
        self._records = {job: unpack(row, LostJob) for job, row in node.ports.store.scan(_LOST_JOB)}
        self._is_restored = node.drain.is_recovering
        if self._is_restored:
            node.spawn_contained(node.node_id, self._follow_account())

    def list_jobs(self, accounts: Collection[NodeId] | None, since_ms: int = 0) -> list[LostJob]:
        """Return the lost jobs of these accounts, or of all accounts for None."""
        recent = (lost for lost in self._records.values() if lost.settled_ms >= since_ms)
        return [
            lost for lost in recent if (accounts is None or lost.requester in accounts) and not self._knows(lost.job)
        ]

    def raise_if_lost(self, text: str, accounts: Collection[NodeId] | None) -> None:
        """Raise UnknownJob with the price if the id of a lost job begins with `text`.

        Clients rely on this type of error to start a new job under the same client key.
        """
        for lost in self.list_jobs(accounts):
            if lost.job.hex().startswith(text):
                raise UnknownJob(lost.describe(), field="job", fix=_FIX)

    def note_cancelled(self, agreement: bytes) -> None:
        self._cancelled.add(agreement)

    def note_settlement(self, settlement: Settlement, turn: Turn) -> None:
        """Record the job of a settlement for which this node has no open job."""
        payers = [paid.source for paid in settlement.payments if paid.reason in ("price", "attempt", "refund")]
        if not self._is_restored or not payers:
            return
        payer = payers[0]
        # A node that is also a provider receives the settlements of other nodes' jobs too.
        if settlement.agreement in self._cancelled or payer in self._list_users() or self._name_tenant(payer):
            self._record(LostJob(settlement.job, payer, settlement.paid_micro, settlement.time_ms), turn)

    def _list_users(self) -> list[NodeId]:
        """Return the user who joined with this node or, on a founder's node, the founder's users in the genesis."""
        members = self._node.members
        own = members.get(self._node.node_id)
        if own and own.user:
            return [own.user]
        if own is None or own.joined_ms != self._node.genesis.created_ms:
            return []
        return [one.account for one in members.all() if one.is_user and one.operator == own.operator]

    async def _follow_account(self) -> None:
        """Read the movements of the node's own users until the recovery is over, and once more after that."""
        while True:
            is_last = not self._node.drain.is_recovering
            with contextlib.suppress(QuorateError):  # The ledger may be unreachable.
                for user in self._list_users():
                    await self._read_movements(user)
                if is_last:
                    return
            await asyncio.sleep(PAUSE_S)

    async def _read_movements(self, user: NodeId) -> None:
        oldest_ms = self._node.ports.clock.now_ms() - YEAR_DAYS * DAY_MS  # Older jobs have expired, and are not lost.
        for moved in (await self._ledger_client.holdings(user)).movements:
            if moved.why == "job" and moved.time_ms > oldest_ms:
                lost = LostJob(moved.job, user, -moved.amount_micro, moved.time_ms)
                await in_turn(self._node.put, partial(self._record, lost))

    def _record(self, lost: LostJob, turn: Turn) -> None:
        if lost.job in self._records or self._knows(lost.job):
            return
        turn.put(self._records, lost.job, lost)
        turn.save(_LOST_JOB, lost.job, pack(lost))
        expiry_index = self._node.expiry_index
        expiry_index.plan([(_LOST_JOB, lost.job)], YEAR_DAYS, expiry_index.hour())
