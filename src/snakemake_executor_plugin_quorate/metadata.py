"""Gives a job's inputs the dates and permissions that they have on this machine. Quorate sends only their contents."""

from __future__ import annotations

import os
import shlex
import stat
from collections import defaultdict
from collections.abc import Collection, Iterator, Sequence
from typing import NamedTuple

from snakemake_executor_plugin_quorate.commands import STEP_DIRECTORY
from snakemake_executor_plugin_quorate.refusals import is_inside

METADATA_SCRIPT = f"{STEP_DIRECTORY}/metadata"
PATHS_PER_COMMAND = 100  # the length of a command is limited


class Metadata(NamedTuple):
    """An input file or directory. The command finds it at `path`. If that is a link which the plugin has made, `place`
    is its target, and otherwise the two are equal."""

    path: str
    place: str
    modified_s: int
    mode: int


def read_metadata(local_path: str, path: str, place: str) -> Metadata:
    status = os.stat(local_path)
    # The job's user owns everything, whereas the user of this machine may have access through a group.
    needed = stat.S_IRWXU if stat.S_ISDIR(status.st_mode) else stat.S_IRUSR
    return Metadata(path, place, status.st_mtime_ns // 10**9, status.st_mode & 0o777 | needed)


def write_metadata_script(entries: Sequence[Metadata], large: Collection[str]) -> bytes:
    """Return the shell commands that apply the metadata. They skip the `large` files, which a provider would have to
    copy for that."""
    small = [entry for entry in entries if entry.place not in large]
    all_paths = [entry.path for entry in small]
    lines = []
    linked = [entry for entry in small if entry.path != entry.place]
    for entry in linked:  # `tar` would store the link, and `find -type f` would skip it
        for line in (*_call("rm -f", [entry.path]), *_call("cp", [entry.place, entry.path])):
            lines.append(guard_line(entry.path, line))
    modes = defaultdict(list)
    dates = defaultdict(list)
    for entry in small:
        modes[entry.mode].append(entry.path)
        dates[entry.modified_s].append(entry.path)
    for mode, paths in modes.items():
        lines += _call(f"chmod {mode:o}", paths)
    for date_s, paths in dates.items():
        lines += _call(f"touch -d @{date_s}", paths)
    # An input that ends with another date than it was sent with would be returned as a file that the job has written.
    lines += ["undo_metadata() {", "set +e", *_call(f"touch -c -r {METADATA_SCRIPT}", all_paths)]
    for entry in linked:
        lines += [guard_line(entry.path, line) for line in _call("rm -f", [entry.path])]
    lines.append("unlink_here")  # a link inside the job's directory would be reported as left out
    lines += ["} 2>/dev/null", "trap undo_metadata EXIT", ""]
    return os.fsencode("\n".join(lines))


def guard_line(path: str, line: str) -> str:
    """Return a line that handles `path` as a file outside the job's directory. If that is an absolute path into the
    working directory, the line runs only in an image which has that directory."""
    return f"if_occupied {line}" if os.path.isabs(path) and is_inside(path) else line


def _call(command: str, paths: Sequence[str]) -> Iterator[str]:
    """Yield the lines that run the command on all paths, of which none can be taken for an option."""
    for start in range(0, len(paths), PATHS_PER_COMMAND):
        words = [os.path.join(".", path) for path in paths[start : start + PATHS_PER_COMMAND]]
        yield f"{command} {shlex.join(words)}"
