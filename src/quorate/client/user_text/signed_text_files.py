"""Reads clauses, policies and orders from disk. The signatures of `flood.toml` are stored in `flood.toml.signed`.

That file is a DSSE envelope, which includes a copy of the text. The signatures are valid only while the text equals
that copy, apart from encoding and line endings. The copy is what gets verified and published, byte for byte. Signers on
different machines exchange both files.
"""

from __future__ import annotations

from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path

from quorate.crypto.signing import Identity
from quorate.errors import BadText, TooFewSignatures, UserError
from quorate.files.saved_text import decode_text, read_bytes, read_text
from quorate.files.tilde import expanded
from quorate.model.text_encodings import plain_bytes
from quorate.model.units import MIB
from quorate.model.users.grant import did_of
from quorate.texts.signed import ENVELOPE_BYTES_MAX, Resolver, SignedText, read_signed
from quorate.texts.strict_parsers import TEXT_BYTES_MAX

FILE_BYTES_MAX = 32 * MIB


def signatures_path(path: Path) -> Path:
    return path.with_name(f"{path.name}.signed")


def text_to_sign(path: Path) -> bytes:
    """Return the bytes that others have already signed, or else the text in UTF-8 with LF line endings."""
    return _forms_at(path)[0]


def text_at(path: Path, field: str = "file") -> bytes:
    """Return the text in the form in which it is published, so that its digest matches the published one."""
    return _forms_at(path, field)[-1]


def _forms_at(path: Path, field: str = "file") -> tuple[bytes, ...]:
    """Return the possible signed forms of a file. If its envelope has the same text, that is the only form. Otherwise a
    file with CRLF has two: the text with LF, and the raw bytes, which release 0.2.0 signed and published."""
    data = read_bytes(path, field, TEXT_BYTES_MAX, "shorten it, or split it into several documents")
    plain = decode_text(data, str(path), field, BadText).encode()
    with suppress(UserError):  # callers that need the signatures report a damaged envelope
        if (kept := kept_signatures(Path(expanded(path)))) and plain_bytes(kept.payload) == plain:
            return (kept.payload,)
    return (plain, data) if data != plain and data.replace(b"\r\n", b"\n") == plain else (plain,)


def kept_signatures(path: Path) -> SignedText | None:
    """Return the envelope beside the file, or None. It may belong to an earlier version of the text."""
    beside = signatures_path(path)
    if not beside.exists():
        return None
    return read_signed(read_text(beside, "file", ENVELOPE_BYTES_MAX, error=BadText).encode(), None, str(beside))


def with_signatures(path: Path, payload_type: str, data: bytes) -> SignedText:
    """Return `data` with the signatures stored beside `path`, or with none if they are for a different text."""
    kept = kept_signatures(path)
    is_same = kept is not None and (kept.payload_type, kept.payload) == (payload_type, data)
    return kept if kept and is_same else SignedText(payload_type, data)


def signed_at(path: Path, payload_type: str) -> SignedText:
    """Return the signed text to publish. Raises TooFewSignatures if nobody has signed its current version."""
    text = with_signatures(path, payload_type, text_at(path))
    if not text.signatures:
        message = (
            "the file has changed since it was signed" if signatures_path(path).exists() else "the file is not signed"
        )
        raise TooFewSignatures(message, field=str(path), fix=f"run quorate clause sign {path} --as AUTHORITY")
    return text


def own_name(identity: Identity, dids: Iterable[str], resolve: Resolver) -> str:
    """Return the first of `dids` that the identity can sign for, such as a did:web, or else its own did:quorate."""
    own = did_of(identity.node_id)
    return next((did for did in dids if did == own or identity.bundle in resolve(did)), own)
