"""Channels: money that a payer has put aside for one payee (docs/adr/market.md).

    OpenChannel ──▶ open ──the payee closes──▶ ended
                      └──the payer closes──▶ window ──the payee closes, or anyone after the window──▶ ended

Until the end, a higher voucher pays the payee at once. So a payer gains nothing by closing with an old one, and nobody
has to be punished.
"""

from __future__ import annotations

import msgspec

from quorate.crypto.digests import digest
from quorate.ledger.account_history import build_movement, record_movement
from quorate.ledger.accounts import check_expiry
from quorate.ledger.ballots import check_signatures, read_statement
from quorate.ledger.rate_limits import MOVES, consume_quota
from quorate.ledger.rewards import collect_fee
from quorate.ledger.rule import Done, Incoming
from quorate.ledger.state import ChannelRecord, State, credit_account, replace, with_account
from quorate.ledger.status_codes import Refusal, Status, refuse_if
from quorate.model.payments.channel import CHANNELS_MAX, ChannelDrawn, ChannelOpened, DrawChannel, OpenChannel, Voucher
from quorate.model.signing.signed_statements import Signed
from quorate.model.units import Digest, MicroCredits, Millis, NodeId


def channel_id(payer: NodeId, transaction: Digest) -> Digest:
    """Return the id of the channel that the payer's `transaction` opens. The transaction expires before the ledger
    forgets it, so no id is opened twice."""
    return digest("channel", payer, transaction)


def open_channel(state: State, call: Incoming[OpenChannel]) -> Done:
    """Move credits from the signer's balance into a new payment channel to one payee. Raises Refusal."""
    value = call.value
    payer = state.accounts[call.signer]
    refuse_if(value.amount_micro == 0, Status.AMOUNT_ZERO)
    refuse_if(value.payee in (call.signer, value.node), Status.TO_ITSELF)
    for key in (value.payee, value.node):
        account = state.accounts.get(key)
        refuse_if(account is None or account.removed, Status.ACCOUNT_UNKNOWN, key.hex())
    check_expiry(call.value.expires_ms, call.block)
    refuse_if(len(payer.channels) >= CHANNELS_MAX, Status.TOO_MANY_CHANNELS, str(CHANNELS_MAX))
    refuse_if(payer.balance_micro < value.amount_micro, Status.BALANCE_TOO_LOW)
    opened = ChannelOpened(
        network=state.network,
        channel=channel_id(call.signer, call.id),
        payer=call.signer,
        node=value.node,
        payee=value.payee,
        amount_micro=value.amount_micro,
        height=call.block.height,
        time_ms=Millis(call.block.time_ms),
    )
    state = credit_account(consume_quota(state, MOVES, call.signer), call.signer, -value.amount_micro)
    state = with_account(state, call.signer, channels=(*payer.channels, opened.channel))
    return Done(
        replace(state, channels=state.channels.put(opened.channel, ChannelRecord(opened, state.events))), (opened,)
    )


def draw_channel(state: State, call: Incoming[DrawChannel]) -> Done:
    """Pay the payee what a voucher (the payer's signed running total) adds to the amount paid so far, and close or end
    the channel if requested. Raises Refusal.

    The call counts towards a quota only if it neither closes nor ends the channel, so a payee can always get its money.
    """
    value = call.value
    now = call.block.time_ms
    before = state.channels.get(value.channel)
    if before is None:
        raise Refusal(Status.UNKNOWN_CHANNEL)
    opened = before.opened
    if value.then == "close":
        refuse_if(call.signer not in (opened.payer, opened.node, opened.payee), Status.NOT_AUTHORISED)
    if value.then == "end":
        refuse_if(not before.ends_ms, Status.NO_WINDOW)
        refuse_if(now <= before.ends_ms, Status.WINDOW_OPEN, f"until {before.ends_ms}")
    drawn = max(before.drawn_micro, _check_voucher(call, opened, value.voucher) if value.voucher else 0)
    # Only the payee can end a channel at once. The payer's side starts a window, in which the payee can still post its
    # highest voucher.
    ends = value.then == "end" or (value.then == "close" and call.signer == opened.payee)
    closes = value.then == "close" and not ends and not before.ends_ms
    if not ends and not closes:
        refuse_if(drawn == before.drawn_micro, Status.VOUCHER_OLD, f"{before.drawn_micro} are drawn")
        state = consume_quota(state, MOVES, call.signer)
    ends_ms = now + state.genesis.channel_window_ms if closes else before.ends_ms
    after = msgspec.structs.replace(before, drawn_micro=drawn, ends_ms=ends_ms)
    event = ChannelDrawn(
        network=state.network,
        channel=opened.channel,
        payer=opened.payer,
        node=opened.node,
        payee=opened.payee,
        amount_micro=MicroCredits(drawn - before.drawn_micro),
        drawn_micro=MicroCredits(drawn),
        ends_ms=Millis(ends_ms),
        ended=ends,
        refund_micro=MicroCredits(after.held_micro if ends else 0),
        height=call.block.height,
        time_ms=Millis(now),
    )
    state = credit_account(state, opened.payee, event.amount_micro)
    state = record_movement(
        state, opened.payee, build_movement(state, event.amount_micro, "channel", other=opened.payer)
    )
    state = record_movement(
        state, opened.payer, build_movement(state, -event.amount_micro, "channel", other=opened.payee)
    )
    state = collect_fee(state, opened.payee, event.amount_micro)
    if ends:
        return Done(_end_channel(state, after), (event,))
    return Done(replace(state, channels=state.channels.put(opened.channel, after)), (event,))


def _check_voucher(call: Incoming[DrawChannel], opened: ChannelOpened, signed: Signed) -> int:
    """Verify a voucher, the signed running total of the payment channel `opened`, and return that total in
    micro-credits. Raise Refusal if it is not by the payer's node, is for another channel, or exceeds the deposit.
    """
    voucher = read_statement(signed, {"voucher": Voucher})
    refuse_if((voucher.network, voucher.channel) != (opened.network, opened.channel), Status.VOUCHER_FOREIGN)
    refuse_if(signed.signer != opened.node, Status.WRONG_SIGNER, "only the payer's node signs vouchers")
    check_signatures((signed,), call.verify)
    refuse_if(voucher.paid_micro > opened.amount_micro, Status.VOUCHER_TOO_HIGH, f"it holds {opened.amount_micro}")
    return voucher.paid_micro


def _end_channel(state: State, channel: ChannelRecord) -> State:
    """Return the state with a payment channel removed, and its remaining money refunded to the payer."""
    key = channel.opened.channel
    payer = channel.opened.payer
    others = tuple(other for other in state.accounts[payer].channels if other != key)
    state = with_account(credit_account(state, payer, channel.held_micro), payer, channels=others)
    return replace(state, channels=state.channels.without(key))
