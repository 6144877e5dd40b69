"""The messages with which a gateway reads from a service (docs/adr/services.md). Any node of the network may be a
gateway."""

from __future__ import annotations

from typing import Annotated, Literal, TypeAlias

import msgspec

from quorate.model.protocols import Since
from quorate.model.serialization.codec import Part, Value
from quorate.model.services.service_admin_calls import CarriedBytes
from quorate.model.services.service_release import RUN_MS_MAX
from quorate.model.services.service_slot import Ed25519Signature, Milestone, SentBytes
from quorate.model.services.web import UPLOAD_BYTES_MAX, WebLine, WebReply, WebRequest
from quorate.model.units import Bytes32, Count, Hash, Ms, Word

SITE_PIECES_MAX = 8
SHOWN_EVENTS_MAX = 8_192
READ_NOTES_MAX = 64
FULL_LOAD = 1000
LEASE_MS = 10_000
"""So long a member tells a gateway of news, after the gateway has asked."""

ReadLoad: TypeAlias = Annotated[int, msgspec.Meta(ge=0, le=FULL_LOAD)]
PassReason: TypeAlias = Literal["behind", "busy", "halted", "site", "unknown", "unable"]


class AskOutlook(Value, frozen=True, tag="ask_outlook"):
    """A gateway measures how long a member needs to answer this."""

    service: Hash
    nonce: Bytes32


class OutlookShown(Value, frozen=True, tag="outlook_shown"):
    """`revision` is that of the member's record. If release `version` is a site, `site` is its folder. `halted` says
    why the service refuses visitors. After a new release, the member says all this again. `upload_bytes` and `run_ms`
    are those of the release."""

    service: Hash
    nonce: Bytes32
    revision: Count
    version: Count
    site: Hash | None
    halted: WebLine
    load: ReadLoad
    upload_bytes: Annotated[int, msgspec.Meta(ge=0, le=UPLOAD_BYTES_MAX), Since(11)] = 0
    run_ms: Annotated[int, msgspec.Meta(ge=0, le=RUN_MS_MAX), Since(11)] = 0


class ReadMoment(Part, frozen=True):
    """The state and the time of a read."""

    at: Milestone
    time_ms: Ms


class AskRead(Value, frozen=True, tag="ask_read"):
    """Asks for a read from a state with at least `least` messages. With `again`, it repeats what another member has
    just read. The app's random numbers follow from `nonce`."""

    service: Hash
    nonce: Bytes32
    request: WebRequest
    least: Count
    again: ReadMoment | None


class ReadStatement(Value, frozen=True, tag="read_statement"):
    """What a member signs for a read. `request` and `reply` are digests of the values."""

    service: Hash
    nonce: Bytes32
    moment: ReadMoment
    request: Hash
    reply: Hash


class ReadServed(Value, frozen=True, tag="read_served"):
    """`signature` is over the `ReadStatement`. If the app `is_native`, honest members may give other replies."""

    nonce: Bytes32
    moment: ReadMoment
    reply: WebReply
    signature: Ed25519Signature
    is_native: Annotated[bool, Since(11)] = False


class ReadPassed(Value, frozen=True, tag="read_passed"):
    """The member leaves this question to the others. `unknown`: it has no such moment. `site`: ask for pieces."""

    nonce: Bytes32
    reason: PassReason


class AskSitePieces(Value, frozen=True, tag="ask_site_pieces"):
    """Asks for pieces of a site. No member hands out any other piece in this way."""

    service: Hash
    nonce: Bytes32
    digests: Annotated[tuple[Hash, ...], msgspec.Meta(min_length=1, max_length=SITE_PIECES_MAX)]


class SitePiecesGiven(Value, frozen=True, tag="site_pieces_given"):
    """The first piece that was asked for, and as many of the next as fit."""

    nonce: Bytes32
    pieces: Annotated[tuple[CarriedBytes, ...], msgspec.Meta(min_length=1, max_length=SITE_PIECES_MAX)]


class AskEvents(Value, frozen=True, tag="ask_events"):
    """Asks for the events of one stream from message `since` on, and for those that come."""

    service: Hash
    stream: Word
    since: Count


class NumberedEvent(Part, frozen=True):
    number: Count
    data: SentBytes


class EventsShown(Value, frozen=True, tag="events_shown"):
    """All events of the stream from message `since` to before `until`. With `is_cut`, the member has no older ones."""

    service: Hash
    stream: Word
    since: Count
    until: Count
    is_cut: bool
    events: Annotated[tuple[NumberedEvent, ...], msgspec.Meta(max_length=SHOWN_EVENTS_MAX)]


class AskReadNotes(Value, frozen=True, tag="ask_read_notes"):
    """A sealed question. Reads are not in the history, so only the member that ran one knows how it went."""


class ReadNote(Part, frozen=True):
    """Something that has happened `times` times, last at `time_ms`, and what the app has printed then."""

    time_ms: Ms
    times: Count
    text: WebLine
    status: Count
    log: SentBytes


class ReadNotes(Value, frozen=True, tag="read_notes"):
    """What a member has noted since it started, the oldest first."""

    reads: Count
    load: ReadLoad
    notes: Annotated[tuple[ReadNote, ...], msgspec.Meta(max_length=READ_NOTES_MAX)]
