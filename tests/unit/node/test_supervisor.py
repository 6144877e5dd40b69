"""The supervisor alone: a process that can never run is tried again and again, and its last words are on record."""

from __future__ import annotations

import contextlib
import signal
import subprocess
import sys
import time
from collections.abc import Iterator
from pathlib import Path

import pytest
from tests.support.networks.network import until

from quorate.home.processes import (
    LOG_BYTES_MAX,
    RECORD,
    SUPERVISOR_ENTRY,
    TOGETHER_ENTRY,
    Process,
    record,
    recorded,
)
from quorate.node.deployment.supervisor import PAUSE_S_MAX, PAUSE_S_MIN, STABLE_S, how_ended, next_pause_s

pytestmark = pytest.mark.slow


@pytest.fixture
def home(tmp_path: Path) -> Path:
    """A network whose only process has no configuration, so that it ends at once."""
    (tmp_path / "provider-1").mkdir()
    record(tmp_path, [Process("provider-1", "provider", 1)])
    return tmp_path


@pytest.fixture(params=[SUPERVISOR_ENTRY, TOGETHER_ENTRY], ids=["alone", "together"])
def supervisor(home: Path, request: pytest.FixtureRequest) -> Iterator[subprocess.Popen[bytes]]:
    """Its working folder has a file of the user with the name of a library."""
    (home / "msgspec.py").write_text("raise SystemExit(3)")
    with subprocess.Popen([sys.executable, *request.param, str(home)], stdout=subprocess.DEVNULL, cwd=home) as process:
        yield process
        process.kill()


def test_pauses_grow_until_a_process_has_run_well() -> None:
    pauses, pause_s = [], 0.0
    for _ in range(10):
        pauses.append(pause_s := next_pause_s(pause_s, 1.0))
    assert pauses[:4] == [PAUSE_S_MIN, 2 * PAUSE_S_MIN, 4 * PAUSE_S_MIN, 8 * PAUSE_S_MIN]
    assert pauses[-1] == PAUSE_S_MAX
    assert next_pause_s(PAUSE_S_MAX, STABLE_S) == PAUSE_S_MIN


def test_ends_are_told_in_words() -> None:
    assert how_ended(1) == "ended with exit status 1"
    assert how_ended(-signal.SIGSEGV) == "was killed by SIGSEGV"
    assert how_ended(-signal.SIGRTMIN - 6) == f"was killed by signal {signal.SIGRTMIN + 6}"
    assert "memory" in how_ended(-signal.SIGKILL)
    assert "supervisor" in how_ended(None)


def test_a_process_that_always_ends_is_tried_again_and_its_last_line_is_kept(
    home: Path, supervisor: subprocess.Popen[bytes]
) -> None:
    deadline = time.monotonic() + 60
    while (seen := recorded(home)[0]).ends < 2:
        assert time.monotonic() < deadline
        time.sleep(0.05)
    assert seen.last_end is not None
    assert seen.last_end.how == "ended with exit status 1"
    assert "config.json" in seen.last_end.last_line
    assert (seen.last_end.error.kind, seen.last_end.error.field) == ("InvalidField", "config")
    supervisor.terminate()
    assert supervisor.wait(10) == 0


def test_the_supervisor_ends_with_its_record(home: Path, supervisor: subprocess.Popen[bytes]) -> None:
    (home / RECORD).unlink()
    assert supervisor.wait(10) == 0


def test_forks_that_cannot_be_recorded_are_killed_and_started_alone_later(home: Path) -> None:
    (in_the_way := home / f"{RECORD}.new").mkdir()
    command = [sys.executable, *TOGETHER_ENTRY, str(home)]
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True) as process:
        try:
            assert "could not be started" in process.stdout.readline()
            assert recorded(home)[0].pid == 0
            in_the_way.rmdir()
            until(lambda: recorded(home)[0].pid, 30)
        finally:
            process.terminate()


def test_no_log_grows_without_bound(home: Path) -> None:
    """In the foreground, where the supervisor must also go on showing the log."""
    (home / "agents" / "main").mkdir(parents=True)
    logs = [home / name for name in ("supervisor.log", "provider-1/log.txt", "agents/main/log.txt")]
    with (home / "shown").open("wb") as shown, contextlib.ExitStack() as opened:
        writers = [opened.enter_context(log.open("ab", buffering=0)) for log in logs]
        for writer in writers:
            writer.write(b"x" * 3 * LOG_BYTES_MAX + b"\nlast words\n")
        line = [sys.executable, *SUPERVISOR_ENTRY, str(home), "--foreground"]
        opened.callback(opened.enter_context(subprocess.Popen(line, stdout=shown)).terminate)
        until(lambda: all(log.stat().st_size < LOG_BYTES_MAX for log in logs), 60)
        for writer in writers:
            writer.write(b"goes on\n")
        until(lambda: b"provider-1: goes on" in (home / "shown").read_bytes(), 60)
    for log in logs:
        older = log.with_name(f"{log.name}.1").read_bytes()
        assert (len(older), older[-11:]) == (2 * LOG_BYTES_MAX, b"last words\n")
        assert b"goes on\n" in log.read_bytes()[:LOG_BYTES_MAX]
