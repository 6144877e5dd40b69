"""Turns a *letter* from one service to another into a message, once enough of the sender's members signed it."""

from __future__ import annotations

from collections.abc import Callable, Iterable

from quorate.errors import MalformedBytes
from quorate.hosting.head_chain import has_signature_quorum
from quorate.hosting.keys import ServiceKey
from quorate.model.serialization.codec import decode, encode
from quorate.model.services.service import ServiceRecord
from quorate.model.services.service_replication import LetterWarrant, NamedLetter
from quorate.model.services.service_slot import SENT_BYTES_MAX, SeatSignature, ServiceLetter, ServiceMessage
from quorate.model.services.web import OWN_PATHS, WebRequest
from quorate.model.units import Digest

LETTERS_PATH = OWN_PATHS + "letter/"
"""The path prefix of a delivered letter. The sender's name is appended."""


def named_letter(key: ServiceKey, letter: ServiceLetter) -> NamedLetter:
    return NamedLetter(letter, key.keyed("letter name", letter.number.to_bytes(8, "big"), letter.to.encode()))


def letter_message(
    sender: ServiceRecord, named: NamedLetter, signatures: Iterable[SeatSignature] = ()
) -> ServiceMessage:
    """Return the message that delivers a letter. Its id does not depend on the signatures."""
    request = WebRequest("POST", LETTERS_PATH + sender.name, (), named.letter.data)
    warrant = LetterWarrant(sender.service, named.letter.number, tuple(signatures))
    return ServiceMessage(named.name, "service", request, encode(warrant))


def is_letter_for(
    receiver: ServiceRecord, message: ServiceMessage, record_of: Callable[[Digest], ServiceRecord | None]
) -> bool:
    try:
        warrant = decode(message.warrant, LetterWarrant)
    except MalformedBytes:
        return False
    sender, data = record_of(warrant.service), message.request.body
    # The name of a service that has ended may belong to another service by now.
    if sender is None or sender.status == "ended" or len(data) > SENT_BYTES_MAX:
        return False
    named = NamedLetter(ServiceLetter(sender.service, warrant.number, receiver.name, data), message.name)
    is_signed = has_signature_quorum(sender, named, warrant.signatures)
    return is_signed and message == letter_message(sender, named, warrant.signatures)
