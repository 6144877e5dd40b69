"""A network of dozens of nodes with hubs. Each member has a host of `hosts.py`, and joins by the real command."""

from __future__ import annotations

import compileall
import contextlib
import shutil
import sys
import time
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from tests.support.ledger.book import read_book
from tests.support.machines.hosts import Host, Lan
from tests.support.machines.spread import PATIENCE_S, ends_well, join, private
from tests.support.networks.network import until
from tests.support.older_release import python_of
from tests.support.repository import ROOT

import quorate
from quorate.crypto import accelerator
from quorate.crypto.signing import Identity

DELAY_MS = 20
LOSS_PER_MILLE = 10
FOUNDERS_NODES = 2
"""The sequencer and the requester's node. Both are hubs."""
JOINING_AT_ONCE = 4


def install_commit(commit: str, folder: Path) -> str:
    """Return a Python with the code of a commit. It gets the accelerator too, so that CPU times can be compared."""
    python = python_of(commit, folder)
    if accelerator.is_on():
        shutil.copy(accelerator.FILE, Path(python).parent)
    return python


def install_checkout(folder: Path) -> str:
    """Return a Python with a compiled copy of the working tree, so that edits cannot disturb a long run."""
    python = install_commit("HEAD", folder)
    shutil.rmtree(folder / "src")
    shutil.copytree(ROOT / "src", folder / "src")
    compileall.compile_dir(folder / "src", quiet=2)
    return python


def read_node_id(provider: Host) -> str:
    return Identity.from_bytes((provider.home / "node" / "identity.key").read_bytes()).node_id.hex()


class Fleet:
    """Every third provider is far away, and loses packets. The first of the `providers` is a further hub."""

    def __init__(self, lan: Lan, python: str = sys.executable) -> None:
        self.python = python
        self.lan = lan
        self.founder = lan.host("founder")
        self.founder.python = python
        self.recoveries_s: list[float] = []
        self.providers: list[Host] = []
        self.jobs: list[str] = []
        self.founder.quorate("network", "create", "--listen", f"{self.founder.address}:7700", "--hubs")

    def grow_to(self, nodes: int) -> None:
        """Add providers until the network has so many nodes, and wait until each could be drawn."""
        self.admit([self.add_host() for _ in range(len(self.providers), nodes - FOUNDERS_NODES)])

    def admit(self, hosts: Sequence[Host]) -> None:
        """Let hosts of `add_host` join, and wait until each provider could be drawn."""
        with quorate.connect(self.founder.home) as client:
            lines = [client.invite().line for _ in hosts]
        with ThreadPoolExecutor(JOINING_AT_ONCE) as pool:
            list(pool.map(self._join, hosts, lines))
        self.await_only(self.providers)

    def add_host(self) -> Host:
        """Make the host of the next provider, which has not joined yet."""
        number = len(self.providers)
        is_far = number % 3 == 2
        host = self.lan.host(f"p{number}", delay_ms=DELAY_MS if is_far else 0)
        if is_far:
            host.lose(LOSS_PER_MILLE)
        host.python = self.python
        self.providers.append(host)
        return host

    def _join(self, host: Host, line: str) -> None:
        options = ("--hub", "--listen", f"{host.address}:7700") if host is self.providers[0] else ()
        join(host, line, *options)

    def await_only(self, providers: Sequence[Host]) -> None:
        """Wait until exactly these could be drawn. It asks seldom, because the requester's node is also a hub."""
        wanted = set(map(read_node_id, providers))
        with quorate.connect(self.founder.home) as client:
            until(lambda: {one.provider for one in client.quote(private(b"", 1)).offers} == wanted, PATIENCE_S, 2)

    def work(self, jobs: int, replicas: int = 3) -> None:
        """Run sealed jobs with a vote, and check each result and receipt."""
        inputs = [b"job %d" % (len(self.jobs) + number) for number in range(jobs)]
        with quorate.connect(self.founder.home) as client:
            submitted = client.submit_many([private(given, replicas) for given in inputs])
            for job, given in zip(submitted, inputs, strict=True):
                ends_well(client, job, given)
        self.jobs += submitted

    @contextlib.contextmanager
    def partitioned(self, at_least_s: float = 0) -> Iterator[None]:
        """Separate half of the providers, with their hub, from the rest. Afterwards, wait until all are back."""
        half = len(self.providers) // 2
        with self.lan.partitioned(self.providers[:half], [self.founder, *self.providers[half:]]):
            ends_at = time.monotonic() + at_least_s
            self.await_only(self.providers[half:])
            yield
            time.sleep(max(0, ends_at - time.monotonic()))
            healed_at = time.monotonic()
        self.await_only(self.providers)
        self.recoveries_s.append(time.monotonic() - healed_at)

    def check_payments(self) -> None:
        with quorate.connect(self.founder.home) as client:
            book = read_book(self.founder.home / "sequencer" / "store.db", client.genesis)
        assert [len(book.settlements_of(job)) for job in self.jobs] == [1] * len(self.jobs)
