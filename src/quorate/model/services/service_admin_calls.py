"""Administrative calls between the holders of a service's key, its owner and members. They are sealed with that key, so
the owner's node only forwards them. A *release* is a version of the app, and a *piece* a chunk of its files."""

from __future__ import annotations

from typing import Annotated, Literal, TypeAlias

import msgspec

from quorate.model.serialization.codec import Value
from quorate.model.services.service_release import OwnerPermit
from quorate.model.services.service_slot import MessageAnswered, ServiceHead, ServiceMessage
from quorate.model.services.web import WebLine, WebReply
from quorate.model.units import KIB, MIB, Bytes32, Count, Hash, Node

CALL_BYTES_MAX = 3 * MIB
"""The maximum size of the pieces or history in one request or response."""
CALL_PIECES_MAX = 1024
TRIAL_LINES_MAX = 8

SealedCallBytes: TypeAlias = Annotated[bytes, msgspec.Meta(max_length=CALL_BYTES_MAX + 256 * KIB)]
CarriedBytes: TypeAlias = Annotated[bytes, msgspec.Meta(max_length=CALL_BYTES_MAX)]
Carried: TypeAlias = Annotated[tuple[CarriedBytes, ...], msgspec.Meta(max_length=CALL_PIECES_MAX)]
PieceDigests: TypeAlias = Annotated[tuple[Hash, ...], msgspec.Meta(max_length=CALL_PIECES_MAX)]


class SealedCall(Value, frozen=True, tag="sealed_call"):
    """A sealed request to `member`. A sender that is not a member needs a `permit`."""

    size_max = 5 * MIB  # the API accepts a body above 1 MiB only if its type's limit exceeds the default

    service: Hash
    member: Node
    nonce: Bytes32
    permit: OwnerPermit | None
    sealed: SealedCallBytes


class SealedReply(Value, frozen=True, tag="sealed_reply"):
    """The sealed response to a `SealedCall`. `sealed` is empty if the member does not have the key."""

    service: Hash
    nonce: Bytes32
    sealed: SealedCallBytes


class CallDeclined(Value, frozen=True, tag="call_declined"):
    """The error response to any request that the member cannot serve."""

    reason: WebLine


class AskHead(Value, frozen=True, tag="ask_head"):
    """Asks for the member's last agreed head: the summary of the service after its latest messages."""


class HeadShown(Value, frozen=True, tag="head_shown"):
    """The response to `AskHead`."""

    head: ServiceHead


class AskPieces(Value, frozen=True, tag="ask_pieces"):
    """A request for pieces. The response is `PiecesGiven`, with the pieces that the member has and that fit."""

    digests: PieceDigests


class PiecesGiven(Value, frozen=True, tag="pieces_given"):
    """The response to `AskPieces`, or the owner's upload of a release, which gets an empty `PiecesLacking` back."""

    pieces: Carried


class AskPrepared(Value, frozen=True, tag="ask_prepared"):
    """Asks the member to test-start this release. The response is `PiecesLacking`, with the pieces known to be missing,
    or none if the release has started. If the app fails to start, the response is a `WebReply` with its error."""

    release: Hash


class PiecesLacking(Value, frozen=True, tag="pieces_lacking"):
    """The pieces that the member still needs."""

    digests: PieceDigests


class AskTrial(Value, frozen=True, tag="ask_trial"):
    """Asks the member to try a prepared release on a copy of its state. Repeat it with the same `attempt` to poll."""

    first_protocol = 10

    release: Hash
    attempt: Bytes32


class TrialShown(Value, frozen=True, tag="trial_shown"):
    """The result of a trial. A release has `failed` if it does not start, and is `harmful` if it loses data or breaks a
    page. The first of the `lines` then gives the reason. All other lines are warnings."""

    first_protocol = 10

    verdict: Literal["running", "good", "harmful", "failed"]
    lines: Annotated[tuple[WebLine, ...], msgspec.Meta(max_length=TRIAL_LINES_MAX)]


class AskOrdered(Value, frozen=True, tag="ask_ordered"):
    """Asks the members to order and run a message from the owner. The response is `MessageDone`, once it is agreed."""

    message: ServiceMessage


class MessageDone(Value, frozen=True, tag="message_done"):
    """The agreed reply to the message of the owner."""

    answered: MessageAnswered
    reply: WebReply


class AskHistory(Value, frozen=True, tag="ask_history"):
    """Asks for history: the entry with message `number`, from byte `offset` on, and the entries after or before it."""

    number: Count
    backwards: bool
    offset: Count


class HistoryPart(Value, frozen=True, tag="history_part"):
    """Encoded history entries, or none if the member lacks the first. If the first entry is too large, `entries` has
    only a part of it, and `first_bytes` is its full size."""

    entries: Carried
    first_bytes: Count
