"""Native scripts that want too much end the same way each time, and their user is told what to do."""

from __future__ import annotations

from types import SimpleNamespace

import pytest
from tests.support.long_mode import sample
from tests.support.programs.native import run_native

from quorate.client.formatting.run_endings import program_error
from quorate.client.local.local_run import LIMITS_MAX
from quorate.model.units import MIB

pytestmark = pytest.mark.slow
TERMS = SimpleNamespace(
    job="", kind="native", memory_bytes_max=64 * MIB, fuel_max=10**9, run_ms_max=1000, output_bytes_max=MIB
)
IMPORTS = "import contextlib, ctypes, os, socket, tempfile, threading, time\n"
CROWDED = "more than 128 processes and threads; fix: start fewer"
FILLS = "with tempfile.TemporaryFile() as file:\n for _ in range(200): file.write(bytes(2**20))"
CASES = {
    "forks": ("for _ in range(10): os.fork()\ntime.sleep(30)", {}, CROWDED),
    "forks on": ("for _ in range(10):\n with contextlib.suppress(OSError): os.fork()\ntime.sleep(30)", {}, CROWDED),
    "threads": (
        "for _ in range(999): threading.Thread(target=time.sleep, args=[30], daemon=True).start()",
        {},
        CROWDED,
    ),
    "memory": (
        "kept = [b'x' * size for size in [2**20] * 999]",
        {"memory_bytes": 64 * MIB},
        "fix: pass --memory-mib 128",
    ),
    "files in memory": (FILLS, {"memory_bytes": 64 * MIB}, "kept in memory; fix: pass --memory-mib 128"),
    "disk": (FILLS, {"disk_bytes": MIB}, "fix: increase --storage-mib"),
    "entries": ("for name in range(99_999): os.mkdir(f'/tmp/{name}')", {}, "80000 files and folders; fix: remove"),
    "socket": ("socket.socket()", {}, "no network; fix: download"),
    "signal": ("ctypes.string_at(0)", {}, "SIGSEGV; fix: a compiled library"),
}


@pytest.mark.parametrize("name", CASES)
def test_runs_agree_and_the_error_has_the_fix(name: str) -> None:
    source, limits, words = CASES[name]
    runs = [run_native(IMPORTS + source, run_ms=60_000, **limits) for _ in range(sample(2, large=8))]
    [(status, code, log, _, _)] = {(run.status, run.exit_code, run.log, run.output, run.files) for run in runs}
    assert words in str(program_error(TERMS, LIMITS_MAX, status, code, log, is_native=True))


def test_many_threads_in_turn_are_no_fault_and_the_script_keeps_its_own_error() -> None:
    done = run_native(IMPORTS + "for _ in range(300): (one := threading.Thread()).start(); one.join()\n1 / 0")
    assert done.log.endswith(b"ZeroDivisionError: division by zero\n")


def test_a_script_that_quotes_the_words_of_a_limit_keeps_its_output() -> None:
    threads = "for _ in range(130): (one := threading.Thread()).start(); one.join()\n"
    done = run_native(IMPORTS + threads + "print('report'); exit(f'hosts say: {os.strerror(28)}, {os.strerror(11)}')")
    assert (done.exit_code, done.output) == (1, b"report\n")
