"""A release's signed file list, with the SHA-256 of each file that its wheels install into site-packages.

The list has the format of `sha256sum` and is sorted by path, so a given set of files always has the same digest.
"""

from __future__ import annotations

import re
from collections.abc import Mapping

from quorate.errors import BadText
from quorate.texts.signed import SignedText
from quorate.texts.strict_parsers import read_json, typed

FILE_LIST_TYPE = "application/vnd.quorate.files+sha256sum"
FILE_LIST_BYTES_MAX = 8 << 20
FIELD = "list"  # the `field` of this module's errors
_LINE = re.compile(r"([0-9a-f]{64})  ([^\x00-\x1f\x7f\\]+)")


def list_text(digests: Mapping[str, str]) -> bytes:
    """Return the list for a mapping of paths to digests. Raises BadText for an invalid path."""
    lines = [f"{digests[path]}  {path}" for path in sorted(digests)]
    return "".join(f"{digest}  {path}\n" for path, digest in map(_entry, lines)).encode()


def listed_files(text: bytes) -> dict[str, str]:
    """Parse a list into a mapping of paths to digests. Raises BadText."""
    digests = dict(map(_entry, text.decode(errors="replace").removesuffix("\n").split("\n")))
    if list_text(digests) != text:
        raise BadText(
            "the lines of the release's file list are not sorted, or repeat a path",
            field=FIELD,
            fix="regenerate the list with scripts/release.py",
        )
    return digests


def read_file_list(data: bytes) -> SignedText:
    """Parse the signed envelope of a file list, without checking its signatures. Raises BadText."""
    text = typed(read_json(data, FIELD, BadText, FILE_LIST_BYTES_MAX), SignedText, FIELD, BadText)
    if text.payload_type != FILE_LIST_TYPE:
        raise BadText(
            f"the signed document has the type {text.payload_type!r}, and is not a file list",
            field=FIELD,
            limit=FILE_LIST_TYPE,
        )
    return text


def _entry(line: str) -> tuple[str, str]:
    found = _LINE.fullmatch(line)
    if found is None or {"", ".", ".."} & set(found[2].split("/")):
        raise BadText(
            f"the release's file list has the line {line[:160]!r}, which is invalid",
            field=FIELD,
            limit="a SHA-256 and a path inside site-packages",
        )
    return found[2], found[1]
