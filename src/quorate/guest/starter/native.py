"""Starts a script in real CPython, where it may end in any way and start other Pythons.

The script runs in a child process. The parent waits for it, and then brings back the files and the record.
"""

import _signal  # type: ignore[import-not-found]  # the module signal is slow to import
import os
import sys
import time

from . import FOLDER, JOURNAL, PACKAGES, finish, note, part

USER_BASE = "/tmp/.python"
STARTER = f"{USER_BASE}/lib/python{sys.version_info.major}.{sys.version_info.minor}/site-packages/usercustomize.py"
VARIABLES = {
    "PYTHONUSERBASE": USER_BASE,
    "NUMBA_CACHE_DIR": "/tmp/.numba",
    "JOBLIB_TEMP_FOLDER": "/tmp/.joblib",
    "POLARS_TEMP_DIR": "/tmp/.polars",
    "BASH_FUNC_command_not_found_handle%%": (
        rf"""() {{ printf 'programs\0%s\0' "$1" >> {JOURNAL}; echo "$0: $1: command not found" >&2; return 127; }}"""
    ),
}
"""Caches must not come back, and scratch files must stay out of the record. Few scripts read what `os.system` returns,
so the shell records each program that it lacks."""
ORPHANS_WAIT_STEPS, STEP_S = 1000, 0.005


def fork(patterns: "list[str]", main: "tuple[str, ...]") -> None:
    """Returns in the child. `patterns` are the texts with wildcards in the user's code."""
    _follow_into_other_pythons()
    os.close(os.open(JOURNAL, os.O_CREAT))
    part("lookups")  # both need it, so it is compiled once
    # A script may signal its whole group.
    mask = _signal.pthread_sigmask(_signal.SIG_BLOCK, _signal.valid_signals())
    is_chunk = main == ("quorate.calling",) and os.pread(0, 1, 0) == b"C"  # chunks.COPIES
    child = part("chunk").fork(patterns) if is_chunk else os.fork()
    if not child:
        _signal.pthread_sigmask(_signal.SIG_SETMASK, mask)
        sys.audit("job.script")  # the shim gives this process the main clock
        return
    code = os.waitstatus_to_exitcode(os.waitpid(child, 0)[1])
    if code == 0:
        _wait_for_orphans()
    bring_back(patterns)
    os._exit(code if code >= 0 else 128 - code)


def bring_back(patterns: "list[str]") -> None:
    _unlock()
    part("journal").replay(patterns)
    finish()


def _follow_into_other_pythons() -> None:
    """Each Python that the script starts imports `usercustomize`, which is the starter."""
    os.makedirs(os.path.dirname(STARTER))
    os.rename(f"{PACKAGES}/start.py", STARTER)
    for name, value in VARIABLES.items():
        os.environ.setdefault(name, value)


def _unlock() -> None:
    """A folder without the right to write cannot be moved."""
    if os.path.isdir(FOLDER):
        os.chmod(FOLDER, 0o700)
        for entry in os.scandir(FOLDER):
            if entry.is_dir(follow_symlinks=False):
                os.chmod(entry, 0o700)


def processes() -> "set[str]":
    """Those of the job that have not ended."""
    return {name for name in os.listdir("/proc") if name.isdigit() and os.path.exists(f"/proc/{name}/exe")}


def _wait_for_orphans() -> None:
    """On the user's machine, a process that the script has not waited for would go on."""
    for _ in range(ORPHANS_WAIT_STEPS):
        if processes() <= {"1", os.readlink("/proc/self")}:
            return
        time.sleep(STEP_S)
    note("orphans")
