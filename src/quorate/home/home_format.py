"""The format version of a home. `deployment/migration.py` brings an older home up to date.

The file `format` has two lines, such as `format 3` and `release 0.3.0`. Later releases must keep these two lines, so
that this release can name the newer one in its error. Releases 0.1.0 and 0.2.0 wrote no such file.
"""

from __future__ import annotations

import contextlib
import os
import re
from pathlib import Path
from typing import NamedTuple

from quorate import __version__
from quorate.errors import MalformedBytes, OtherVersion
from quorate.home.paths import FORMAT, FORMAT_FILE
from quorate.model.serialization.codec import entry_in, type_tag_in

FORMAT_BYTES_MAX = 256
CARRIED = ".carried"
"""The directory in which a migration stages the converted home, before it replaces the files of release 0.1.0."""


class Format(NamedTuple):
    """A format number, and the release that wrote it."""

    number: int
    release: str

    def text(self) -> bytes:
        return f"format {self.number}\nrelease {self.release}\n".encode()


FIRST, SECOND, TODAY = Format(1, "0.1.0"), Format(2, "0.2.0"), Format(FORMAT, __version__)


def format_in(text: bytes, what: str, field: str) -> Format:
    """Parse the contents of a `format` file, or raise OtherVersion. `what` names the file's owner in the error."""
    found = re.match(rb"format ([0-9]{1,9})\nrelease ([!-~]{1,40})\n", text)
    if not found or int(found[1]) < SECOND.number:
        fix = f"use the release that wrote it; if the file `{FORMAT_FILE}` is damaged, restore it from a backup"
        raise OtherVersion(f"{what} has a format that release {__version__} does not know", field=field, fix=fix)
    named = Format(int(found[1]), found[2].decode())
    if named.number > FORMAT:
        message = (
            f"{what} was written by release {named.release} (format {named.number}), but this is release {__version__}"
        )
        raise OtherVersion(
            message, field=field, limit=f"format {FORMAT}", fix=f"install quorate {named.release} or later"
        )
    return named


def format_of(home: Path) -> Format:
    """Return the format of `home`, or SECOND for an empty directory. Raise OtherVersion if it is newer or unknown."""
    try:
        with (home / FORMAT_FILE).open("rb") as file:
            text = file.read(FORMAT_BYTES_MAX)
    except IsADirectoryError:
        text = b""
    except OSError:
        if os.path.lexists(home / FORMAT_FILE):
            raise
        return FIRST if _has_first_format(home) else SECOND
    return format_in(text, str(home), "QUORATE_HOME")


def _has_first_format(home: Path) -> bool:
    """Return whether release 0.1.0 wrote `home`, whose files then lack later fields. Damaged files are skipped."""
    if os.path.exists(home / CARRIED):
        return True
    for name, type_tag, later in (
        ("network.cbor", "genesis", ("version", "joining")),
        ("client/identity.key", "secret_keys", ("created_ms",)),
    ):
        if not os.path.isfile(home / name):
            continue
        with contextlib.suppress(OSError, MalformedBytes):
            data = (home / name).read_bytes()
            return all(entry_in(data, field) is None for field in later) and type_tag_in(data) == type_tag
    return False


def require_usable(home: Path) -> None:
    """Raise OtherVersion unless commands can use `home` without a migration."""
    if format_of(home) == FIRST:
        suffix = ", and its migration has not finished" if (home / CARRIED).exists() else ""
        message = f"{home} was written by release {FIRST.release}{suffix}"
        raise OtherVersion(message, field="QUORATE_HOME", fix="run quorate node migrate")


def write_format(home: Path) -> None:
    from quorate.files.private import replace_file  # imported here, because few commands write the file

    replace_file(home / FORMAT_FILE, TODAY.text())
