"""The table of native editions. An edition is everything that a result depends on besides the job and its packages.

* Edition 1: the program is a `WheelLock`. The job carries its starter (start-up code), and its input is the seed.
* From edition 2: the program is an `EnvironmentLock`. The edition has the starter, and the job carries `RunSettings`.

A job, a bundle or a service names its edition by an *entry*, which ends in a digest of the edition's parts. A released
edition never changes. Once `guest/starter/` or `determinism/c/` differs from the last released edition, `make shim`
starts an unreleased one, whose entry changes with each change of those sources (docs/adr/environments.md).
"""

from __future__ import annotations

import tomllib
from functools import cache
from pathlib import Path
from typing import TYPE_CHECKING, NamedTuple

from quorate.crypto.digests import digest
from quorate.errors import OtherVersion
from quorate.execute.determinism.pinning import locate_shim, pins_digest
from quorate.execute.native.rootfs import PYTHON_VERSION, root_digest

if TYPE_CHECKING:
    from quorate.execute.native.edition_starter import Starter

RELEASED = Path(__file__).with_name("released")
TABLE = RELEASED / "editions.toml"
MAKERS = ("amd", "intel")  # processor vendors
_ENVIRONMENT = "environment"


class Edition(NamedTuple):
    """One edition, whose shim is `determinism/shim-NUMBER.bin`. `release` is its first release, or "" if unreleased."""

    number: int
    release: str

    @property
    def has_starter(self) -> bool:
        return self.number > 1

    @property
    def frozen_starter(self) -> Path:
        """Return the path of the file that holds the starter once the edition is released."""
        return RELEASED / f"starter-{self.number}.json"

    def load_starter(self) -> Starter:
        """Return the frozen starter of a released edition, or the current sources for an unreleased one."""
        from quorate.execute.native.edition_starter import read_starter  # most commands need no starter

        return read_starter(self.frozen_starter if self.release else None)

    def entry(self, maker: str = "") -> str:
        """Return the edition's name. With `maker`, only providers with a processor of that vendor run the job."""
        return f"{_compute_entry(self)} {maker}".rstrip()


def _read_table() -> tuple[Edition, ...]:
    released = [Edition(int(number), release) for number, release in tomllib.loads(TABLE.read_text()).items()]
    following = Edition(len(released) + 1, "")
    if locate_shim(following.number).exists():
        return (*released, following)
    return tuple(released)


EDITIONS = _read_table()
FIRST_EDITION = EDITIONS[0]
SECOND_EDITION = EDITIONS[1]
NEWEST_EDITION = EDITIONS[-1]


@cache
def _compute_entry(edition: Edition) -> str:
    """Compute the entry from the installed files, so that a damaged installation cannot claim a released name."""
    parts = (root_digest(), pins_digest(edition.number))
    if not edition.has_starter:
        return f"python {PYTHON_VERSION} {digest('native edition', *parts).hex()[:16]}"
    # The jail's command also affects results. It is built by code and has no digest, so the number stands for it.
    number = bytes([edition.number - 1])
    starter = edition.load_starter().compute_digest()
    return f"{_ENVIRONMENT} {digest('native edition', number, *parts, starter).hex()[:16]}"


def find_edition(entry: str) -> Edition | None:
    """Return the edition that this entry names, with or without a vendor, or None if this release lacks it."""
    return next(
        (edition for edition in EDITIONS if any(edition.entry(maker) == entry for maker in ("", *MAKERS))), None
    )


def require_edition(entry: str) -> Edition:
    """Return the edition that this entry names. Raise OtherVersion if this release lacks it."""
    if edition := find_edition(entry):
        return edition
    message = f"this release does not have the runtime edition {entry[:64]!a}"
    raise OtherVersion(message, field="program", fix="use the release of Quorate that made the job")


def entry_has_starter(entry: str) -> bool:
    """Return `Edition.has_starter` from the entry alone, because a node also forwards editions that it lacks."""
    return entry.startswith(_ENVIRONMENT)
