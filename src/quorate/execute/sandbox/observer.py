"""Records which files a command reads. This runs in the supervisor, the process that starts and watches the jail.

inotify reports reads, even by static programs. The determinism shim (`determinism/c/observations.c`) adds entries with
a letter: P for a path that was tested, U for a file updated in place, M for a missing path, V for a variable that is
not set, C for a process that started, X for one whose program did not start, Z for one that failed, F for a failed
system(3), and R for a reading of the clock. Another back end could fill the same `Observation` with a tracer.
"""

from __future__ import annotations

import contextlib
import errno
import os
import re
import signal
import struct
from collections.abc import Iterator, Mapping
from pathlib import Path

from quorate.errors import WorldError
from quorate.execute import linux_calls
from quorate.execute.engine import FailedCommand, Observation
from quorate.execute.frames import READ_BYTES
from quorate.execute.sandbox import scratch
from quorate.execute.sandbox.command import JailCommand
from quorate.execute.sandbox.result_files import find_inputs
from quorate.model.runs.run_settings import READINGS_BYTES_MAX

FAILURES_MAX = 100
LOOKUPS_MAX = 20_000
_ACCESS, _MODIFY, _CLOSE_NOWRITE, _DELETE_SELF, _OVERFLOW, _ONE_SHOT = 0x1, 0x2, 0x10, 0x400, 0x4000, 0x8000_0000
_EVENT = struct.Struct("iIII")
"""`struct inotify_event`. Its size is fixed here, because events about a watched file itself carry no name."""
_ORDINARY_ENDS = {128 + number for number in (signal.SIGPIPE, signal.SIGTERM)}
"""Exit codes that are not failures: `head` ends the writer of its pipe, and a pool terminates its workers."""
_PREDICATES = ("grep", "egrep", "fgrep", "test", "[", "which", "cmp", "diff", "expr")
"""Programs for which exit code 1 means "false" and not a failure."""
_SHELLS = ("bash", "sh", "dash", "make")


class Observer:
    """Watches the inputs of one command. Only the first event of a file counts: it was read, or it was replaced."""

    def __init__(self, command: JailCommand) -> None:
        """Start watching. The files must already be in the jail's tree. Raises WorldError."""
        self._work = scratch.place(command.folder)
        self._read: set[str] = set()
        places = {file.path: self._work / file.path for file in command.files}
        places |= {
            target.removeprefix(f"{command.inputs_target}/"): place for target, place in find_inputs(command).items()
        }
        self._inodes = {path: _identify(self._work / path) for path in places}
        self._paths: dict[int, list[str]] = {}
        scratch.OBSERVATIONS.touch()
        try:
            self._queue = linux_calls.inotify_init()
            kinds = _ACCESS | _MODIFY | _CLOSE_NOWRITE | _DELETE_SELF | _ONE_SHOT
            for path, place in places.items():
                # Two names of one large file share a watch.
                self._paths.setdefault(linux_calls.inotify_add_watch(self._queue, str(place), kinds), []).append(path)
        except OSError as error:
            if error.errno not in (errno.ENOSPC, errno.EMFILE):
                raise
            fix = "close programs that watch many files, or raise the limits in /proc/sys/fs/inotify"
            raise WorldError(f"the kernel cannot watch the {len(places):,} files of the run", fix=fix) from None

    def poll(self) -> None:
        """Drain pending events, so that the kernel's queue does not overflow. Raises WorldError if it has."""
        with contextlib.suppress(BlockingIOError):
            while events := os.read(self._queue, READ_BYTES):
                for watch, kinds, _, _ in _EVENT.iter_unpack(events):
                    if kinds & _OVERFLOW:
                        fix = "raise /proc/sys/fs/inotify/max_queued_events"
                        raise WorldError("the kernel has lost a part of the list of files that the run read", fix=fix)
                    paths = self._paths.pop(watch, ())
                    if kinds & (_ACCESS | _CLOSE_NOWRITE):
                        self._read.update(paths)

    def finish(self) -> Observation:
        """Return the observation. Call this after all processes have ended, and before their files are read."""
        self.poll()
        texts: dict[bytes, set[str]] = {kind: set() for kind in (b"P", b"U", b"M", b"V", b"X", b"R")}
        commands: dict[str, str] = {}
        programs: set[str] = set()
        failed: dict[FailedCommand, None] = {}
        for kind, text in _read_entries():
            if kind in texts:
                texts[kind].add(os.path.normpath(text))
            elif kind == b"C":
                process, _, command = text.partition(" ")
                commands[process] = command
                programs.update(_name_programs(command))
            elif len(failed) < FAILURES_MAX and (failure := _describe_failure(kind, text, commands, texts[b"X"])):
                failed[failure] = None
        read = self._read.union(self._find_moved())
        return Observation(
            read=tuple(sorted(read)),
            touched=tuple(sorted(texts[b"P"])),
            updated=tuple(sorted(texts[b"U"])),
            failed=tuple(failed),
            missing=tuple(sorted(texts[b"M"] - texts[b"P"])[:LOOKUPS_MAX]),
            unset=tuple(sorted(texts[b"V"])[:LOOKUPS_MAX]),
            programs=tuple(sorted(programs)[:LOOKUPS_MAX]),
            readings=_pack_readings(texts[b"R"]),
        )

    def _find_moved(self) -> Iterator[str]:
        """Yield the inputs that were renamed to a result without being read."""
        untouched = {self._inodes[path]: path for paths in self._paths.values() for path in paths}
        if self._work.is_symlink():
            return
        for folder, _, names in os.walk(self._work):
            for name in names:
                place = Path(folder, name)
                if (path := untouched.get(_identify(place))) and place != self._work / path:
                    yield path


def _identify(place: Path) -> tuple[int, bool]:
    """Return the inode and whether it is a symlink, as large inputs are. A new file may reuse a link's inode."""
    with contextlib.suppress(OSError):
        return place.lstat().st_ino, place.is_symlink()
    return 0, False


def _read_entries() -> Iterator[tuple[bytes, str]]:
    words = scratch.OBSERVATIONS.read_bytes().split(b"\0")[:-1]
    for kind, text in zip(words[::2], words[1::2], strict=False):
        yield kind, text.decode(errors="replace")


def _pack_readings(texts: set[str]) -> bytes:
    """Pack texts with an index and a time, as the shim reads them back."""
    found = (re.fullmatch(r"([0-9]{1,9}) ([0-9]{1,15})", text) for text in texts)
    times_us = {int(one[1]): int(one[2]) for one in found if one}
    return b"".join(struct.pack("<q", times_us.get(index, 0)) for index in range(len(times_us)))[:READINGS_BYTES_MAX]


def _name_programs(command: str) -> list[str]:
    """Return the name of a command's program. For a tool that is an installed script or a module, add its name."""
    program, first, second = [*command.split(" ", 3), "", ""][:3]
    name = os.path.basename(program)
    if name.startswith(("python", *_SHELLS)) and (first == "-m" or "/bin/" in first):
        return [name, second if first == "-m" else os.path.basename(first)]
    return [name]


def _describe_failure(kind: bytes, text: str, commands: Mapping[str, str], unstarted: set[str]) -> FailedCommand | None:
    """Parse a process's exit, and return None if it is no real failure. `unstarted` are the processes whose program was
    missing. Their parent gets that error and may expect it, as matplotlib does."""
    code, process, rest = [*text.split(" ", 2), "", ""][:3]
    if not (code.isascii() and code.isdigit() and len(code) < 4) or int(code) in _ORDINARY_ENDS:
        return None
    command = rest if kind == b"F" else commands.get(process)
    if command is None:  # a fork without exec; in a shell, that is a condition in parentheses
        is_ordinary = rest in _SHELLS or process in unstarted
        return None if is_ordinary else FailedCommand(f"a child process of {rest}", int(code))
    program = os.path.basename(command.partition(" ")[0])
    is_answer = (code == "1" and program in _PREDICATES) or program == "tput"  # R uses tput to detect colours
    return None if is_answer else FailedCommand(command, int(code))
