"""The statements with which the members of a service order and run its messages (docs/adr/services.md).

A *slot* is a batch of messages, a *head* is the service's state after a slot, a *term* is the time of one leader, and a
*letter* is a message to another service. A native service first runs a slot as a *draft*, since its results may differ
between members. Members sign with their replica's Ed25519 key, because their identity key would be three times slower.
The ledger sees only `SlotLead`, `SlotResult` and `Vow`, which hold only numbers and digests.
"""

from __future__ import annotations

from typing import Annotated, Literal, TypeAlias

import msgspec

from quorate.model.protocols import Since
from quorate.model.serialization.codec import Part, Value
from quorate.model.services.web import WebReply, WebRequest
from quorate.model.signing.signed_statements import Path
from quorate.model.units import KIB, MIB, Bytes32, Count, FuelAmount, Hash, Ms, Node, Word

SEATS_MAX = 4  # voting replicas of one service
SLOT_MESSAGES_MAX = 64
SLOT_BYTES_MAX = 3 * MIB
MESSAGE_LOG_BYTES_MAX = 8 * KIB
SENT_MAX = 16
"""The maximum number of events, and of letters, that one message may produce."""
SENT_BYTES_MAX = 16 * KIB

Ed25519Signature: TypeAlias = Annotated[bytes, msgspec.Meta(min_length=64, max_length=64)]
SentBytes: TypeAlias = Annotated[bytes, msgspec.Meta(max_length=SENT_BYTES_MAX)]
MessageDigests: TypeAlias = Annotated[tuple[Hash, ...], msgspec.Meta(max_length=SLOT_MESSAGES_MAX)]
MessageLog: TypeAlias = Annotated[bytes, msgspec.Meta(max_length=MESSAGE_LOG_BYTES_MAX)]
MessageLogs: TypeAlias = Annotated[tuple[MessageLog, ...], msgspec.Meta(max_length=SLOT_MESSAGES_MAX)]
MessageOrigin: TypeAlias = Literal["visitor", "timer", "owner", "service"]


class ServiceMessage(Value, frozen=True, tag="service_message"):
    """A request that may change the state. Its `name` is secret: anyone who knows it can get the reply. `warrant`
    proves its origin. It is empty for a timer tick, and under protocol 9 for a visitor's message."""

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
    """The effects of one message to a native service, on which members must agree. It is stored as a chunk."""

    first_protocol = 11

    reply: WebReply
    state: Hash
    state_bytes: Count
    fuel: FuelAmount
    events: Annotated[tuple[SentFile, ...], msgspec.Meta(max_length=SENT_MAX)]
    letters: Annotated[tuple[SentFile, ...], msgspec.Meta(max_length=SENT_MAX)]


class SlotDecision(Part, frozen=True):
    """The results chosen for a native service's slot. `ends` has the digest of each message's `CallEnd` chunk. If the
    last message has none, it is rolled back. `logs` has one member's log of each message."""

    ends: MessageDigests
    logs: MessageLogs


class MessageSlot(Value, frozen=True, tag="message_slot"):
    """A batch of ordered messages. The first has this `number`, and `before` is the digest of the preceding head. A
    slot does not name its term, so that the next leader can propose it again. The messages of a slot with a `decision`
    have already run as a draft, and do not run again (docs/adr/services.md)."""

    size_max = SLOT_BYTES_MAX

    service: Hash
    number: Count
    before: Hash
    time_ms: Ms
    messages: Annotated[tuple[ServiceMessage, ...], msgspec.Meta(min_length=1, max_length=SLOT_MESSAGES_MAX)]
    decision: Annotated[SlotDecision | None, Since(11)] = None


class Milestone(Part, frozen=True):
    """A position in the history: `count` messages have led to the head with this digest."""

    count: Count
    head: Hash


class ServiceHead(Value, frozen=True, tag="service_head"):
    """A service after `count` messages. `before` is the digest of the previous head, and `slot` that of the slot
    between them. `leaves` is the Merkle root over that slot's replies, events and letters. `state`, `release` and
    `former` (the previous release) are digests of chunks. `fuel`, `minutes` (with a message) and `history_bytes` are
    running totals. `tick_ms` is the time of the last timer tick; there are no ticks while the app has `paused` them."""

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
    """The proposal by the leader of `term` that the slot with this digest follows `before`."""

    service: Hash
    term: Count
    before: Milestone
    slot: Hash


class SignedLead(Part, frozen=True):
    lead: SlotLead
    signature: Ed25519Signature


class SlotResult(Value, frozen=True, tag="slot_result"):
    """A member's statement that it ran the slot in `term`, and reached the head `after`, with these `leaves`."""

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
    """A member's statement that in `term` it ran the `messages` with these digests on the head `before`, with the clock
    at `time_ms`. `ends` has the digest of each message's `CallEnd` chunk."""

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
    """A view-change vote: the member promises to sign no more results in `term`. `agreed` is the last slot that it saw
    agreed in this term, and `open` is the proposal that it holds for the next slot. `twice` has two conflicting
    proposals of the leader, if it saw any. `without` names a member to remove in the next term."""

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
    """A Merkle leaf: the message with this id had this `number`, and got this reply from this release. `request` and
    `reply` are digests. `rest` covers state, log and fuel, and is keyed so that a visitor cannot test guesses."""

    service: Hash
    number: Count
    message: Hash
    request: Hash
    release: Hash | None
    reply: Hash
    time_ms: Ms
    rest: Hash


class StreamEvent(Value, frozen=True, tag="stream_event"):
    """A Merkle leaf: the app wrote the file `/out/stream/NAME` while handling message `number`."""

    service: Hash
    number: Count
    stream: Word
    data: SentBytes


class ServiceLetter(Value, frozen=True, tag="service_letter"):
    """A Merkle leaf: the app wrote `/out/send/NAME`, for the service of that name, while handling message `number`."""

    service: Hash
    number: Count
    to: Word
    data: SentBytes


class LeafProof(Part, frozen=True):
    """The Merkle proof of one of the `size` leaves of an agreed slot."""

    agreed: AgreedSlot
    index: Count
    size: Count
    path: Path


class MessageOutcome(Part, frozen=True):
    """The effects of one message. `state` is the state after it."""

    answered: MessageAnswered
    reply: WebReply
    state: Hash
    fuel: FuelAmount
    log: Annotated[bytes, msgspec.Meta(max_length=MESSAGE_LOG_BYTES_MAX)]
    events: Annotated[tuple[StreamEvent, ...], msgspec.Meta(max_length=SENT_MAX)]
    letters: Annotated[tuple[ServiceLetter, ...], msgspec.Meta(max_length=SENT_MAX)]


class SlotEntry(Value, frozen=True, tag="slot_entry"):
    """One slot in the history. The digest of `head` covers every field except `agreed`, which may be None."""

    size_max = 128 * MIB

    slot: MessageSlot
    outcomes: Annotated[tuple[MessageOutcome, ...], msgspec.Meta(max_length=SLOT_MESSAGES_MAX)]
    head: ServiceHead
    agreed: AgreedSlot | None
