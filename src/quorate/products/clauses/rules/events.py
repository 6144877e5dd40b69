"""Events: CloudEvents 1.0 in JSON, signed in a DSSE envelope. The extension attribute `region` is required."""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Annotated, Any, Literal

import msgspec
from msgspec import Meta

from quorate.crypto.signing import Identity
from quorate.errors import BadEvent, BadSignature
from quorate.products.clauses.rules.clause import Clause
from quorate.products.clauses.rules.log_entries import FileName, file_name
from quorate.texts.signed import EVENT_TYPE, Resolver, SignedText, no_resolver, read_signed, signers_of
from quorate.texts.strict_parsers import json_bytes, read_json, time_ms, time_text, typed

EVENT_BYTES_MAX = 16_384
AHEAD_MS_MAX = 300_000
"""How far the sender's clock may be ahead of the agent's."""
_Word = Annotated[str, Meta(pattern=r"^[!-~]{1,200}\Z")]
_SIGN = "run quorate event sign FILE --as SENDER, and send the file that it writes"


class _Attributes(msgspec.Struct, frozen=True, kw_only=True):
    specversion: Literal["1.0"]
    id: _Word
    source: _Word
    type: _Word
    time: str
    region: _Word
    data: dict[str, Any]
    domain: _Word | None = None
    datacontenttype: Literal["application/json"] = "application/json"


class Event(msgspec.Struct, frozen=True, kw_only=True):
    """A parsed event. Conditions read `fields` as `event`. `payload` holds the bytes that `signers` signed."""

    id: str
    source: str
    at_ms: int
    region: str
    fields: Mapping[str, Any]
    payload: bytes
    signers: tuple[str, ...] = ()

    @property
    def data(self) -> Mapping[str, Any]:
        data: Mapping[str, Any] = self.fields["data"]
        return data

    @property
    def content(self) -> FileName:
        """A digest that distinguishes a repeated event from a different one with the same id. It ignores spacing, key
        order and `time`, because a sender that retries may set a new timestamp."""
        return file_name(json_bytes({key: value for key, value in self.fields.items() if key != "time"}))


def read_event(payload: bytes, name: str = "event") -> Event:
    """Parse the payload of an event, without any signatures. Raise BadEvent if it is invalid."""
    fields = read_json(payload, name, BadEvent, EVENT_BYTES_MAX)
    known = typed(fields, _Attributes, name, BadEvent)
    for key, value in fields.items():
        if not re.fullmatch("[a-z0-9]{1,20}", key) or (key != "data" and isinstance(value, dict | list | float)):
            limit = "a name of 1 to 20 of a-z and 0-9, with a string, an integer or a boolean as its value"
            raise BadEvent(
                f"{key[:40]!r} is not a valid CloudEvent attribute",
                field=name,
                limit=limit,
                fix="move it into the event's data",
            )
    at_ms = time_ms(known.time, f"{name}: time", BadEvent)
    return Event(id=known.id, source=known.source, at_ms=at_ms, region=known.region, fields=fields, payload=payload)


def stamped(payload: bytes, now_ms: int, name: str = "event") -> bytes:
    """Return the payload, with the current time added if it has no `time`."""
    fields = read_json(payload, name, BadEvent, EVENT_BYTES_MAX)
    if isinstance(fields, dict) and "time" not in fields:
        return json_bytes({**fields, "time": time_text(now_ms)})
    return payload


def signed_event(payload: bytes, sender: Identity, now_ms: int, name: str = "event", did: str = "") -> SignedText:
    """Sign an event and return its envelope. Raise BadEvent for an event that no agent could parse."""
    return SignedText(EVENT_TYPE, read_event(stamped(payload, now_ms, name), name).payload).signed_by(sender, did)


def opened_event(envelope: bytes, resolve: Resolver = no_resolver) -> Event:
    """Return an envelope's event with its verified signers, or raise BadEvent. See `require_for` for further checks."""
    try:
        text = read_signed(envelope, EVENT_TYPE, "event", BadEvent)
    except BadEvent:
        if b'"specversion"' in envelope:
            raise BadEvent("the event is not signed", field="event", fix=_SIGN) from None
        raise
    event = read_event(text.payload)
    try:
        signers = signers_of(text, resolve)
    except BadSignature as error:
        raise BadEvent(error.message, field="event", fix=_SIGN) from None
    if not signers:
        raise BadEvent("the event is not signed", field="event", fix=_SIGN)
    return msgspec.structs.replace(event, signers=signers)


def kept_event(clause: Clause, content: bytes) -> Event:
    """Parse a case's stored event without verifying it. Only an event from an external sender has an envelope."""
    return read_event(read_signed(content, EVENT_TYPE).payload if clause.on.senders else content)


def require_labels(clause: Clause, event: Event) -> None:
    wanted = {"source": clause.on.source, "region": clause.region, "domain": clause.domain}
    for key, value in wanted.items():
        if event.fields.get(key, value) != value:
            raise BadEvent(f"the event's {key} is {event.fields[key]}, but {clause.id} is for {value}", field=key)


def require_for(clause: Clause, event: Event, now_ms: int) -> None:
    """Raise BadEvent unless the event's sender, source, region, domain and time fit the clause."""
    if not set(event.signers) & set(clause.on.senders):
        senders = ", ".join(map(clause.name_of, clause.on.senders)) or "none"
        message = (
            f"{clause.id} accepts no events from {clause.name_of(event.signers[0])[:80] if event.signers else 'nobody'}"
        )
        raise BadEvent(
            message, field="sender", limit=senders, fix="sign the event with a key that the clause lists: --as NAME"
        )
    require_labels(clause, event)
    if event.at_ms > now_ms + AHEAD_MS_MAX:
        limit = f"until {time_text(now_ms + AHEAD_MS_MAX)}"
        raise BadEvent(
            f"the event's time {event.fields['time']} is in the future",
            field="time",
            limit=limit,
            fix="check the clocks of the sender and the agent",
        )
    if event.at_ms < now_ms - clause.on.late_ms:
        limit = f"since {time_text(now_ms - clause.on.late_ms)}"
        raise BadEvent(f"the event's time {event.fields['time']} is too old for {clause.id}", field="time", limit=limit)


def checked_event(envelope: bytes, clause: Clause, now_ms: int, resolve: Resolver = no_resolver) -> Event:
    """Verify an event for a clause, or raise BadEvent. `conditions.is_met` then decides whether it starts a case."""
    event = opened_event(envelope, resolve)
    require_for(clause, event, now_ms)
    return event


def own_event(clause: Clause, source: str, event_id: str, at_ms: int, data: Mapping[str, Any]) -> Event:
    """Build the event that the agent itself creates for a scheduled run or for the end of another case."""
    fields = {"specversion": "1.0", "id": event_id, "source": source, "type": f"quorate.{clause.on.kind}"}
    return read_event(json_bytes({**fields, "time": time_text(at_ms), "region": clause.region, "data": data}))
