"""The messages among a service's members, and between them and a gateway. The connection authenticates the sender.

A *slot* is a batch of ordered messages, a *term* is the time in office of one leader, and a *letter* is a message to
another service (see `service_slot.py`).
"""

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
    """The request of a native service's leader to run a draft: a slot whose results are not decided yet. `agreed`
    proves the preceding slot, unless the term starts here."""

    first_protocol = 11

    service: Hash
    term: Count
    slot: MessageSlot
    agreed: AgreedSlot | None


class DraftRan(Value, frozen=True, tag="draft_ran"):
    """The sender's result for a draft. `logs` are not signed, and may differ between members."""

    first_protocol = 11

    signed: SignedDraftResult
    logs: MessageLogs


class SlotOpened(Value, frozen=True, tag="slot_opened"):
    """A slot with its leader's signature. `agreed` proves the preceding slot, unless the term starts here. `results`
    justify the slot's decision, unless the ledger's record prescribes this slot."""

    signed: SignedLead
    slot: MessageSlot
    agreed: AgreedSlot | None
    results: Annotated[tuple[SignedDraftResult, ...], msgspec.Meta(max_length=SEATS_MAX), Since(11)] = ()


class SlotRan(Value, frozen=True, tag="slot_ran"):
    """The sender's signed result of a slot. It quotes the leader's proposal, so that conflicting ones are detected."""

    signed: SignedLead
    result: SlotResult
    signature: Ed25519Signature


class SeatBeat(Value, frozen=True, tag="seat_beat"):
    """A heartbeat with the last slot that the sender saw agreed. A member that is further ahead responds."""

    service: Hash
    term: Count
    agreed: AgreedSlot | None


class LeaderDoubted(Value, frozen=True, tag="leader_doubted"):
    """The sender's call for a new term with a new leader, and for the removal of the member `without`, if set."""

    service: Hash
    term: Count
    without: Node | None


class VowGiven(Value, frozen=True, tag="vow_given"):
    """A view-change vote, sent to the other members. Each member posts the votes to the ledger once it has enough."""

    signed: SignedVow


class MessageSent(Value, frozen=True, tag="message_sent"):
    """A message from a gateway to the leader. Without a response, it is resent to all members, who forward it."""

    service: Hash
    message: ServiceMessage


class MessageServed(Value, frozen=True, tag="message_served"):
    """The agreed reply to a message. A gateway accepts it with a `proof`, or from more members than may be faulty."""

    answered: MessageAnswered
    reply: WebReply
    proof: LeafProof | None


class MessageRefused(Value, frozen=True, tag="message_refused"):
    """The sender refuses the message with this id for now; `reply` says why. Another member may have accepted it."""

    service: Hash
    message: Hash
    reply: WebReply


class NamedLetter(Value, frozen=True, tag="named_letter"):
    """What each member signs for a letter that it saw agreed. `name` identifies the letter to the receiving service."""

    letter: ServiceLetter
    name: Bytes32


class LetterSent(Value, frozen=True, tag="letter_sent"):
    """A letter with one member's signature, for the members of the service `to`. They respond with `MessageServed`."""

    to: Hash
    named: NamedLetter
    signature: Ed25519Signature


class LetterWarrant(Value, frozen=True, tag="letter_warrant"):
    """The proof that a message is a letter that `service` sent while handling its message `number`."""

    service: Hash
    number: Count
    signatures: SeatSignatures


class GatewayWarrant(Value, frozen=True, tag="gateway_warrant"):
    """The proof that a visitor's message came through `gateway`, which signs the service, the message's name and the
    request. Without an `Idempotency-Key`, the name is derived from `salt` and the request."""

    first_protocol = 10

    gateway: Node
    salt: Bytes32
    signature: Annotated[bytes, msgspec.Meta(max_length=5 * KIB)]
