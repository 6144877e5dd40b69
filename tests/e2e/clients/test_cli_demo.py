"""`quorate demo` as a user runs it: the right result, a valid receipt, nothing left behind, whenever it is stopped."""

from __future__ import annotations

import json
import os
import re
import shutil
import signal
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest
from tests.support.long_mode import FRESH, LARGE
from tests.support.networks.network import until
from tests.support.programs.native import native_visible
from tests.support.programs.runtimes import runtimes_visible
from tests.support.repository import ROOT

from quorate.home.processes import recorded

pytestmark = pytest.mark.slow

DEMO = [sys.executable, "-m", "quorate", "demo"]
NORTH = "north       5   5148.65"


@pytest.fixture
def folder() -> Iterator[Path]:
    """Where this test's demo makes its home; a short name, for the socket's sake."""
    with runtimes_visible("python-small"):
        folder = Path(tempfile.mkdtemp(prefix="d-", dir="/tmp"))
        yield folder
        shutil.rmtree(folder)


def environment(folder: Path) -> dict[str, str]:
    return {**os.environ, "TMPDIR": str(folder), "QUORATE_HOME": str(folder / "unused")}


def processes_of(folder: Path) -> list[str]:
    """Command lines of processes that were started with a file under `folder`."""
    lines = []
    for path in Path("/proc").glob("[0-9]*/cmdline"):
        try:
            lines.append(path.read_bytes().replace(b"\0", b" ").decode(errors="replace"))
        except OSError:
            continue
    return [line for line in lines if f"{folder}/" in line]


def first_pid(folder: Path) -> int:
    """The first process on record of the demo's network, 0 while it has not started."""
    return next((recorded(path.parent)[0].pid for path in folder.glob("*/localnet.json")), 0)


def is_clean(folder: Path) -> bool:
    return list(folder.iterdir()) == [] and processes_of(folder) == []


def test_the_demo_shows_the_whole_path(folder: Path) -> None:
    command = ["make", "--directory", ROOT, "--no-print-directory", "demo"]
    done = subprocess.run(command, capture_output=True, text=True, timeout=600, env=environment(folder))
    assert (done.returncode, done.stderr) == (0, "")
    for words in (
        "4 providers, a ledger for payments, your node",
        "sealed   sales.py, sales.csv",
        NORTH,
        "3 of 3 agree",
        "valid: ",
        "15 checks passed; they need only the file and the network id",
        "none was found",
        "valid: the files are unchanged, and confirmed by a receipt of your network",
        "same     output and 1 file",
        "Nothing is running",
    ):
        assert words in done.stdout
    assert len(done.stdout.splitlines()) <= 30
    assert is_clean(folder)


@pytest.mark.drawn
def test_without_user_namespaces_the_demo_runs_in_webassembly_and_names_the_fix(folder: Path) -> None:
    if not shutil.which("bwrap"):
        pytest.skip("needs the package bubblewrap")
    forbidding = ["bwrap", "--dev-bind", "/", "/", "--unshare-user", "--disable-userns", "--uid", "1000"]
    variables = environment(folder) | {"QUORATE_NATIVE": ""}
    done = subprocess.run([*forbidding, *DEMO], capture_output=True, text=True, timeout=120, env=variables, check=True)
    assert "will run in python-small, because native cannot run here" in done.stdout
    assert re.search("user namespaces are .*; fix: ", done.stdout)
    assert NORTH in done.stdout


@pytest.mark.drawn
def test_the_demo_for_programs_is_one_document(folder: Path) -> None:
    command = [*DEMO, "--json"]
    with native_visible():
        done = subprocess.run(command, capture_output=True, text=True, timeout=120, env=environment(folder), check=True)
    told = json.loads(done.stdout)
    assert told["runtime"] == "native"
    assert NORTH in told["output"]
    assert told["receipt"]["outcome"] == told["bundle"]["outcome"] == "valid"
    assert [party["found"] for party in told["parties"]] == [0] * 7
    assert sum(party["was_given_key"] for party in told["parties"]) == 3
    assert all(party["searched"] for party in told["parties"])


@pytest.mark.drawn
def test_the_market_demo_plays_every_scene_and_the_money_adds_up(folder: Path) -> None:
    done = subprocess.run([*DEMO, "market", "--json"], capture_output=True, text=True, env=environment(folder))
    assert (done.returncode, done.stderr) == (0, "")
    told = json.loads(done.stdout)
    here, away = (typed for typed in told["commands"] if typed["command"].endswith("1e8"))
    assert "here, free" in here["output"]
    assert "3 of 3 agree" in away["output"]
    assert all("market\n" in typed["output"] for typed in (here, away))
    assert told["channel_paid_micro"] == 110 * told["jobs_without_ledger"] > 110
    assert "a jury of 3 refuted your result" in told["commands"][-1]["output"]
    assert told["held_micro"] + told["burnt_micro"] == told["genesis_micro"] > told["held_micro"]
    assert is_clean(folder)


INTERRUPTIONS = [
    pytest.param(words, number, id=f"{words}-{name}")
    for words in ("starting", "quorate run", "sealed ", "done ")
    for name, number in (("ctrl-c", signal.SIGINT), ("terminate", signal.SIGTERM))
]
DRAWN_INTERRUPTIONS = [INTERRUPTIONS[FRESH % 2], INTERRUPTIONS[2 + (FRESH + 1) % 6]]


@pytest.mark.parametrize(("words", "number"), INTERRUPTIONS if LARGE else DRAWN_INTERRUPTIONS)
def test_an_interrupted_demo_leaves_nothing(folder: Path, words: str, number: signal.Signals) -> None:
    with subprocess.Popen(
        DEMO, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True, env=environment(folder)
    ) as process:
        assert process.stdout is not None
        next(line for line in process.stdout if words in line and not line[:1].isdigit())
        process.send_signal(number)
        _, err = process.communicate(timeout=60)
    assert process.returncode == -signal.SIGINT
    assert err == "quorate: interrupted; the network was stopped and its directory was removed\n"
    assert is_clean(folder)


def test_a_demo_that_fails_says_why_and_leaves_nothing(folder: Path) -> None:
    """A provider is killed while the network starts: there is no network to show."""
    with subprocess.Popen(
        DEMO, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True, env=environment(folder)
    ) as process:
        os.kill(until(lambda: first_pid(folder), 30), signal.SIGKILL)
        _, err = process.communicate(timeout=90)
    assert process.returncode != 0
    assert err.startswith("quorate: error: ")
    assert err.count("\n") == 1
    assert is_clean(folder)


def test_a_missing_runtime_is_added_first_and_a_failed_download_is_one_line(folder: Path, tmp_path: Path) -> None:
    offline = {"QUORATE_RUNTIMES": str(tmp_path), "PIP_NO_INDEX": "1", "PIP_FIND_LINKS": str(tmp_path)}
    done = subprocess.run(DEMO, capture_output=True, text=True, timeout=120, env=environment(folder) | offline)
    assert "$ quorate runtime add python-small" in done.stdout
    assert (bool(done.returncode), done.stderr.count("\n"), "--from" in done.stderr) == (True, 1, True)
    assert is_clean(folder)


def test_the_flood_demo_does_not_replace_a_case(folder: Path, tmp_path: Path) -> None:
    (tmp_path / "case.zip").write_bytes(b"a real case")
    done = subprocess.run([*DEMO, "flood"], capture_output=True, text=True, env=environment(folder), cwd=tmp_path)
    assert (done.stdout, "--out case.zip to replace it" in done.stderr) == ("", True)
    assert (tmp_path / "case.zip").read_bytes() == b"a real case"


def test_the_flood_demo_pays_once_and_leaves_a_case_that_verifies(folder: Path, tmp_path: Path) -> None:
    command = [*DEMO, "flood", "--json"]
    done = subprocess.run(command, capture_output=True, text=True, env=environment(folder), cwd=tmp_path)
    assert (done.returncode, done.stderr) == (0, ""), done.stdout
    told = json.loads(done.stdout)
    story = next(typed["output"] for typed in told["commands"] if "--watch" in typed["command"])
    assert 'policy  4 of 6 providers        2 left out: "restricted data stays in TG"' in story
    assert "pay     2 of 3 witnesses agree  0.412 credits to farmers-fund, once" in story
    assert sum(line.startswith("approved ") for lines in told["witnesses"].values() for line in lines) == 2
    assert told["paid_micro"] == 412_000
    assert is_clean(folder)
    checked = subprocess.run([sys.executable, "-m", *told["verify"].split()], capture_output=True, cwd=tmp_path)
    assert checked.returncode == 0
    assert b"valid: rain -> flood -> loss -> payment; 4 receipts; nothing missing" in checked.stdout
