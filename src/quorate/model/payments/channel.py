"""A payment channel holds a payer's money for one provider, which earns it through vouchers (docs/adr/market.md)."""

from typing import Annotated, Literal, TypeAlias

import msgspec

from quorate.model.agreement import EscrowOpened
from quorate.model.serialization.codec import Part, Value
from quorate.model.signing.signed_statements import Signed
from quorate.model.units import DIGEST_BYTES, Bytes32, Count, Hash, Micro, Ms, Node, Small

CHANNELS_MAX = 64
"""The maximum number of open channels per payer."""
ChannelStage = Literal["opening", "open", "closing", "ended"]


class OpenChannel(Value, frozen=True, tag="open_channel"):
    """Transaction: sets aside part of the signer's free balance for `payee`. Only `node` may sign the channel's
    vouchers. The transaction expires like a transfer."""

    network: Hash
    node: Node
    payee: Node
    amount_micro: Micro
    expires_ms: Ms
    nonce: Bytes32


class Voucher(Value, frozen=True, tag="voucher"):
    """A statement, signed by the payer's node, that the payee has earned a total of `paid_micro`. The total only grows,
    so the highest voucher is the newest. `part_micro` of it pays for `agreement`, which is empty if the voucher only
    repeats the total. `last` asks the payee to end the channel. The ledger reads only the total."""

    network: Hash
    channel: Hash
    paid_micro: Micro
    agreement: Annotated[bytes, msgspec.Meta(max_length=DIGEST_BYTES)]
    part_micro: Micro
    last: bool


class DrawChannel(Value, frozen=True, tag="draw_channel"):
    """Transaction: pays the payee the part of `voucher` that was not yet paid out. Anyone may send it. With `then` set
    to `stay`, the channel stays open. `close` ends it if the payee signs; if the payer or its node signs, a window for
    higher vouchers opens. `end` ends it after that window. The payer gets the remainder when the channel ends."""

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
"""The ledger event that proves that a job is funded."""


class ChannelDrawn(Value, frozen=True, tag="channel_drawn"):
    """Ledger event: the payee was paid `amount_micro`, which makes `drawn_micro` in total. `ends_ms` is the end of the
    window that the payer opened by closing, or 0. If the channel has `ended`, the payer got `refund_micro` back."""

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
    """A request for the state of a channel. A validator that has not reached `height` does not respond. With `proof`,
    the ledger also sends the proof that the channel was opened."""

    network: Hash
    channel: Hash
    height: Count
    proof: bool
    asked_ms: Ms


class ChannelStanding(Part, frozen=True):
    """The state of an open channel. The fields are as in `ChannelDrawn`."""

    drawn_micro: Micro
    ends_ms: Ms


class ChannelNews(Value, frozen=True, tag="channel_news"):
    """The response to `AskChannel`. It repeats `asked_ms`. `standing` is None if the channel is unknown or ended."""

    network: Hash
    channel: Hash
    standing: ChannelStanding | None
    asked_ms: Ms


class AskVoucher(Value, frozen=True, tag="ask_voucher"):
    """A payee's request to the payer's node for a voucher with the current total, if it has earned more than it got."""

    network: Hash
    channel: Hash


class ChannelView(msgspec.Struct, frozen=True):
    """A channel as seen from one `side`, payer or payee. Vouchers total `paid_micro`, of which the ledger has paid out
    `drawn_micro`. `left_micro` can still pay for jobs, or was refunded at the end. `owed_micro` is for delivered work
    without a voucher. After `ends_ms`, the payer can take the remainder without the payee's consent."""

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
