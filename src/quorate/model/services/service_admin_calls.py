"""Calls of those who have the key of a service: its owner and its members. Question and answer travel sealed under
that key, so the owner's node only passes them on."""

from __future__ import annotations

from typing import Annotated, Literal, TypeAlias

import msgspec

from quorate.model.serialization.codec import Value
from quorate.model.services.service_release import OwnerPermit
from quorate.model.services.service_slot import MessageAnswered, ServiceHead, ServiceMessage
from quorate.model.services.web import WebLine, WebReply
from quorate.model.units import KIB, MIB, Bytes32, Count, Hash, Node

CALL_BYTES_MAX = 3 * MIB
"""How many bytes of pieces or of history one question or answer carries."""
CALL_PIECES_MAX = 1024
TRIAL_LINES_MAX = 8

SealedCallBytes: TypeAlias = Annotated[bytes, msgspec.Meta(max_length=CALL_BYTES_MAX + 256 * KIB)]
CarriedBytes: TypeAlias = Annotated[bytes, msgspec.Meta(max_length=CALL_BYTES_MAX)]
Carried: TypeAlias = Annotated[tuple[CarriedBytes, ...], msgspec.Meta(max_length=CALL_PIECES_MAX)]
PieceDigests: TypeAlias = Annotated[tuple[Hash, ...], msgspec.Meta(max_length=CALL_PIECES_MAX)]


class SealedCall(Value, frozen=True, tag="sealed_call"):
    """A question for `member`. A sender that is no member needs a permit."""

    size_max = 5 * MIB  # the API takes over a mebibyte only for a type whose limit is above the usual one

    service: Hash
    member: Node
    nonce: Bytes32
    permit: OwnerPermit | None
    sealed: SealedCallBytes


class SealedReply(Value, frozen=True, tag="sealed_reply"):
    """`sealed` is empty if the member does not have the key."""

    service: Hash
    nonce: Bytes32
    sealed: SealedCallBytes


class CallDeclined(Value, frozen=True, tag="call_declined"):
    """The answer to any question that the member cannot serve."""

    reason: WebLine


class AskHead(Value, frozen=True, tag="ask_head"):
    """Asks for the member's last agreed head."""


class HeadShown(Value, frozen=True, tag="head_shown"):
    """The answer to `AskHead`."""

    head: ServiceHead


class AskPieces(Value, frozen=True, tag="ask_pieces"):
    """Answered by `PiecesGiven`, with those that the member has and that fit."""

    digests: PieceDigests


class PiecesGiven(Value, frozen=True, tag="pieces_given"):
    """Also a question: the owner sends the pieces of a release. `PiecesLacking` answers it, and names none."""

    pieces: Carried


class AskPrepared(Value, frozen=True, tag="ask_prepared"):
    """The member starts this release on trial. It answers with the `PiecesLacking` that it knows of, which are none
    if the release has started. If the app does not start, the answer is a `WebReply` with its error."""

    release: Hash


class PiecesLacking(Value, frozen=True, tag="pieces_lacking"):
    """Pieces that the member asks for."""

    digests: PieceDigests


class AskTrial(Value, frozen=True, tag="ask_trial"):
    """The member tries a prepared release on a copy of its state. The same `attempt` asks about the same trial."""

    first_protocol = 10

    release: Hash
    attempt: Bytes32


class TrialShown(Value, frozen=True, tag="trial_shown"):
    """A release has `failed` if it does not start. It is `harmful` if it loses data or breaks a page. The first of the
    `lines` then says why. All others are warnings."""

    first_protocol = 10

    verdict: Literal["running", "good", "harmful", "failed"]
    lines: Annotated[tuple[WebLine, ...], msgspec.Meta(max_length=TRIAL_LINES_MAX)]


class AskOrdered(Value, frozen=True, tag="ask_ordered"):
    """The owner sends a message. `MessageDone` answers it once it is agreed."""

    message: ServiceMessage


class MessageDone(Value, frozen=True, tag="message_done"):
    """The agreed reply to the message of the owner."""

    answered: MessageAnswered
    reply: WebReply


class AskHistory(Value, frozen=True, tag="ask_history"):
    """Asks for the encoded entry that has message `number`, from byte `offset` on, and for those after or before it."""

    number: Count
    backwards: bool
    offset: Count


class HistoryPart(Value, frozen=True, tag="history_part"):
    """Whole entries, none if the member lacks the first. If the first is too large, a part of it, and its size."""

    entries: Carried
    first_bytes: Count
