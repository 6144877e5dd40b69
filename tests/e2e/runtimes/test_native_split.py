"""Real scripts split a real vote. They read random numbers from the kernel, past the pins."""

from __future__ import annotations

import json
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest
from tests.support.commands import quorate
from tests.support.networks.network import Network, running
from tests.support.programs.native import native_visible

pytestmark = pytest.mark.slow

SHAKY = """
import random
lines = [f"{number}\\n" for number in range(50)]
random.Random(open("/proc/sys/kernel/random/uuid").read()).shuffle(lines)
with open("out.csv", "w") as out:
    out.writelines(lines)
"""
FUNCTION = """
import quorate

@quorate.job(runtime="native")
def total(noise):
    return {"sum": 1.5 + noise * int(open("/proc/sys/kernel/random/uuid").read(7), 16) * 1e-15}

total.map([0, 1])
"""
CAUSE = "the providers disagree: out.csv has the same lines in another order"
LINE = f"{CAUSE}; fix: sort before writing, or --cores 1"


@pytest.fixture(scope="module")
def network() -> Iterator[Network]:
    with native_visible(), running(3, forks=False) as started:
        yield started


def test_each_command_explains_a_split_vote(network: Network, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    Path("shaky.py").write_text(SHAKY)
    for words in (("run", "shaky.py", "--runtime", "native", "--cores", "2"), ("result",), ("status", "--watch")):
        done = quorate(network.home, *words)
        assert (done.returncode, done.stderr.splitlines()[-1]) == (52, f"quorate: error: {LINE}")
    assert not Path("out.csv").exists()
    assert json.loads(quorate(network.home, "status", "--watch", "--json").stdout.splitlines()[-1])["detail"] == LINE
    with network.client() as client:  # the ledger waits for claims that the node may have left out
        client.wait_settled(client.list(1)[0].job)
    assert quorate(network.home, "receipt").returncode == 0
    assert quorate(network.home, "verify", "receipt.json").returncode == 0
    assert "the kernel is the wall" in Path("receipt.json").read_text()


def test_a_function_names_the_call_that_differs(
    network: Network, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("QUORATE_HOME", str(network.home))
    (tmp_path / "sums.py").write_text(FUNCTION)
    done = subprocess.run([sys.executable, "sums.py"], cwd=tmp_path, capture_output=True, text=True, timeout=120)
    said = done.stderr.splitlines()[-1]
    assert "JobRejected: the providers disagree: in element 1, line 1 of the returned value differs in the last" in said
    assert said.endswith("; fix: round before writing, or same_processor=True (--same-processor)")
