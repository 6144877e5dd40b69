"""The arithmetic of the benchmarks, and their peers. Nothing here asserts on time."""

from __future__ import annotations

import importlib
import json
import re
import sqlite3
import subprocess
import sys
from pathlib import Path

import pytest
from tests.support.machines.hosts import lacking
from tests.support.repository import ROOT

BENCH = ROOT / "bench"
SCRIPTS = sorted(path.stem for path in BENCH.glob("*.py") if not path.stem.startswith("_"))


@pytest.fixture
def load(monkeypatch: pytest.MonkeyPatch):
    """Imports a module of `bench/`, as a script there would."""
    monkeypatch.syspath_prepend(str(BENCH))
    return importlib.import_module


def test_the_scripts_of_the_readme_are_here() -> None:
    assert sorted(re.findall(r"^\| `(\w+)\.py` \|", (BENCH / "README.md").read_text(), re.MULTILINE)) == SCRIPTS


@pytest.mark.slow
@pytest.mark.parametrize("name", SCRIPTS)
def test_every_script_finds_what_it_imports(load, name: str) -> None:
    try:
        assert callable(load(name).main)
    except ModuleNotFoundError as fault:
        if fault.name not in {"numpy", "onnx", "playwright", "rattler"}:
            raise
        pytest.skip(f"{fault.name} is not installed: sh scripts/setup guests")


def run_tiny(name: str) -> list[dict]:
    done = subprocess.run([sys.executable, BENCH / f"{name}.py", "--tiny"], capture_output=True, text=True)
    assert done.returncode == 0, done.stderr
    return json.loads(done.stdout.splitlines()[-1])["figures"]


@pytest.mark.slow
def test_the_kernel_is_measured_beside_wasmtime_with_an_equal_result() -> None:
    (figure,) = run_tiny("whole_path")
    assert (figure["peer"].split()[0], figure["at_most"]) == ("wasmtime", 1.1)


@pytest.mark.slow
@pytest.mark.timeout(900)
def test_a_split_model_is_measured_near_and_far_with_an_equal_result() -> None:
    pytest.importorskip("onnxruntime", reason="models need the extra [models]")
    if lacking():
        pytest.skip(lacking())
    near, far = run_tiny("models_split")
    assert "loopback" in near["name"]
    assert "20 ms" in far["name"]


def test_sides_alternate_and_warm_ups_do_not_count(load) -> None:
    samples = iter([900, 900, 20, 1, 2, 10, 60, 6])
    assert load("_measure").alternating(3, samples.__next__, samples.__next__) == [2, 20]


def test_each_native_figure_has_its_own_goal(load) -> None:
    pytest.importorskip("rattler")
    cpu = {"a.py": (1, 1), "b.py": (2, 2.2), "c.py": (1, 2), "small.py": (1, 9), "empty.py": (1, 7)}
    figures = load("native").figures(cpu, (2, 3.3), (4, 2))
    found = [(round(figure.ours / figure.theirs, 2), figure.at_most) for figure in figures]
    assert found == [(1.1, 1.15), (2, 1.2), (9, 1.1), (7, None), (1.5, 1.2), (0.5, 2)]


def test_peers_that_cannot_be_installed_are_said_so(load, tmp_path: Path) -> None:
    (tmp_path / "peers.txt").write_text(f"absent @ file://{tmp_path}/absent.whl\n")
    with pytest.raises(SystemExit, match=r"absent\.whl"):
        load("_peers").installed(tmp_path / "peers.txt", tmp_path / "peers")


def test_the_peers_lock_is_pinned_hashed_and_without_addresses(load) -> None:
    text = (BENCH / "peers.lock").read_text()
    assert "://" not in text
    assert not re.search(r"^\s*(-i|--index|--extra-index|--find-links|-f)\b", text, re.MULTILINE)
    entries = [line for line in text.replace("\\\n", " ").splitlines() if line and not line.startswith("#")]
    assert all(re.match(r"[\w.\-\[\]]+==\S+ .*--hash=sha256:[0-9a-f]{64}", entry) for entry in entries)
    locked = {re.split(r"[=\[]", entry)[0] for entry in entries}
    assert {re.split(r"[\[<>]", name)[0] for name in load("_peers").WANTED} <= locked


def test_processor_time_and_children_are_those_of_the_kernel(load) -> None:
    network = load("_network")
    program = """import os, subprocess, sys
while not os.times().user: pass
subprocess.run([sys.executable, "-c", "print(1, flush=True); input()"])"""
    with subprocess.Popen(
        [sys.executable, "-c", program], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
    ) as parent:
        assert parent.stdout is not None
        assert parent.stdout.readline() == "1\n"
        (child,) = network.descendants(parent.pid)
        assert child != parent.pid
        assert network.processor_s(parent.pid) > 0
        parent.communicate("\n")
    assert network.processor_s(parent.pid) == 0.0
    assert network.descendants(parent.pid) == []


def test_a_job_that_does_not_complete_ends_the_benchmark(load) -> None:
    class View:
        state, detail = "rejected", "no provider"

    class Client:
        def submit_many(self, drafts: list[object]) -> list[str]:
            return ["a"]

        def wait_all(self, jobs: list[str]) -> tuple[View, ...]:
            return (View(),)

    with pytest.raises(SystemExit, match="1 of 1 jobs ended otherwise: rejected: no provider"):
        load("_noop").drained_s(Client(), [object()])


def test_commits_are_those_of_the_store(load, tmp_path: Path) -> None:
    commits_of = load("_network").commits_of
    path = tmp_path / "store.db"
    assert commits_of(path) == 0
    store = sqlite3.connect(path, isolation_level=None)
    store.execute("PRAGMA journal_mode=WAL")
    store.execute("CREATE TABLE t (x)")
    before = commits_of(path)
    for number in range(7):
        store.execute("INSERT INTO t VALUES (?)", (number,))
    assert commits_of(path) - before == 7
    store.close()


def test_the_kernels_of_the_translation_are_what_they_are_called(load) -> None:
    contracts = load("contract_engines")
    answers = {name: contracts.measure(source, name, 20)[0] for name, (_, source, _) in contracts.PROGRAMS.items()}
    assert answers == {"loop": 6765, "sieve": 8, "fib": 6765}  # Fibonacci(20), and the primes below 20
