"""Loads from `starters/` each version of the starter, the code that a WebAssembly job runs before the user's script.

A bundle names one of these versions, and a preloaded edition of a runtime keeps one compiled. `scripts/vectors.py`
writes `unreleased.json`. A release renames that file to its version number, after which it never changes.
"""

from __future__ import annotations

import ast
import base64
import hashlib
import zlib
from collections.abc import Mapping
from functools import cache
from pathlib import Path

import msgspec

FOLDER = Path(__file__).parent / "starters"
UNRELEASED = FOLDER / "unreleased.json"


class KnownStarter(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """One version of the starter. `head` is its text up to the dictionary of settings. `sources` is the Python literal
    of the setting "sources" (its modules), and `adapted` lists the libraries that it patches on import."""

    head: str
    sources: str
    adapted: list[str]

    @property
    def id(self) -> str:
        return hashlib.sha256((self.head + self.sources).encode()).hexdigest()


@cache
def load_starters() -> dict[str, KnownStarter]:
    starters = (msgspec.json.decode(path.read_bytes(), type=KnownStarter) for path in sorted(FOLDER.glob("*.json")))
    return {starter.id: starter for starter in starters}


def is_unreleased(starter_id: str) -> bool:
    """Return whether this is the id of a starter that has changed since the last release."""
    return UNRELEASED.exists() and msgspec.json.decode(UNRELEASED.read_bytes(), type=KnownStarter).id == starter_id


def prefer_stored(sources: Mapping[str, str]) -> Mapping[str, str]:
    """Return the sources of a known starter if they differ from `sources` only in how they are compressed.

    The key "" holds the compressed modules. Another zlib version compresses them to different bytes, and a bundle's
    verifier would not recognise that starter.
    """
    literal = ascii(sources)
    if any(starter.sources == literal for starter in load_starters().values()):
        return sources
    stored = (ast.literal_eval(starter.sources) for starter in load_starters().values())
    unpacked = _unpack(sources)
    return next((one for one in stored if _unpack(one) == unpacked), sources)


def _unpack(sources: Mapping[str, str]) -> dict[str, str]:
    return {**sources, "": zlib.decompress(base64.b64decode(sources[""])).decode()}
