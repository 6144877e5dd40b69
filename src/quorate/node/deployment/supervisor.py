"""Restarts the processes of a deployment when they exit: `python -m quorate.node.deployment.supervisor QUORATE_HOME`.

The supervisor is the parent of all processes, so it sees how each one exits. It writes this to the process record,
which `quorate localnet status` and `quorate doctor` read. It also restarts agents (`agents.py`) and rotates logs.

- It does not stop processes. `quorate localnet down` stops the supervisor first, so that nothing is restarted. If the
  supervisor is killed, the network keeps running, and `quorate localnet up` starts a new supervisor for it.
- Its only state is the record. If a new process cannot be recorded, the supervisor kills it at once and retries later,
  because `down` would not find it.

With `--foreground`, for systemd and containers, it also prints the logs, and stops the processes when it exits.
"""

from __future__ import annotations

import contextlib
import fcntl
import os
import signal
import subprocess
import sys
import time
from collections.abc import Container, Mapping
from pathlib import Path
from typing import TextIO

import msgspec

from quorate.home.agents import revive_agents, running_agents
from quorate.home.paths import AGENTS
from quorate.home.processes import (
    RECORD,
    SUPERVISOR,
    SUPERVISOR_LOG,
    Process,
    ProcessEnd,
    last_error,
    last_line,
    record,
    recorded,
    rotate,
    spawn,
    start_time,
    stop,
    warm_processes,
)

POLL_S = 0.2
AGENTS_POLL_S = 5.0
PAUSE_S_MIN = 0.5
PAUSE_S_MAX = 60.0
STABLE_S = 60.0
"""A process that has run for at least this long counts as stable, and is restarted after the shortest pause."""


def next_pause_s(before_s: float, ran_s: float) -> float:
    """Return the delay before restarting a process that ran for `ran_s`. The previous delay was `before_s`."""
    return PAUSE_S_MIN if ran_s >= STABLE_S or not before_s else min(2 * before_s, PAUSE_S_MAX)


class Watched:
    """One watched process. `child` is None if an earlier supervisor or `api/localnet_process.py` started it."""

    def __init__(self, home: Path, process: Process) -> None:
        self.home = home
        self.process = process
        self.child: subprocess.Popen[bytes] | None = None
        self.began = time.monotonic()
        self.pause_s = 0.0
        self.is_waiting = process.pid == 0
        self.due = self.began

    def has_ended(self) -> bool:
        if self.child:
            return self.child.poll() is not None
        return not self.process.started or start_time(self.process.pid) != self.process.started

    def exit_code(self) -> int | None:
        """Return the exit code of the ended process, or None if this supervisor is not its parent."""
        if self.child:
            return self.child.returncode
        with contextlib.suppress(ChildProcessError):
            pid, status = os.waitpid(self.process.pid, os.WNOHANG)
            return os.waitstatus_to_exitcode(status) if pid else None
        return None

    def note_end(self, how: str) -> None:
        """Record how the process ended, and schedule its restart."""
        now = time.monotonic()
        ran_s = now - self.began
        end = ProcessEnd(
            at_ms=time.time_ns() // 1_000_000,
            after_s=round(ran_s, 1),
            how=how,
            last_line=last_line(self.home / self.process.name),
            error=last_error(self.home / self.process.name),
        )
        self.process = msgspec.structs.replace(self.process, ends=self.process.ends + 1, last_end=end)
        self.pause_s = next_pause_s(self.pause_s, ran_s)
        self.is_waiting, self.due = True, now + self.pause_s
        _log(f"{self.process.name} {how} after {ran_s:.0f} s; next start in {self.pause_s:.1f} s")

    def start(self) -> None:
        self.began = time.monotonic()
        self.process, self.child = spawn(self.home, self.process)
        self.is_waiting = False


def watch(home: Path, *, foreground: bool = False) -> None:
    """Keep all recorded processes running until SIGTERM arrives or the record is removed."""
    # Signals are acted on only between iterations, never between starting a process and recording it.
    signals: list[int] = []
    for number in (signal.SIGTERM, signal.SIGINT, signal.SIGHUP) if foreground else (signal.SIGTERM,):
        signal.signal(number, lambda number, _: signals.append(number))
    signal.pthread_sigmask(signal.SIG_UNBLOCK, {signal.SIGTERM})
    watched = [Watched(home, process) for process in recorded(home)]
    logs = {one.process.name: _end_of_log(home / one.process.name) for one in watched if foreground}
    next_agent_check = 0.0
    while not signals and (home / RECORD).exists():
        if time.monotonic() >= next_agent_check:
            next_agent_check = time.monotonic() + AGENTS_POLL_S
            for name in revive_agents(home):
                _log(f"agent {name} was restarted")
            _rotate_logs(home, watched, logs)
        for one in watched:
            if one.is_waiting and time.monotonic() >= one.due:
                _start(one, watched)
            elif not one.is_waiting and one.has_ended():
                one.note_end(how_ended(one.exit_code()))
                # If the disk is full, the record is written at the next restart instead.
                with contextlib.suppress(OSError):
                    record(home, [each.process for each in watched])
        if foreground:
            _print_logs(logs)
            _reap_orphans({one.process.pid for one in watched if not one.is_waiting})
        time.sleep(POLL_S)
    if foreground:
        stop([*running_agents(home), *(one.process for one in watched), *warm_processes(home)])
        (home / RECORD).unlink(missing_ok=True)
        _print_logs(logs)


def _rotate_logs(home: Path, watched: list[Watched], shown: Mapping[str, TextIO]) -> None:
    for log in (home / SUPERVISOR_LOG, *(home / AGENTS).glob("*/log.txt")):
        rotate(log)
    _print_logs(shown)
    for name in (one.process.name for one in watched):
        if rotate(home / name / "log.txt") and name in shown:
            shown[name].seek(0)


def _end_of_log(folder: Path) -> TextIO:
    return (folder / "log.txt").open("a+", errors="replace")


def _print_logs(logs: Mapping[str, TextIO]) -> None:
    with contextlib.suppress(OSError):  # keep running if stdout has been closed
        for name, log in logs.items():
            for line in log.readlines():
                print(f"{name}: {line.rstrip()}", flush=True)


def _reap_orphans(watched: Container[int]) -> None:
    """Reap orphaned children. As a container's first process, the supervisor inherits a killed provider's workers."""
    with contextlib.suppress(ChildProcessError):
        while (ended := os.waitid(os.P_ALL, 0, os.WEXITED | os.WNOHANG | os.WNOWAIT)) and ended.si_pid not in watched:
            os.waitpid(ended.si_pid, 0)


def _start(one: Watched, watched: list[Watched]) -> None:
    try:
        one.start()
        record(one.home, [each.process for each in watched])
    except OSError as error:
        # Too little disk space, memory or process ids: try again later.
        if one.child:
            one.child.kill()
            one.child.wait()
        one.note_end(f"could not be started ({error.strerror})")


def how_ended(code: int | None) -> str:
    """Describe how a process ended, given its return code from `subprocess`."""
    if code is None:
        return "ended while no supervisor ran"
    if code >= 0:
        return f"ended with exit status {code}"
    hint = " (by hand, or by the kernel for lack of memory)" if code == -signal.SIGKILL else ""
    try:
        name = signal.Signals(-code).name
    except ValueError:  # most real-time signals have no name
        name = f"signal {-code}"
    return f"was killed by {name}{hint}"


def _log(line: str) -> None:
    print(time.strftime("%Y-%m-%d %H:%M:%S"), line, flush=True)


def reset_signals() -> None:
    """Reset the signals that the starting shell may ignore (nohup, background jobs), because children inherit this."""
    for number in (signal.SIGINT, signal.SIGHUP, signal.SIGQUIT):
        signal.signal(number, signal.SIG_DFL)


def main() -> None:
    reset_signals()
    home = Path(sys.argv[1])
    with contextlib.ExitStack() as held:
        # The lock shows other machines that share the home directory that the node is running (`shared_home.py`).
        with contextlib.suppress(OSError):
            fcntl.lockf(held.enter_context((home / SUPERVISOR).open("a+b")), fcntl.LOCK_SH | fcntl.LOCK_NB)
        watch(home, foreground="--foreground" in sys.argv[2:])


if __name__ == "__main__":
    main()
