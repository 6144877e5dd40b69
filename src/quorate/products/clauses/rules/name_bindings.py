"""Writes the ids behind a clause's names and the digests of its files into its text, so that signatures bind them."""

from __future__ import annotations

import re
from collections.abc import Mapping

from quorate.errors import BadText
from quorate.texts.strict_parsers import read_toml


def pinned(data: bytes, names: Mapping[str, str], files: Mapping[str, str], name: str) -> bytes:
    """Return the text with `names` added to [names] and with `files` as [files]. All other lines stay unchanged."""
    before = read_toml(data, name)
    wanted = {"names": {**before.get("names", {}), **names}, "files": dict(files)}
    text = data.decode()
    for table, entries in wanted.items():
        if entries != before.get(table, {}):
            text = _with_table(text, table, entries, before.get(table, {}))
    try:
        after = read_toml(text.encode(), name)
    except BadText:
        after = {}
    if {"names": {}, "files": {}, **after} != {**before, **wanted}:
        fix = "write each of them as a table of its own, with one key on a line"
        raise BadText(
            "the clause file's tables [names] and [files] cannot be filled in automatically in their present layout",
            field=name,
            fix=fix,
        )
    return text.encode()


def _with_table(text: str, table: str, entries: Mapping[str, str], old: Mapping[str, str]) -> str:
    found = re.search(rf"^\[{table}\].*\n((?:[ \t]*[^\[\s].*\n|[ \t\r]*\n)*)", text := text.rstrip("\n") + "\n", re.M)
    rows = "".join(f'{_key(key)} = "{value}"\n' for key, value in entries.items() if old.get(key) != value)
    if not found:
        return f"{text}\n[{table}]\n{rows}"
    gone = {key for key, value in old.items() if entries.get(key) != value}
    kept = [line for line in found[1].splitlines(keepends=True) if line.partition("=")[0].strip(" \t\"'") not in gone]
    return text[: found.start(1)] + rows + "".join(kept) + text[found.end(1) :]


def _key(key: str) -> str:
    return key if re.fullmatch(r"[\w-]+", key) else f'"{key}"'
