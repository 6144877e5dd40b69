"""On twelve providers of which three lie, a checked batch equals a plain loop, although its feeder and node end."""

from __future__ import annotations

import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest
from tests.e2e.jobs.test_batch_under_kills import PATIENCE_S, has_open_escrow, kill_at_work
from tests.e2e.jobs.test_batches import kill_feeder
from tests.e2e.jobs.test_confirm import flat, read_printed, set_way
from tests.e2e.jobs.test_sweeps import write_image
from tests.support.commands import quorate
from tests.support.long_mode import sample
from tests.support.networks import rogue_provider
from tests.support.networks.network import QUICK_REFUNDS, Network, running, until
from tests.support.programs.native import native_visible
from tests.support.programs.scripts import write

from quorate.client.batches.records import Batch, find_batch
from quorate.node.deployment.configs import Switches

pytestmark = [pytest.mark.slow, pytest.mark.timeout(1800)]

RUNS = sample(40, large=200)
LIARS = (2, 7, 11)
SCRIPT = "import random, sys\nprint(random.Random(int(sys.argv[1])).random())\n"
SHELL = 'echo "$1 squared is $(($1 * $1))"\n'
PROGRAMS = {
    "script": (("draw.py", "{}"), (sys.executable, "draw.py")),
    "container": (("--container", "tool.tar", "--", "sh", "square.sh", "{}"), ("sh", "square.sh")),
}
"""The words of the batch, and those of the plain loop."""


@pytest.fixture(scope="module")
def network() -> Iterator[Network]:
    entry = (rogue_provider.__file__,)
    with (
        native_visible("python-small"),
        running(12, windows=QUICK_REFUNDS, switches=Switches(containers=True), provider_entry=entry) as started,
    ):
        set_way(started, "job_colluder", *LIARS)
        yield started


@pytest.fixture(scope="module")
def caught(network: Network) -> set[str]:
    """The operators that the batches on this network have outvoted. A later batch no longer asks them."""
    return set()


def await_more_results(batch: Batch) -> None:
    wanted = batch.read_progress().done + RUNS // 8
    until(lambda: batch.read_progress().done >= wanted, PATIENCE_S, 0.1)


@pytest.mark.parametrize("kind", PROGRAMS)
def test_a_batch_equals_a_plain_loop_and_no_payment_is_repeated(network, client, caught, tmp_path, monkeypatch, kind):
    monkeypatch.chdir(tmp_path)
    write_image()
    write({"draw.py": SCRIPT, "square.sh": SHELL})
    words, plain = PROGRAMS[kind]
    before_micro = network.book().balance_micro(client.parties.requester)
    done = quorate(network.home, "submit", "--seeds", f"1-{RUNS}", *words, timeout_s=PATIENCE_S)
    assert "If 3 of the 12 operators here collude" in flat(done.stderr), done
    batch = find_batch(done.stdout.strip(), network.home)
    try:
        await_more_results(batch)
        kill_feeder(batch)
        assert "resumed" in quorate(network.home, "status", batch.id).stderr

        await_more_results(batch)
        kill_at_work(network, "node", lambda: has_open_escrow(network))
        network.respawn("node")
        until(lambda: batch.read_progress().is_over, PATIENCE_S, 0.5)
        assert quorate(network.home, "result", batch.id).returncode == 0
    finally:
        quorate(network.home, "cancel", batch.id)

    seeds = [str(seed) for seed in range(1, RUNS + 1)]
    assert read_printed() == {seed: subprocess.check_output([*plain, seed], text=True) for seed in seeds}
    progress = batch.read_progress()
    outvoted = {note.split()[0] for note in progress.notes if "was outvoted" in note}
    views = client.wait_all([run.job for run in batch.list_runs()])
    assert outvoted == {operator for view in views for operator in view.outvoted}
    caught.update(outvoted)
    assert caught
    assert caught <= {f"operator-{number}" for number in LIARS}
    assert len(batch.read_payments()) == RUNS
    assert progress.paid_micro == before_micro - network.book().balance_micro(client.parties.requester)
    assert not list(Path("elements").glob("*/*.1.*"))
