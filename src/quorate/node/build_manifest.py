"""The list of an installation's files, and the digest by which an offer names that build (docs/adr/dependencies.md)."""

from __future__ import annotations

import logging
import sys
from pathlib import Path

from quorate.errors import BadText, UnreadableFile
from quorate.files.saved_text import read_text
from quorate.texts.release_manifest import FIELD, FILE_LIST_BYTES_MAX, read_file_list
from quorate.texts.signed import SignedText

log = logging.getLogger("quorate.node")

LIST_NAME = "quorate-files.json"
"""The name of the list, in the root directory of the virtual environment."""


def file_list_at(path: Path) -> SignedText:
    """Read the list of installed files at `path`, or raise UnreadableFile or BadText."""
    fix = "install a release: scripts/release.py generates the list for releases, and a checkout has none"
    if not path.is_file():
        raise UnreadableFile(f"the list of installed files is missing at {path}", field=FIELD, fix=fix)
    return read_file_list(read_text(path, FIELD, FILE_LIST_BYTES_MAX, error=BadText).encode())


def own_build() -> bytes:
    """Return the digest of this installation's file list, or empty bytes if it has none. The files are not checked
    against the list: that takes seconds, and would prove nothing to others."""
    path = Path(sys.prefix, LIST_NAME)
    try:
        return bytes.fromhex(file_list_at(path).digest) if path.exists() else b""
    except (UnreadableFile, BadText) as error:
        log.error("the offer does not identify this node's build: %s", error)
        return b""
