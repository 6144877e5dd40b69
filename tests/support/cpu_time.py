"""A plugin of pytest that measures the CPU and wall time of each test, with its fixtures and its processes.

Each process of pytest appends one JSON line for each test to a file of its own, in the directory that
QUORATE_TEST_TIMES names.
"""

from __future__ import annotations

import contextlib
import json
import os
import time
from collections.abc import Generator, Iterator
from pathlib import Path

import pytest

FOLDER = os.environ["QUORATE_TEST_TIMES"]
ACCOUNTING = Path("/sys/fs/cgroup/cpuacct")
GROUP = ACCOUNTING / f"quorate-tests-{os.getpid()}"
"""A node leaves the process that started it, so only a control group sees its time. Only root can make one."""


def read_cpu_s() -> float:
    """Return the time used so far. Without the control group, it lacks the processes that nobody has waited for."""
    if GROUP.exists():
        return int((GROUP / "cpuacct.usage").read_text()) / 1e9
    return sum(os.times()[:4])


@contextlib.contextmanager
def measured(name: str, *, is_slow: bool) -> Iterator[None]:
    before_s = read_cpu_s()
    began_s = time.monotonic()
    try:
        yield
    finally:
        times = {"cpu_s": round(read_cpu_s() - before_s, 4), "wall_s": round(time.monotonic() - began_s, 4)}
        line = json.dumps({"name": name, "is_slow": is_slow, **times})
        with Path(FOLDER, f"{os.getpid()}.jsonl").open("a") as file:
            print(line, file=file)


def pytest_configure() -> None:
    with contextlib.suppress(OSError):
        GROUP.mkdir()
        (GROUP / "cgroup.procs").write_text(str(os.getpid()))


def pytest_unconfigure() -> None:
    with contextlib.suppress(OSError):
        for pid in (GROUP / "cgroup.procs").read_text().split():
            (ACCOUNTING / "cgroup.procs").write_text(pid)
        GROUP.rmdir()


@pytest.hookimpl(wrapper=True)
def pytest_runtest_protocol(item: pytest.Item) -> Generator[None, object, object]:
    with measured(item.nodeid, is_slow=item.get_closest_marker("slow") is not None):
        return (yield)
