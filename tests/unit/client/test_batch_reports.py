"""A batch reports what its runs have lost, which results are not its own, and its price however it has stopped."""

from __future__ import annotations

import contextlib
import json
from pathlib import Path
from types import SimpleNamespace

import msgspec
import pytest
from tests.unit.client.test_batch_restarts import ORDER
from tests.unit.client.test_batch_runs import IDLE, PRICE_MICRO, FakeClient, feed

from quorate import errors
from quorate.cli.jobs import batch_commands, batch_feeder
from quorate.client.batches import batch_process
from quorate.client.batches.records import Batch, BatchRun, open_batch
from quorate.client.each.file_results import list_other_results
from quorate.client.keys.keyring import Keyring
from quorate.execute.sandbox.run import LEFT_OUT


@pytest.fixture
def batch(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Batch:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("QUORATE_HOME", str(tmp_path / "home"))
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    Path("idle.wat").write_text(IDLE)
    return open_batch("4f1c09aa")


@pytest.fixture
def client(monkeypatch: pytest.MonkeyPatch) -> FakeClient:
    """A client that also serves the commands, and whose jobs the keyring knows."""
    fake = FakeClient()
    monkeypatch.setattr(batch_process, "connect", lambda home: contextlib.nullcontext(fake))
    monkeypatch.setattr(Keyring, "job_under", lambda keyring, key: bytes.fromhex(fake.jobs.get(key, "")))
    return fake


def read_status(batch: Batch, capsys: pytest.CaptureFixture[str]) -> dict:
    batch_commands.show_status(batch, watch=False, is_json=True)
    return json.loads(capsys.readouterr().out)


def leave_two_jobs(batch: Batch, client: FakeClient) -> list[str]:
    """Store a batch with two running jobs, and a third that its feeder has announced but never sent."""
    draft = SimpleNamespace(demands=SimpleNamespace(shunned=()))
    jobs = [client.submit(draft, key) for key in "ab"]
    runs = [BatchRun(place, f"{key}.txt", key, "running", key, job=jobs[place]) for place, key in enumerate("ab")]
    batch.begin(ORDER, [*runs, BatchRun(2, "c.txt", "c", key="c")])
    return jobs


def test_a_remark_is_named_once_and_lasts_until_its_runs_are_repeated(batch, client, capsys):
    client.element_logs = lambda job: [LEFT_OUT % 1]
    feed(batch, client, runs=3)
    feed(batch, client, runs=3)  # a second `submit` has nothing to run
    for show in (batch_commands.show_result, lambda *args, **kw: batch_commands.show_status(*args, watch=False, **kw)):
        show(Batch(batch.folder), is_json=False)
        (note,) = (line for line in capsys.readouterr().err.splitlines() if "left out" in line)
        assert "for 0.txt, and similarly for 2 other runs: left out of the result" in note
    batch.record_key([0, 1], "", 0)
    client.element_logs = lambda job: [b""]
    (note,) = feed(batch, client, runs=3).notes
    assert note.startswith("for 2.txt: left out of the result")


def test_results_of_removed_inputs_and_of_unfinished_runs_are_named_and_kept(batch, client, capsys):
    feed(batch, client, runs=2)
    assert read_status(batch, capsys)["notes"] == []
    Path("elements/removed").mkdir()
    batch.record_key([1], "", 0)
    batch.update_activity(state="cancelled")
    (note,) = read_status(batch, capsys)["notes"]
    assert note.startswith("not from this run: elements/1, elements/removed;")
    assert sorted(path.name for path in Path("elements").iterdir()) == ["0", "1", "removed"]


def test_other_results_are_found_in_nested_directories(tmp_path):
    for path in ("north/may.csv/sum.txt", "north/june.csv/sum.txt", "south/may.csv/sum.txt"):
        (tmp_path / path).mkdir(parents=True)
    (note,) = list_other_results(tmp_path, ["north/may.csv", "south/may.csv"])
    assert note.startswith(f"not from this run: {tmp_path}/north/june.csv;")


def test_a_batch_that_lacks_a_file_collects_and_counts_its_other_jobs(batch, client):
    def read_logs(job: str) -> list[bytes]:
        if int(job, 16) == 0:
            raise errors.UnsentFiles("the script looked for table.csv")
        return [b""]

    status = client.status
    client.status = lambda job: type(view := status(job))(**vars(view), has_result=True)
    client.element_logs = read_logs
    progress = feed(batch, client, runs=30)
    jobs = len(client.jobs)
    assert 1 < jobs < 30
    assert (progress.state, progress.failed, progress.running, progress.done) == ("stopped", 1, 0, jobs - 1)
    assert (progress.paid_micro, progress.error.message) == (jobs * PRICE_MICRO, "the script looked for table.csv")


@pytest.mark.parametrize("fault", [errors.UnreadableFile("the program is gone"), ZeroDivisionError()])
def test_jobs_that_outlast_a_stop_are_added_to_the_price_when_they_end(batch, client, fault, monkeypatch, capsys):
    def fail(batch: Batch) -> None:
        raise fault

    first, second = leave_two_jobs(batch, client)
    client.poll([first], 0)
    monkeypatch.setattr(batch_feeder, "_feed", fail)
    batch_feeder._work(batch)
    assert (batch.read_progress().paid_micro, batch.read_progress().unsettled_jobs) == (PRICE_MICRO, 1)
    batch_commands.show_status(batch, watch=False, is_json=False)
    assert "this omits 1 job that may still be running" in capsys.readouterr().out
    client.poll([second], 0)
    status = read_status(batch, capsys)
    assert (status["paid_micro"], status["unsettled_jobs"], status["running"]) == (2 * PRICE_MICRO, 0, 0)
    assert [run.key for run in batch.list_runs()] == ["a", "b", ""]


def test_without_its_node_a_stopped_batch_says_that_its_price_is_incomplete(batch, client, monkeypatch, capsys):
    def refuse(home: Path) -> None:
        raise errors.WorldError("the node is down")

    leave_two_jobs(batch, client)
    batch.update_activity(state="stopped")
    monkeypatch.setattr(batch_process, "connect", refuse)
    assert read_status(batch, capsys)["unsettled_jobs"] == 3


def test_a_cancelled_batch_has_no_running_run(batch, client):
    jobs = leave_two_jobs(batch, client)
    view = msgspec.defstruct("View", ["job", "paid_micro", "has_result"])
    client.cancel = client.status
    client.wait_all = lambda names: [view(job, PRICE_MICRO, job == jobs[0]) for job in names]
    progress = batch_process.cancel_batch(batch)
    assert (progress.running, progress.paid_micro, progress.unsettled_jobs) == (0, 2 * PRICE_MICRO, 0)
