"""Computing on secret shares at three operators, beside three parties of MPyC. All answers must equal numpy's."""

from __future__ import annotations

import contextlib
import os
import socket
import subprocess
import sys
import time
from collections.abc import Callable, Iterator, Sequence
from typing import Any, NamedTuple

import numpy as np
from _measure import (
    Figure,
    report,
    sized,
    versioned,
    workplace,
)
from _network import network
from _peers import PROGRAMS

import quorate.shares as qs

RUNS = sized(3)
MPYC_REPEATS_S = 5
PRODUCTS = sized(1_000_000, 1_000)
COMPARISONS = sized(10_000, 10)
ROWS = sized(1_000, 10)
# Our parties have these settings too. Fresh pages for each array would cost more than the arithmetic.
TUNING = {
    "OPENBLAS_NUM_THREADS": "1",
    "MALLOC_MMAP_THRESHOLD_": str(32 << 20),
    "MALLOC_TRIM_THRESHOLD_": str(128 << 20),
}
METHOD = (
    "From plain arrays to the plain answer, with three parties on this machine. Quorate checks the parties' work, and "
    f"MPyC (with gmpy2) does not. The best of {RUNS} runs; MPyC starts no further one after {MPYC_REPEATS_S} s. "
    "Ledger and jobs are copied to providers."
)


class Work(NamedTuple):
    """`key` names the same work in `peers/mpyc_party.py`. `bits` is the width of the inputs."""

    key: str
    name: str
    function: Callable[[Any, Any], Any]
    bits: int
    shapes: Sequence[tuple[int, ...]]

    @property
    def bounds(self) -> tuple[int, int]:
        half = 1 << self.bits - 1
        return -half, half - 1

    def arrays(self) -> list[np.ndarray]:
        generator = np.random.default_rng(1)
        return [generator.integers(*self.bounds, shape) for shape in self.shapes]


WORKS = (
    Work("products", f"{PRODUCTS:,} products on secret shares", lambda x, y: x * y, 30, [(PRODUCTS,)] * 2),
    Work("comparisons", f"{COMPARISONS:,} comparisons of 32 bits", lambda x, y: x < y, 31, [(COMPARISONS,)] * 2),
    Work("scores", f"Scores of {ROWS:,} rows by 100 secret weights", lambda x, y: x @ y, 20, [(ROWS, 100), (100, 1)]),
)


def job_s(work: Work) -> float:
    arrays = work.arrays()
    began = time.perf_counter()
    answer = qs.program(work.function).run(*(qs.secret(array, range=work.bounds) for array in arrays))
    seconds = time.perf_counter() - began
    if not np.array_equal(answer, work.function(*arrays)):
        raise SystemExit(f"{work.key}: the answer is not numpy's")
    return seconds


@contextlib.contextmanager
def mpyc_parties() -> Iterator[list[subprocess.Popen[str]]]:
    servers = [socket.create_server(("127.0.0.1", 0)) for _ in range(3)]
    addresses = [f"-P127.0.0.1:{server.getsockname()[1]}" for server in servers]
    for server in servers:
        server.close()
    command = [sys.executable, PROGRAMS / "mpyc_party.py", *addresses, "--no-log"]
    options = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True, "env": os.environ | TUNING}
    parties = [subprocess.Popen([*command, f"-I{place}"], **options) for place in range(3)]
    try:
        yield parties
    finally:
        for party in parties:
            party.kill()
            party.communicate()


def mpyc_s(parties: list[subprocess.Popen[str]], work: Work) -> float:
    np.savez("arrays.npz", *work.arrays())
    took: list[float] = []
    while len(took) < RUNS and sum(took) < MPYC_REPEATS_S:
        for party in parties:
            print(work.key, "arrays.npz", file=party.stdin, flush=True)
        took.append(max(float(party.stdout.readline()) for party in parties))
    return min(took)


def figures(parties: list[subprocess.Popen[str]]) -> Iterator[Figure]:
    for work in WORKS:
        theirs = mpyc_s(parties, work)
        ours = min(job_s(work) for _ in range(RUNS))
        yield Figure(work.name, "s", ours, versioned("MPyC"), theirs)


def main() -> None:
    with workplace(), network(3, copies=True) as net, mpyc_parties() as parties:
        os.environ["QUORATE_HOME"] = str(net.home)
        report(METHOD, figures(parties))


if __name__ == "__main__":
    main()
