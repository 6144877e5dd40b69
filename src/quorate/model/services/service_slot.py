"""How the members of a service order and run its messages (docs/adr/services.md).

Members sign these statements with the Ed25519 key of their seat. Their identity would be three times slower.
The ledger sees `SlotLead`, `SlotResult` and `Vow`. They hold only numbers and digests.
"""

from __future__ import annotations

from typing import Annotated, Literal, TypeAlias

import msgspec

from quorate.model.protocols import Since
from quorate.model.serialization.codec import Part, Value
from quorate.model.services.web import WebReply, WebRequest
from quorate.model.signing.signed_statements import Path
from quorate.model.units import KIB, MIB, Bytes32, Count, FuelAmount, Hash, Ms, Node, Word

SEATS_MAX = 4
SLOT_MESSAGES_MAX = 64
SLOT_BYTES_MAX = 3 * MIB
MESSAGE_LOG_BYTES_MAX = 8 * KIB
SENT_MAX = 16
"""The most events, and the most letters, of one message."""
SENT_BYTES_MAX = 16 * KIB

Ed25519Signature: TypeAlias = Annotated[bytes, msgspec.Meta(min_length=64, max_length=64)]
SentBytes: TypeAlias = Annotated[bytes, msgspec.Meta(max_length=SENT_BYTES_MAX)]
MessageDigests: TypeAlias = Annotated[tuple[Hash, ...], msgspec.Meta(max_length=SLOT_MESSAGES_MAX)]
MessageLog: TypeAlias = Annotated[bytes, msgspec.Meta(max_length=MESSAGE_LOG_BYTES_MAX)]
MessageLogs: TypeAlias = Annotated[tuple[MessageLog, ...], msgspec.Meta(max_length=SLOT_MESSAGES_MAX)]
MessageOrigin: TypeAlias = Literal["visitor", "timer", "owner", "service"]


class ServiceMessage(Value, frozen=True, tag="service_message"):
    """A request that may change the state. Its `name` is secret: whoever knows it gets the reply. `warrant` proves its
    origin. A tick has none, and under protocol 9 a visitor has none."""

    size_max = WebRequest.size_max + 16 * KIB

    name: Bytes32
    origin: MessageOrigin
    request: WebRequest
    warrant: Annotated[bytes, msgspec.Meta(max_length=8 * KIB)]


class SentFile(Part, frozen=True):
    """A file that a call has written to `/out/stream` or `/out/send`."""

    name: Word
    data: SentBytes


class CallEnd(Value, frozen=True, tag="call_end"):
    """All that members must have equal after a message to a native service. It is stored as a chunk."""

    first_protocol = 11

    reply: WebReply
    state: Hash
    state_bytes: Count
    fuel: FuelAmount
    events: Annotated[tuple[SentFile, ...], msgspec.Meta(max_length=SENT_MAX)]
    letters: Annotated[tuple[SentFile, ...], msgspec.Meta(max_length=SENT_MAX)]


class SlotDecision(Part, frozen=True):
    """`ends` names the chunk with the `CallEnd` of each message. If the last message has none, it is undone. `logs` has
    one member's log of each message."""

    ends: MessageDigests
    logs: MessageLogs


class MessageSlot(Value, frozen=True, tag="message_slot"):
    """Messages in their order. The first has this `number`, and `before` is the digest of the head that they follow.
    A slot does not name its term, so the next leader can bring it again. The messages of a slot with a `decision` have
    run before it was opened, and do not run again (docs/adr/services.md)."""

    size_max = SLOT_BYTES_MAX

    service: Hash
    number: Count
    before: Hash
    time_ms: Ms
    messages: Annotated[tuple[ServiceMessage, ...], msgspec.Meta(min_length=1, max_length=SLOT_MESSAGES_MAX)]
    decision: Annotated[SlotDecision | None, Since(11)] = None


class Milestone(Part, frozen=True):
    """A place in the history: `count` messages have led to the head with this digest."""

    count: Count
    head: Hash


class ServiceHead(Value, frozen=True, tag="service_head"):
    """A service after `count` messages. `before` is the digest of the former head, and `slot` that of the slot between
    them. `leaves` is the root over the answers, events and letters of that slot. `state`, `release` and `former` name
    pieces. Fuel, minutes with a message, and bytes of history are sums since the first message. `tick_ms` is the time
    of the last tick; no ticks come while the app has `paused` them."""

    service: Hash
    count: Count
    before: Hash
    slot: Hash
    leaves: Hash
    time_ms: Ms
    state: Hash
    state_bytes: Count
    version: Count
    release: Hash | None
    former: Hash | None
    fuel: FuelAmount
    minutes: Count
    history_bytes: Count
    tick_ms: Ms
    paused: bool


class SlotLead(Value, frozen=True, tag="slot_lead"):
    """The leader of `term` puts the slot with this digest after `before`."""

    service: Hash
    term: Count
    before: Milestone
    slot: Hash


class SignedLead(Part, frozen=True):
    lead: SlotLead
    signature: Ed25519Signature


class SlotResult(Value, frozen=True, tag="slot_result"):
    """A member has run the slot in `term`, and reached `after`. `leaves` is as in that head."""

    service: Hash
    term: Count
    slot: Hash
    after: Milestone
    leaves: Hash


class SeatSignature(Part, frozen=True):
    member: Node
    signature: Ed25519Signature


SeatSignatures: TypeAlias = Annotated[tuple[SeatSignature, ...], msgspec.Meta(max_length=SEATS_MAX)]


class DraftResult(Value, frozen=True, tag="draft_result"):
    """In `term`, a member has run the `messages` with these digests on the head `before`, with the clock at `time_ms`.
    `ends` names the chunk with the `CallEnd` of each."""

    first_protocol = 11

    service: Hash
    term: Count
    before: Hash
    time_ms: Ms
    messages: MessageDigests
    ends: MessageDigests


class SignedDraftResult(Part, frozen=True):
    result: DraftResult
    by: SeatSignature


class AgreedSlot(Part, frozen=True):
    """A result that enough members have signed."""

    result: SlotResult
    signatures: SeatSignatures


class Vow(Value, frozen=True, tag="vow"):
    """The member signs no more results in `term`. `agreed` is the last slot that it saw agreed in this term, and `open`
    the one that it holds after that, or after the start of the term. `twice` has two leads for one place, if it saw
    such. It wishes the next term to be `without` this member."""

    service: Hash
    term: Count
    agreed: AgreedSlot | None
    open: SignedLead | None
    twice: Annotated[tuple[SignedLead, ...], msgspec.Meta(max_length=2)]
    without: Node | None


class SignedVow(Part, frozen=True):
    vow: Vow
    by: SeatSignature


class MessageAnswered(Value, frozen=True, tag="message_answered"):
    """A leaf: the message with this id had this `number`, and got this reply from this release. `request` and `reply`
    are digests of the values. `rest` is a keyed digest of state, log and fuel, which a visitor must not guess."""

    service: Hash
    number: Count
    message: Hash
    request: Hash
    release: Hash | None
    reply: Hash
    time_ms: Ms
    rest: Hash


class StreamEvent(Value, frozen=True, tag="stream_event"):
    """A leaf: message `number` has written the file `/out/stream/NAME`."""

    service: Hash
    number: Count
    stream: Word
    data: SentBytes


class ServiceLetter(Value, frozen=True, tag="service_letter"):
    """A leaf: message `number` has written the file `/out/send/NAME`, for the service of that name."""

    service: Hash
    number: Count
    to: Word
    data: SentBytes


class LeafProof(Part, frozen=True):
    """The place of a leaf among the `size` leaves of an agreed slot."""

    agreed: AgreedSlot
    index: Count
    size: Count
    path: Path


class MessageOutcome(Part, frozen=True):
    """What one message has led to. `state` is the state after it."""

    answered: MessageAnswered
    reply: WebReply
    state: Hash
    fuel: FuelAmount
    log: Annotated[bytes, msgspec.Meta(max_length=MESSAGE_LOG_BYTES_MAX)]
    events: Annotated[tuple[StreamEvent, ...], msgspec.Meta(max_length=SENT_MAX)]
    letters: Annotated[tuple[ServiceLetter, ...], msgspec.Meta(max_length=SENT_MAX)]


class SlotEntry(Value, frozen=True, tag="slot_entry"):
    """One slot in the history. The digest of `head` covers all of it but `agreed`, which may be missing."""

    size_max = 128 * MIB

    slot: MessageSlot
    outcomes: Annotated[tuple[MessageOutcome, ...], msgspec.Meta(max_length=SLOT_MESSAGES_MAX)]
    head: ServiceHead
    agreed: AgreedSlot | None
