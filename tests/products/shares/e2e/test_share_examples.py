"""The examples of `examples/shares` and the verbs of jobs, at three providers. Each answer is computed plainly too."""

from __future__ import annotations

import contextlib
import csv
import io
import json
import runpy
import sys
from collections.abc import Callable
from fractions import Fraction
from pathlib import Path
from statistics import mean
from typing import Any

import pytest
from tests.support.networks.network import Network
from tests.support.repository import ROOT

from quorate.cli.main import main

pytestmark = pytest.mark.slow

pytest.importorskip("numpy", reason="needs the extra shares")

NODES, WIRE_LOG = 3, True
RISK = "risk.py --privacy shares --file clients.csv --arg weights=0.2,-0.5"
Ask = Callable[..., Any]


@pytest.fixture
def ask(network: Network, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]) -> Ask:
    """Runs a command or a script. Returns its JSON, or else all that it printed."""
    monkeypatch.chdir(ROOT / "examples" / "shares")
    monkeypatch.setenv("QUORATE_HOME", str(network.home))

    def asked(command: str, *, refused: bool = False) -> Any:
        words, code = command.split(), 0
        if words[0].endswith(".py"):
            monkeypatch.setattr(sys, "argv", words)
            runpy.run_path(words[0], run_name="__main__")
        else:
            code = main(words)
        out, err = capsys.readouterr()
        assert bool(code) == refused, err
        return json.loads(out) if "--json" in words else " ".join((err + out).split())

    return asked


def rows_of(name: str) -> list[dict[str, str]]:
    return list(csv.DictReader(Path(name).read_text().splitlines()))


def test_the_sum_of_100_000_values_is_exact(ask: Ask, tmp_path: Path) -> None:
    numbers = [pow(3, at, 10**13 + 37) - 10**12 for at in range(100_000)]
    (tmp_path / "t.csv").write_text("\n".join(map(str, ["x", *numbers])))
    assert ask(f"shares sum {tmp_path}/t.csv --column x --range x=-1e13,1e13 --json")["value"] == sum(numbers)


def test_medical_statistics_credit_scores_and_search(ask: Ask) -> None:
    patients, clients = rows_of("patients.csv"), rows_of("clients.csv")
    yes, no = ([Fraction(row["cost"]) for row in patients if row["smoker"] == word] for word in ("yes", "no"))
    again = sum(int(row["age"]) >= 65 and row["readmitted"] == "1" for row in patients)
    found = ask("run medical.py --privacy shares --file patients.csv --categories smoker=no,yes --json")
    assert list(found["value"].values()) == [len(yes), float(mean(yes)), float(mean(no)), again]
    scores = [Fraction(row["income"]) / 5 - Fraction(row["debt"]) / 2 for row in clients]
    above = [score > 100 for score in scores]
    assert ask(f"run {RISK} --json")["value"] == {"mean": float(mean(scores)), "above": sum(above)}
    stated = "--range income=0,10000 --range debt=0,5000 --places 2"
    assert (
        ask(f"shares classify clients.csv --on income,debt --weights 0.2,-0.5 --bias -100 {stated} --json")["value"]
        == above
    )
    found = ask("shares search clients.csv --column name --find client-017 --get debt --json")
    assert found["value"] == {"found": 1, "value": float(clients[17]["debt"])}


def test_moderation_counts_listed_words_and_the_plan_is_the_same_for_another_list(ask: Ask, tmp_path: Path) -> None:
    (tmp_path / "words.txt").write_text("lunch noon today other")
    assert "held 2 You won the LOTTERY, claim your jackpot fine 0 The pot" in ask(
        "moderation.py messages.txt words.txt"
    )
    assert "held 3 Lunch is at noon today fine 0 You" in ask(f"moderation.py messages.txt {tmp_path}/words.txt")
    assert len({job["program"] for job in ask("list --limit 2 --json")["jobs"]}) == 1


def test_visits_are_counted_and_no_file_holds_an_address(
    ask: Ask, network: Network, monkeypatch: pytest.MonkeyPatch
) -> None:
    log = Path("access.txt").read_text()
    monkeypatch.setattr(sys, "stdin", io.StringIO(log))
    addresses = [line.split()[0] for line in log.splitlines() if "/prices" in line]
    assert f"/prices: {len(addresses)} requests, {len(set(addresses))} visitors" in ask("visits.py / /prices")
    for path in network.home.rglob("*"):
        with contextlib.suppress(OSError):  # folders, sockets, and files that have just gone
            assert b"203.0.113." not in path.read_bytes(), path


def test_each_verb_takes_privacy_shares_and_says_who_could_read(ask: Ask, tmp_path: Path) -> None:
    job = ask(f"submit {RISK} --key march --json")["job"]
    assert ask(f"run {RISK} --key march --json")["job"] == job
    ordinary = ask("run ../guests/reverse.wasm --input words.txt")
    assert "the 3 operators that run it can read them" in ordinary
    for verb in ("status", "result", "logs", "explain", "cancel", f"receipt --out {tmp_path}/r.json"):
        assert ask(f"{verb} --privacy shares --json")["job"] == job
    (listed,) = ask("list --privacy shares --limit 1 --json")["jobs"]
    assert (listed["job"], listed["private"]) == (job, False)
    assert "the privacy tier of this job is shares, not sealed" in ask(f"cancel {job} --privacy sealed", refused=True)
    later = (f"{verb} {job}" for verb in ("status", "result", "explain"))
    for command in (f"quote {RISK}", f"quote {RISK} --details", *later, f"verify {tmp_path}/r.json"):
        printed = ask(command).replace(str(tmp_path), "")
        assert "Any two of them together could" in printed, command
        assert "private" not in printed.lower(), command
    assert ask("shares blame --json")["finding"] == "nobody"
    assert "nemo" in ask(f"run {RISK} --operators operator-1,operator-2,nemo", refused=True)
