"""Starts a script in real CPython, where it may end in any way and start other Pythons.

The script runs in a child process. The parent waits for it, and then brings back the files and the record.
"""

import _signal  # type: ignore[import-not-found]  # the module signal is slow to import
import os
import sys
import time

from . import FIGURES, FOLDER, JOURNAL, PACKAGES, finish, note, part

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any

PYTHON_KINDS = ("python", "module", "notebook", "function")
OWN_PYTHON = "/usr/local/bin/python3"
"""It exists if the conda packages of the job include a Python."""
PYTHON_2 = "/usr/local/bin/python2.7"
OWN_SCRIPTS = f"{PACKAGES}/bin"
"""The console scripts of the wheels that the job carries."""
ENVIRONMENT_FACTS = f"{PACKAGES}/environment.json"
"""It exists if a shell script or a Makefile seems to enter an environment."""
SEPARATE_STEPS = f"{PACKAGES}/separate-steps"
"""It exists if the next step has another sandbox."""
USER_BASE = "/tmp/.python"
STARTER = f"{USER_BASE}/lib/python3.13/site-packages/usercustomize.py"
VARIABLES = {
    "PYTHONUSERBASE": USER_BASE,
    "NUMBA_CACHE_DIR": "/tmp/.numba",
    "JOBLIB_TEMP_FOLDER": "/tmp/.joblib",
    "POLARS_TEMP_DIR": "/tmp/.polars",
    "BASH_FUNC_command_not_found_handle%%": (
        rf"""() {{ printf 'X\0%s\0' "$1" >> {JOURNAL}; echo "$0: $1: command not found" >&2; return 127; }}"""
    ),
}
"""Caches must not come back, and scratch files must stay out of the record. Few scripts read what `os.system` returns,
so the shell records each program that it lacks."""
ORPHANS_WAIT_STEPS, STEP_S = 1000, 0.005


def run_steps(settings: "dict[str, Any]", steps: "list[dict[str, Any]]") -> "dict[str, Any]":
    """Run each step in a child process, until one fails. Only a child that is to run a step in this Python returns."""
    _follow_into_other_pythons()
    _prepare_programs(settings, steps)
    os.close(os.open(JOURNAL, os.O_CREAT))
    part("lookups")  # parent and child need it, so it is compiled once
    # A script may signal its whole group.
    mask = _signal.pthread_sigmask(_signal.SIG_BLOCK, _signal.valid_signals())
    if os.path.exists(SEPARATE_STEPS):
        part("handover").begin()
    code = 0
    for number, step in enumerate(steps):
        is_chunk = part("interpreter").is_chunk(step)
        journal_offset = os.path.getsize(JOURNAL) if number else 0
        child = part("chunk").fork(settings["patterns"]) if is_chunk else os.fork()
        if not child:
            _signal.pthread_sigmask(_signal.SIG_SETMASK, mask)
            _start_step(number, step)
            return step
        code = os.waitstatus_to_exitcode(os.waitpid(child, 0)[1])
        code = code if code >= 0 else 128 - code
        if not code:
            _wait_for_orphans()
        # A starter that the job carries has no such setting.
        entries = [] if settings.get("skips_missing", True) else part("journal").entries(journal_offset)
        if steps[1:] and os.path.exists(FIGURES):
            part("figures").end_step(number)
        code = _judge_step(steps, number, code, entries)
        if code:
            break
    bring_back(settings["patterns"])
    os._exit(code)


def _prepare_programs(settings: "dict[str, Any]", steps: "list[dict[str, Any]]") -> None:
    if os.path.isdir(OWN_SCRIPTS):
        os.environ["PATH"] = f"{OWN_SCRIPTS}:{os.environ['PATH']}"
    has_commands = any(map(_is_command, steps))
    if has_commands or os.path.isdir("/usr/local/bin"):
        part("commands").prepare(settings["parts"].get("file_times"), has_commands)
    if os.path.exists(PYTHON_2):
        part("python2").prepare(USER_BASE)
    if os.path.exists(ENVIRONMENT_FACTS):
        part("environment_links").prepare(ENVIRONMENT_FACTS)


def _is_command(step: "dict[str, Any]") -> bool:
    return step.get("kind", "python") not in PYTHON_KINDS


def _judge_step(steps: "list[dict[str, Any]]", number: int, code: int, entries: "list[tuple[str, str]]") -> int:
    """Return the exit code of a step, which is not 0 if it lacked a package or a program. Log why it has failed."""
    step = steps[number]
    lacks = [entry for entry in entries if entry[0] in part("journal").LACKS]
    if lacks and os.path.exists(PYTHON_2):
        lacks = part("python2").without_searches(lacks)
    lack = part("step_failures").lack_of(step["kind"], _is_command(step), lacks) if lacks else ""
    if lack or (code and len(steps) > 1):
        part("step_failures").report(number, len(steps), step["script"] or step["kind"], code, lack)
    return code or int(bool(lack))


def _start_step(number: int, step: "dict[str, Any]") -> None:
    """Returns only if this Python runs the step. The arguments of the job are those of its first step."""
    sys.argv[1:] = [*step.get("arguments", ()), *(() if number else sys.argv[1:])]
    if _is_command(step):
        part("commands").execute(step["kind"], step["script"], sys.argv[1:])
    if os.path.exists(OWN_PYTHON):
        # It runs the starter as its script, so it must not import it as `usercustomize` too.
        variables = {**os.environ, "PYTHONUSERBASE": "/dev/null"}
        os.execve(
            OWN_PYTHON, [OWN_PYTHON, STARTER, str(number), os.environ["PYTHONUSERBASE"], *sys.argv[1:]], variables
        )
    become_script()


def take_over(steps: "list[dict[str, Any]]") -> "dict[str, Any]":
    """Return the step that `_start_step` has handed to the job's own Python."""
    number, os.environ["PYTHONUSERBASE"] = sys.argv[1:3]
    del sys.argv[1:3]
    become_script()
    return steps[int(number)]


def become_script() -> None:
    """Ask the shim to give this process the main clock, and mark its forks as workers."""
    if hasattr(sys, "audit"):
        sys.audit("job.script")
    else:
        os.access("/dev/job/script", os.F_OK)
    if hasattr(os, "register_at_fork"):
        os.register_at_fork(after_in_child=_become_worker)
    else:
        fork = os.fork
        os.fork = lambda: fork() or _become_worker()


def _become_worker() -> int:
    """Return 0, as `fork` does in the child."""
    vars(sys.modules[__package__]).update(is_worker=True)
    return 0


def bring_back(patterns: "list[str]") -> None:
    _unlock()
    if FOLDER != "/" and f"{__package__}.commands" in sys.modules:
        part("tool_state").remove(FOLDER)
    if f"{__package__}.environment_links" in sys.modules:
        part("environment_links").remove()
    has_latex = f"{__package__}.latex" in sys.modules
    if has_latex and FOLDER != "/":
        part("latex").remove_logs(part("working_folder").arrived)
    part("journal").replay(patterns, os.path.exists(PYTHON_2))
    if has_latex:
        part("latex").record_supplied()
    if f"{__package__}.handover" in sys.modules:
        part("handover").record_changes()
    finish()


def _follow_into_other_pythons() -> None:
    """Each Python that the script starts imports `usercustomize`, which is the starter."""
    os.makedirs(os.path.dirname(STARTER))
    os.rename(f"{PACKAGES}/start.py", STARTER)
    for name in os.listdir("/usr/local/lib") if os.path.exists(OWN_PYTHON) else ():
        if name.startswith("python3.") and name != "python3.13":
            os.symlink("python3.13", f"{USER_BASE}/lib/{name}")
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
    own = {"1", os.readlink("/proc/self")}
    for _ in range(ORPHANS_WAIT_STEPS):
        if processes() <= own:
            return
        time.sleep(STEP_S)
    if part("orphans").is_any_working(processes() - own):
        note("orphans", "working")
