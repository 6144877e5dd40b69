"""`quorate run --here` shows what a script writes as it comes, and keeps its worker for the next command."""

from __future__ import annotations

import contextlib
import os
import signal
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest
from tests.support.networks.network import children, until
from tests.support.programs.runtimes import runtimes_visible

from quorate.home.processes import warm_processes

pytestmark = pytest.mark.slow

WAIT_S = 120
BUSY = "import sys\nprint('first')\nprint('working', file=sys.stderr)\nwhile True: pass"
PAUSE = "\nsum(range(500_000))\n"
"""Long enough for a look at the guest."""


@pytest.fixture(scope="module")
def place() -> Iterator[Path]:
    """The folder of the warm process, which ends with it."""
    with tempfile.TemporaryDirectory(prefix="q-", dir="/tmp") as folder, runtimes_visible("python-small"):
        yield Path(folder)


@contextlib.contextmanager
def started(place: Path, source: str, *options: str, warm_s: str = "") -> Iterator[subprocess.Popen[bytes]]:
    with tempfile.TemporaryDirectory() as folder:
        Path(folder, "job.py").write_text(source)
        own = {"XDG_RUNTIME_DIR": str(place), "QUORATE_HOME": str(place / "none"), "QUORATE_WARM_SECONDS": warm_s}
        command = [sys.executable, "-m", "quorate", "run", "--here", "--runtime", "python-small", *options, "job.py"]
        pipes = {"stdin": subprocess.DEVNULL, "stdout": subprocess.PIPE, "stderr": subprocess.PIPE}
        with subprocess.Popen(command, cwd=folder, env=os.environ | own, **pipes) as process:
            try:
                yield process
            finally:
                process.kill()


def ran(place: Path, source: str, *options: str) -> tuple[int, bytes, bytes]:
    with started(place, source, *options) as process:
        out, err = process.communicate(timeout=WAIT_S)
    return process.returncode, out, err


def descendants(pid: int) -> set[int]:
    return {found for child in children(pid) for found in (child, *descendants(child))}


def kept(place: Path) -> set[int]:
    """The processes behind the warm one. On a busy machine the first commands do not wait for it."""
    for _ in range(5):
        assert ran(place, "")[0] == 0
        for warm in warm_processes(place / "quorate"):
            if workers := {worker for child in children(warm.pid) for worker in children(child)}:
                return workers
    raise AssertionError("no worker is kept")


def is_computing(pid: int) -> bool:
    with contextlib.suppress(OSError):
        return "State:\tR" in Path(f"/proc/{pid}/status").read_text()
    return False


@pytest.mark.parametrize("warm_s", ["0", ""])
def test_a_pipe_gets_lines_at_once_and_ctrl_c_ends_the_guest(place: Path, warm_s: str) -> None:
    workers = set() if warm_s else kept(place)
    with started(place, BUSY, warm_s=warm_s) as process:
        assert (process.stdout.readline(), process.stderr.readline()) == (b"first\n", b"working\n")
        busy = [pid for pid in workers | descendants(process.pid) if is_computing(pid)]
        process.send_signal(signal.SIGINT)
        assert (process.communicate(timeout=WAIT_S)[0], process.returncode) == (b"", -signal.SIGINT)
    assert busy
    until(lambda: not any(os.path.exists(f"/proc/{pid}") for pid in busy), WAIT_S)


def test_nothing_is_lost_or_doubled(place: Path) -> None:
    source = "import os\nos.write(1, b'a\\xc3'); os.write(2, b'one\\n')" + PAUSE + "os.write(1, b'\\xa4\\xff')" + PAUSE
    source += "os.write(1, bytes(range(256)) * 2000); os.write(2, b'two')" + PAUSE + "print('end'); raise SystemExit(3)"
    code, out, err = ran(place, source, "--exit-code")
    assert (code, out) == (3, b"a\xc3\xa4\xff" + bytes(range(256)) * 2000 + b"end\n")
    assert err == b"one\ntwo\nquorate: error: the program ended with exit code 3\n"


def test_a_log_above_its_limit_has_no_line_twice(place: Path) -> None:
    source = "import sys\nprint(*range(20_000), sep='\\n', file=sys.stderr)" + PAUSE + "print(-1, file=sys.stderr)"
    *numbers, last, _ = ran(place, source)[2].decode().splitlines()
    assert (last, numbers[-1], len(set(numbers))) == ("-1", "19999", len(numbers))


def test_the_next_command_gets_the_same_jailed_worker_and_nothing_of_the_last(place: Path) -> None:
    workers = kept(place)
    assert all("Seccomp:\t2" in Path(f"/proc/{pid}/status").read_text() for pid in workers)
    assert ran(place, "import sys; sys.left = 1; open('left', 'w')")[0] == 0
    assert ran(place, "import os, sys; print(os.path.exists('left'), hasattr(sys, 'left'))")[1] == b"False False\n"
    assert kept(place) <= workers
    assert not (place / "none").exists()


def test_without_its_keeper_a_command_runs_the_script_itself(place: Path) -> None:
    workers = kept(place)
    for warm in warm_processes(place / "quorate"):
        for child in filter(children, children(warm.pid)):
            os.kill(child, signal.SIGKILL)
    until(lambda: not any(children(pid) or is_computing(pid) for pid in workers), WAIT_S)
    assert ran(place, "print(6 * 7)")[:2] == (0, b"42\n")
    assert kept(place).isdisjoint(workers)
