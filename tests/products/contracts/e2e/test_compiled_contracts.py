"""The examples in Rust and C are built by the commands in their comments, and deployed contracts can be tried."""

from __future__ import annotations

import json
import re
import shutil
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest
from tests.support.networks.network import Network
from tests.support.programs.compilers import need_rust
from tests.support.repository import ROOT
from tests.support.terminal import Cli, cli_for

from quorate import Quorate
from quorate.language.host import Call

pytestmark = pytest.mark.slow

EXAMPLES = ROOT / "examples" / "contracts"
PAYER = """
from mhr import export, transfer

@export
def pay(to: bytes) -> int:
    return transfer(to, 5)
"""


@pytest.fixture
def run(capfd: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch, tmp_path: Path, network: Network) -> Cli:
    monkeypatch.chdir(tmp_path)
    return cli_for(capfd, monkeypatch, network.home)


def build_example(name: str) -> str:
    shutil.copy(EXAMPLES / name, name)
    compiling, building = re.findall(r"^\W+((?:rustc|clang|quorate) .*)", Path(name).read_text(), re.MULTILINE)
    subprocess.run(compiling, shell=True, check=True)
    subprocess.run(f"{sys.executable} -m {building}", shell=True, check=True)
    return f"{Path(name).stem}.contract.wasm"


def outcome_of(run: Cli, *words: str) -> dict[str, Any]:
    done = run("contract", *words, "--json")
    assert done.code in (0, 51), done.err
    return {key: value for key, value in json.loads(done.out).items() if key not in ("job", "contract", "paid_micro")}


def try_and_call(run: Cli, client: Quorate, contract: str, *words: str) -> dict[str, Any]:
    """Return the outcome of a call, which a trial must have predicted without any effect."""
    before = client.contract(contract).head
    tried = outcome_of(run, "run", contract, *words)
    assert client.contract(contract).head == before
    assert outcome_of(run, "call", contract, *words) == tried
    return tried


def test_the_example_in_rust_keeps_a_fine_and_returns_the_change(
    run: Cli, client: Quorate, monkeypatch: pytest.MonkeyPatch
) -> None:
    need_rust(monkeypatch)
    file = build_example("fines.rs")
    words = ("pay", "--arg", "days=9", "--deposit", "1000")
    contract = run("contract", "deploy", file).out.strip()
    for total in (550, 1100):
        assert outcome_of(run, "run", file, *words, "--state", "state")["results"] == [total]
        assert try_and_call(run, client, contract, *words)["results"] == [total]
    assert try_and_call(run, client, contract, "pay", "--arg", "days=9")["trap"] == "aborted"
    assert outcome_of(run, "run", contract, *words, "--sender", "0x" + contract[:32])["results"] == [550]
    assert json.loads(run("contract", "state", contract, "--json").out)["balance_micro"] == 1100


@pytest.mark.skipif(not shutil.which("clang"), reason="needs clang and lld")
def test_the_example_in_c_books_a_seat_once(run: Cli, client: Quorate) -> None:
    contract = run("contract", "deploy", build_example("seats.c")).out.strip()
    for seat, results in ((3, [1]), (3, [0]), (259, [])):
        words = ("book", "--arg", f"seat={seat}", "--arg", "guest=Ada")
        assert try_and_call(run, client, contract, *words)["results"] == results
    assert client.contract_state(contract) == {b"\3": b"Ada"}


def test_deployed_bytecode_is_tried_on_its_current_state(run: Cli, client: Quorate) -> None:
    contract = run("contract", "deploy", str(EXAMPLES / "counter.py")).out.strip()
    words = ("add", "--arg", "amount=5")
    assert [try_and_call(run, client, contract, *words)["results"] for _ in range(2)] == [[5], [10]]
    assert client.try_call(client.contract(contract), Call("add", (1,))).results == (11,)
    for option in ("--state", "--self", "--balance", "--epoch"):
        assert f"{option} cannot be used" in run("contract", "run", contract, *words, option, "1").err
    assert "has no contract" in run("contract", "run", "ab" * 32, *words).err
    assert run("contract", "build", str(EXAMPLES / "counter.py"), "--out", contract).code == 0
    assert outcome_of(run, "run", contract, *words)["results"] == [5], "a file of that name comes first"


def test_a_trial_fails_like_the_call_if_it_pays_no_account(run: Cli) -> None:
    Path("payer.py").write_text(PAYER)
    contract = run("contract", "deploy", "payer.py").out.strip()
    words = (contract, "pay", "--arg", "to=0x" + "11" * 16, "--deposit", "5")
    tried = run("contract", "run", *words)
    assert "is no account" in tried.err
    assert tried.code == run("contract", "call", *words).code
