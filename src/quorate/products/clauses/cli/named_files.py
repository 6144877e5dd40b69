"""Reads the programs and inputs that a clause names, in the exact form that its signatures cover."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

from quorate.client.user_text.signed_text_files import FILE_BYTES_MAX
from quorate.files.saved_text import read_bytes
from quorate.files.script_source import python_source
from quorate.model.text_encodings import plain_bytes
from quorate.products.clauses.rules.clause import SALT, Clause


def named_file(file: Path, clause: Clause, name: str, *, pins_anew: bool = False) -> bytes:
    """Read a file of the clause. If Git or an editor changed its line ends or encoding, undo that, but only when the
    result matches the digest in the clause. With `pins_anew`, ignore that digest, because it is being replaced."""
    data = read_bytes(file.parent / name, name, FILE_BYTES_MAX, "give the clause a smaller file")
    if any(step.kind == "script" and step.program == name for step in clause.all_steps):
        data = python_source(data)
    if pins_anew or name not in clause.files:
        return data
    salt = {name + SALT: named_file(file, clause, name + SALT)} if name in clause.pinned_paths else {}
    signed = (form for form in _variants(data) if clause.digest_of(name, salt | {name: form}) == clause.files[name])
    return next(signed, data)


def _variants(data: bytes) -> Iterator[bytes]:
    yield data
    for unix in (data.replace(b"\r\n", b"\n"), plain_bytes(data)):
        yield unix
        yield unix.replace(b"\n", b"\r\n")
