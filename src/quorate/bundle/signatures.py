"""Signs and verifies the statement that running a recipe gave an outcome. The statement is in a DSSE envelope.

The signature is plain Ed25519 under a did:key, so that any DSSE library can verify it without Quorate. A signer may
sign the same statement again with an SSH key.
"""

from __future__ import annotations

from typing import Annotated, Literal, NamedTuple, TypeAlias

import msgspec
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

from quorate.bundle.format import (
    FORMAT,
    OUTPUTS,
    STDOUT,
    Document,
    RunOutcome,
    Sha256,
    decode_document,
    encode_document,
    sha256_of,
)
from quorate.bundle.reader import Bundle
from quorate.bundle.ssh_signatures import FINGERPRINT_PREFIX, verify_ssh_signature
from quorate.crypto.did import did_key, parse_did_key
from quorate.crypto.signing import UNDATED_MS
from quorate.errors import BadBundle, InvalidField, PeerError
from quorate.model.signing.identity import KeyBundle, Suite
from quorate.texts.in_toto import STATEMENT_TYPE, STATEMENT_VERSION, describe_file, encode_statement
from quorate.texts.signed import SignedText, TextSignature, signers_of

PREDICATE_TYPE = "urn:quorate:run:1"
Action: TypeAlias = Literal["made", "reran", "exported"]
_DID_CHARACTERS = 56


class RunClaim(Document, frozen=True):
    """The predicate of a statement. Only the two digests are verified; the rest is what the signer claims."""

    recipe: Sha256
    outcome: Sha256
    action: Action
    time: Annotated[str, msgspec.Meta(pattern=r"\A[0-9]{4}-[0-9]{2}-[0-9]{2}T[0-9]{2}:[0-9]{2}:[0-9]{2}Z\Z")]
    processor: Literal["amd", "intel", ""]
    release: Annotated[str, msgspec.Meta(max_length=64)]


class _Statement(Document, frozen=True, rename={"version": "_type", "predicate_type": "predicateType"}):
    version: str
    subject: list[dict[str, object]]
    predicate_type: str
    predicate: RunClaim


class Signer(msgspec.Struct, frozen=True, omit_defaults=True):
    """One verified signature. `agrees` is true if the signer's run had the same outcome as the bundle.

    For an SSH key, `did` is its fingerprint, and `name` is its name in the reader's own file of keys.
    """

    did: str
    agrees: bool
    action: Action
    time: str
    processor: str
    release: str
    name: str = ""


class Signing(NamedTuple):
    """A signer's private key, and the details of the run that the signer states."""

    key: Ed25519PrivateKey
    action: Action
    time: str
    processor: Literal["amd", "intel", ""]
    release: str


def did_of_key(key: Ed25519PrivateKey) -> str:
    public = key.public_key().public_bytes_raw()
    return did_key(KeyBundle(suite=Suite.ED25519, created_ms=UNDATED_MS, ed25519=public, ml_dsa=b""))


def parse_signer(text: str) -> str:
    """Return a bundle signer's id as the user typed it, trimmed. Raises InvalidField for an invalid did:key."""
    try:
        resolve_key(text.strip())
    except PeerError:
        fix = "ask the signer for the line that `quorate key signer` prints"
        raise InvalidField(f"{text[:80]!a} is not the did:key of a signer", field="signer", fix=fix) from None
    return text.strip()


def sign_outcome(recipe_sha256: str, outcome: RunOutcome, signing: Signing, outcome_sha256: str = "") -> bytes:
    """Sign that running a bundle's recipe gave `outcome`, and return the signature file, a DSSE envelope.

    `signing` has the private key and what the signer states about the run. `outcome_sha256` is the digest of the stored
    `outcome.json`, if a bundle has this outcome already.
    """
    claim = RunClaim(
        recipe=recipe_sha256,
        outcome=outcome_sha256 or sha256_of(encode_document(outcome)),
        action=signing.action,
        time=signing.time,
        processor=signing.processor,
        release=signing.release,
    )
    return _sign_statement(encode_statement(_list_subjects(outcome), PREDICATE_TYPE, claim), signing.key)


def sign_again(signature_file: bytes, key: Ed25519PrivateKey) -> bytes:
    """Return a signature file with the same statement, signed by `key` alone. Raises BadBundle."""
    return _sign_statement(decode_document(signature_file, SignedText, "signature").payload, key)


def _sign_statement(statement: bytes, key: Ed25519PrivateKey) -> bytes:
    text = SignedText(STATEMENT_TYPE, statement)
    signature = TextSignature(did_of_key(key), key.sign(text.signed_bytes()))
    return text.with_signature(signature).to_bytes() + b"\n"


def check_signature(bundle: Bundle, name: str) -> Signer:
    """Verify the signature in the bundle's file `name`, and return its signer.

    Raises BadBundle unless it is a valid signature about the bundle's recipe. The first `FORMAT` allows no SSH keys.
    """
    text = decode_document(bundle.read(name), SignedText, name)
    if text.payload_type != STATEMENT_TYPE or len(text.signatures) != 1 or text.signatures[0].key:
        raise BadBundle("the bundle's signature file is not an in-toto statement with one signature", field=name)
    did = text.signatures[0].keyid
    try:
        if did.startswith(FINGERPRINT_PREFIX) and bundle.recipe.format != FORMAT:
            if verify_ssh_signature(text.signatures[0].sig, text.signed_bytes()) != did:
                raise BadBundle("another key has signed")
        else:
            resolve_key(did)
            signers_of(text, resolve_key)
    except PeerError:
        raise BadBundle("the file has an invalid signature", field=name) from None
    statement = decode_document(text.payload, _Statement, name)
    claim = statement.predicate
    if (statement.version, statement.predicate_type) != (STATEMENT_VERSION, PREDICATE_TYPE):
        raise BadBundle("the bundle's signature file is not a statement about a run", field=name)
    if claim.recipe != bundle.recipe_sha256:
        raise BadBundle("the file was signed for another recipe, so recipe.json or this file was changed", field=name)
    agrees = claim.outcome == bundle.outcome_sha256
    # Only a rerun may report another outcome. From the author or an exporter, that means that the outputs changed.
    if not agrees and claim.action != "reran":
        raise BadBundle("the file was signed for another outcome, so outcome.json or this file was changed", field=name)
    if agrees and statement.subject != _list_subjects(bundle.outcome):
        raise BadBundle("the bundle's signature file lists other files than the outcome that it names", field=name)
    return Signer(
        did=did, agrees=agrees, action=claim.action, time=claim.time, processor=claim.processor, release=claim.release
    )


def resolve_key(did: str) -> tuple[bytes]:
    """Return the Ed25519 public key in a did:key, as a one-element tuple of the signer's keys. Raises PeerError."""
    if len(did) != _DID_CHARACTERS or (key := parse_did_key(did)).suite is not Suite.ED25519:
        raise BadBundle("the signer's id is not the did:key of an Ed25519 key")
    return (key.ed25519,)


def _list_subjects(outcome: RunOutcome) -> list[dict[str, object]]:
    """Return the in-toto subjects of an outcome: its standard output and its files, with their digests."""
    files = (describe_file(OUTPUTS + file.path, file.sha256) for file in outcome.files)
    return [describe_file(STDOUT, outcome.stdout.sha256), *files]
