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
EARLY_DATE_S = 1_000_000_000
PINS_SHIFT_S = 2**40
SET_DATE = f"""set_date() {{
    at=$1; shift
    if [ "$1" -nt {METADATA_SCRIPT} ]; then at=$((at - {PINS_SHIFT_S})); fi
    touch -d "@$at" "$@"
}}"""
"""A shell function for files of one file system that have been given the early date.

The pins of a container add a shift to each date that a program sets. They subtract it again only for files in memory,
and otherwise show whole seconds as they are stored. So if the early date appears to be after the job's start, the
function subtracts the shift itself.
"""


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
    lines = [SET_DATE]
    linked = [entry for entry in small if entry.path != entry.place]
    for entry in linked:  # `tar` would store the link, and `find -type f` would skip it
        lines += [*_call("rm -f", [entry.path]), *_call("cp", [entry.place, entry.path])]
    lines += _call(f"touch -d @{EARLY_DATE_S}", all_paths)
    modes = defaultdict(list)
    dates = defaultdict(list)
    for entry in small:
        modes[entry.mode].append(entry.path)
        is_in_work = is_inside(entry.path) and not os.path.isabs(entry.path)
        file_system = "" if is_in_work else entry.path  # any other path may be on a file system of its own
        dates[entry.modified_s, file_system].append(entry.path)
    for mode, paths in modes.items():
        lines += _call(f"chmod {mode:o}", paths)
    for (date_s, _), paths in dates.items():
        lines += _call(f"set_date {date_s}", paths)
    # An input that ends with another date than it was sent with would be returned as a file that the job has written.
    lines += ["undo_metadata() {", "set +e", *_call(f"touch -c -r {METADATA_SCRIPT}", all_paths)]
    lines += _call("rm -f", [entry.path for entry in linked])
    lines += ["} 2>/dev/null", "trap undo_metadata EXIT", ""]
    return os.fsencode("\n".join(lines))


def _call(command: str, paths: Sequence[str]) -> Iterator[str]:
    """Yield the lines that run the command on all paths, of which none can be taken for an option."""
    for start in range(0, len(paths), PATHS_PER_COMMAND):
        words = [os.path.join(".", path) for path in paths[start : start + PATHS_PER_COMMAND]]
        yield f"{command} {shlex.join(words)}"
