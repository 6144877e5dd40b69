"""The provider's side of payment channels: it checks that a channel can pay, and accepts vouchers. It withholds results
from a payer that owes a *slice*, the most unpaid work that a provider risks (docs/adr/market.md)."""

from __future__ import annotations

from collections.abc import Callable, Sequence

import msgspec

from quorate.jobs.member.state import LeaseEvent, LeaseState, Vouchered
from quorate.jobs.requester.timeouts import PROBE_MS
from quorate.market.channel import ChannelState, Earned, Proved, VoucherReceived, is_in_default, refusal_of_payee
from quorate.market.channel_dues import slice_micro
from quorate.market.pricing import spend_at_most
from quorate.messaging.envelopes import Message
from quorate.model.effects import Effect
from quorate.model.payments.channel import ChannelOpened, Voucher
from quorate.model.serialization.codec import decode
from quorate.model.units import NodeId
from quorate.node.channels import ChannelSide
from quorate.node.loop.loop_turn import Turn
from quorate.node.loop.rows import pack, unpack
from quorate.node.node import Node
from quorate.node.role import MessageHandler
from quorate.node.state_machines import Machines

STILL_WANTED_MS = 2 * PROBE_MS
"""A node that wants a result repeats its RoundClose. After this much silence it has given up, and would not pay."""
DEBT_ROWS = "channel_debt"


class EndedDebt(msgspec.Struct, frozen=True):
    """The amount that a channel still owed when it ended. It counts against its payer until `until_ms`."""

    payer: NodeId
    owed_micro: int
    slice_micro: int  # the amount of unpaid work at which the provider stops delivering results
    until_ms: int


class PayeeChannels(ChannelSide):
    """A provider's channels. `closed` handles a RoundClose, and `paid` is called with each lease (job) whose voucher
    has arrived. Create this before the `leases`, so that it is restored before them."""

    def __init__(
        self,
        node: Node,
        leases: Callable[[], Machines[LeaseState, LeaseEvent, Effect]],
        closed: MessageHandler,
        paid: Callable[[LeaseState], None],
    ) -> None:
        super().__init__(node, "payee")
        self._leases = leases
        self._closed = closed
        self._paid = paid
        self._withheld: dict[bytes, tuple[Message, int]] = {}
        """The RoundClose messages that wait for a voucher, by agreement, with the time at which each last arrived."""
        self._debts = {key: unpack(row, EndedDebt) for key, row in node.ports.store.scan(DEBT_ROWS)}
        node.read(Voucher, self._on_voucher)

    def became(self, key: bytes, state: ChannelState, turn: Turn) -> None:
        """Keep an ended channel's debt for a while. Otherwise a payer could get a free slice with each new channel."""
        if state.stage != "ended" or not state.owed_micro or key in self._debts:
            return
        now = self.node.now()
        for old in [other for other, debt in self._debts.items() if debt.until_ms <= now]:
            turn.drop(self._debts, old)
            turn.save(DEBT_ROWS, old, None)
        debt = EndedDebt(
            state.opened.payer, state.owed_micro, state.slice_micro, state.ends_ms or now + state.window_ms
        )
        turn.put(self._debts, key, debt)
        turn.save(DEBT_ROWS, key, pack(debt))

    def _ended_of(self, payer: NodeId) -> list[EndedDebt]:
        now = self.node.now()
        return [debt for debt in self._debts.values() if debt.until_ms > now and debt.payer == payer]

    def _is_owed_a_slice(self, own: ChannelState | None) -> bool:
        """Return whether the payer of a channel owes a slice, across all of its channels."""
        if own is None:
            return True
        payer = own.opened.payer
        return _owe_a_slice(
            [*(one for one in self.machines.live.values() if one.opened.payer == payer), *self._ended_of(payer)]
        )

    def changed(self, key: bytes, state: LeaseState, turn: Turn) -> None:
        if state.stage == "done" and state.refusal and not state.runs:
            for channel in [one for one, held in self.jobs.items() if key in held]:
                self.release(channel, key, turn)
            return
        if state.stage == "new" or not state.terms.channel:  # a new lease's job description is unvalidated
            return
        if state.stage == "done":
            turn.drop(self._withheld, key)
            self.release(state.terms.channel, key, turn)
        else:
            self.hold(state.terms.channel, key, spend_at_most(state.terms), turn)

    def refusal(self, state: LeaseState, turn: Turn) -> str:
        """Return why the channel of a validated assignment cannot pay for it, or "" if it can."""
        if not state.terms.channel:
            return ""
        proof, now = state.context.escrow, self.node.now()
        self.learn(Proved(decode(proof.event, ChannelOpened), proof), turn)
        own = self.machines.live.get(state.terms.channel)
        if own is None:
            return "the channel has ended, or this provider has too many"
        others = (one for one in self.machines.live.values() if one.opened.payer == own.opened.payer)
        owes_elsewhere = any(one is not own and is_in_default(one, now) for one in others)
        owes_elsewhere = owes_elsewhere or _owe_a_slice(self._ended_of(own.opened.payer))
        if refusal := refusal_of_payee(own, spend_at_most(state.terms), now):
            return refusal
        return "the payer owes in another channel" if owes_elsewhere else ""

    def withholds(self, key: bytes, closing: Message, turn: Turn) -> bool:
        """Return whether to delay a RoundClose because the payer owes a slice. Responding would release the result."""
        state = self._leases().live.get(key)
        if state is None or state.stage != "committed" or not state.terms.channel or closing.sender != state.node:
            return False
        if not self._is_owed_a_slice(self.machines.live.get(state.terms.channel)):
            return False
        turn.put(self._withheld, key, (closing, self.node.now()))
        return True

    def bill(self, key: bytes, amount_micro: int, turn: Turn) -> None:
        state = self._leases().get(key)
        assert state is not None
        assert state.context.offer is not None
        self.machines.step(
            state.terms.channel, Earned(amount_micro, slice_micro(state.job.core, state.context.offer)), turn
        )

    def _on_voucher(self, message: Message, turn: Turn) -> None:
        voucher = decode(message.body, Voucher)
        key = voucher.channel
        if voucher.last:
            self.ask_for(key, turn)
        self.machines.step(key, VoucherReceived(voucher, message.evidence), turn)
        own = self.machines.live.get(key)
        if own is not None and own.voucher is message.signed:
            self.node.evidence.keep((message.evidence,))
        state = self._leases().live.get(voucher.agreement)
        if state is not None and (state.node, state.terms.channel) == (message.sender, key):
            if state.stage == "delivered":
                self._paid(state)
            self._leases().step(voucher.agreement, Vouchered(), turn)
        for agreement in [one for one in self._withheld if one in self.jobs.get(key, ())]:
            if self._is_owed_a_slice(self.machines.live.get(key)):
                break
            waited = turn.drop(self._withheld, agreement)
            if waited and self.node.now() <= waited[1] + STILL_WANTED_MS:
                self._closed(waited[0], turn)


def _owe_a_slice(channels: Sequence[ChannelState | EndedDebt]) -> bool:
    owing = [one for one in channels if one.owed_micro]
    return bool(owing) and sum(one.owed_micro for one in owing) >= max(one.slice_micro for one in owing)
