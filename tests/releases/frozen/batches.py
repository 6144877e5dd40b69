"""Continues the batches, the detached map and the chain that `makers/batches.py` has left unfinished."""

from __future__ import annotations

import contextlib
import csv
import json
import os
import sqlite3
import subprocess
import sys
from functools import partial
from typing import Any

from tests.releases.frozen.homes import Commands
from tests.support.networks.network import until

HOME = "cleo"
COUNT = 12
SEGMENTS = 5
END_WAIT_S = 600


def relocate_batches(commands: Commands) -> None:
    """The order of a batch names its working directory and that of its results."""
    query = "UPDATE facts SET json = CAST(replace(json, '/tmp/specimen-local', ?) AS BLOB)"
    for path in (commands.folder / HOME).rglob("batch.sqlite"):
        with contextlib.closing(sqlite3.connect(path)) as database, database:
            database.execute(query, (str(commands.folder),))


def require_batches_wait(commands: Commands, said: dict[str, Any]) -> None:
    """Before the upgrade, each unfinished batch says what it waits for."""
    relocate_batches(commands)
    assert {one["batch"] for one in commands.ask(HOME, "list")["batches"]} == set(said["ids"].values())

    def is_waiting(batch: str) -> bool:
        progress = commands.ask(HOME, f"status {batch}")
        assert progress["state"] == "running", progress
        return "quorate network upgrade" in progress["waits_for"]

    for kind, batch in said["ids"].items():
        if kind != "finished":
            until(partial(is_waiting, batch), END_WAIT_S, 1)


def await_batches(commands: Commands, said: dict[str, Any]) -> None:
    for batch in said["ids"].values():
        until(lambda batch=batch: commands.ask(HOME, f"status {batch}")["state"] != "running", END_WAIT_S, 1)


def require_batches_go_on(commands: Commands, said: dict[str, Any]) -> None:
    ids, files = said["ids"], commands.folder / "files"
    for batch in ids.values():
        progress = commands.ask(HOME, f"status {batch}")
        errors = [run["error"] for run in commands.ask(HOME, f"list {batch}")["runs"] if run["error"]]
        assert (progress["state"], progress["done"], errors) == ("ended", progress["runs"], []), progress
    for kind in sorted(ids.keys() & {"confirmed", "each", "map", "rows"}):
        jobs = {run["file"]: run["job"] for run in commands.ask(HOME, f"list {ids[kind]}")["runs"]}
        assert said["jobs"][kind].items() <= jobs.items(), "a run was paid for twice"
    if "remark" in said:  # since release 0.7.1
        assert any(said["remark"] in note for note in commands.ask(HOME, f"status {ids['each']}")["notes"])

    for number in range(COUNT):
        assert f"words/{number}.txt" in (files / f"echoed/elements/{number}/printed-output.txt").read_text()

    if "rows" in ids:  # since release 0.8.0
        require_sweeps_done(commands, ids)

    environment = os.environ | {"QUORATE_HOME": str(commands.folder / HOME)}
    command = [sys.executable, "cubes.py", ids["map"]]
    values = json.loads(subprocess.check_output(command, cwd=files, env=environment, timeout=END_WAIT_S))
    assert values == [number**3 for number in range(COUNT)]

    commands.ask(HOME, f"result {ids['chain']} --out counted")
    assert (files / "counted/step.txt").read_text() == str(SEGMENTS)
    commands.ask(HOME, f"receipt {ids['chain']} --out chain.json")
    report = commands.ask(HOME, "verify chain.json")
    assert (report["outcome"], len(report["jobs"])) == ("valid", SEGMENTS)
    assert set(said["jobs"]["chain"].values()) <= set(report["jobs"]), "a segment was paid for twice"


def require_sweeps_done(commands: Commands, ids: dict[str, str]) -> None:
    files = commands.folder / "files"
    rows = list(csv.DictReader((files / "tabled/elements.csv").read_text(encoding="utf-8-sig").splitlines()))
    assert [row["word"] for row in rows] == [f"row {number}" for number in range(COUNT)]
    for row in rows:
        assert f"{row['word']}\0" in (files / "tabled" / row["directory"] / "printed-output.txt").read_text()
    for seed in range(1, COUNT + 1):
        assert f"seed{seed}\0" in (files / f"seeded/elements/{seed}/printed-output.txt").read_text()
    for run in commands.ask(HOME, f"list {ids['confirmed']}")["runs"]:
        view = commands.ask(HOME, f"status {run['job']}")
        assert view["proof"] == "confirm" or view["name"].endswith("(copy)"), "a new job was not checked"
