"""The messages between the members of a service, and between them and a gateway. The connection shows who sent them."""

from __future__ import annotations

from typing import Annotated

import msgspec

from quorate.model.protocols import Since
from quorate.model.serialization.codec import Value
from quorate.model.services.service_slot import (
    SEATS_MAX,
    AgreedSlot,
    Ed25519Signature,
    LeafProof,
    MessageAnswered,
    MessageLogs,
    MessageSlot,
    SeatSignatures,
    ServiceLetter,
    ServiceMessage,
    SignedDraftResult,
    SignedLead,
    SignedVow,
    SlotResult,
)
from quorate.model.services.web import WebReply
from quorate.model.units import KIB, Bytes32, Count, Hash, Node


class SlotDrafted(Value, frozen=True, tag="slot_drafted"):
    """The leader of a native service asks the members to run a slot that has no decision yet. `agreed` proves the place
    that it follows, unless the term starts there."""

    first_protocol = 11

    service: Hash
    term: Count
    slot: MessageSlot
    agreed: AgreedSlot | None


class DraftRan(Value, frozen=True, tag="draft_ran"):
    """The sender's result for a draft. Its `logs` need not be equal to those of others, and are not signed."""

    first_protocol = 11

    signed: SignedDraftResult
    logs: MessageLogs


class SlotOpened(Value, frozen=True, tag="slot_opened"):
    """A slot with its leader's signature. `agreed` proves the place that it follows, unless the term starts there.
    `results` bear out its decision, unless the ledger requires the slot."""

    signed: SignedLead
    slot: MessageSlot
    agreed: AgreedSlot | None
    results: Annotated[tuple[SignedDraftResult, ...], msgspec.Meta(max_length=SEATS_MAX), Since(11)] = ()


class SlotRan(Value, frozen=True, tag="slot_ran"):
    """The sender's signature over a result. The lead comes along, so that members notice if they got different ones."""

    signed: SignedLead
    result: SlotResult
    signature: Ed25519Signature


class SeatBeat(Value, frozen=True, tag="seat_beat"):
    """The sender is there, and this is the last slot that it saw agreed. A member that knows more answers."""

    service: Hash
    term: Count
    agreed: AgreedSlot | None


class LeaderDoubted(Value, frozen=True, tag="leader_doubted"):
    """The sender wishes for the next term, and for one `without` this member."""

    service: Hash
    term: Count
    without: Node | None


class VowGiven(Value, frozen=True, tag="vow_given"):
    """A vow, for the other members. Each of them brings enough vows to the ledger."""

    signed: SignedVow


class MessageSent(Value, frozen=True, tag="message_sent"):
    """A gateway sends a message to the leader. Without an answer it sends it to all members, who pass it on."""

    service: Hash
    message: ServiceMessage


class MessageServed(Value, frozen=True, tag="message_served"):
    """The agreed reply to a message. A gateway believes it by its proof, or if more members say it than can lie."""

    answered: MessageAnswered
    reply: WebReply
    proof: LeafProof | None


class MessageRefused(Value, frozen=True, tag="message_refused"):
    """The sender does not take the message with this id now, and `reply` says why. Another member may have taken it."""

    service: Hash
    message: Hash
    reply: WebReply


class NamedLetter(Value, frozen=True, tag="named_letter"):
    """What each member of a service signs for a letter that it saw agreed. The receiver knows it by `name`."""

    letter: ServiceLetter
    name: Bytes32


class LetterSent(Value, frozen=True, tag="letter_sent"):
    """A member's signature, for the members of the service `to`. They answer with `MessageServed`."""

    to: Hash
    named: NamedLetter
    signature: Ed25519Signature


class LetterWarrant(Value, frozen=True, tag="letter_warrant"):
    """The warrant of a message that message `number` of `service` has sent as a letter."""

    service: Hash
    number: Count
    signatures: SeatSignatures


class GatewayWarrant(Value, frozen=True, tag="gateway_warrant"):
    """The warrant of a visitor's message: `gateway` has signed service, name and request. Without an `Idempotency-Key`,
    the name follows from `salt` and the request."""

    first_protocol = 10

    gateway: Node
    salt: Bytes32
    signature: Annotated[bytes, msgspec.Meta(max_length=5 * KIB)]
