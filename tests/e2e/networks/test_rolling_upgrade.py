"""Hosts that run a real earlier release are upgraded one at a time, and then their network, while jobs go on."""

from __future__ import annotations

import contextlib
import shutil
import subprocess
import sys
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from tests.support.commands import is_refused
from tests.support.fakes.apps import COUNTER
from tests.support.ledger.book import read_book
from tests.support.ledger.cometbft import require_engine
from tests.support.machines.hosts import Host, Lan, bridged, lacking
from tests.support.machines.spread import PATIENCE_S, await_providers, ends_well, invitation, join, private
from tests.support.networks.network import until
from tests.support.older_release import SECOND, SIXTH, has_commit, python_of
from tests.support.programs import guests
from tests.support.programs.runtimes import runtimes_visible
from tests.support.repository import ROOT

import quorate
from quorate import Job, ResourceLimits
from quorate.model.job import Job as SignedJob
from quorate.model.network import Checkpoint
from quorate.model.protocols import NEWEST
from quorate.model.serialization.codec import decode
from quorate.model.units import DAY_MS
from quorate.receipt.verify import check

pytestmark = [
    pytest.mark.skipif(bool(lacking()), reason=lacking()),
    pytest.mark.skipif(not has_commit(SECOND), reason="needs the whole history: git fetch --unshallow"),
    pytest.mark.slow,
]

SCRIPT = 'import csv\nprint(round(sum(float(row["amount"]) for row in csv.DictReader(open("sales.csv"))), 2))\n'
"""The buyer sends this dozens of times, because it costs much less than the script with pandas."""
WITH_PANDAS = 'import pandas\nprint(pandas.read_csv("sales.csv").groupby("region").amount.sum().round(2).to_csv())\n'


@pytest.fixture(scope="module")
def older(tmp_path_factory: pytest.TempPathFactory) -> str:
    return python_of(SECOND, tmp_path_factory.mktemp("older") / SECOND)


@pytest.fixture
def lan() -> Iterator[Lan]:
    with runtimes_visible("python", "python-small"), bridged() as made:
        (made.folder / "sums.py").write_text(SCRIPT)
        (made.folder / "regions.py").write_text(WITH_PANDAS)
        shutil.copy(ROOT / "examples/sales/sales.csv", made.folder)
        try:
            yield made
        finally:
            print(made.logs())


class Buyer:
    """Sends `quorate run` again and again while it is `busy`. A run may fail only while its own node is `away`."""

    def __init__(self, host: Host) -> None:
        self.host, self.right, self.absences, self.cut_short = host, 0, 0, 0
        self.answer = subprocess.check_output([sys.executable, "sums.py"], cwd=host.home.parent, text=True)
        self._stop = threading.Event()
        self._is_busy = False

    @contextlib.contextmanager
    def working(self) -> Iterator[None]:
        with ThreadPoolExecutor(1) as beside:
            self._loop = beside.submit(self._run)
            try:
                yield
            finally:
                self._stop.set()
            self._loop.result()

    def _run(self) -> None:
        while not self._stop.wait(0.5):
            if not self._is_busy:
                continue
            absences = self.absences
            done = self.host.tries("run", "sums.py", "--file", "sales.csv", "--runtime", "python-small")
            if done.returncode == 0:
                assert done.stdout == self.answer
                self.right += 1
            else:
                assert absences % 2 or absences != self.absences, done.stderr
                self.cut_short += 1

    @contextlib.contextmanager
    def busy(self) -> Iterator[None]:
        """Runs overlap each change of the network. Between changes, they would only take processor time."""
        self._is_busy = True
        yield
        self._is_busy = False

    @contextlib.contextmanager
    def away(self) -> Iterator[None]:
        self.absences += 1
        yield
        self.absences += 1

    def goes_on(self) -> None:
        """Waits for the right answer of a run that has begun after this call."""
        wanted = self.right + 2
        with self.busy():
            until(lambda: self.right >= wanted or (self._loop.done() and self._loop.result()), PATIENCE_S, 0.1)


class Network:
    def __init__(self, founder: Host, providers: list[Host]) -> None:
        self.founder, self.providers, self.buyer = founder, providers, Buyer(founder)
        self.steps = 0
        (founder.home.parent / "count.wat").write_text(COUNTER)
        founder.quorate("serve", "count.wat", "--name", "book", "--days", "2", "--spend-day", "100000")
        founder.quorate("contract", "assemble", str(ROOT / "examples/contracts/counter.mha"), "--out", "counter.mhb")
        self.contract = founder.quorate("contract", "deploy", "counter.mhb").strip()

    def serves(self) -> None:
        """The jobs go on, and the service and the contract each count one further."""
        self.steps += 1
        await_providers(self.founder, *(host.name for host in self.providers))
        self.buyer.goes_on()
        # Validators of 0.2.0 name a new epoch before their blocks have reached it, and then refuse the call.
        until(lambda: 7 < time.time() % 60 < 56, PATIENCE_S, 0.1)
        counted = self.founder.quorate("contract", "call", self.contract, "add", "--arg", "amount=1")
        assert f"results   {self.steps}\n" in counted
        assert int(self.founder.asks("service", "send", "book", "more")["body"]) == self.steps

    def install(self, host: Host, python: str) -> str:
        """Restarts the host with another release, checks that everything still works, and returns what it printed."""
        printed = self.restart(host, python)
        self.serves()
        return printed

    def restart(self, host: Host, python: str) -> str:
        with self.buyer.busy(), self.buyer.away() if host is self.founder else contextlib.nullcontext():
            host.python = python
            host.quorate("node", "stop")
            done = host.tries("node", "start")
            assert done.returncode == 0, done.stderr
            await_providers(self.founder, *(one.name for one in self.providers))
        return done.stdout + done.stderr

    def releases(self) -> dict[str, str | None]:
        return {one["name"]: one["release"] for one in self.founder.asks("network", "members")["members"]}

    def upgrade(self) -> int:
        """Returns the height."""
        with self.buyer.busy():
            done = self.founder.asks("network", "upgrade")
        assert (done["before"], done["protocol"]) == (9, NEWEST)
        assert set(self.releases().values()) == {quorate.__version__}
        self.serves()
        return int(done["height"])

    def adds_up(self, ledger: Path, height: int) -> None:
        """The whole ledger is replayed, which also checks that no money was made or lost."""
        with quorate.connect(self.founder.home) as client:
            # A run that lost its node before it had handed over the key of its input leaves a job that cannot begin.
            for view in client.list(limit=1000):
                if view.needs_wraps:
                    client.cancel(view.job)
            views = [client.wait_settled(view.job) for view in client.list(limit=1000)]
            jobs = [view.job for view in views if view.state == "completed"]
            keyless = [view for view in views if view.state != "completed"]
            assert [(view.round, view.paid_micro) for view in keyless] == [(0, 0)] * len(keyless), keyless
            assert len(keyless) <= min(self.buyer.cut_short, self.buyer.absences // 2), keyless
            receipts = [client.receipt(job) for job in jobs]
            book = read_book(ledger / "store.db", client.genesis)
            assert {check(receipt, network=client.parties.network).outcome for receipt in receipts} == {"valid"}
        opened = [event.job.hex() for event in book.opened]
        assert set(jobs) <= set(opened) <= {view.job for view in views}, "no job is lost"
        assert sorted(event.job.hex() for event in book.settlements) == sorted(set(opened)) == sorted(opened), (
            "or paid twice"
        )
        assert (book.slashes(), len(jobs) >= self.buyer.right + self.steps) == ([], True)
        checkpoints = [decode(receipt.settlement.checkpoints[0].body, Checkpoint) for receipt in receipts]
        assert {(one.height >= height, one.protocol) for one in checkpoints} == {(False, 9), (True, NEWEST)}
        naming = {offer.provider for offer in book.state.offers.values() if offer.protocol == NEWEST}
        assert len(naming) == len(self.providers), "each offers with the later field"


def founded(lan: Lan, python: str, *options: str) -> tuple[Host, list[Host]]:
    founder, *providers = hosts = [lan.host(name) for name in "apqrs"]
    for host in hosts:
        host.python = python
    founder.quorate("network", "create", "--listen", f"{founder.address}:7700", *options)
    for host in providers:
        join(host, invitation(founder))
    await_providers(founder, *"pqrs")
    return founder, providers


@pytest.mark.drawn
def test_five_hosts_under_a_sequencer(lan: Lan, older: str) -> None:
    founder, (p, q, r, s) = founded(lan, older)
    network = Network(founder, [p, q, r, s])
    with_pandas = ("run", "regions.py", "--file", "sales.csv")
    regions = subprocess.check_output([sys.executable, "regions.py"], cwd=lan.folder, text=True)
    founder.quorate("receipt", founder.asks(*with_pandas)["job"], "--out", "before.json")
    with network.buyer.working():
        network.serves()
        assert "migrated" in network.install(p, sys.executable)
        founder.python = sys.executable
        network.serves()  # the new command, at the old node
        is_refused(founder.tries("network", "upgrade"), "OtherVersion", "quorate node stop")
        network.install(founder, sys.executable)
        assert founder.quorate(*with_pandas) == regions, "the new client, with old and new providers"
        assert [network.releases()[name] for name in "pq"] == [quorate.__version__, None]
        is_refused(founder.tries("network", "upgrade"), "OtherVersion", "q runs 0.2.0", "s runs 0.2.0")
        network.install(founder, older)  # the way back, with all that has happened since
        network.install(q, sys.executable)
        assert founder.quorate(*with_pandas) == regions, "the old client, with two old and two new providers"
        for host in (r, founder, s):
            network.install(host, sys.executable)
        height = network.upgrade()
        network.install(founder, sys.executable)  # its ledger has blocks of both protocols
    assert founder.quorate("verify", "before.json").startswith("valid")
    network.adds_up(founder.home / "sequencer", height)
    late = lan.host("late")
    late.python = older
    is_refused(late.tries("node", "join", invitation(founder)), "OtherVersion")


@pytest.mark.drawn
def test_four_validators(lan: Lan, older: str) -> None:
    require_engine()
    founder, providers = founded(lan, older, "--ledger", "cometbft")
    b, c, d = validators = [lan.host(name) for name in "bcd"]
    for host in validators:
        host.python = older
        line = founder.asks("ledger", "invite", "--operator", f"org-{host.name}")["line"]
        host.quorate("ledger", "join", line, "--name", host.name)
    until(lambda: founder.asks("ledger", "status")["faults_tolerated"] == 1, PATIENCE_S, 1)
    network = Network(founder, providers)
    with network.buyer.working():
        for host in (b, founder):
            network.install(host, sys.executable)
        for host in providers:  # the test above checks every mixture of old and new providers
            network.restart(host, sys.executable)
        network.install(c, sys.executable)
        is_refused(founder.tries("network", "upgrade"), "OtherVersion", "d runs 0.2.0")
        network.install(d, sys.executable)
        height = network.upgrade()
    network.adds_up(founder.home / "validator", height)  # the others began with a snapshot


def test_a_job_waits_for_a_slot_through_the_upgrade_from_protocol_13(lan: Lan, tmp_path: Path) -> None:
    older = python_of(SIXTH, tmp_path / SIXTH)
    founder, *providers = hosts = [lan.host(name) for name in "apqr"]
    for host in hosts:
        host.python = older
    founder.quorate("network", "create", "--listen", f"{founder.address}:7700")
    for host in providers:
        join(host, invitation(founder), "--cpu-cores", "1")
    reverse = ("--input", "sums.py", "--replication", "3", str(guests.REVERSE))

    def install(host: Host) -> None:
        host.python = sys.executable
        host.quorate("node", "stop")
        host.quorate("node", "start")

    def check_run(*options: str) -> None:
        await_providers(founder, *"pqr")
        assert founder.quorate("run", *options, *reverse).strip() == SCRIPT[::-1].strip()

    install(providers[0])
    check_run()  # the old client
    founder.python = sys.executable
    check_run()  # the new client, at the old node
    is_refused(founder.tries("run", "--wait-seconds", "600", *reverse), "OtherVersion", "quorate network upgrade")
    install(founder)
    check_run()  # the new node, with two old providers
    for host in providers[1:]:
        install(host)
    await_providers(founder, *"pqr")
    with quorate.connect(founder.home) as client:
        endless = Job.builder().wasm(guests.FOREVER).public_input(b"").proof("trust")
        blocker = client.submit(endless.limits(ResourceLimits(fuel=10**12, run_ms=600_000)).build())
        until(lambda: "1 running" in next(client.follow(blocker)).stages, PATIENCE_S, 0.2)
        before = client.submit(private(b"before"), key="sweep")
        done = founder.asks("network", "upgrade")
        assert (done["before"], done["protocol"]) == (13, NEWEST)
        assert client.submit(private(b"before"), key="sweep") == before
        after = client.submit(private(b"after"))
        assert not any(client.status(job).has_result for job in (before, after))
        client.cancel(blocker)
        ends_well(client, before, b"before")
        ends_well(client, after, b"after")
        signed = [decode(client.receipt(job).job.body, SignedJob).core.timeouts for job in (before, after)]
    assert [(one.transfer_ms, one.until_start_ms) for one in signed] == [(DAY_MS - 1,) * 2, (300_000, DAY_MS - 1)]
    check_run("--wait-seconds", "600")
