"""Checked batches, chains and maps on a real network, with providers that lie."""

from __future__ import annotations

import json
import shlex
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest
from tests.support.networks import rogue_provider
from tests.support.networks.network import QUICK_REFUNDS, Network, running
from tests.support.programs.native import native_visible
from tests.support.programs.scripts import write
from tests.support.terminal import cli_for

from quorate import errors
from quorate.api.error_codes import exit_code
from quorate.client.batches.records import list_batches
from quorate.node.deployment.configs import Switches

pytestmark = [pytest.mark.slow, pytest.mark.timeout(600)]

SQUARE = "import sys, time\nprint(int(sys.argv[1]) ** 2)\nopen('time.txt', 'w').write(repr(time.time()))\n"
COUNT = """import os, sys, time
count = int(open("state").read()) + 1 if os.path.exists("state") else 1
open("state", "w").write(str(count))
open("time.txt", "w").write(repr(time.time()))
print("segment", count)
sys.exit(85 if count < 3 else 0)
"""


@pytest.fixture(scope="module")
def network() -> Iterator[Network]:
    entry = (rogue_provider.__file__,)
    with (
        native_visible("python-small"),
        running(6, windows=QUICK_REFUNDS, switches=Switches(containers=True), provider_entry=entry) as started,
    ):
        started.draw_evenly()
        started.await_standing()
        yield started


@pytest.fixture
def typed(network, capfd, monkeypatch, tmp_path):
    """Return a function that runs a command, checks its exit code, and returns what it has printed."""
    monkeypatch.chdir(tmp_path)
    cli = cli_for(capfd, monkeypatch, network.home)

    def run(line: str, error: type[errors.QuorateError] | None = None):
        done = cli(*shlex.split(line))
        assert done.code == (exit_code(error("")) if error else 0), done
        return done

    yield run
    set_way(network, "honest", *range(1, 7))
    for batch in list_batches():
        cli("cancel", batch.id)


def set_way(network, way: str, *numbers: int) -> None:
    for number in numbers:
        (network.home / f"provider-{number}" / rogue_provider.WAY).write_text(way)


def read_printed() -> dict[str, str]:
    return {path.parent.name: path.read_text() for path in Path("elements").glob("*/printed-output.txt")}


def flat(text: str) -> str:
    return " ".join(text.split())


def test_a_chain_and_a_map_with_a_liar_equal_their_plain_runs(typed, network, monkeypatch):
    monkeypatch.setenv("QUORATE_HOME", str(network.home))
    source = """import quorate
@quorate.job(proof="confirm", runtime="python-small")
def square(number):
    return number**2
print(square(9), square.map(range(4)), square.spawn_map(range(3)).results())
"""
    write({"count.py": COUNT, "mapped.py": source})
    set_way(network, "job_colluder", 1)
    done = typed("run --checkpoint-exit-code 85 --proof confirm --runtime python-small count.py")
    assert done.out == "segment 1\nsegment 2\nsegment 3\n"
    assert "segment 3; 3 agreed" in flat(done.err)
    mapped = subprocess.run([sys.executable, "mapped.py"], capture_output=True, text=True, stdin=subprocess.DEVNULL)
    assert mapped.stdout == "81 [0, 1, 4, 9] [0, 1, 4]\n", mapped.stderr
    assert "3 operators can read each input, and up to all 6" in mapped.stderr
    assert "If 2 of the 6 operators here collude, no wrong result is accepted" in mapped.stderr


def test_a_batch_with_a_liar_equals_its_plain_loop_and_names_it(typed, network, client):
    """The liar is one of four, so it is asked in most jobs, whether or not an earlier test has exposed it."""
    write({"square.py": SQUARE})
    set_way(network, "job_colluder", 2)
    operators = ",".join(f"operator-{number}" for number in range(2, 6))
    line = f"--operators {operators} --runtime python-small square.py {{}}"
    started = typed(f"submit --seeds 1-8 {line}")
    batch = started.out.strip()
    assert "If 1 of the 4 operators here lies, no wrong result is accepted" in flat(started.err)
    assert "operator-2 was outvoted" in flat(typed(f"status {batch} --watch").err)
    assert read_printed() == {str(seed): f"{seed**2}\n" for seed in range(1, 9)}
    result = json.loads(typed(f"result {batch} --json").out)
    assert result["paid_micro"] == sum(client.status(run["job"]).paid_micro for run in result["elements"])
    receipts = json.loads(typed(f"receipt {batch} --json").out)["receipts"]
    assert [one["job"] for one in receipts] == [run["job"] for run in result["elements"]]
    assert json.loads(typed(f"verify {receipts[0]['receipt']} --json").out)["outcome"] == "valid"
    assert "1 run of 9" in typed(f"submit --seeds 1-9 {line}").err
