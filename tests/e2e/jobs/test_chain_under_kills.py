"""A chain equals the plain run and pays for each segment once, although providers, node and feeder are killed."""

from __future__ import annotations

import json
import subprocess
import sys
import time
from collections.abc import Iterator, Sequence
from pathlib import Path
from random import Random

import pytest
from tests.e2e.jobs.test_batch_under_kills import has_open_escrow, kill_at_work
from tests.e2e.jobs.test_batches import kill_feeder
from tests.support.commands import quorate
from tests.support.long_mode import FRESH
from tests.support.networks.network import QUICK_REFUNDS, Network, running, until
from tests.support.programs.runtimes import runtimes_visible
from tests.support.programs.scripts import write

from quorate import Quorate
from quorate.api.error_codes import INVALID, UNAUTHENTICATED
from quorate.client.batches.records import Batch, list_batches

pytestmark = [pytest.mark.slow, pytest.mark.timeout(1800)]

SEGMENTS = 10
PATIENCE_S = 600
SUBMIT = "submit --checkpoint-exit-code 85 --runtime python-small --file seed.txt steps.py 1"
PROGRAM = """
import hashlib, os, sys
from pathlib import Path

if os.path.exists("seed.txt"):
    os.rename("seed.txt", "step-0.txt")
    Path("first.txt").write_text("only the first segment writes this")
for _ in range(int(sys.argv[1])):
    (before,) = Path().glob("step-*.txt")
    step = int(before.stem[5:]) + 1
    Path(f"step-{step}.txt").write_text(hashlib.sha256(before.read_bytes()).hexdigest())
    before.unlink()
    print("step", step)
sum(range(4_000_000))  # leaves time for the kills; a sleep would only advance the simulated clock
sys.exit(85 if step < 10 else 0)
"""
"""Does as many of ten steps as its argument says. It fails if a file that it has deleted comes back."""


@pytest.fixture
def network() -> Iterator[Network]:
    with runtimes_visible("python-small"), running(5, windows=QUICK_REFUNDS) as started:
        yield started


def kill_provider_at_work(network: Network, client: Quorate, dice: Random) -> str:
    """Kill a member of a running job, and return its name. A provider that was chosen beforehand might not be drawn
    again. All providers are paused during each check, so that a busy machine cannot let segments pass unseen."""

    def catch() -> str:
        for name in network.providers:
            network.hold(name)
        views = (client.status(view.job) for view in client.list(state="running"))
        jobs = [view for view in views if view.round and not view.ended and not view.replied]
        victim = dice.choice(network.drawn(jobs[0])) if jobs else ""
        for name in set(network.providers) - {victim}:
            network.release(name)
        return victim

    victim = until(catch, PATIENCE_S, 0.05)
    network.kill(victim)
    return victim


def kill_on_schedule(network: Network, batches: Sequence[Batch], seed: int) -> Iterator[str]:
    """Kill each feeder, the node and twice a provider, and start them again. Yield a line about each kill.

    The seed decides their order, and after which payment each falls. The last third of the segments is left as a
    margin, because the chains go on while a kill waits for its victim to have work.
    """
    dice = Random(seed)
    client = network.client()
    victims = [*batches, "node", "a provider", "a provider"]
    dice.shuffle(victims)
    moments = sorted(dice.sample(range(1, 2 * SEGMENTS * len(batches) // 3), len(victims)))

    def count_payments() -> int:
        return sum(len(batch.read_payments()) for batch in batches)

    def are_over() -> bool:
        return all(batch.read_progress().is_over for batch in batches)

    for victim, moment in zip(victims, moments, strict=True):
        until(lambda moment=moment: count_payments() >= moment or are_over(), PATIENCE_S, 0.1)
        time.sleep(dice.uniform(0, 0.5))
        assert not are_over(), [batch.read_progress() for batch in batches]
        if isinstance(victim, Batch):
            kill_feeder(victim)
            assert "resumed" in quorate(network.home, "status", victim.id).stderr
            victim = f"the feeder of {victim.id}"
        elif victim == "node":
            kill_at_work(network, victim, lambda: has_open_escrow(network))
            network.respawn(victim)
        else:
            victim = kill_provider_at_work(network, client, dice)
            network.respawn(victim)
        yield f"killed {victim} after {count_payments()} payments"
    until(are_over, PATIENCE_S, 0.2)


def list_priced_jobs(network: Network) -> list[str]:
    book = network.book()
    assert len(book.opened) == len(book.settlements) == len({one.job for one in book.settlements})
    return [one.job.hex() for one in book.settlements if any(item.reason == "price" for item in one.payments)]


def check_receipt(network: Network, batch: Batch, file: Path) -> tuple[str, ...]:
    """Check that the chain's receipt is valid, and that no altered one is. Return the jobs of its segments."""
    assert quorate(network.home, "receipt", batch.id, "--out", str(file)).returncode == 0
    verified = quorate(network.home, "verify", "--json", str(file))
    report = json.loads(verified.stdout)
    assert (verified.returncode, report["status"], report["unchecked_from"]) == (0, "success", 0), verified
    assert len(report["jobs"]) == SEGMENTS

    head, *lines = file.read_text().splitlines(keepends=True)
    altered = (
        (lines[:3] + lines[4:], INVALID),
        ([*lines[:3], lines[4], lines[3], *lines[5:]], INVALID),
        (lines[:-1], UNAUTHENTICATED),
    )
    copy = file.with_suffix(".altered")
    for kept, exit_code in altered:
        copy.write_text("".join([head, *kept]))
        assert quorate(network.home, "verify", str(copy)).returncode == exit_code
    return tuple(report["jobs"])


def read_files(folder: Path) -> dict[str, bytes]:
    return {path.name: path.read_bytes() for path in folder.glob("*.txt")}


def test_a_chain_equals_the_plain_run_although_its_feeder_node_and_providers_are_killed(network, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    write({"steps.py": PROGRAM, "seed.txt": "95", "plain/seed.txt": "95"})
    plain = subprocess.run(
        [sys.executable, "../steps.py", "10"], cwd="plain", capture_output=True, text=True, check=True
    )
    user = network.client().parties.requester
    before_micro = network.book().balance_micro(user)

    submitted = quorate(network.home, *SUBMIT.split())
    assert submitted.returncode == 0, submitted
    (batch,) = list_batches(network.home)
    try:
        for line in kill_on_schedule(network, [batch], FRESH):
            print(line)
        result = quorate(network.home, "result", batch.id, "--out", "chain")
    finally:
        quorate(network.home, "cancel", batch.id)

    assert (result.returncode, result.stdout) == (0, plain.stdout), result
    assert read_files(Path("chain")) == read_files(Path("plain"))
    assert sorted(read_files(Path("chain"))) == ["first.txt", "step-10.txt"]
    jobs = check_receipt(network, batch, tmp_path / "chain.receipt")
    assert sorted(list_priced_jobs(network)) == sorted(jobs)
    assert batch.read_progress().paid_micro == before_micro - network.book().balance_micro(user)
