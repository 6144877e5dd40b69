"""The receipt that proves the record of a service, and one of its answers, offline (docs/adr/services.md)."""

from __future__ import annotations

from typing import Annotated

import msgspec

from quorate.model.network import Genesis
from quorate.model.serialization.codec import Part, Value
from quorate.model.services.service_slot import SEATS_MAX
from quorate.model.services.web import WebReply, WebRequest
from quorate.model.signing.identity import KeyBundle
from quorate.model.signing.signature import Stamp
from quorate.model.signing.signed_statements import Proven, Signed
from quorate.model.units import LEDGER_KEYS_MAX, MIB, Count
from quorate.model.validators import Handovers

SERVICE_FORMAT = "quorate service receipt 1"
"""The first field of a receipt's file."""


class RecordProof(Value, frozen=True, tag="record_proof"):
    """An event in the ledger's log, such as a `ServiceChanged`, with all that a reader needs beside the genesis."""

    proven: Proven
    handovers: Handovers
    stamps: Annotated[tuple[Stamp, ...], msgspec.Meta(max_length=LEDGER_KEYS_MAX)]


class MemberWord(Part, frozen=True):
    """A statement that a member has signed with its identity."""

    signed: Signed
    stamp: Stamp
    bundle: KeyBundle


class AskAttested(Value, frozen=True, tag="ask_attested"):
    """A sealed question: the member signs what its history has for message `number`."""

    number: Count


class AnswerAttested(Value, frozen=True, tag="answer_attested"):
    """`answered` has the `MessageAnswered`. `head` is the `ServiceHead` after its slot, under the same stamp."""

    answered: MemberWord
    head: Signed


class ServiceReceipt(Value, frozen=True, tag="service_receipt"):
    """The members that `seats` names have signed one `MessageAnswered`, which has the digests of request and reply."""

    size_max = 16 * MIB

    trust: Annotated[tuple[Annotated[str, msgspec.Meta(max_length=512)], ...], msgspec.Meta(max_length=16)]
    request: WebRequest
    reply: WebReply
    words: Annotated[tuple[MemberWord, ...], msgspec.Meta(min_length=1, max_length=SEATS_MAX)]
    seats: RecordProof
    genesis: Genesis
