"""Computing on shares beside MPyC: three processes each, on the same two cores. MPyC makes no check against liars.

Times run from shared inputs to shared outputs, at the slowest party, and the best of several runs counts. Ours include
the check of the client's shares, the tags of the result and the check of all products. `sockets` is the party on plain
TCP. `session` is the party in a real provider: its warm jailed worker, sealed frames, the mesh. `job` is all from the
client's arrays to its answer, beside MPyC with input and output. Every answer is compared with numpy's.
Only `job` includes the greetings. Bytes are those of the messages, without the heads and seals of frames.

Scoring has secret rows and secret weights. The sigmoid is the client's work and is left out on both sides. MPyC
uses its fixed-point type, which truncates each score; our plan keeps all places. `integer_matrix` is the same work with
MPyC's integers. A work that takes MPyC more than five seconds runs only once there.
"""

from __future__ import annotations

import contextlib
import importlib.metadata
import importlib.util
import itertools
import json
import os
import re
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any, NamedTuple

import numpy as np
from _machine import facts, use_cores
from _network import ROOT, network

import quorate
from quorate.execute.parties.workers import ENVIRONMENT
from quorate.model.codec import encode
from quorate.model.mpc_plan import Plan, PlanInput, PlanStep
from quorate.mpc.dealer import deal, join
from quorate.products.shares.client.drafts import draft_of

PRODUCTS = 10**6
RUNS = 3
MPYC_REPEATS_S = 5
GOALS = {
    "products_sockets_speed_by_mpyc_goal_min": 50,
    "products_session_speed_by_mpyc_goal_min": 25,
    "comparisons_sockets_speed_by_mpyc_goal_min": 3,
    "scoring_sockets_speed_by_mpyc_goal_min": 10,
    "elements_per_product_goal_max": 1.1,
    "sums_sent_bytes_goal_max": 0,
}
Figures = dict[str, float]


class Work(NamedTuple):
    name: str
    plan: Plan
    arrays: list[np.ndarray]

    def require(self, answer: np.ndarray) -> None:
        if not np.array_equal(answer, getattr(np, self.plan.steps[0].operation)(*self.arrays)):
            raise SystemExit(f"{self.name}: the answer is not numpy's")


def work_of(name: str, operation: Any, bits: int, *shapes: tuple[int, ...]) -> Work:
    half, random = 1 << bits - 1, np.random.default_rng(1)
    inputs = tuple(PlanInput(shape, -half, half - 1) for shape in shapes)
    plan = Plan(inputs, (), (PlanStep(operation, (0, 1), ()),), (2,))
    return Work(name, plan, [random.integers(-half, half, shape) for shape in shapes])


@contextlib.contextmanager
def three(script: str, arguments: list[list[Any]], descriptors: list[list[int]]) -> Iterator[Any]:
    """Starts three parties. Gives a function that asks all of them and returns the largest of each figure."""
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True, "env": os.environ | ENVIRONMENT}
    parties = [
        subprocess.Popen([sys.executable, ROOT / "bench" / script, *map(str, words)], pass_fds=passed, **pipes)
        for words, passed in zip(arguments, descriptors, strict=True)
    ]

    def ask(*question: object) -> np.ndarray:
        for party in parties:
            print(json.dumps(list(map(str, question))), file=party.stdin, flush=True)
        return np.max([json.loads(party.stdout.readline()) for party in parties], axis=0)

    try:
        yield ask
    finally:
        for party in parties:
            party.kill()
            party.communicate()


def with_mpyc(works: list[Work], folder: Path) -> Iterator[tuple[str, Figures]]:
    servers = [socket.create_server(("127.0.0.1", 0)) for _ in range(3)]
    addresses = [f"-P127.0.0.1:{server.getsockname()[1]}" for server in servers]
    for server in servers:
        server.close()
    with three("peers/mpyc_party.py", [[*addresses, f"-I{at}", "--no-log"] for at in range(3)], [[]] * 3) as ask:
        for work in works:
            np.savez(folder / "arrays.npz", *work.arrays)
            runs: list[np.ndarray] = []
            while len(runs) <= RUNS and sum(run[-1] for run in runs) < MPYC_REPEATS_S:
                runs.append(ask(work.name, folder / "arrays.npz"))
            wall, cpu, whole = 1000 * np.min(runs, axis=0)
            yield work.name, {"mpyc_ms": wall, "mpyc_cpu_ms": cpu, "mpyc_job_ms": whole}


def on_sockets(works: list[Work], folder: Path) -> Iterator[tuple[str, Figures]]:
    lines: list[list[socket.socket]] = [[], [], []]
    with socket.create_server(("127.0.0.1", 0)) as server:
        for one, other in itertools.combinations(lines, 2):
            one.append(socket.create_connection(server.getsockname()))
            other.append(server.accept()[0])
    for line in itertools.chain(*lines):
        line.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    numbers = [[line.fileno() for line in own] for own in lines]
    with three("_socket_party.py", [[place, *own] for place, own in enumerate(numbers, 1)], numbers) as ask:
        for line in itertools.chain(*lines):
            line.close()
        for work in works:
            seed = os.urandom(32)
            (folder / "plan").write_bytes(encode(work.plan))
            for place, part in enumerate(deal(work.plan, work.arrays, seed), 1):
                (folder / f"part-{place}").write_bytes(part)
            wall, cpu, rounds, sent = np.min([ask(folder, os.urandom(32).hex()) for _ in range(1 + RUNS)], axis=0)
            results = {place: (folder / f"result-{place}").read_bytes() for place in (1, 2, 3)}
            work.require(*join(work.plan, seed, results).outputs)
            times = {"sockets_ms": 1000 * wall, "sockets_cpu_ms": 1000 * cpu}
            yield work.name, times | {"rounds": int(rounds), "sent_bytes": int(sent)}


def in_sessions(works: list[Work]) -> Iterator[tuple[str, Figures]]:
    with network(3) as running, quorate.connect(running.home) as client:
        for work in works:
            draft, jobs = draft_of(work.plan, work.arrays), []
            for _ in range(1 + RUNS):
                began = time.perf_counter()
                result = client.run(draft)
                jobs.append(1000 * (time.perf_counter() - began))
                work.require(*result.arrays())
            quoted = client.quote(draft).session
            logs = [path.read_text() for path in running.home.glob("provider-*/log.txt")]
            took = np.array([re.findall(r"attempt of \w+ took (\d+) ms", log)[-RUNS:] for log in logs], float)
            times = {"session_ms": took.max(axis=0).min(), "job_ms": min(jobs), "first_job_ms": jobs[0]}
            yield work.name, times | {"quoted": (quoted.rounds, quoted.sent_bytes)}


def main() -> None:
    if importlib.util.find_spec("mpyc") is None:
        raise SystemExit("it needs MPyC: sh scripts/setup guests")
    use_cores(2)
    works = [
        work_of("products", "multiply", 30, (PRODUCTS,), (PRODUCTS,)),
        work_of("comparisons", "less", 63, (10**4,), (10**4,)),  # the difference has 64 bits
        work_of("scoring", "matmul", 20, (1000, 100), (100, 1)),
        work_of("integer_matrix", "matmul", 20, (1000, 100), (100, 1)),
        work_of("sums", "add", 30, (10**5,), (10**5,)),
    ]
    found: dict[str, Figures] = {work.name: {} for work in works}
    (ROOT / "build").mkdir(exist_ok=True)
    with tempfile.TemporaryDirectory(dir=ROOT / "build") as made:
        folder = Path(made)
        machine = facts(folder)
        for name, more in itertools.chain(with_mpyc(works[:-1], folder), on_sockets(works, folder), in_sessions(works)):
            found[name] |= more
    for name, one in found.items():
        if one.pop("quoted") != (one["rounds"], one["sent_bytes"]):
            raise SystemExit(f"{name}: the quote differs from what the sockets counted")
        if "mpyc_ms" in one:
            one |= {f"{way}_speed_by_mpyc": one["mpyc_ms"] / one[f"{way}_ms"] for way in ("sockets", "session")}
            one["job_speed_by_mpyc"] = one["mpyc_job_ms"] / one["job_ms"]
    figures = {f"{name}_{key}": round(value, 2) for name, one in found.items() for key, value in one.items()}
    figures["elements_per_product"] = round(found["products"]["sent_bytes"] / 8 / PRODUCTS, 4)
    peers = {name: importlib.metadata.version(name) for name in ("mpyc", "gmpy2", "numpy", "numba")}
    print(json.dumps({"figures": figures | GOALS, "machine": machine, "peers": peers}))


if __name__ == "__main__":
    main()
