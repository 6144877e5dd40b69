"""Five hosts run voted jobs and a service. The server is killed and its disk deleted, and another host continues."""

from __future__ import annotations

import contextlib
import os
import shutil
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from pathlib import Path

import pytest
from tests.e2e.clients import test_go_sdk
from tests.e2e.jobs.test_secrecy import windows_in
from tests.support import typescript
from tests.support.fakes.apps import COUNTER
from tests.support.ledger.book import read_book, rows_of
from tests.support.machines.hosts import Host, Lan, bridged, lacking
from tests.support.machines.spread import PATIENCE_S, await_providers, ends_well, invitation, join, private
from tests.support.networks.network import content_of, files_below, until
from tests.support.networks.packets import captured_bridge
from tests.support.networks.sites import answer
from tests.support.programs import guests

from quorate import Draft, Job, Quorate, connect
from quorate.errors import CohortTooLarge, LedgerHalted, NotServing, UnknownJob
from quorate.home.config import load_genesis
from quorate.jobs.decoded_bodies import settlement_of
from quorate.model.outcome import Receipt
from quorate.model.signing.signed_statements import INLINE_BLOB_BYTES_MAX
from quorate.node.deployment.duplicate_check import identity_under
from quorate.node.ledger_copies.format import SETTINGS, CopySettings
from quorate.node.loop.rows import unpack
from quorate.receipt.verify import to_json

pytestmark = [
    pytest.mark.slow,
    pytest.mark.timeout(1500),
    pytest.mark.skipif(bool(lacking()), reason=lacking()),
    pytest.mark.skipif(not all(map(shutil.which, ("tcpdump", "go", "npm"))), reason="needs tcpdump, Go and Node"),
]

PROVIDERS = ("p1", "p2", "p3")
PAUSE_S = 0.5
RESTART_WITH_LOG = """
from quorate.home.config import home_folder
from quorate.node.deployment import configs, control
control.down(home_folder())
control.start(home_folder(), configs.Switches(wire_log=True))
control.await_service(home_folder(), print)
"""


def log_messages(host: Host) -> None:
    """Restart the host's processes so that they also write each message to a file, before they encrypt it."""
    done = host.run(host.python, "-c", RESTART_WITH_LOG)
    assert (host.home / "node/wire.log").exists(), done.stderr


def is_completed(client: Quorate, job: str) -> bool:
    with contextlib.suppress(UnknownJob):
        return client.status(job).state == "completed"
    return False


class Lab:
    """`jobs`, `receipts` and `writes` hold what the laptop's user was told. `secret` is part of the private program."""

    def __init__(self, lan: Lan) -> None:
        self.lan = lan
        self.server = lan.host("server")
        self.laptop = lan.host("laptop")
        self.providers = [lan.host(name) for name in PROVIDERS]
        self.secret = os.urandom(256)
        self.jobs: list[str] = []
        self.receipts: dict[str, Receipt] = {}
        self.writes: dict[bytes, tuple[int, bytes]] = {}
        self.loops: list[Future[None]] = []

    def found(self) -> str:
        """Start the network and its service, and return the network id."""
        network = self.server.asks("network", "create", "--listen", f"{self.server.address}:7700")["network"]
        log_messages(self.server)
        self.server.quorate("network", "recovery-file", "lab.zip")

        def admit(host: Host) -> None:
            role = "both" if host is self.laptop else "provider"  # a service needs four operators
            log_messages(join(host, invitation(self.server), "--role", role))

        with ThreadPoolExecutor() as pool:
            list(pool.map(admit, (self.laptop, *self.providers)))
        await_providers(self.server, *PROVIDERS, "laptop")
        (self.lan.folder / "count.wat").write_text(COUNTER)
        self.laptop.quorate("serve", "count.wat", "--name", "book", "--days", "2", "--spend-day", "100000")
        return str(network)

    def build_job(self, *, is_private: bool) -> Draft:
        """A provider would keep a smaller program only in memory."""
        module = guests.holding(self.secret, INLINE_BLOB_BYTES_MAX)
        job = Job.builder().wasm(module).replication(3).timeouts(match_ms=600_000)
        return (job.private_input(b"").with_ownership_proof() if is_private else job.public_input(b"")).build()

    def buy_job(self, client: Quorate) -> None:
        try:
            job = client.submit(self.build_job(is_private=True))
        except (LedgerHalted, CohortTooLarge):
            return
        self.jobs.append(job)
        client.wait_settled(job, 3 * PATIENCE_S)
        self.receipts[job] = client.receipt(job)

    def write(self, client: Quorate) -> None:
        body = os.urandom(8).hex().encode()
        with contextlib.suppress(LedgerHalted, NotServing):
            reply = client.services.send("book", body)
            if reply.status == 200:
                number = next(int(one.value) for one in reply.headers if one.name == "quorate-message")
                self.writes[body] = number, reply.body

    @contextlib.contextmanager
    def working(self) -> Iterator[None]:
        is_over = threading.Event()

        def repeat(step: Callable[[Quorate], None]) -> None:
            with connect(self.laptop.home) as client:
                while not is_over.wait(PAUSE_S):
                    step(client)

        with ThreadPoolExecutor() as pool:
            self.loops = [pool.submit(repeat, step) for step in (self.buy_job, self.buy_job, self.write)]
            try:
                yield
            finally:
                is_over.set()
        for loop in self.loops:
            loop.result()

    def await_progress(self) -> None:
        jobs = len(self.receipts) + 4
        writes = len(self.writes) + 3

        def has_advanced() -> bool:
            for loop in filter(Future.done, self.loops):
                loop.result()
            return len(self.receipts) >= jobs and len(self.writes) >= writes

        until(has_advanced, PATIENCE_S, 0.2)

    def save_receipts(self, folder: Path) -> None:
        for job, receipt in list(self.receipts.items())[:2]:
            (folder / f"{job}.json").write_bytes(to_json(receipt))
        number, _ = min(self.writes.copy().values())
        self.laptop.quorate("service", "receipt", "book", str(number), "--out", str(folder / "write.json"))

    def read_keepers(self) -> set[bytes]:
        (row,) = rows_of(self.server.home / "sequencer/store.db", SETTINGS[0])
        return set(unpack(row, CopySettings).keepers)

    def pay_and_lose_server(self, founder: Quorate) -> tuple[int, Host]:
        """Kill the server right after a payment, and delete its disk. Return the founder's balance and a keeper."""
        keepers: set[bytes] = set()
        while not keepers:  # on a busy machine the server drops its keepers, and then promises no copy
            keepers = until(self.read_keepers, PATIENCE_S, 0.2)
            left_micro = founder.send(7, "p1").balance_micro
            keepers &= self.read_keepers()
        self.server.kill()
        keepers = keepers & self.read_keepers() or keepers
        assert not self.search(self.server.home)
        shutil.rmtree(self.server.home)
        members = (*self.providers, self.laptop)
        return left_micro, next(host for host in members if identity_under(host.home).node_id in keepers)

    def check_acknowledged(self, server_home: Path) -> None:
        """`read_book` replays the new server's ledger from its first block, and counts all money."""
        book = read_book(server_home / "sequencer/store.db", load_genesis(server_home))
        assert not book.slashes()
        with connect(self.laptop.home) as client:
            for job in self.jobs:
                assert client.result(job).decrypt() == self.secret[:4]
                assert book.settlement(job) == settlement_of(self.receipts[job].settlement.event)
                assert len(book.paid(job, "price")) >= 2
            for body, (number, reply) in self.writes.items():
                receipt = client.services.receipt("book", number)
                assert (receipt.request.body, receipt.reply.body) == (body, reply)
        counts = [int(reply) for _, reply in self.writes.values()]
        assert counts == sorted(set(counts)), "the service's counter never went back"

    def search(self, folder: Path) -> set[str]:
        """Return the names of the files below `folder` that have a piece of the program."""
        return {path.name for path in files_below(folder) if windows_in([self.secret], [content_of(path)])}

    def check_secrecy(self, capture: Path) -> None:
        # A plain datagram shows that the capture has the hosts' traffic up to now.
        marker = os.urandom(16).hex()
        self.laptop.run("bash", "-c", f"echo {marker} > /dev/udp/{self.providers[0].address}/9")
        until(lambda: marker.encode() in capture.read_bytes(), PATIENCE_S, 0.5)
        assert not self.search(self.lan.folder)
        with connect(self.laptop.home) as client:
            job = client.submit(self.build_job(is_private=False))
            assert client.wait(job, PATIENCE_S).decrypt() == self.secret[:4]
        assert "wire.log" in self.search(self.laptop.home), "the same search finds a public program in messages"
        assert any(self.search(host.home) - {"wire.log"} for host in self.providers), "and in a provider's store"


def verify_in_three_languages(folder: Path, network: str) -> None:
    files = sorted(folder.iterdir())
    valid = ["valid"] * len(files)
    reports = [answer(folder / "no home", "verify", str(file), "--network-id", network) for file in files]
    assert [report["outcome"] for report in reports] == valid
    typescript.build()
    assert typescript.in_node("stories", "verifyFiles", {"files": files, "network": network}) == valid
    command = f"{test_go_sdk.GO_TEST} -v -run TestReceiptsOfARealNetwork ./receipt"
    assert test_go_sdk.run(command, QUORATE_RECEIPTS=str(folder), NETWORK=network).count("is valid") == len(files)


def survive_the_loss(lab: Lab, network: str, receipts: Path) -> None:
    new = lab.lan.folder / "new"
    with lab.working():
        lab.await_progress()
        lab.save_receipts(receipts)
        with connect(lab.server.home) as founder:
            own = founder.submit(private(b"the last job", threshold=2))
            founder.wait_settled(own, PATIENCE_S)
            left_micro, keeper = lab.pay_and_lose_server(founder)
        place = ("--copy", str(keeper.home), "--listen", f"{keeper.address}:7800")
        assert keeper.asks("--home", str(new), "network", "recover", "lab.zip", *place)["network"] == network
        lab.await_progress()
    lab.check_acknowledged(new)
    with connect(new) as founder:
        assert founder.account().balance_micro == left_micro
        until(lambda: is_completed(founder, own), PATIENCE_S, 0.2)
        ends_well(founder, own, b"the last job")
        (receipts / "own.json").write_bytes(to_json(founder.receipt(own)))
        ends_well(founder, founder.submit(private(b"a new job", threshold=2)), b"a new job")


def test_a_lab_loses_its_server_and_nothing_that_was_acknowledged(tmp_path: Path) -> None:
    with bridged() as lan, captured_bridge(lan, capture := lan.folder / "traffic.pcap"):
        lab = Lab(lan)
        try:
            network = lab.found()
            survive_the_loss(lab, network, tmp_path)
            lab.check_secrecy(capture)
        finally:
            print(f"{len(lab.jobs)} jobs, {len(lab.writes)} writes", lan.logs(), sep="\n")
    verify_in_three_languages(tmp_path, network)
