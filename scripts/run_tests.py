"""Run all tests in four runs of pytest, or, with arguments for pytest, exactly one run with those arguments.

1. What only computes, on all cores.
2. PROCESSES: tests that start networks and workers, and often wait. They run beside the first run, which uses the time
   that they leave. Their report follows its report.
3. ALONE: tests that hold the machine to a clock, one after another.
4. PATIENT: some worlds on virtual time. They run beside the third run, and only on a core that it leaves idle.

Without CI=true or QUORATE_LONG, the files of `tests/heavy.txt` are left out.

The last line counts the third run; the sum of all stands a few lines above it.

`--second-chance` runs tests of the second and third run again that failed last. Only they can fail because a machine is
busy: it refuses when another test failed too.
"""

from __future__ import annotations

import compileall
import contextlib
import json
import os
import signal
import subprocess
import sys
import tempfile
import time
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
PROCESSES = (  # begun in this order, so that no long file is left for the end
    "tests/releases",
    "tests/e2e/test_cometbft.py",
    "tests/e2e/test_many_machines.py",
    "tests/e2e/test_kills.py",
    "tests/e2e/test_failover.py",
    "tests/e2e/test_rounds.py",
    "tests/e2e",
    "tests/docs/test_documents.py",
    "tests/unit/client/test_local_run.py",
    "tests/unit/client/test_split.py",
    "tests/contract/test_transport.py",
    "tests/contract/test_transport_zenoh.py",
    "tests/contract/test_transport_changes.py",
    "tests/unit/execute/test_linked_pool.py",
    "tests/unit/execute/test_prepare.py",
    "tests/unit/execute/test_models.py",
    "tests/unit/client/test_models.py",
    "tests/unit/execute/test_functions.py",
    "tests/unit/execute/test_arrays.py",
    "tests/unit/execute/test_caps.py",
    "tests/unit/execute/test_data_feed.py",
    "tests/unit/execute/test_determinism.py",
    "tests/unit/execute/contracts/test_runner.py",
    "tests/unit/node/test_prover.py",
    "tests/unit/node/test_selftest.py",
    "tests/unit/node/test_supervisor.py",
)
ALONE = (
    "tests/hostile/test_escape.py",
    "tests/hostile/test_host_killers.py",
    "tests/hostile/test_hostile_guests.py",
    "tests/e2e/test_limits.py",
    "tests/e2e/test_timeouts.py",
    "tests/unit/execute/test_pool.py",
)
PATIENT = (  # no real clock, so no wait can fail them; together about as much work as ALONE leaves room for
    "tests/world/test_finding.py",
    "tests/world/test_planted_bugs.py",
    "tests/world/test_adversaries.py",
    "tests/products/clauses/world/test_witnesses.py",
)
CORES = min(4, len(os.sched_getaffinity(0)) if hasattr(os, "sched_getaffinity") else os.cpu_count() or 1)
NICE = ("nice", "-n", "5")
"""The priority of a jailed guest. With a higher one the first run would starve the guests of the second."""
PYTEST = (sys.executable, "-m", "pytest")
CACHES = (ROOT / ".pytest_cache", ROOT / ".pytest_cache" / "computing", ROOT / ".pytest_cache" / "patient")
"""Two runs at a time would overwrite each other's list of failed tests, so the first and the fourth have their own."""
LAST_FAILED = [cache / "v" / "cache" / "lastfailed" for cache in CACHES]
FAILED = 1
"""What pytest returns when it ran and a test failed; anything higher means that it could not run."""


def left_out() -> tuple[str, ...]:
    listed = ROOT / "tests" / "heavy.txt"
    if "QUORATE_LONG" in os.environ or os.environ.get("CI", "").lower() == "true" or not listed.exists():
        return ()
    return tuple(line for line in listed.read_text().splitlines() if not line.startswith("#"))


def computing() -> list[str]:
    """The arguments of the first run. Worksteal keeps the order of a file, so its fixtures are rarely made twice."""
    others = [f"--ignore={path}" for path in PROCESSES + ALONE + PATIENT + left_out()]
    return [f"--numprocesses={CORES}", "--dist=worksteal", "-o", f"cache_dir={CACHES[1]}", *others]


def processes() -> list[str]:
    """The arguments of the second run. The tests of a file share a network, so each file stays in one process."""
    files = dict.fromkeys(file for path in PROCESSES for file in files_of(path) if file not in ALONE + left_out())
    return [f"--numprocesses={CORES + 1}", "--dist=loadfile", "--no-loadscope-reorder", *files]


def patient() -> list[str]:
    return [f"--numprocesses={CORES}", "--dist=worksteal", "-o", f"cache_dir={CACHES[2]}", *PATIENT]


def files_of(path: str) -> list[str]:
    if path.endswith(".py"):
        return [path]
    return sorted(str(file.relative_to(ROOT)) for file in (ROOT / path).rglob("test_*.py"))


def all_runs(folder: Path) -> int:
    """The worst exit status of the runs. One that could not run ends the whole."""
    # Hundreds of processes start. Without bytecode each would compile what it imports, and workers never write any.
    compileall.compile_dir(ROOT / "src", quiet=2)
    os.environ.pop("PYTHONDONTWRITEBYTECODE", None)
    os.environ["QUORATE_TEST_TOTALS"] = str(folder / "totals")
    counted = (*PYTEST, "-p", "tests.support.totals")
    with (
        (folder / "report").open("wb") as report,
        subprocess.Popen([*counted, *processes()], cwd=ROOT, stdout=report, stderr=report) as beside,
    ):
        first = subprocess.run([*NICE, *counted, *computing()], cwd=ROOT)
        follow(beside, folder / "report")
    status = worst(first.returncode, beside.returncode)
    return status if status > FAILED else worst(status, last_runs(counted, folder))


def last_runs(pytest: tuple[str, ...], folder: Path) -> int:
    """The worse exit status of the third and the fourth run."""
    yielding = ["nice", "-n", "10", *pytest, *patient()]
    with (
        (folder / "alone").open("wb") as report,
        (folder / "patient").open("wb") as other,
        subprocess.Popen([*pytest, *ALONE], cwd=ROOT, stdout=report, stderr=report) as alone,
        subprocess.Popen(yielding, cwd=ROOT, stdout=other, stderr=other, start_new_session=True) as beside,
    ):
        try:
            nice_session(beside.pid, 19)
            alone.wait()
            nice_session(beside.pid, 0)  # or other work on this machine would starve it
            follow(beside, folder / "patient")
        finally:
            if beside.poll() is None:  # Ctrl-C does not reach its session
                os.killpg(beside.pid, signal.SIGKILL)
        follow(alone, folder / "alone")
    return worst(alone.returncode, beside.returncode)


def nice_session(leader: int, niceness: int) -> None:
    """Linux may share the cores among sessions first (sched(7), autogroup), and each node has a session of its own."""
    with contextlib.suppress(OSError):
        Path(f"/proc/{leader}/autogroup").write_text(str(niceness))


def worst(*statuses: int) -> int:
    """A run that a signal ended has a negative status. It counts as in a shell."""
    return max(128 - status if status < 0 else status for status in statuses)


def follow(run: subprocess.Popen[bytes], report: Path) -> None:
    """Prints the report of a run while it grows, until the run has ended."""
    with report.open("rb") as file:
        while True:
            ended = run.poll() is not None
            sys.stdout.buffer.write(file.read())
            sys.stdout.buffer.flush()
            if ended:
                return
            time.sleep(0.2)


def forget_failures() -> None:
    for path in LAST_FAILED:
        path.unlink(missing_ok=True)


def second_chance() -> int:
    """Status of another run of the tests that failed, or 1 when one of them has no clock to blame."""
    failed = sorted(test for path in LAST_FAILED if path.exists() for test in json.loads(path.read_text()))
    without = [test for test in failed if not test.startswith(PROCESSES + ALONE)]
    if without or not failed:
        print(f"no second chance: no load explains {', '.join(without) or 'a run without a failed test'}", flush=True)
        return FAILED
    # Without their parameters: some are drawn anew in each run. Not so the guides, which take minutes together.
    functions = dict.fromkeys(test if test.startswith("tests/docs/") else test.partition("[")[0] for test in failed)
    return subprocess.run([*PYTEST, *functions], cwd=ROOT).returncode


def main(arguments: list[str]) -> int:
    if arguments == ["--second-chance"]:
        return second_chance()
    if arguments:
        return subprocess.run([*PYTEST, *arguments], cwd=ROOT).returncode
    if heavy := left_out():
        print(f"left out: the {len(heavy)} files of tests/heavy.txt; QUORATE_LONG=1 runs them too", flush=True)
    forget_failures()  # what failed in runs before this one is history
    # Documents start networks by the command, and ask for a proof at once.
    testing = "from tests.support.network import pass_self_test_of_proofs as test; test()"
    subprocess.run([sys.executable, "-c", testing], cwd=ROOT, check=False)
    with tempfile.TemporaryDirectory() as folder:
        status = all_runs(Path(folder))
    if status > FAILED:
        forget_failures()  # some tests never ran, so a second chance for others must not make a pass of it
    return status


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
