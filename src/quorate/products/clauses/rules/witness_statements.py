"""The statements that a witness sends to an agent. Each is JSON in a DSSE envelope, signed only by the witness's
account. It contains the key of the audit log, so that it cannot be replayed to another agent."""

from __future__ import annotations

from typing import Annotated, TypeVar

import msgspec
from msgspec import Meta

from quorate.crypto.signing import Identity
from quorate.errors import BadSignature, BadText
from quorate.model.users.grant import DID
from quorate.texts.signed import ENVELOPE_BYTES_MAX, read_signed, sign, signers_of
from quorate.texts.strict_parsers import json_bytes, read_json, typed

TESTIMONY_TYPE = "application/vnd.quorate.witness+json"
RULE_CHARACTERS_MAX = 200
_Key = Annotated[str, Meta(pattern=r"^[!-~]{1,300}\Z")]


class Testimony(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True, tag_field="kind"):
    log: _Key


class Cosigning(Testimony, frozen=True, kw_only=True, tag="cosignature"):
    """A cosigned checkpoint. `note` is the checkpoint with one cosignature, which `key` verifies."""

    key: _Key
    note: Annotated[str, Meta(max_length=2048)]


class AboutStep(Testimony, frozen=True, kw_only=True):
    case: Annotated[str, Meta(pattern=r"^[0-9a-f]{4,64}\Z")]
    attempt: Annotated[int, Meta(ge=0, le=1 << 32)]
    step: Annotated[str, Meta(pattern=r"^[a-z][a-z0-9_]{0,31}\Z")]


class Objection(AboutStep, frozen=True, kw_only=True, tag="objection"):
    """An objection to a step. `rule` is the rule of the witness's own policy that denies the step."""

    rule: Annotated[str, Meta(pattern=rf"^[ -~]{{1,{RULE_CHARACTERS_MAX}}}\Z")]


class DisclosureRequest(AboutStep, frozen=True, kw_only=True, tag="disclosure"):
    """A request for the private files on which a payment depends. The response is sealed to `seal_key`, so that neither
    the node nor anyone who replays the request can read it."""

    seal_key: Annotated[bytes, Meta(max_length=2048)]


class Approving(AboutStep, frozen=True, kw_only=True, tag="approval"):
    """An approval of a payment. `receipt` is the encoded receipt of the witness's call to the cover."""

    receipt: bytes


_T = TypeVar("_T", bound=Testimony)


def signed_testimony(statement: Testimony, witness: Identity) -> bytes:
    return sign(TESTIMONY_TYPE, json_bytes(statement), witness).to_bytes()


def opened_testimony(envelope: bytes, kind: type[_T], log_key: str) -> tuple[str, _T]:
    """Verify an envelope, and return the signer's DID and the statement. Raise BadText or BadSignature."""
    text = read_signed(envelope, TESTIMONY_TYPE)
    if len(text.signatures) != 1 or not text.signatures[0].keyid.startswith(DID):
        raise BadSignature(
            "the witness's statement is not signed by exactly one account", field="statement", limit="one did:quorate"
        )
    (witness,) = signers_of(text)
    statement = typed(read_json(text.payload, "statement", BadText, ENVELOPE_BYTES_MAX), kind, "statement")
    if json_bytes(statement) != text.payload:
        raise BadText(
            "the witness's statement is not in canonical form", field="statement", limit="one line with sorted keys"
        )
    if statement.log != log_key:
        raise BadText("the witness's statement is about a different log", field="log", limit=log_key)
    return witness, statement


def disclosure_context(request: DisclosureRequest) -> bytes:
    return f"quorate disclosure {request.log} {request.case} {request.attempt} {request.step}".encode()
