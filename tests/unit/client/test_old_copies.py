"""A confirmation of release 0.8.0 keeps the runs whose copies agree, and never the result of a single copy."""

from __future__ import annotations

import contextlib
from types import SimpleNamespace

import msgspec
import pytest
from tests.unit.client.test_batch_restarts import ORDER

from quorate.client.batches import old_copies
from quorate.client.batches.map_store import define_stored_draft, read_stored_fields
from quorate.client.batches.old_copies import Claim, CopiedRun, Standing, Stop, decide
from quorate.client.batches.records import BatchRun, Copies, CopyTerms, open_batch
from quorate.client.drafting.defaults import TRUST
from quorate.crypto.digests import digest
from quorate.verify.methods import uses_check

PAIR = Standing(Copies(2))
TABLES = """
CREATE TABLE confirm_standing (id INTEGER PRIMARY KEY, json BLOB NOT NULL);
CREATE TABLE confirm_runs (name TEXT PRIMARY KEY, json BLOB NOT NULL, most_micro INTEGER, used_job TEXT NOT NULL);
CREATE TABLE open_copies (key TEXT PRIMARY KEY, name TEXT NOT NULL, operator TEXT NOT NULL, job TEXT NOT NULL);
"""


def copied(asked: str = "", final: str | None = None, **outcomes: str) -> CopiedRun:
    claims = [Claim(operator, f"job-{operator}", outcome) for operator, outcome in outcomes.items()]
    return CopiedRun(claims, dict.fromkeys(asked), final)


@pytest.mark.parametrize(
    ("standing", "run", "job"),
    [
        (PAIR, copied(a="x", b="x"), "job-a"),
        (PAIR, copied(a="x"), None),
        (PAIR, copied(a="x", b="y"), None),
        (PAIR, copied(a="x", b="x", asked="c"), None),
        (Standing(Copies(3)), copied(a="x", b="x"), None),
        (Standing(Copies(2), outvoted={"a": "other"}), copied(a="x", b="x"), None),
        (Standing(Copies(2), outvoted={"a": "run"}), copied(a="lie", b="x", c="x"), "job-b"),
        (Standing(Copies(2), stop=Stop("outvoted")), copied(a="x", b="x"), None),
        (Standing(Copies(2), stop=Stop("split")), copied(a="lie", b="x", c="x", final="x"), "job-b"),
    ],
)
def test_only_enough_equal_copies_decide_a_run(standing: Standing, run: CopiedRun, job: str | None) -> None:
    assert [claim.job for claim in decide(standing, {"run": run}).values()] == ([job] if job else [])


def test_nothing_stands_on_the_word_of_a_party_to_an_open_dispute() -> None:
    runs = {"lucky": copied(a="lie", b="lie"), "open": copied(a="lie", c="x"), "other": copied(d="x", e="x")}
    assert list(decide(PAIR, runs)) == ["other"]


def test_the_stored_draft_of_a_copy_becomes_a_check() -> None:
    stored = msgspec.convert(
        {"proof": msgspec.to_builtins(TRUST), "copies": 3, "budget_micro": 5}, define_stored_draft()
    )
    fields = read_stored_fields(stored)
    assert (fields["proof"].method, fields["proof"].replicas, fields["budget_micro"]) == ("confirm", 3, 15)


def test_running_copies_finish_and_only_undecided_runs_lose_their_jobs(tmp_path, monkeypatch) -> None:
    monkeypatch.setenv("QUORATE_HOME", str(tmp_path))
    batch = open_batch("4f1c09aa")
    outcome = digest("confirmed result", b"result", b"log").hex()
    runs = {"saved": copied(a="x", b="x"), "doubted": copied(c="x", d="x"), "running": copied(e=outcome, asked="f")}
    rows = [
        BatchRun(0, "0", "saved", "done", job="job-b"),
        BatchRun(1, "1", "doubted", "done", job="job-c"),
        BatchRun(2, "2", "running", "running"),
    ]
    batch.begin(msgspec.structs.replace(ORDER, proof=TRUST, confirm=CopyTerms(Copies(2))), rows)
    with batch.transaction() as database:
        database.executescript(TABLES)
        standing = msgspec.json.encode(Standing(Copies(2), outvoted={"c": ""}))
        database.execute("INSERT INTO confirm_standing VALUES (0, ?)", (standing,))
        stored = [(row.digest, msgspec.json.encode(runs[row.digest]), row.job) for row in rows]
        database.executemany("INSERT INTO confirm_runs VALUES (?, ?, 0, ?)", stored)
        database.execute("INSERT INTO open_copies VALUES ('key', 'running', 'f', 'job-f')")
    view = SimpleNamespace(job="job-f", settled=False, paid_micro=7, has_result=True, votes_on_files=False)
    compute = SimpleNamespace(
        status=lambda job: view,
        result=lambda job: SimpleNamespace(canonical=lambda: b"result"),
        element_logs=lambda job: [b"log"],
    )
    monkeypatch.setattr(old_copies, "connect", lambda home: contextlib.nullcontext(compute))

    def list_jobs() -> list[tuple[str, str]]:
        return [(run.state, batch.find_job(run.key) if run.key else "") for run in batch.list_runs()]

    assert not old_copies.convert(batch)
    assert list_jobs() == [("done", "job-b"), ("waiting", ""), ("waiting", "")]
    view.settled = True
    assert old_copies.convert(batch)
    assert list_jobs() == [("done", "job-b"), ("waiting", ""), ("waiting", "job-e")]
    assert (batch.read_payments(), old_copies.has_copies(batch)) == ({"job-f": 7}, False)
    assert uses_check(batch.read_order().proof)
