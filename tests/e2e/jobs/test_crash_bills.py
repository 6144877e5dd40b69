"""A crash on a real network: all members bill what it used, and the commands print the price."""

from __future__ import annotations

import json
import math
import subprocess
from pathlib import Path

import pytest
from tests.support.commands import quorate
from tests.support.networks.network import Network

from quorate import Quorate
from quorate.market.amount_formatting import in_credits

pytestmark = [pytest.mark.slow, pytest.mark.alone]

DIVIDE = "(drop (i32.div_u (i32.const 1) (i32.load (i32.const 0))))"
SPIN = """(local.set $n (i64.const {}))
  (loop (br_if 0 (i64.gt_s (local.tee $n (i64.sub (local.get $n) (i64.const 1))) (i64.const 0))))"""
TURN_FUEL = 7


def run(network: Network, folder: Path, code: str, *options: str) -> subprocess.CompletedProcess[str]:
    program = folder / "program.wat"
    program.write_text(f'(module (memory 1) (func $run (export "run") (local $n i64) {code}))')
    return quorate(network.home, "run", str(program), *options, timeout_s=180)


def price_of(client: Quorate, done: subprocess.CompletedProcess[str]) -> int:
    return client.wait_settled(json.loads(done.stdout)["job"], 60).paid_micro


def test_a_crash_costs_as_much_as_an_empty_job_and_says_so(network: Network, client: Quorate, tmp_path: Path) -> None:
    empty_micro = price_of(client, run(network, tmp_path, "", "--json"))
    assert price_of(client, run(network, tmp_path, DIVIDE, "--json")) == empty_micro
    expected = [
        f"paid     {in_credits(empty_micro, rough=True)}",
        "quorate: error: the program ended with division by zero",
    ]
    for command in (("result",), ("status", "--watch")):
        assert quorate(network.home, *command).stderr.splitlines()[-2:] == expected


def test_a_failure_without_a_vote_says_what_is_due(network: Network, client: Quorate, tmp_path: Path) -> None:
    inputs = tmp_path / "inputs.jsonl"
    inputs.write_text("1\n2\n")
    program = tmp_path / "recursion.wat"
    program.write_text('(module (memory (export "memory") 1) (func $start (export "_start") (call $start)))')
    error = json.loads(quorate(network.home, "run", str(program), "--array", str(inputs), "--json").stdout)["error"]
    paid_micro = client.wait_settled(error["job"], 60).paid_micro
    assert 0 < paid_micro <= (error["paid_micro"] or error["due_micro"]) < 1_000
    assert json.loads(quorate(network.home, "result", "--json").stdout)["error"]["paid_micro"] == paid_micro
    assert "ran out of stack" in quorate(network.home, "result").stderr


def test_a_late_crash_is_no_timeout(network: Network, client: Quorate, tmp_path: Path) -> None:
    """The loop ends just above a power of two, so that the run and its repeats take four times as long as the run."""
    alone = ("--proof", "trust", "--json")
    for power in range(32, 40):
        spin = SPIN.format((1 << power) // TURN_FUEL + 1_000)
        exact = run(network, tmp_path, f"{spin} unreachable", *alone, "--fuel", str(4 << power))
        assert json.loads(exact.stdout)["status"] == "unreachable"
        run_s = json.loads(exact.stdout)["elapsed_ms"] / 1000
        if run_s > 3:
            break
    limit = ("--run-seconds", str(math.ceil(2.2 * run_s)), "--fuel", str(4 << power))
    crashed = run(network, tmp_path, f"{spin} {DIVIDE}", *alone, *limit)
    assert json.loads(crashed.stdout).get("status") == "division_by_zero", crashed.stderr
    assert price_of(client, crashed) == price_of(client, exact)
