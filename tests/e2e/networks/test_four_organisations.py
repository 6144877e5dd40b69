"""Four organisations found a network as docs/guides/machines/founding.md says, and work through kills and partitions.

Half-way the machine of the first is deleted, and then a fifth joins. QUORATE_LONG=1 has 2,000 jobs and 100 faults.
"""

from __future__ import annotations

import contextlib
import os
import random
import shutil
import signal
import time
from collections import Counter
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any, NamedTuple

import pytest
from tests.support.ledger.book import read_book
from tests.support.ledger.cometbft import require_engine
from tests.support.long_mode import FRESH, LARGE
from tests.support.machines.hosts import Host, Lan, bridged, lacking
from tests.support.machines.spread import PATIENCE_S, all_serve, ends_well, join, private
from tests.support.networks.network import until
from tests.support.programs import guests

import quorate
from quorate import Draft, Job, Quorate, ResourceLimits
from quorate.errors import CohortTooLarge, WorldError
from quorate.home.config import load_genesis
from quorate.model.units import MIB
from quorate.node.deployment import control
from quorate.receipt.verify import to_json

pytestmark = [pytest.mark.slow, pytest.mark.skipif(bool(lacking()), reason=lacking())]

JOBS, FAULTS = (2_000, 100) if LARGE else (24, 4)
NAMES = ("east", "north", "south", "west")
FAULT_S = 2
UNDER_WAY_MAX = 200
ZEROS = f"""(module (memory (export "memory") 16)
  (func (export "alloc") (param i32) (result i32) (i32.const 0))
  (func (export "run") (param i32 i32) (result i64) (i64.const {MIB})))"""


class Order(NamedTuple):
    buyer: Host
    job: str
    given: bytes


def together(work: Callable[..., Any], *each: Iterable[Any]) -> list[Any]:
    with ThreadPoolExecutor(20) as pool:
        return list(pool.map(work, *each))


def patiently(host: Host, work: Callable[[Quorate], Any]) -> Any:
    """Repeats `work` while the node, the ledger or providers are away."""

    def once() -> list[Any]:
        try:
            with quorate.connect(host.home) as client:
                return [work(client)]
        except (WorldError, CohortTooLarge) as fault:
            print(host.name, repr(fault))
            return []

    return until(once, PATIENCE_S, 0.5)[0]


def draft_of(number: int, given: bytes) -> Draft:
    """Sealed or public, with a vote or on one machine."""
    if number % 4 < 2:
        return private(given, 3, threshold=2) if number % 2 else private(given, 1)
    job = Job.builder().wasm(guests.REVERSE).public_input(given).timeouts(match_ms=120_000)
    return (job.replication(2) if number % 2 else job.proof("trust")).build()


def node_pids(host: Host) -> Iterator[int]:
    """Without supervisor and workers."""
    for pid in host.processes():
        with contextlib.suppress(OSError):
            if b"config.json" in Path(f"/proc/{pid}/cmdline").read_bytes():
                yield pid


class Story:
    def __init__(self, lan: Lan) -> None:
        self.lan, self.dice, self.began = lan, random.Random(FRESH), time.monotonic()
        self.offices = [lan.host(name) for name in NAMES]
        self.providers = [lan.host(f"{name}-1") for name in NAMES]
        """Each office is a provider too, but not for its own jobs."""
        self.later: list[Host] = []
        self.orders: list[Order] = []
        self.ends: dict[str, str] = {}

    def say(self, what: object) -> None:
        print(f"{time.monotonic() - self.began:5.0f} s  {what}", flush=True)

    def found(self) -> None:
        """Three commands each are enough for a vote. Only a further machine needs an invitation."""
        offices, cards = self.offices, [f"{name}.card" for name in NAMES]
        card = ("network", "card", "--provider", "--listen")
        together(lambda host: host.quorate(*card, f"{host.address}:7700", host.name), offices)
        assert len(set(together(lambda host: host.asks("network", "found", *cards)["network"], offices))) == 1
        together(lambda host: host.quorate("node", "start"), offices)
        self.say("founded")
        all_serve(offices[0], *NAMES[1:])
        together(lambda host, own: join(own, self.invited(host, "network", host.name)), offices, self.providers)
        for host in offices:
            until(lambda host=host: self.offering(host) == set(NAMES), PATIENCE_S, 0.2)
        ledger = patiently(offices[0], Quorate.ledger_state)
        assert (ledger.era, ledger.faults_tolerated) == (0, 1)

    def offering(self, host: Host) -> set[str]:
        """Return the operators that could run a job of `host`."""
        return {offer.operator for offer in patiently(host, lambda client: client.quote(private(b"", 1))).offers}

    def invited(self, sponsor: Host, group: str, operator: str) -> str:
        made = sponsor.asks(group, "invite", "--operator", operator)
        for other in [host for host in self.offices if host is not sponsor][:2]:
            other.quorate("network", "approve", str(made["proposal"]))
        return str(made["line"])

    def work(self, faults: int, *, splits: bool) -> None:
        """Each fault meets a fresh batch. Then all jobs end."""
        for turn in range(faults):
            buyer = self.dice.choice(self.offices)
            victim = self.dice.choice(self.offices + self.providers + self.later)
            fault = self.split if splits and turn == faults // 7 else self.cut if turn % 2 else self.kill
            self.say(f"{len(self.ends)} of {len(self.orders)} seen; {fault.__name__} {victim.name}")
            with ThreadPoolExecutor(1) as beside:
                batch = beside.submit(self.submit, buyer)
                time.sleep(self.dice.random())
                fault(victim)
                batch.result()
            self.collect(self.orders[:-UNDER_WAY_MAX])
        self.collect(self.orders)

    def kill(self, victim: Host) -> None:
        """Its supervisor starts the process again."""
        os.kill(self.dice.choice(until(lambda: list(node_pids(victim)), PATIENCE_S, 0.2)), signal.SIGKILL)

    def cut(self, victim: Host) -> None:
        with victim.cut_off():
            time.sleep(FAULT_S)

    def split(self, victim: Host) -> None:
        """Also cuts off two validators, until the links have broken and the ledger says who is missing."""
        witness, *away = self.dice.sample(self.offices, 3)
        with contextlib.ExitStack() as cuts:
            for host in {victim, *away}:
                cuts.enter_context(host.cut_off())
            for host in away:
                until(lambda name=host.name: name in patiently(witness, Quorate.ledger_state).halted, PATIENCE_S, 0.5)

    def submit(self, buyer: Host) -> None:
        """With its key, a repeated submission is the same job."""
        inputs = {number: b"job %d" % number for number in range(len(self.orders), len(self.orders) + JOBS // FAULTS)}
        drafts = [draft_of(*one) for one in inputs.items()]
        jobs = patiently(buyer, lambda client: together(client.submit, drafts, map(str, inputs)))
        self.orders += (Order(buyer, *pair) for pair in zip(jobs, inputs.values(), strict=True))

    def collect(self, orders: list[Order]) -> None:
        for buyer in self.offices:
            if own := [one for one in orders if one.buyer is buyer and one.job not in self.ends]:
                patiently(buyer, lambda client, own=own: [self.see(client, one) for one in own])

    def see(self, client: Quorate, order: Order, again: int = 2) -> None:
        """A long partition can leave a job without providers. It must then say so, and is submitted anew."""
        view = client.wait_settled(order.job, PATIENCE_S)
        if view.state == "completed":
            assert client.result(order.job).decrypt() == order.given[::-1]
        else:
            self.say(f"{order.given!r} {view.state}, for {view.paid_micro}: {view.detail}")
            assert (view.state, "too few providers" in view.detail, again > 0) == ("rejected", True, True)
            job = client.submit(private(order.given, 3, threshold=2), order.job[:32])
            self.see(client, order._replace(job=job), again - 1)
        self.ends[order.job] = view.state

    def cancel_one_and_fetch_a_large_result(self) -> None:
        """A provider is cut off while both run."""
        limits = ResourceLimits(fuel=10**11, run_ms=120_000, output_bytes=2 * MIB)
        with quorate.connect(self.offices[0].home) as client:
            endless = client.submit(Job.builder().wasm(guests.FOREVER).limits(limits).proof("trust").build())
            large = client.submit(Job.builder().wasm(ZEROS).limits(limits).replication(3).build())
            self.cut(self.dice.choice(self.providers))
            client.cancel(endless)
            assert client.wait(large, PATIENCE_S).decrypt() == bytes(MIB)
            self.ends |= {job: client.wait_settled(job, PATIENCE_S).state for job in (endless, large)}
        assert self.ends[endless] == "cancelled"

    def lose_the_first(self) -> None:
        """The genesis names it as authority and treasury. Its other provider still runs, and is removed too."""
        first = self.offices.pop(0)
        first.kill()
        shutil.rmtree(first.home)
        for host in self.offices:
            until(lambda host=host: self.reached(host) >= set(NAMES[1:]), PATIENCE_S, 0.5)
        reports = [host.asks("network", "remove", "--operator", first.name) for host in self.offices]
        assert [report["done"] for report in reports] == [False, False, True]
        assert set(reports[2]["removed"]) == {first.name, f"{first.name}-validator", self.providers.pop(0).name}
        assert self.offices[2].asks("network", "remove", "--operator", first.name) == reports[2]
        self.say("the first is removed")

    def reached(self, host: Host) -> set[str]:
        """Return the operators whose validators `host` reaches."""
        return {one.operator for one in patiently(host, Quorate.ledger_state).validators if one.reached}

    def admit_a_fifth(self) -> None:
        self.later = [self.lan.host("fifth"), self.lan.host("fifth-1")]
        lines = together(self.invited, self.offices, ("ledger", "network"), ["fifth"] * 2)
        joins = zip(("ledger", "node"), lines, strict=True)
        together(lambda host, how: host.quorate(how[0], "join", how[1], "--name", host.name), self.later, joins)
        for host in self.offices:
            host.quorate("network", "govern", *NAMES[1:], "fifth", "--threshold", "3")
        assert {one["name"] for one in host.asks("network", "governors")["governors"]} == {*NAMES[1:], "fifth"}
        until(lambda: patiently(host, Quorate.ledger_state).faults_tolerated == 1, PATIENCE_S, 0.2)
        self.say("the fifth votes and governs")

    def audit(self) -> None:
        """`read_book` replays every block, and counts all money."""
        home = self.offices[0].home
        book = read_book(home / "validator/store.db", load_genesis(home))
        assert Counter(one.agreement for one in book.opened) == Counter({one.agreement for one in book.settlements})
        assert set(Counter(one.job for one in book.settlements).values()) == {1}
        completed = {job for job, state in self.ends.items() if state == "completed"}
        accepted = {one.job.hex() for one in book.settlements if one.accepted}
        assert accepted.intersection(self.ends) == completed
        assert len(accepted - completed) == 2, "one more ran after the founding, and one at the end"
        assert (book.slashes(), book.state.council.burnt_micro) == ([], 0)
        self.say(Counter(self.ends.values()))
        assert len(completed) == JOBS + 1

    def stop_two(self) -> None:
        """Only the second stop halts the ledger, and says so."""
        first, second = self.offices[:2]
        until(lambda: all(one["reached"] for one in self.ask_validator(first)), PATIENCE_S, 0.5)
        assert "halted" not in first.tries("node", "stop").stderr
        until(lambda: not all(one["reached"] for one in self.ask_validator(second)), PATIENCE_S, 0.5)
        assert "the ledger is halted for all members" in second.tries("node", "stop").stderr

    def ask_validator(self, host: Host) -> list[dict[str, Any]]:
        """Return the validators as the one of `host` sees them."""
        return list(control._get_json(host.home / "validator/door.sock", "/v1/ledger", PATIENCE_S)["validators"])


@pytest.fixture
def story() -> Iterator[Story]:
    require_engine()
    with bridged() as lan:
        yield Story(lan)
        print(lan.logs())


def test_a_network_of_four_outlives_faults_and_its_first_founder(story: Story) -> None:
    story.found()
    story.cancel_one_and_fetch_a_large_result()
    story.work(FAULTS // 2, splits=True)
    first, file = story.orders[0], story.lan.folder / "receipt.json"
    file.write_bytes(to_json(patiently(first.buyer, lambda client: client.receipt(first.job))))
    story.lose_the_first()
    story.admit_a_fifth()
    story.work(FAULTS // 2, splits=LARGE)
    witness = story.offices[0]
    on_all = patiently(witness, lambda client: client.submit(private(b"all four", 4)))
    patiently(witness, lambda client: ends_well(client, on_all, b"all four"))
    until(lambda: all(one.reached for one in patiently(witness, Quorate.ledger_state).validators), PATIENCE_S, 0.5)
    for host in story.later:
        report = host.asks("verify", str(file))
        assert (report["outcome"], report["history"]) == ("valid", "pinned")
    story.say("audit")
    story.audit()
    story.stop_two()
