"""A mesh with three hubs on the hosts of `hosts.py`. Its members have only the transport, and are known by number."""

from __future__ import annotations

import contextlib
import json
import pickle
import subprocess
import sys
import time
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from math import inf
from typing import Any

from tests.support.machines.hosts import Host, Lan, bridged
from tests.support.networks.network import until
from tests.support.repository import ROOT
from tests.support.transport.certificates import Network
from tests.support.transport.transport_member import REQUESTER, RESULTS, make_identity

HOSTS_OF_FIRST = ("founder", "founder", "hub", "laptop3", "laptop4")
"""The three hubs and the two laptops have a process each. The others share processes on the hosts `even` and `odd`."""
HUBS, LAPTOPS = (0, 1, 2), (3, 4)
MEMBERS_PER_PROCESS = 64
PATIENCE_S = 120
Call = tuple[Any, ...]
"""The number of a member, the name of a method of `Member`, and its arguments."""


class Mesh:
    def __init__(self, lan: Lan, size: int, ends: contextlib.ExitStack) -> None:
        self.lan = lan
        self.size = size
        self.hosts = {name: lan.host(name) for name in dict.fromkeys((*HOSTS_OF_FIRST, "even", "odd"))}
        self._ends = ends
        self._plan = lan.folder / "plan"
        self._processes: dict[subprocess.Popen[str], Sequence[int]] = {}

    def form(self, python: str, *, saves_threads: bool, has_hubs: bool = True) -> None:
        """Without `has_hubs`, the members of `HUBS` relay nothing, and the others have links only to them."""
        ids = [make_identity(number).node_id for number in range(self.size)]
        plan = {
            "ids": ids,
            "has_hubs": has_hubs,
            "hubs": {ids[hub]: f"{self.hosts[HOSTS_OF_FIRST[hub]].address}:{7700 + hub}" for hub in HUBS},
            "credentials": list(map(Network(self.lan.folder / "tls").certify, ids)),
            "saves_threads": saves_threads,
        }
        self._plan.write_bytes(pickle.dumps(plan))
        for number, name in enumerate(HOSTS_OF_FIRST):
            self._start(python, self.hosts[name], [number])
            if number == HUBS[-1]:
                self.call([])  # the hubs listen once they respond
        shared = 2 * (1 + self.size // (2 * MEMBERS_PER_PROCESS))
        for first in range(len(HOSTS_OF_FIRST), len(HOSTS_OF_FIRST) + shared):
            self._start(python, self.hosts["odd" if first % 2 else "even"], range(first, self.size, shared))
        self.call([])
        self.introduce(pair for pair in self.list_usual_pairs() if has_hubs or pair[0] in HUBS)

    def _start(self, python: str, host: Host, numbers: Sequence[int]) -> None:
        enter = ["nsenter", f"--target={host.pid}", "--net", "--pid", "--mount", f"--wdns={ROOT}"]
        command = [
            *enter,
            python,
            "-m",
            "tests.support.transport.transport_member",
            str(self._plan),
            *map(str, numbers),
        ]
        process = subprocess.Popen(
            command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, start_new_session=True
        )
        self._processes[self._ends.enter_context(process)] = numbers

    def call(self, calls: Sequence[Call]) -> list[Any]:
        """Run all calls at once, and return their results in the same order."""
        shares = {process: [one for one in calls if one[0] in numbers] for process, numbers in self._processes.items()}
        for process, share in shares.items():
            print(json.dumps(share), file=process.stdin, flush=True)
        results: dict[Call, Any] = {}
        for process, share in shares.items():
            while not (line := process.stdout.readline()).startswith(RESULTS):
                assert line, f"the process of the members {self._processes[process]} has ended"
                sys.stderr.write(line)
            results.update(zip(share, json.loads(line.removeprefix(RESULTS)), strict=True))
        return [results[one] for one in calls]

    def list_neighbours(self, count: int) -> list[tuple[int, int]]:
        return [(one, (one + step + 1) % self.size) for one in range(self.size) for step in range(count)]

    def list_usual_pairs(self) -> set[tuple[int, int]]:
        """Pair the requester with everybody, and each member with one on either side of a partition."""
        return {*self.list_neighbours(2), *((REQUESTER, one) for one in range(self.size) if one != REQUESTER)}

    def await_echoes(self, pairs: Iterable[tuple[int, int]], limit_s: float = PATIENCE_S) -> None:
        calls = [(one, "echo", other, limit_s) for one, other in pairs]
        silent = [(call[0], call[2]) for call, took_s in zip(calls, self.call(calls), strict=True) if took_s == inf]
        assert not silent, f"{len(silent)} of {len(calls)} pairs are silent after {limit_s} s: {sorted(silent)[:20]}"

    def introduce(self, pairs: Iterable[tuple[int, int]]) -> None:
        """Wait until these pairs have talked, and nobody requests keys any more."""

        def is_calm() -> bool:
            before = self.read_counts()["key_requests"]
            time.sleep(2)
            return self.read_counts()["key_requests"] == before

        self.await_echoes(pairs)
        until(is_calm, PATIENCE_S, 1)

    def read_counts(self) -> Counter[str]:
        """Return the sums of `key_requests`, `pushed_bytes` and `cpu_s`."""
        counts = self.call([(numbers[0], "read_counts") for numbers in self._processes.values()])
        return sum(map(Counter, counts), Counter())

    def partitioned(self) -> contextlib.AbstractContextManager[None]:
        """Separate the third hub and the spokes with even numbers from the rest."""
        cut = [self.hosts[name] for name in ("hub", "laptop4", "even")]
        return self.lan.partitioned(cut, [host for host in self.hosts.values() if host not in cut])


@contextlib.contextmanager
def formed_mesh(size: int, python: str = sys.executable, *, saves_threads: bool = False) -> Iterator[Mesh]:
    """Yield a mesh whose members have met. `python` may have another release."""
    # The hosts close first, which ends even a process that hangs.
    with contextlib.ExitStack() as ends, bridged() as lan:
        mesh = Mesh(lan, size, ends)
        mesh.form(python, saves_threads=saves_threads)
        yield mesh
