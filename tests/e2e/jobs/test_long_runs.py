"""Guests that run for longer than a silent provider is borne finish: alone, beside others, on a busy machine."""

from __future__ import annotations

import contextlib
import subprocess
import sys
from collections.abc import Callable, Iterator

import pytest
from tests.support.networks.network import Network, until
from tests.support.programs import guests

from quorate import Job, Quorate, ResourceLimits
from quorate.client.drafting.builder import Builder
from quorate.jobs.requester.timeouts import SILENCE_MS

pytestmark = pytest.mark.slow

LONG_S = 12
TRIAL_TURNS, TRIALS = 500_000_000, 3
BUSY = 2


def spin(turns: int) -> Builder:
    return guests.spin(turns, run_ms=600_000)


@pytest.fixture(scope="module")
def turns_per_s(client: Quorate) -> int:
    """How fast a guest counts on this machine at its best."""
    client.wait(client.submit(spin(1).replication(3).build()), 30)

    def trial_ms() -> float:
        job = client.submit(spin(TRIAL_TURNS).build())
        client.wait(job, 60)
        return client.status(job).elapsed_ms

    return int(TRIAL_TURNS * 1000 / min(trial_ms() for _ in range(TRIALS)))


@contextlib.contextmanager
def busy_machine() -> Iterator[None]:
    loops = [subprocess.Popen([sys.executable, "-c", "while True: pass"]) for _ in range(BUSY)]
    try:
        yield
    finally:
        for loop in loops:
            loop.kill()
            loop.wait()


def completes_a_long_run(client: Quorate, turns: int, start: Callable[[int], str]) -> None:
    """Completed by those who were drawn first, after a run longer than any silence is borne.

    The machine may have been busier at the trials than it is now. A run that was too short is repeated with more turns.
    """
    for more in (turns, 2 * turns, 6 * turns, 18 * turns):
        job = start(more)
        assert client.wait(job, 300).decrypt() == guests.turns(more)[:4]
        view = client.status(job)
        assert not [note.text for note in view.notes if "lost its place" in note.text]
        if view.elapsed_ms > SILENCE_MS:
            return
    pytest.fail("the guest was too quick to show anything")


def test_a_run_of_a_day_can_be_declared_signed_and_paid_for(network: Network, client: Quorate) -> None:
    """As much as the network allows anyone, for a program that needs next to nothing of it."""
    caps = network.genesis.caps.limits
    most = ResourceLimits(fuel=caps.fuel, run_ms=caps.run_ms)
    assert caps.run_ms >= 12 * 3_600_000
    job = client.submit(Job.builder().wasm(guests.ANSWER).limits(most).replication(3).budget(10**11).build())
    assert client.wait(job, 30).decrypt() == guests.ANSWER_OUTPUT
    view = client.wait_settled(job, 30)
    assert view.price_max_micro > 10**10 > 10**6 > view.paid_micro, "only what was used is paid"


def test_a_run_of_many_seconds_completes_and_a_short_job_beside_it(client: Quorate, turns_per_s: int) -> None:
    def start(turns: int) -> str:
        job = client.submit(spin(turns).build())
        until(lambda: client.status(job).state == "running", 20)
        short = client.submit(guests.public(guests.REVERSE, b"stressed"))
        assert client.wait(short, 30).decrypt() == b"desserts"
        assert not client.status(job).ended, "the short one did not wait for it"
        return job

    completes_a_long_run(client, LONG_S * turns_per_s, start)


def test_three_providers_finish_a_long_run_on_a_busy_machine(client: Quorate, turns_per_s: int) -> None:
    """Two cores for three guests and two busy loops: each run takes many times as long as alone."""
    turns = LONG_S * turns_per_s // 4
    with busy_machine():
        completes_a_long_run(client, turns, lambda turns: client.submit(spin(turns).replication(3).build()))
