"""Handles the owner's requests to drain a node, to resume it, or to leave the network (docs/adr/networks.md).

Only members can reach the ledger, so a leaving node stays a member for as long as it has money there.
"""

from __future__ import annotations

import asyncio

from quorate.errors import JobsUnderWay, NoNetwork, NotAMember, PolicyRefused, TooFewCredits
from quorate.market.amount_formatting import in_credits
from quorate.model.networks.governance import FOUNDER, first_governors
from quorate.model.networks.node_departure import DepartureView, Obligations, ServiceView
from quorate.model.payments.money import Holdings, MoneyOrder
from quorate.model.transaction import Remove, TakeStake
from quorate.model.units import CLOCK_SKEW_MS_MAX, MicroCredits, Millis
from quorate.node.handlers.channel_handler import ChannelHandler
from quorate.node.ledger_queries.ledger_client import LedgerClient
from quorate.node.node import Node

POLL_S = 0.25
POLLS_MAX = 60


class DrainHandler:
    """Drains, resumes or retires a node. Each method may be retried after an error, and then finishes the work."""

    def __init__(self, node: Node, ledger: LedgerClient, channels: ChannelHandler) -> None:
        self._node = node
        self._service = node.drain
        self._ledger_client = ledger
        self._channels = channels
        self._lock = asyncio.Lock()

    async def drain(self) -> ServiceView:
        """Stop accepting jobs, and return once the ledger has withdrawn this node's offer."""
        self._require_job_role()
        async with self._lock:
            found = await self._drain_and_wait()
        return ServiceView(self._service.state, self._count_jobs(found))

    async def resume(self) -> ServiceView:
        self._require_job_role()
        node = self._node
        async with self._lock:
            funds, found = await self._ledger_client.holdings(node.node_id), await self._service.obligations()
            missing = node.genesis.bond_micro - funds.stake_micro
            if funds.role == "provider" and missing > 0:
                limit, fix = f"a bond of {in_credits(node.genesis.bond_micro)}", f"run quorate stake add {missing}"
                raise TooFewCredits(
                    "this provider has too little stake to post an offer", field="stake", limit=limit, fix=fix
                )
            await self._service.change("serving")
        return ServiceView(self._service.state, self._count_jobs(found))

    async def leave(self) -> DepartureView:
        node = self._node
        if node.node_id in node.members.governors.accounts:
            fix = "first appoint other governors with quorate network govern, or pause with quorate node stop"
            raise PolicyRefused("a governor of the network cannot leave", field="node", fix=fix)
        self._require_no_ledger()
        self._require_job_role()
        async with self._lock:
            self._require_idle(await self._service.obligations())
            self._require_idle(await self._drain_and_wait())  # it may have been drawn for a job meanwhile
            await self._await_replica_handover()
            await self._service.change("left")
            await self._channels.close_all()
            own, member = await self._withdraw_stake(), node.members.get(node.node_id)
            accounts = [own, await self._ledger_client.holdings(member.user)] if member and member.user else [own]
            free_micro = sum(one.balance_micro for one in accounts)
            bound_micro = sum(map(_bound_micro, accounts))
            if member and not free_micro and not bound_micro and not (await self._service.obligations()).channels:
                await self._end_membership()
        due_ms = max((part.due_ms for one in accounts for part in one.leaving), default=0)
        return DepartureView(not node.members.is_removed, free_micro, bound_micro, due_ms)

    def _require_no_ledger(self) -> None:
        """Raise if this is a founder's machine that also runs the sequencer or a validator, which would stop too."""
        node = self._node
        own = node.members.get(node.node_id)
        if own is None or own.account not in first_governors(node.genesis).accounts:
            return
        if not node.validator_history.has_validators:
            raise PolicyRefused(
                "this machine cannot leave, because it runs the network's only ledger",
                field="node",
                fix="stop accepting jobs with quorate node drain instead",
            )
        for one in map(node.members.get, node.validator_history.of(0).accounts):
            if one and not one.removed_ms and one.operator == (own.operator or FOUNDER):
                fix = f"first have the governors run quorate network remove {one.name}"
                raise PolicyRefused("this machine cannot leave while it runs a validator", field="node", fix=fix)

    def _require_job_role(self) -> None:
        if self._node.members.is_removed:
            raise NotAMember(
                "this node is no longer a member of the network", field="node", fix="run quorate node stop"
            )
        if not any(role.name in ("provider", "requester") for role in self._node.roles):
            fix = "to remove a validator, have the governors run quorate network remove NAME"
            raise PolicyRefused(
                f"a {self._node.role_names} handles no jobs, so this operation does not apply to it",
                field="node",
                fix=fix,
            )

    def _count_jobs(self, found: Obligations) -> int:
        return max(found.agreements, *(role.count_active_jobs() for role in self._node.roles))

    def _require_idle(self, found: Obligations) -> None:
        if jobs := self._count_jobs(found):
            why = f"this node is {self._service.state} and has {jobs} {'job' if jobs == 1 else 'jobs'} in progress"
            raise JobsUnderWay(why, field="node", fix="run quorate node drain --wait, then leave")

    async def _drain_and_wait(self) -> Obligations:
        if self._service.wish == "serving":
            await self._service.change("drained")
        for _ in range(POLLS_MAX):
            if not (found := await self._service.obligations()).offered_ms:
                return found
            await asyncio.sleep(POLL_S)
        raise NoNetwork(
            "the ledger has not withdrawn the offer yet by which this provider sells its capacity",
            field="ledger",
            fix="try again later",
        )

    async def _await_replica_handover(self) -> None:
        """Wait until other providers take over this node's service replicas. Its bonds stay locked until then."""
        for _ in range(POLLS_MAX):
            if not (services := (await self._service.obligations()).seats):
                return
            await asyncio.sleep(POLL_S)
        why = f"this node is drained, but no other provider has taken over its replica of {', '.join(services[:4])}"
        raise JobsUnderWay(why, field="node", fix="leave when another operator has joined, or the service has ended")

    async def _withdraw_stake(self) -> Holdings:
        """Start withdrawing the node's own stake. Stake lent by the treasury stays until the membership ends."""
        node = self._node
        holdings = await self._ledger_client.holdings(node.node_id)
        if holdings.stake_micro <= holdings.lent_micro:
            return holdings
        take = TakeStake(
            network=node.network,
            amount_micro=MicroCredits(holdings.stake_micro - holdings.lent_micro),
            expires_ms=Millis(node.ports.clock.now_ms() + 2 * CLOCK_SKEW_MS_MAX),
            nonce=node.ports.entropy.draw(32),
        )
        (signed,) = node.envelope_codec.sign([take])
        stamp = node.stamps.get(signed.stamp)
        return await self._ledger_client.move(MoneyOrder(transaction=signed, stamp=stamp, bundle=node.identity.bundle))

    async def _end_membership(self) -> None:
        node = self._node
        remove = Remove(network=node.network, account=node.node_id)
        for _ in range(POLLS_MAX):
            node.send(node.ports.chain.address, remove)
            await asyncio.sleep(POLL_S)
            if node.members.is_removed:
                return
        fix = "check with quorate network members on another machine"
        raise NoNetwork("the ledger has not confirmed that the membership has ended", field="ledger", fix=fix)


def _bound_micro(holdings: Holdings) -> int:
    own_micro = max(0, holdings.stake_micro + sum(part.amount_micro for part in holdings.leaving) - holdings.lent_micro)
    return own_micro + holdings.channels_micro
