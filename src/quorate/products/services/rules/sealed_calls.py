"""Encrypts and decrypts calls to a service's members and their replies, and reads the history through such calls."""

from __future__ import annotations

from collections.abc import AsyncIterator, Awaitable, Callable
from typing import TypeAlias

from quorate.errors import MalformedBytes, NotServing
from quorate.hosting.keys import ServiceKey
from quorate.model.serialization.codec import V, Value, decode, encode, type_tag, type_tag_in
from quorate.model.services.service_admin_calls import (
    CALL_BYTES_MAX,
    AskHistory,
    CallDeclined,
    HistoryPart,
    SealedCall,
    SealedReply,
)
from quorate.model.services.service_release import OwnerPermit
from quorate.model.services.service_slot import SlotEntry
from quorate.model.units import Digest, NodeId

AskMember: TypeAlias = Callable[[AskHistory], Awaitable[HistoryPart]]


def sealed_call(
    key: ServiceKey, service: Digest, member: NodeId, nonce: bytes, question: Value, permit: OwnerPermit | None = None
) -> SealedCall:
    return SealedCall(service, member, nonce, permit, key.seal(b"call" + member + nonce, encode(question)))


def question_in(key: ServiceKey, call: SealedCall) -> bytes:
    """Return the decrypted request of a call. Raises BadSeal."""
    return key.open(b"call" + call.member + call.nonce, call.sealed)


def sealed_reply(key: ServiceKey, call: SealedCall, answer: Value) -> SealedReply:
    return SealedReply(call.service, call.nonce, key.seal(b"reply" + call.member + call.nonce, encode(answer)))


def answer_in(key: ServiceKey, call: SealedCall, reply: SealedReply, kind: type[V], *others: type[V]) -> V:
    """Decode a reply as one of these types. Raises a PeerError, or NotServing if the member declined."""
    if not reply.sealed:
        raise NotServing("this provider does not have the encryption key of the service yet", field="member")
    body = key.open(b"reply" + call.member + call.nonce, reply.sealed)
    if type_tag_in(body) == type_tag(CallDeclined):
        raise NotServing(decode(body, CallDeclined).reason, field="member")
    return decode(body, next((other for other in others if type_tag(other) == type_tag_in(body)), kind))


async def entries_from(ask: AskMember, number: int, *, backwards: bool = False) -> AsyncIterator[SlotEntry]:
    """Yield a member's entries, starting at message `number`. Only their numbers are checked: see `is_entry_of`."""
    while number >= 0:
        part = await ask(AskHistory(number, backwards, 0))
        if not part.entries:
            return
        for body in (
            [await _fetch_entry(ask, number, part)] if len(part.entries[0]) < part.first_bytes else part.entries
        ):
            entry = decode(body, SlotEntry)
            if not entry.slot.number <= number < entry.slot.number + len(entry.slot.messages):
                raise MalformedBytes(
                    f"the entry of the service's request history does not contain message {number}", field="entries"
                )
            yield entry
            number = entry.slot.number + (-1 if backwards else len(entry.slot.messages))


async def _fetch_entry(ask: AskMember, number: int, first: HistoryPart) -> bytes:
    """Fetch a large entry. All parts but the last must be full, or a malicious member could send single bytes."""
    body = bytearray()
    part = first
    while part.entries and len(part.entries[0]) >= min(CALL_BYTES_MAX, first.first_bytes - len(body)):
        body += part.entries[0]
        if len(body) >= min(first.first_bytes, SlotEntry.size_max):
            return bytes(body)
        part = await ask(AskHistory(number, False, len(body)))
    raise MalformedBytes("a part of an entry of the service's request history is missing", field="entries")
