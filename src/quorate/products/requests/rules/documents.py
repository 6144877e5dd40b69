"""The stored formats of a signed request, and of the DSSE envelope that all documents of this product share."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Annotated, Final, Literal, TypeAlias, TypeVar

import msgspec
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

from quorate.bundle.format import Document, Sha256, decode_document, encode_document
from quorate.bundle.signatures import did_of_key, resolve_key
from quorate.errors import BadBundle, PeerError
from quorate.model.runs.run_settings import CLOCK_MS_MAX
from quorate.model.units import MIB
from quorate.texts.signed import SignedText, TextSignature, signers_of

REQUEST_TYPE = "application/vnd.quorate.request+json"
REQUEST_FORMAT: Final = "quorate request 1"
STDOUT_NAME = "stdout"
LOG_NAME = "log"
SIGNED_BYTES_MAX = 3 * MIB
"""This limit keeps an entry of the owner's record, which embeds three documents in base64, small enough to read."""
OWNERS_MAX = 32
ASKED_MAX = 200  # the most outputs that a request can ask for
PURPOSE_CHARACTERS_MAX = 2000
NOTE_CHARACTERS_MAX = 2000

OutputName: TypeAlias = Annotated[str, msgspec.Meta(min_length=1, max_length=4096)]
_Document = TypeVar("_Document", bound=Document)


class OutputNote(Document, frozen=True):
    """A note on one output: the analyst's description, or a checker's reason for refusing it."""

    name: OutputName
    text: Annotated[str, msgspec.Meta(min_length=1, max_length=NOTE_CHARACTERS_MAX)]


OutputNotes: TypeAlias = Annotated[tuple[OutputNote, ...], msgspec.Meta(max_length=ASKED_MAX)]


class Request(Document, frozen=True, omit_defaults=True):
    """An analyst's signed request. `recipe` and `outcome` are the digests of those files in the mock run's bundle.
    `descriptions` has the digest of each owner's description, and `asked` the names of the wanted outputs."""

    format: Literal["quorate request 1"]
    descriptions: Annotated[tuple[Sha256, ...], msgspec.Meta(min_length=1, max_length=OWNERS_MAX)]
    recipe: Sha256
    outcome: Sha256
    purpose: Annotated[str, msgspec.Meta(min_length=1, max_length=PURPOSE_CHARACTERS_MAX)]
    asked: Annotated[tuple[OutputName, ...], msgspec.Meta(min_length=1, max_length=ASKED_MAX)]
    expires_ms: Annotated[int, msgspec.Meta(ge=1, le=CLOCK_MS_MAX)]
    described: OutputNotes = ()  # the analyst's notes on the wanted outputs


def index_notes(notes: OutputNotes) -> dict[str, str]:
    return {note.name: note.text for note in notes}


def are_notes_about(notes: OutputNotes, names: Iterable[str]) -> bool:
    """Return whether each note is about a different one of these outputs."""
    return len(index_notes(notes).keys() & names) == len(notes)


def name_output(path: str) -> str:
    """Return the output name of the file at `path`, with a prefix if it would clash with `stdout` or `log`."""
    return f"./{path}" if path in (STDOUT_NAME, LOG_NAME) else path


def sign_document(payload_type: str, document: Document, key: Ed25519PrivateKey) -> SignedText:
    """Return the envelope of a document with one signature. Its `digest` identifies the document."""
    return add_signature(SignedText(payload_type, encode_document(document)), key)


def add_signature(text: SignedText, key: Ed25519PrivateKey) -> SignedText:
    """Return the envelope with a signature of `key`, which replaces an earlier one of the same key."""
    return text.with_signature(TextSignature(did_of_key(key), key.sign(text.signed_bytes())))


def open_document(
    data: bytes, payload_type: str, kind: type[_Document], name: str, bytes_max: int = SIGNED_BYTES_MAX
) -> tuple[_Document, SignedText, tuple[str, ...]]:
    """Verify an envelope, and return its document, the envelope itself, and the distinct did:keys that signed it. Raise
    BadBundle, with the file's `name`, unless it has this type, a signature, and no invalid signature."""
    if len(data) > bytes_max:
        raise BadBundle("the signed document is too large", field=name, limit=f"{bytes_max:,} bytes")
    text = decode_document(data, SignedText, name)
    if text.payload_type != payload_type:
        raise BadBundle("the file is a signed document of another kind", field=name, limit=payload_type)
    try:
        for signature in text.signatures:
            resolve_key(signature.keyid)
        signers = signers_of(text, resolve_key)
    except PeerError:
        signers = ()
    if not signers or any(signature.key for signature in text.signatures):
        raise BadBundle("the file has no valid signature, so it was changed", field=name, fix="get a new copy")
    return decode_document(text.payload, kind, name), text, signers
