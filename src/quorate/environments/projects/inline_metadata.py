"""Reads the `# /// script` block of a script (PEP 723)."""

from __future__ import annotations

import re
from typing import Any

import msgspec
from packaging.requirements import Requirement
from packaging.specifiers import SpecifierSet

from quorate.errors import BadScript
from quorate.model.text_encodings import as_utf8

_BLOCK = re.compile(r"(?m)^# /// script\n((?:#(?: .*)?\n)*?)# ///$")


class _Block(msgspec.Struct, rename="kebab"):
    dependencies: list[str] = []
    requires_python: str = ""
    tool: dict[str, Any] = {}


def declared(path: str, source: bytes) -> tuple[list[Requirement], SpecifierSet]:
    """Return the packages and the versions of Python that the script's block asks for."""
    return _read(path, source)[:2]


def uv_table(path: str, source: bytes) -> Any:
    """Return the block's [tool.uv] table, without validating it."""
    return _read(path, source)[2]


def _read(path: str, source: bytes) -> tuple[list[Requirement], SpecifierSet, Any]:
    blocks = _BLOCK.findall(b"\n".join(map(bytes.rstrip, as_utf8(source).splitlines())).decode(errors="replace"))
    fix = 'write the lines `# /// script`, `# dependencies = ["NAME"]` and `# ///`, once'
    if len(blocks) != 1:
        raise BadScript(
            f"the script has {len(blocks)} complete `# /// script` blocks, but needs exactly one",
            field=path,
            limit="1",
            fix=fix,
        )
    try:
        block = msgspec.toml.decode(re.sub(r"(?m)^# ?", "", blocks[0]), type=_Block)
        return list(map(Requirement, block.dependencies)), SpecifierSet(block.requires_python), block.tool.get("uv", {})
    except (msgspec.MsgspecError, ValueError) as error:
        reason = str(error).partition("\n")[0]
        raise BadScript(f"the script's `# /// script` block is invalid: {reason}", field=path, fix=fix) from None
