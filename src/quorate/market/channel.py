"""The state machine for one side of a payment channel, without I/O (docs/adr/market.md).

The payer sends vouchers, each a signed running total. The payee *draws* (redeems) the highest one on the ledger. A
*slice* is the amount of unpaid work that the payee tolerates. The stages are opening (payer only), open, closing and
ended. A closing payer waits for its jobs, asks the payee to end the channel, and otherwise asks the ledger, which first
gives the payee a time *window* to post its highest voucher. Both sides end when the ledger reports the end.

The payer saves its total before it sends a voucher, and the payee saves a voucher before it delivers more work. The
ledger's events can be lost, so each side also polls the ledger several times per window.
"""

from __future__ import annotations

from collections.abc import Callable, Container
from typing import Any, Literal, TypeAlias

import msgspec
from msgspec.structs import replace

from quorate.errors import BadVoucher
from quorate.market.amount_formatting import in_credits
from quorate.model.effects import Send
from quorate.model.payments.channel import (
    AskChannel,
    AskVoucher,
    ChannelDrawn,
    ChannelNews,
    ChannelOpened,
    ChannelStage,
    Voucher,
)
from quorate.model.signing.signed_statements import Proven, Signed
from quorate.model.units import CLOCK_SKEW_MS_MAX, MicroCredits, Millis

Side = Literal["payer", "payee"]

DRAW_MICRO = 10_000
DRAW_AFTER_MS = 60_000
"""A payee redeems its voucher this long after the unredeemed amount reaches `DRAW_MICRO`, so that a fast buyer does not
cause a transaction every few jobs. A disk failure loses at most that amount plus the earnings of this period."""
POLLS_PER_WINDOW = 8
RETRY_MS = 5_000
"""The retry interval for requests to the ledger. A payer also waits this long for the payee to end the channel."""
SOON_MS = 500  # the short delay before the next poll or attempt to close
REMIND_MS = 2_000  # the shortest wait before the payee asks for a voucher that it is owed
OWING_MS = 10_000
"""A payee accepts no new work from a payer that has owed it a slice for this long."""


class ChannelState(msgspec.Struct, frozen=True, kw_only=True):
    """One side's record of a channel.

    `paid_micro` is the total of the highest voucher, and `drawn_micro` the part that the ledger has paid out. While the
    channel is opening, `opened` has the requested terms and the request's expiry. `closer` is the side that began
    closing. `confirmed_ms` is when the ledger last reported the channel as open. `look_ms`, `post_ms` and `remind_ms`
    are the times of the next poll, transaction and request for a voucher; 0 means never. `asked_ms` is when the payer
    first asked the payee to end the channel. `earned_micro` is the payee's own count of its earnings, and `owing_ms` is
    when it last got a higher voucher or was owed less than `slice_micro`.
    """

    side: Side
    stage: ChannelStage
    opened: ChannelOpened
    window_ms: int
    proof: Proven | None = None
    paid_micro: int = 0
    drawn_micro: int = 0
    ends_ms: int = 0  # the end of the window that the payer's closing started, or 0
    closer: Side | None = None
    confirmed_ms: int = 0
    look_ms: int = 0
    post_ms: int = 0
    is_posting: bool = False
    asked_ms: int = 0
    voucher: Signed | None = None
    earned_micro: int = 0
    slice_micro: int = 0
    owing_ms: int = 0
    remind_ms: int = 0

    @property
    def owed_micro(self) -> int:
        return max(0, self.earned_micro - self.paid_micro)

    @property
    def left_micro(self) -> int:
        return self.opened.amount_micro - self.paid_micro

    @property
    def is_owed_a_slice(self) -> bool:
        return self.owed_micro >= max(1, self.slice_micro)


class Proved(msgspec.Struct, frozen=True):
    """The ledger has opened the channel."""

    opened: ChannelOpened
    proof: Proven


class Pay(msgspec.Struct, frozen=True):
    """The payer pays for one agreement."""

    agreement: bytes
    amount_micro: int


class Earned(msgspec.Struct, frozen=True):
    """The payee has done work worth `amount_micro`, under an offer at which a slice costs `slice_micro`."""

    amount_micro: int
    slice_micro: int


class VoucherReceived(msgspec.Struct, frozen=True):
    """The payee has received a voucher with a valid signature."""

    voucher: Voucher
    signed: Signed


class Close(msgspec.Struct, frozen=True):
    """This side wants the channel to end."""


class Dropped(msgspec.Struct, frozen=True):
    """The ledger has refused to open the channel."""


class DrawAnswered(msgspec.Struct, frozen=True):
    """The ledger has responded to a `DrawChannel` transaction."""

    is_ok: bool


class Resumed(msgspec.Struct, frozen=True):
    """The process has restarted, or the ledger is reachable again."""

    is_restart: bool = False


class Restored(msgspec.Struct, frozen=True):
    """The state comes from a backup."""


class ChannelTick(msgspec.Struct, frozen=True):
    """A timer has fired. The channels in `busy` have jobs in progress."""

    busy: Container[bytes]


class DrawNow(msgspec.Struct, frozen=True):
    """The effect that posts a `DrawChannel` transaction. An unsigned `voucher` is this node's own, to be signed."""

    then: Literal["stay", "close", "end"]
    voucher: Signed | Voucher | None


ChannelEvent: TypeAlias = (
    Proved
    | Pay
    | Earned
    | VoucherReceived
    | Close
    | Dropped
    | DrawAnswered
    | Resumed
    | Restored
    | ChannelTick
    | ChannelDrawn
    | ChannelNews
    | AskVoucher
)
ChannelEffect: TypeAlias = Send | DrawNow | AskChannel
ChannelStep: TypeAlias = tuple[ChannelState, tuple[ChannelEffect, ...]]


def ordered(terms: ChannelOpened, window_ms: int, now: Millis) -> ChannelState:
    """Return the payer's initial state, which is saved before the request to open the channel goes to the ledger."""
    return ChannelState(side="payer", stage="opening", opened=terms, window_ms=window_ms, look_ms=now + RETRY_MS)


def found(side: Side, event: Proved, window_ms: int, now: Millis) -> ChannelState:
    """Return the initial state for an open channel of which this node has no record.

    The proof may be old, so the ledger is polled at once. A payer has lost its running total, and can only close.
    """
    state = ChannelState(side=side, stage="open", opened=event.opened, window_ms=window_ms, proof=event.proof)
    state = replace(state, confirmed_ms=event.opened.time_ms, look_ms=now)
    return _begin_closing(state, side, now) if side == "payer" else state


def step(state: ChannelState, event: ChannelEvent, now: Millis) -> ChannelStep:
    """Return the next state and the effects to carry out. Raise BadVoucher if `event` carries an invalid voucher."""
    if state.stage == "ended" and not isinstance(event, Pay):
        return state, ()
    return HANDLERS[type(event)](state, event, now)


def must_save(before: ChannelState, after: ChannelState) -> bool:
    return _durable_fields(before) != _durable_fields(after)


def _durable_fields(state: ChannelState) -> tuple[object, ...]:
    return state.stage, state.paid_micro, state.earned_micro, state.drawn_micro, state.ends_ms, state.confirmed_ms


def deadline(state: ChannelState) -> Millis | None:
    times = [when for when in (state.look_ms, state.post_ms, state.remind_ms) if when]
    return Millis(min(times)) if times and state.stage != "ended" else None


def voucher_of(state: ChannelState, agreement: bytes = b"", part_micro: int = 0, *, last: bool = False) -> Voucher:
    opened = state.opened
    return Voucher(
        opened.network, opened.channel, MicroCredits(state.paid_micro), agreement, MicroCredits(part_micro), last
    )


def refusal_of_payee(state: ChannelState, most_micro: int, now: Millis) -> str:
    """Return why the payee refuses a job that may cost `most_micro`, or "" if it accepts the job.

    The payer cannot end the channel within one window after the ledger confirmed it as open. The payee accepts jobs
    only in the first half of that time, which leaves the second half for redeeming the voucher.
    """
    if state.stage != "open":
        return "the channel is closed"
    if now > state.confirmed_ms + state.window_ms // 2:
        return "the ledger has not confirmed the channel for too long"
    if state.left_micro - state.owed_micro < most_micro:
        return f"the channel has {state.left_micro - state.owed_micro} micro-credits left of {most_micro}"
    return f"the payer owes {state.owed_micro} micro-credits" if is_in_default(state, now) else ""


def is_in_default(state: ChannelState, now: Millis) -> bool:
    return state.is_owed_a_slice and now > state.owing_ms + OWING_MS


# Both sides


def _begin_closing(state: ChannelState, closer: Side, now: Millis) -> ChannelState:
    if state.stage == "opening":  # `closer` makes the channel close as soon as it is open
        return replace(state, closer=closer)
    return replace(state, stage="closing", closer=state.closer or closer, post_ms=now)


def _merge_update(state: ChannelState, drawn_micro: int, ends_ms: int, now: Millis) -> ChannelState:
    """Merge the ledger's amount paid out and end time into the state. Updates may arrive out of order, so neither value
    may decrease."""
    state = replace(state, drawn_micro=max(state.drawn_micro, drawn_micro))
    state = replace(state, paid_micro=max(state.paid_micro, drawn_micro))
    return _begin_closing(replace(state, ends_ms=ends_ms), "payer", now) if ends_ms > state.ends_ms else state


def _on_drawn(state: ChannelState, event: ChannelDrawn, now: Millis) -> ChannelStep:
    state = _merge_update(state, event.drawn_micro, event.ends_ms, now)
    return replace(state, stage="ended") if event.ended else state, ()


def _on_update(state: ChannelState, event: ChannelNews, now: Millis) -> ChannelStep:
    if state.stage == "opening":
        has_expired = event.standing is None and event.asked_ms > state.opened.time_ms + CLOCK_SKEW_MS_MAX
        return replace(state, stage="ended") if has_expired else state, ()
    if event.standing is None:
        return replace(state, stage="ended"), ()
    state = _merge_update(state, event.standing.drawn_micro, event.standing.ends_ms, now)
    confirmed_ms = max(state.confirmed_ms, min(now, event.asked_ms))
    return replace(state, confirmed_ms=confirmed_ms, look_ms=now + state.window_ms // POLLS_PER_WINDOW), ()


def _on_draw_response(state: ChannelState, event: DrawAnswered, now: Millis) -> ChannelStep:
    """Schedule the next draw. Poll the ledger first, in case the event that accompanies this response was lost."""
    pause_ms = RETRY_MS if event.is_ok and state.stage == "closing" else DRAW_AFTER_MS
    return replace(state, is_posting=False, post_ms=now + pause_ms, look_ms=now + SOON_MS), ()


def _on_resumed(state: ChannelState, event: Resumed, now: Millis) -> ChannelStep:
    if not event.is_restart:
        return replace(state, look_ms=now), ()
    state = replace(state, look_ms=now, post_ms=now, is_posting=False, asked_ms=0, owing_ms=now, remind_ms=now)
    return _resend_voucher(state) if state.side == "payer" else (state, ())


def _on_restored(state: ChannelState, event: Restored, now: Millis) -> ChannelStep:
    """Resume after a restore from a backup. A payer closes the channel, because its next vouchers would be lower than
    some that it has already sent. A payee continues, because the next voucher brings its total up to date."""
    return _on_resumed(
        _begin_closing(state, "payer", now) if state.side == "payer" else state, Resumed(is_restart=True), now
    )


def _on_tick(state: ChannelState, event: ChannelTick, now: Millis) -> ChannelStep:
    opened, effects = state.opened, list[ChannelEffect]()
    if 0 < state.look_ms <= now:
        state = replace(state, look_ms=now + RETRY_MS)
        effects.append(AskChannel(opened.network, opened.channel, opened.height, state.proof is None, now))
    if 0 < state.remind_ms <= now:
        state = replace(state, remind_ms=now + max(REMIND_MS, now - state.owing_ms) if state.owed_micro else 0)
        if state.owed_micro:
            effects.append(Send(opened.node, AskVoucher(opened.network, opened.channel)))
    if 0 < state.post_ms <= now:
        post = _post_as_payer if state.side == "payer" else _post_as_payee
        state, more = post(replace(state, post_ms=0), opened.channel in event.busy, now)
        effects += more
    return state, tuple(effects)


def _draw(state: ChannelState, effect: DrawNow) -> ChannelStep:
    """Post the draw unless another is pending, so that draws do not pile up while the ledger is unreachable."""
    return (state, ()) if state.is_posting else (replace(state, is_posting=True), (effect,))


# The payer


def _on_opened(state: ChannelState, event: Proved, now: Millis) -> ChannelStep:
    if state.stage != "opening":
        return state, ()
    state = replace(state, stage="open", opened=event.opened, proof=event.proof, confirmed_ms=event.opened.time_ms)
    return _begin_closing(state, "payer", now) if state.closer else state, ()


def _on_open_refused(state: ChannelState, event: Dropped, now: Millis) -> ChannelStep:
    return replace(state, stage="ended") if state.stage == "opening" else state, ()


def _on_pay(state: ChannelState, event: Pay, now: Millis) -> ChannelStep:
    """Add the payment to the total and send the new voucher. If the channel has ended, the payment is 0."""
    part_micro = 0 if state.stage == "ended" else min(event.amount_micro, state.left_micro)
    state = replace(state, paid_micro=state.paid_micro + part_micro)
    return state, (Send(state.opened.payee, voucher_of(state, event.agreement, part_micro)),)


def _resend_voucher(state: ChannelState) -> ChannelStep:
    return state, (Send(state.opened.payee, voucher_of(state)),) if state.paid_micro else ()


def _post_as_payer(state: ChannelState, is_busy: bool, now: Millis) -> ChannelStep:
    if state.stage != "closing":
        return state, ()
    voucher = voucher_of(state) if state.paid_micro > state.drawn_micro else None
    if state.ends_ms and now > state.ends_ms:
        return _draw(state, DrawNow("end", voucher))
    if state.ends_ms or is_busy:
        return replace(state, post_ms=state.ends_ms + 1 if state.ends_ms else now + SOON_MS), ()
    if state.asked_ms and now >= state.asked_ms + RETRY_MS:
        return _draw(state, DrawNow("close", voucher))
    state = replace(state, asked_ms=state.asked_ms or now, post_ms=now + 2 * SOON_MS)
    return state, (Send(state.opened.payee, voucher_of(state, last=True)),)


# The payee


def _on_earned(state: ChannelState, event: Earned, now: Millis) -> ChannelStep:
    owing_ms = state.owing_ms if state.is_owed_a_slice else now
    earned_micro = state.earned_micro + event.amount_micro
    state = replace(state, earned_micro=earned_micro, slice_micro=event.slice_micro, owing_ms=owing_ms)
    return replace(state, remind_ms=now + REMIND_MS), ()


def check_voucher(opened: ChannelOpened, voucher: Voucher, signer: bytes) -> None:
    """Raise BadVoucher unless the ledger would accept this voucher from `signer`."""
    name, fix = opened.channel.hex()[:12], "have the payer's node sign a new voucher"
    if (voucher.network, voucher.channel) != (opened.network, opened.channel):
        raise BadVoucher(
            "the voucher (a signed promise to pay) is for another payment channel", field="channel", limit=name, fix=fix
        )
    if signer != opened.node:
        limit = f"node {opened.node.hex()[:12]}"
        raise BadVoucher(
            f"node {signer.hex()[:12]} may not sign vouchers for channel {name}", field="signer", limit=limit, fix=fix
        )
    if voucher.paid_micro > opened.amount_micro:
        message = f"the voucher pays {in_credits(voucher.paid_micro)}, which is more than channel {name} holds"
        raise BadVoucher(message, field="paid_micro", limit=in_credits(opened.amount_micro), fix=fix)


def _on_voucher(state: ChannelState, event: VoucherReceived, now: Millis) -> ChannelStep:
    """Record a higher voucher. A lower one changes no total and is no error, because messages can be reordered."""
    check_voucher(state.opened, event.voucher, event.signed.signer)
    if event.voucher.paid_micro > state.paid_micro:
        state = replace(state, paid_micro=event.voucher.paid_micro, voucher=event.signed, owing_ms=now)
        if state.stage == "closing":
            state = replace(state, post_ms=now)
        elif not state.post_ms and state.paid_micro - state.drawn_micro >= DRAW_MICRO:
            state = replace(state, post_ms=now + DRAW_AFTER_MS)
    return _begin_closing(state, "payer", now) if event.voucher.last and state.stage == "open" else state, ()


def _post_as_payee(state: ChannelState, is_busy: bool, now: Millis) -> ChannelStep:
    """Redeem the payee's voucher if that is due, and end a closing channel.

    A payer that owes a slice must wait out the window. Otherwise it could at once leave its debt for a new channel.
    """
    unposted_micro = state.paid_micro - state.drawn_micro
    voucher = state.voucher if unposted_micro else None
    if state.stage == "open":
        return _draw(state, DrawNow("stay", voucher)) if unposted_micro >= DRAW_MICRO else (state, ())
    if state.closer == "payer" and state.is_owed_a_slice:
        return _draw(state, DrawNow("stay", voucher)) if voucher else (state, ())
    if state.closer == "payee" and is_busy and not state.ends_ms:
        return replace(state, post_ms=now + SOON_MS), ()
    return _draw(state, DrawNow("close", voucher))


HANDLERS: dict[type, Callable[[ChannelState, Any, Millis], ChannelStep]] = {
    Proved: _on_opened,
    Pay: _on_pay,
    Earned: _on_earned,
    VoucherReceived: _on_voucher,
    Close: lambda state, event, now: (_begin_closing(replace(state, closer=state.side), state.side, now), ()),
    Dropped: _on_open_refused,
    DrawAnswered: _on_draw_response,
    Resumed: _on_resumed,
    Restored: _on_restored,
    ChannelTick: _on_tick,
    ChannelDrawn: _on_drawn,
    ChannelNews: _on_update,
    AskVoucher: lambda state, event, now: _resend_voucher(state),
}
