"""Computes a proof's purpose and nonce. Both are part of its statement, so it cannot be reused in another context."""

from __future__ import annotations

import os
import re
from pathlib import Path

from quorate.client.proofs.programs import FileOrBytes, name_of
from quorate.crypto.digests import digest
from quorate.errors import ContradictoryOptions, InvalidField
from quorate.files.saved_text import read_bytes
from quorate.model.units import Digest, digest_named

NO_PURPOSE = digest("proof without a purpose")
_DIGEST = re.compile(r"[0-9a-f]{64}")


def purpose_of(challenge: str | None, clause: FileOrBytes | None, job: str | None = None) -> tuple[str, Digest] | None:
    """Return the name and digest of the one purpose that is given, or None. Raises ContradictoryOptions for several."""
    given = [name for name, it in (("challenge", challenge), ("clause", clause), ("job", job)) if it is not None]
    if len(given) > 1:
        raise ContradictoryOptions(
            "a proof can have only one purpose, the context that it is bound to, but several options specify one",
            field=given[1],
            fix=f"omit {' or '.join(given)}",
        )
    if challenge is not None:
        return "challenge", digest("proof challenge", _encode_nonempty(challenge, "challenge"))
    if clause is not None:
        return "clause", _clause_digest(clause)
    return None if job is None else ("job", digest_named(job, "job"))


def nonce_of(text: str) -> bytes:
    """Return the nonce: the bytes of 64 hexadecimal digits, or the digest of any other text."""
    return bytes.fromhex(text) if _DIGEST.fullmatch(text) else digest("proof nonce", _encode_nonempty(text, "nonce"))


def _encode_nonempty(text: str, field: str) -> bytes:
    """Encode `text`, and reject it if empty: an unset shell variable must not become a predictable challenge."""
    if not text:
        raise InvalidField(f"the {field} is empty", field=field, fix="pass some text, or omit the option")
    return os.fsencode(text)


def _clause_digest(clause: FileOrBytes) -> Digest:
    """Return the digest that identifies the clause for agents and their logs: the SHA-256 of its text."""
    if isinstance(clause, str) and _DIGEST.fullmatch(clause):
        return digest_named(clause)
    from quorate.client.products import clause_digest
    from quorate.client.user_text.signed_text_files import text_at
    from quorate.texts.strict_parsers import TEXT_BYTES_MAX

    text = (
        read_bytes(clause, "clause", TEXT_BYTES_MAX) if isinstance(clause, bytes) else text_at(Path(clause), "clause")
    )
    return digest_named(clause_digest(text, name_of(clause, "clause")))
