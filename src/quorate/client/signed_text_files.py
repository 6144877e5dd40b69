"""Clauses, policies and orders on disk. The signatures of `flood.toml` lie beside it, in `flood.toml.signed`.

That file is the DSSE envelope, with a copy of the text. The signatures count only while the text is the same, byte for
byte. Authorities on different machines pass both files on.
"""

from __future__ import annotations

from collections.abc import Iterable
from pathlib import Path

from quorate.client.drafting.input_sources import content_of
from quorate.crypto.signing import Identity
from quorate.errors import TooFewSignatures
from quorate.model.grant import did_of
from quorate.model.units import MIB
from quorate.texts.signed import ENVELOPE_BYTES_MAX, Resolver, SignedText, read_signed
from quorate.texts.strict_parsers import TEXT_BYTES_MAX

FILE_BYTES_MAX = 32 * MIB


def signatures_path(path: Path) -> Path:
    return path.with_name(f"{path.name}.signed")


def text_at(path: Path) -> bytes:
    return content_of(path, "file", TEXT_BYTES_MAX)


def kept_signatures(path: Path) -> SignedText | None:
    """The envelope beside the file. It may be of an earlier text."""
    beside = signatures_path(path)
    if not beside.exists():
        return None
    return read_signed(content_of(beside, "file", ENVELOPE_BYTES_MAX), None, str(beside))


def with_signatures(path: Path, payload_type: str, data: bytes) -> SignedText:
    """`data` with those signatures beside `path` that are of exactly this text."""
    kept = kept_signatures(path)
    is_same = kept is not None and (kept.payload_type, kept.payload) == (payload_type, data)
    return kept if kept and is_same else SignedText(payload_type, data)


def signed_at(path: Path, payload_type: str, group: str = "clause") -> SignedText:
    """What is to be published. Raises TooFewSignatures if nobody has signed the file as it is now."""
    text = with_signatures(path, payload_type, text_at(path))
    if not text.signatures:
        said = "has changed since it was signed" if signatures_path(path).exists() else "is not signed"
        raise TooFewSignatures(said, field=str(path), fix=f"quorate {group} sign {path} --as AUTHORITY")
    return text


def own_name(identity: Identity, dids: Iterable[str], resolve: Resolver) -> str:
    """The one of `dids` for which the identity can sign, such as a did:web. Else its own did:quorate."""
    own = did_of(identity.node_id)
    return next((did for did in dids if did == own or identity.bundle in resolve(did)), own)
