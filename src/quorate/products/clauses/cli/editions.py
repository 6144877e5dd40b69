"""Adds `conditions = 2`, the edition of the condition language, to clauses and policies that are not yet signed."""

from __future__ import annotations

import re
from pathlib import Path

from quorate.cli.terminal import render
from quorate.client.user_text.signed_text_files import kept_signatures
from quorate.policy.read import divides, lacks_edition
from quorate.products.clauses.rules.clause import Clause
from quorate.products.clauses.rules.parser import read_clause
from quorate.texts.cel import NEWEST_EDITION
from quorate.texts.strict_parsers import read_toml

LINE = f"conditions = {NEWEST_EDITION}"
_MEANING = "so 3 / 4 is 0.75, and int(3 / 4) is 0"


def read_draft(file: Path, data: bytes, unbound: list[str]) -> Clause:
    """Parse the clause under the edition that `clause sign` will give it. Undefined names are added to `unbound`."""
    if _is_signed(file, data):
        return read_clause(data, str(file), unbound)
    clause = read_clause(data, str(file), unbound, NEWEST_EDITION)
    # File digests or signatures mean that this text derives from a signed one, so its `/` stays integer division.
    was_signed = bool(clause.files) or kept_signatures(file) is not None
    return read_clause(data, str(file), []) if was_signed and _divides(clause) else clause


def clause_with_edition(file: Path, data: bytes) -> bytes:
    clause = read_draft(file, data, [])
    if not _lacks_line(clause, data):
        return data
    if _divides(clause):
        render.note(f"{file} gets `{LINE}`, {_MEANING}")
    return _insert_line(data)


def policy_with_edition(file: Path, data: bytes) -> bytes:
    if _is_signed(file, data) or not lacks_edition(data, str(file)):
        return data
    # An unsigned policy may already be in force, and exact division could make it allow a job that it denies now.
    if divides(data, str(file)):
        render.note(f"{file} follows edition 1, where 3 / 4 is 0; write `{LINE}` at its top, {_MEANING}")
        return data
    return _insert_line(data)


def edition_notes(clause: Clause, data: bytes) -> list[str]:
    if clause.edition == 1 and clause.expressions:
        return [
            "its conditions follow edition 1, where 3 / 4 is 0, maps have no order and cost has no bound; "
            f"sign a higher version with `{LINE}`"
        ]
    notes = [f"checked with `{LINE}`, which `clause sign` adds, {_MEANING}"] if _lacks_line(clause, data) else []
    for step in clause.all_steps:
        if any(each.calls("*", "/") for each in (step.amount, *step.values) if each):
            notes.append(f"step {step.name} computes exactly, and drops a fraction that is left at the end")
    return notes


def _divides(clause: Clause) -> bool:
    return any(each.calls("/") for each in clause.expressions)


def _is_signed(file: Path, data: bytes) -> bool:
    stored = kept_signatures(file)
    return stored is not None and stored.payload == data


def _lacks_line(clause: Clause, data: bytes) -> bool:
    return clause.edition != 1 and bool(clause.expressions) and "conditions" not in read_toml(data, clause.id)


def _insert_line(data: bytes) -> bytes:
    """Insert the edition line before the first key, the only place that is always outside tables and strings."""
    return re.sub(rb"\A(?:[ \t]*(?:#.*)?\r?\n)*+", rb"\g<0>%b\n" % LINE.encode(), data, count=1)
