"""A channel holds a payer's money for one provider. Vouchers say how much of it is earned (docs/adr/market.md)."""

from typing import Annotated, Literal, TypeAlias

import msgspec

from quorate.model.agreement import EscrowOpened
from quorate.model.serialization.codec import Part, Value
from quorate.model.signing.signed_statements import Signed
from quorate.model.units import DIGEST_BYTES, Bytes32, Count, Hash, Micro, Ms, Node, Small

CHANNELS_MAX = 64
"""The most open channels of one payer."""
ChannelStage = Literal["opening", "open", "closing", "ended"]


class OpenChannel(Value, frozen=True, tag="open_channel"):
    """Puts free money of the signer aside for `payee`. Only `node` may sign its vouchers. It expires like a
    transfer."""

    network: Hash
    node: Node
    payee: Node
    amount_micro: Micro
    expires_ms: Ms
    nonce: Bytes32


class Voucher(Value, frozen=True, tag="voucher"):
    """Signed by the payer's node: `paid_micro` of the channel belong to the payee, in all. The sum only grows, so the
    highest voucher is the newest. `part_micro` of it pay for `agreement`, which is empty if the voucher only repeats
    the sum. With `last`, the node asks the payee to end the channel. The ledger reads only the sum."""

    network: Hash
    channel: Hash
    paid_micro: Micro
    agreement: Annotated[bytes, msgspec.Meta(max_length=DIGEST_BYTES)]
    part_micro: Micro
    last: bool


class DrawChannel(Value, frozen=True, tag="draw_channel"):
    """Pays the payee what `voucher` adds to earlier draws. Anyone may send it. `then` says what follows. `stay`:
    nothing. `close` by the payee: the channel ends. `close` by the payer or its node: a window opens for higher
    vouchers. `end`: the channel ends, if that window is over. At the end, the payer gets the rest."""

    network: Hash
    channel: Hash
    voucher: Signed | None
    then: Literal["stay", "close", "end"]


class ChannelOpened(Value, frozen=True, tag="channel_opened"):
    """Ledger event: the channel holds `amount_micro` of `payer` for `payee`."""

    network: Hash
    channel: Hash
    payer: Node
    node: Node
    payee: Node
    amount_micro: Micro
    height: Count
    time_ms: Ms


Funding: TypeAlias = EscrowOpened | ChannelOpened
"""The event that shows that there is money for a job."""


class ChannelDrawn(Value, frozen=True, tag="channel_drawn"):
    """Ledger event: the payee got `amount_micro`, and has `drawn_micro` in all. `ends_ms` is the end of the payer's
    window, or 0. If the channel has `ended`, the payer got `refund_micro` back."""

    network: Hash
    channel: Hash
    payer: Node
    node: Node
    payee: Node
    amount_micro: Micro
    drawn_micro: Micro
    ends_ms: Ms
    ended: bool
    refund_micro: Micro
    height: Count
    time_ms: Ms


class AskChannel(Value, frozen=True, tag="ask_channel"):
    """A node asks the ledger about a channel. A validator below `height` stays silent. With `proof`, the proof of the
    opening comes too."""

    network: Hash
    channel: Hash
    height: Count
    proof: bool
    asked_ms: Ms


class ChannelStanding(Part, frozen=True):
    """What has happened to an open channel, as in `ChannelDrawn`."""

    drawn_micro: Micro
    ends_ms: Ms


class ChannelNews(Value, frozen=True, tag="channel_news"):
    """The ledger's answer, which repeats `asked_ms`. `standing` is missing if it has no such channel, or no more."""

    network: Hash
    channel: Hash
    standing: ChannelStanding | None
    asked_ms: Ms


class AskVoucher(Value, frozen=True, tag="ask_voucher"):
    """A payee that has earned more than its highest voucher asks the payer's node to repeat the sum."""

    network: Hash
    channel: Hash


class ChannelView(msgspec.Struct, frozen=True):
    """A channel as one of its sides knows it. `side` is payer or payee. Vouchers have given `paid_micro` to the payee,
    and the ledger has paid out `drawn_micro` of that. `left_micro` can still pay for jobs, or went back at the end.
    `owed_micro` is delivered work without a voucher. After `ends_ms` the payer gets the rest without the payee."""

    channel: str
    side: str
    stage: ChannelStage
    payer: str
    payee: str
    payee_name: str
    amount_micro: int
    paid_micro: int
    drawn_micro: int
    left_micro: int
    owed_micro: int
    jobs_open: Small
    ends_ms: int


class ChannelList(msgspec.Struct, frozen=True):
    """The channels that have not ended, the oldest first."""

    channels: tuple[ChannelView, ...]
