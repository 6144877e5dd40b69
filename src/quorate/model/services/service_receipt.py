"""The receipt that proves a service's record, and one of its replies, offline (docs/adr/services.md)."""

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
"""The first field of a service receipt file."""


class RecordProof(Value, frozen=True, tag="record_proof"):
    """A ledger event, such as a `ServiceChanged`, with everything needed to verify it against the genesis."""

    proven: Proven
    handovers: Handovers
    stamps: Annotated[tuple[Stamp, ...], msgspec.Meta(max_length=LEDGER_KEYS_MAX)]


class MemberWord(Part, frozen=True):
    """A statement that a member has signed with its identity key."""

    signed: Signed
    stamp: Stamp
    bundle: KeyBundle


class AskAttested(Value, frozen=True, tag="ask_attested"):
    """A sealed request that the member sign the entry of its history for message `number`."""

    number: Count


class AnswerAttested(Value, frozen=True, tag="answer_attested"):
    """The response: a signed `MessageAnswered`, and the service's state (`ServiceHead`) after that message's batch. One
    *stamp*, a batch signature, covers both."""

    answered: MemberWord
    head: Signed


class ServiceReceipt(Value, frozen=True, tag="service_receipt"):
    """A request and its reply. `words` are the members' signatures over their digests; `seats` proves who they are."""

    size_max = 16 * MIB

    trust: Annotated[tuple[Annotated[str, msgspec.Meta(max_length=512)], ...], msgspec.Meta(max_length=16)]
    request: WebRequest
    reply: WebReply
    words: Annotated[tuple[MemberWord, ...], msgspec.Meta(min_length=1, max_length=SEATS_MAX)]
    seats: RecordProof
    genesis: Genesis
