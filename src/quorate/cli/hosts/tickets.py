"""Remembers the user's detached runs. A directory has one for each host, and so has each bundle that is rerun."""

from __future__ import annotations

import contextlib
import hashlib
import os
import re
from pathlib import Path

import msgspec

from quorate.cli.hosts.messages import FileEntry
from quorate.errors import InvalidField
from quorate.files.private import lock_folder, replace_file
from quorate.home.paths import home_path

PREFIX = "on-"
"""The id of a network's job is hexadecimal, so it never begins like this."""


class Ticket(msgspec.Struct, kw_only=True):
    """A run on `host`, which is empty for this machine. It was started in `directory`, with the files that were `sent`.

    `places` has the local directory for each folder of the tree that may get results. `named` are the files that the
    command names, and `disclosed` those of `--disclose`. `bundle` is to be written, or signed if it has a `bundle_id`.
    `report` is the place of a rerun's page. `clusters` is the value of Slurm's -M.
    """

    id: str
    host: str
    directory: str
    key: str = ""
    sent: dict[str, FileEntry] = {}
    places: dict[str, str] = {}
    bundle: str = ""
    bundle_id: str = ""
    bundle_modified_ns: int = 0
    report: str = ""
    named: tuple[str, ...] = ()
    disclosed: tuple[str, ...] = ()
    withheld: tuple[str, ...] = ()
    has_slurm: bool = False
    clusters: str = ""
    is_json: bool = False
    is_collected: bool = True

    @property
    def title(self) -> str:
        return self.host or "this machine"

    @property
    def owes_bundle(self) -> bool:
        return bool(self.bundle and not self.bundle_id)

    def read_bundle_time(self) -> int:
        """Return when the file in the bundle's place was modified, or 0 if there is none."""
        return os.stat(self.bundle).st_mtime_ns if os.path.exists(self.bundle) else 0

    def write_command(self, command: str) -> str:
        """Return the command line that applies `command` to this run."""
        verb, *options = command.split()
        return " ".join(["quorate", verb, *([self.id] if _has_network() else []), *options])

    def save(self) -> None:
        replace_file(_find_folder() / self.id, msgspec.json.encode(self))


def open_ticket(host: str, subject: Path) -> Ticket:
    """Return the ticket of a directory or a bundle. The id also differs between two laptops with the same paths."""
    folder = _find_folder()
    with lock_folder(folder, is_required=False):
        if not (folder / "salt").exists():
            replace_file(folder / "salt", os.urandom(16))
    name = PREFIX + hashlib.sha256((folder / "salt").read_bytes() + os.fsencode(f"{host} {subject}")).hexdigest()[:8]
    return _read(folder / name) or Ticket(id=name, host=host, directory=os.getcwd())


def find_ticket(job: str | None, privacy: str | None) -> Ticket | None:
    """Return the run that a command means, or None for a job on a network. Raises InvalidField.

    Without an id and without a network, that is the current directory's unfinished run, or else its newest.
    """
    if privacy:
        return None
    if job:
        if not job.startswith(PREFIX):
            return None
        if re.fullmatch(r"[\w-]+", job) and (ticket := _read(_find_folder() / job)):
            return ticket
        raise InvalidField(f"no run has the id {job[:40]!r}", field="job", fix="repeat the command that started it")
    paths = [] if _has_network() else sorted(_find_folder().glob(f"{PREFIX}*"), key=os.path.getmtime)
    tickets = list(filter(None, map(_read, paths)))
    own = [one for one in tickets if one.directory == os.getcwd()]
    pending = [one for one in own or tickets if not one.is_collected]
    if pending[1:] or (pending and not own):
        listed = ", ".join(f"{one.id} ({one.directory}, on {one.title})" for one in pending[-5:])
        raise InvalidField(f"it is unclear which run you mean: {listed}", field="job", fix="pass the id of one")
    return next(reversed(pending or own), None)


def _has_network() -> bool:
    return any(os.path.isdir(os.path.join(home_path(), name)) for name in ("client", "node"))


def _find_folder() -> Path:
    """It is beside the home directory, which must be empty when a network is founded."""
    return Path(f"{os.path.abspath(home_path())}-runs")


def _read(path: Path) -> Ticket | None:
    with contextlib.suppress(FileNotFoundError, msgspec.MsgspecError):
        return msgspec.json.decode(path.read_bytes(), type=Ticket)
    return None
