"""A user with 5,000,000 free micro-credits, which is a twentieth of the usual hold, at the prompt."""

from __future__ import annotations

import re
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from tests.support.commands import is_refused, quorate
from tests.support.networks.network import Network

from quorate import Quorate

pytestmark = pytest.mark.slow

NODES = 3
FREE_MICRO = 5_000_000
PROGRAM = '(module (memory (export "memory") 1) (func (export "_start") {}))'


def leave(client: Quorate, free_micro: int) -> None:
    client.send(client.account().balance_micro - free_micro, "provider-1")


def test_the_usual_hold_shrinks_and_a_named_one_is_refused(network: Network, client: Quorate, tmp_path: Path) -> None:
    (tmp_path / "nothing.wat").write_text(PROGRAM.format(""))
    run = ("run", str(tmp_path / "nothing.wat"))
    leave(client, FREE_MICRO)
    for named in (("--budget", "100000000"), ("--fuel", "1e12")):
        done = quorate(network.home, *run, *named)
        is_refused(done, "UnaffordableJob", "and 5 credits are free", "--budget", "--of node")
    advice = re.search(r"--budget of at most (\d+)", done.stderr)
    assert advice
    assert quorate(network.home, *run, "--budget", advice[1]).returncode == 0

    first, again = (quorate(network.home, *run, "--key", "one") for _ in range(2))
    assert (first.returncode, "so the job reserves less" in first.stderr) == (0, True)
    assert (again.returncode, "no second job" in again.stderr) == (0, True)
    with ThreadPoolExecutor(6) as pool:
        ends = list(pool.map(lambda _: quorate(network.home, *run), range(6)))
    assert [end.stderr for end in ends if end.returncode] == []

    leave(client, 3_000)
    (tmp_path / "forever.wat").write_text(PROGRAM.format("(loop (br 0))"))
    done = quorate(network.home, "run", str(tmp_path / "forever.wat"))
    is_refused(done, "JobFailed", "instruction limit", "lowered to fit your free credits", "--budget")
