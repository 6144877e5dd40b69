"""Runs the user's own commands on this machine as it is, but diverts everything that they write into a directory.

All mounts become read-only, and overlays then make them writable again, so that neither an absolute path nor a link
reaches an original. This prevents accidents, and is no jail: the commands can read every file, and use the network.
"""

from __future__ import annotations

import contextlib
import math
import os
import re
import select
import socket
import stat
import subprocess
import sys
import tempfile
import time
from collections.abc import Collection, Iterator
from pathlib import Path
from typing import BinaryIO, NamedTuple

import msgspec

from quorate.errors import DiskFull, UnsupportedMachine
from quorate.execute.sandbox import namespaces
from quorate.files.free_space import measure_free_bytes
from quorate.model.units import MIB

NOT_FOUND = 127
"""The exit code of a command that could not be started, as in a shell."""
LINGER_S = 5
"""How long the processes that a command leaves behind may still print. A job gives them the same time."""
_POLL_S = 0.1
_KERNEL_FOLDERS = (Path("/proc"), Path("/sys"))
_UPPER = "upper"
_ORDER = "order"
_ENDS = "ends"


class OverlaidOrder(msgspec.Struct, frozen=True):
    """The `commands` run in order until one fails. They share one standard input.

    They begin without the `hidden` files and empty directories, and with the `replaced` contents. `folders` are the
    directories in which they are expected to write.
    """

    commands: list[list[bytes]] = []
    variables: dict[bytes, bytes] = {}
    stdin: bytes = b""
    hidden: list[bytes] = []
    replaced: dict[bytes, bytes] = {}
    folders: list[bytes] = []


class CommandEnd(NamedTuple):
    """How one command has ended. `printed` and `log` are files with its standard output and its standard error."""

    exit_code: int
    printed: Path
    log: Path


class OverlaidRun(NamedTuple):
    """The commands that ran. `written` has the copy of each file that they wrote, by the real path of the original."""

    ends: list[CommandEnd]
    written: dict[Path, Path]


@contextlib.contextmanager
def run_overlaid(order: OverlaidOrder) -> Iterator[OverlaidRun]:
    """Run the commands in the current directory, and yield their result, whose files exist until the block ends.

    Raises UnsupportedMachine, before any command has started, if the user's files cannot be protected. Raises
    DiskFull if their result does not fit into the temporary directory.
    """
    with tempfile.TemporaryDirectory(prefix="quorate-plain-") as name:
        scratch = Path(name).resolve()
        (scratch / _ORDER).write_bytes(msgspec.msgpack.encode(order))
        ours, theirs = socket.socketpair()
        words = [sys.executable, "-P", "-m", __name__, str(scratch)]
        # A new session keeps Ctrl-C from the child. Closing the socket ends all its processes instead.
        with theirs:
            child = subprocess.Popen(words, stdin=theirs.fileno(), stderr=subprocess.PIPE, start_new_session=True)
        with child, ours:
            assert child.stderr is not None
            complaint = child.stderr.read().decode(errors="replace").strip()
        if measure_free_bytes(scratch) < MIB:  # The commands may have lost output, even if they have succeeded.
            message = f"{scratch.parent} is too full for the files of a run outside the sandbox"
            raise DiskFull(message, field="TMPDIR", fix="free some space there, or set TMPDIR to another disk")
        if not (scratch / _ENDS).exists():
            raise UnsupportedMachine(complaint.rpartition("\n")[2] or "the process that makes the overlays was killed")
        codes = msgspec.msgpack.decode((scratch / _ENDS).read_bytes(), type=list[int])
        ends = [CommandEnd(code, *_name_streams(scratch, number)) for number, code in enumerate(codes)]
        yield OverlaidRun(ends, _list_written(scratch / _UPPER))


def _name_streams(scratch: Path, number: int) -> tuple[Path, Path]:
    return scratch / f"printed-{number}", scratch / f"log-{number}"


def _list_written(upper: Path) -> dict[Path, Path]:
    """Return the regular files in the upper layers. A deleted file appears there as a device, and is left out."""
    copies = (Path(folder, name) for folder, _, names in os.walk(upper) for name in names)
    return {"/" / copy.relative_to(upper): copy for copy in copies if stat.S_ISREG(copy.lstat().st_mode)}


def _list_mount_points() -> set[Path]:
    fields = (line.split(b" ")[4] for line in Path("/proc/self/mountinfo").read_bytes().splitlines())
    names = (re.sub(rb"\\([0-7]{3})", lambda found: bytes([int(found[1], 8)]), field) for field in fields)
    return {Path(os.fsdecode(name)) for name in names}


def _list_coverable(folder: Path, above_mounts: Collection[Path]) -> Iterator[Path]:
    """Yield the highest directories that have no mount below them, because an overlay would hide such a mount."""
    if folder in _KERNEL_FOLDERS:
        return
    if folder not in above_mounts:
        yield folder
        return
    children = []
    with contextlib.suppress(OSError), os.scandir(folder) as entries:
        children = [Path(entry) for entry in entries if entry.is_dir(follow_symlinks=False)]
    for child in children:
        yield from _list_coverable(child, above_mounts)


def _cover_machine(scratch: Path, folders: Collection[Path]) -> Path:
    """Divert all writes into `scratch`, and return a path by which that stays writable. Raises UnsupportedMachine."""
    here = Path.cwd()
    above_mounts = {parent for point in _list_mount_points() for parent in point.parents}
    tops = [top for top in _list_coverable(Path("/"), above_mounts) if top.parent != Path("/dev") or top.name == "shm"]
    if not any(map(here.is_relative_to, tops)):
        raise UnsupportedMachine("an overlay cannot cover the current directory, because there is a mount below it")
    # The overlay that covers the scratch directory will hide its name.
    reachable = Path(f"/proc/self/fd/{namespaces.make_read_only_except(scratch)}")
    # A user cannot copy another owner's directory, such as /var/tmp, into an upper layer, so these are made in advance.
    for folder in (*tops, *filter(os.path.isdir, (here, *folders))):
        (reachable / _UPPER / folder.relative_to("/")).mkdir(parents=True, exist_ok=True)
    for number, top in enumerate(tops):
        (spare := reachable / f"spare-{number}").mkdir()
        upper = os.open(reachable / _UPPER / top.relative_to("/"), os.O_PATH)
        try:
            namespaces.mount_overlay(top, [top], Path(f"/proc/self/fd/{upper}"), spare)
        except (OSError, UnsupportedMachine):
            if here.is_relative_to(top):  # Any other directory stays read-only.
                raise
        finally:
            os.close(upper)
    os.chdir(here)  # The process is still in the directory beneath the overlay.
    return reachable


def _prepare_files(order: OverlaidOrder) -> None:
    for path in sorted(order.hidden, reverse=True):  # A directory comes after its files.
        with contextlib.suppress(OSError):  # It is absent, or a directory that has other files.
            if os.path.isdir(path):
                os.rmdir(path)
            else:
                os.unlink(os.path.realpath(path))
    for path, content in order.replaced.items():
        Path(os.fsdecode(path)).write_bytes(content)


def _run_commands(order: OverlaidOrder, scratch: Path) -> Iterator[int]:
    """Run the commands until one fails, and yield their exit codes."""
    (scratch / "stdin").write_bytes(order.stdin)
    with (scratch / "stdin").open("rb") as stdin:
        for number, words in enumerate(order.commands):
            printed_path, log_path = _name_streams(scratch, number)
            with printed_path.open("wb") as printed, log_path.open("wb") as log:
                try:
                    # With a file in place of the pipe, `> /dev/stdout` would erase the earlier output.
                    child = subprocess.Popen(
                        words, stdin=stdin, stdout=subprocess.PIPE, stderr=log, env=order.variables
                    )
                except OSError as error:
                    log.write(words[0] + f": {error.strerror}".encode())
                    yield NOT_FOUND
                    return
                with child:
                    _copy_output(child, printed)
            yield child.returncode
            if child.returncode:
                return


def _copy_output(child: subprocess.Popen[bytes], printed: BinaryIO) -> None:
    """Copy the child's output. A server that it has left running may never close the pipe."""
    assert child.stdout is not None
    deadline_s = math.inf
    while time.monotonic() < deadline_s:
        if select.select([child.stdout], [], [], _POLL_S)[0]:
            if not (chunk := os.read(child.stdout.fileno(), MIB)):
                return
            printed.write(chunk)
        if child.poll() is not None:
            deadline_s = min(deadline_s, time.monotonic() + LINGER_S)


def _serve(scratch: Path) -> None:
    """Carry out the order in `scratch`. Standard input is a socket, and everything ends when that closes."""
    order = msgspec.msgpack.decode((scratch / _ORDER).read_bytes(), type=OverlaidOrder)
    (scratch / _ORDER).unlink()  # It has the user's variables, and a kill would leave it behind.
    try:
        namespaces.enter_as_user(0)
        scratch = _cover_machine(scratch, [Path(os.fsdecode(folder)).resolve() for folder in order.folders])
        _prepare_files(order)
    except UnsupportedMachine as error:
        sys.exit(error.message)
    except OSError as error:
        sys.exit(f"the overlays cannot be prepared ({error.strerror})")
    (scratch / _ENDS).write_bytes(msgspec.msgpack.encode(list(_run_commands(order, scratch))))


if __name__ == "__main__":
    _serve(Path(sys.argv[1]))
