"""A stored batch keeps its settings, its jobs and its neighbours when it is continued."""

from __future__ import annotations

import asyncio
import contextlib
import os
from pathlib import Path
from types import SimpleNamespace

import msgspec
import pytest
from tests.support.fakes.rival_indexes import NAME, SCRIPT, rival_indexes
from tests.support.programs.images import entry, layer
from tests.support.programs.native import native_visible

from quorate import errors
from quorate.cli.jobs import batch_commands, batch_feeder, cancellation, logs
from quorate.cli.jobs.each_run import draft_each
from quorate.cli.options.job_options import JobOptions
from quorate.client.batches import batch_process
from quorate.client.batches.records import (
    DATABASE,
    ENVIRONMENT_FILE,
    Batch,
    BatchOrder,
    BatchRun,
    find_batch,
    open_batch,
)
from quorate.client.batches.starting import claim_batch, start_batch
from quorate.client.batches.terms import REDRAWS_MAX
from quorate.client.drafting.defaults import QUORUM
from quorate.client.each.file_drafts import digest_settings, find_files
from quorate.client.each.file_results import open_results
from quorate.client.results.array_elements import Element
from quorate.execute.containers.packing import oci_archive
from quorate.model.runs.workspace import RunInput
from quorate.model.serialization.codec import decode

ORDER = BatchOrder(
    name="fit",
    directory=".",
    words=("show.wat",),
    options={},
    pattern="*.txt",
    out=None,
    results="elements",
    proof=QUORUM,
    operators=(),
    operators_min=0,
    has_budget=False,
    most_micro=0,
    run_most_micro=100,
    digest="4f1c09aa01",
)
RUN = BatchRun(0, "a.txt", "old")


@pytest.fixture
def batch(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Batch:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("QUORATE_HOME", str(tmp_path / "home"))
    return open_batch("4f1c09aa")


@pytest.fixture
def feeders(monkeypatch: pytest.MonkeyPatch) -> list[dict[str, str]]:
    """The environment of each feeder that would have been started."""
    started: list[dict[str, str]] = []
    fake = SimpleNamespace(DEVNULL=None, Popen=lambda command, env, **_: started.append(env))
    monkeypatch.setattr(batch_process, "subprocess", fake)
    return started


def start(batch: Batch, runs: list[BatchRun], *variables: str) -> None:
    with claim_batch(batch, ORDER.digest) as lock:
        start_batch(batch, lock, ORDER, runs, variables)


def test_a_resumed_feeder_has_the_first_environment_and_no_other_secret_is_stored(batch, feeders, monkeypatch):
    monkeypatch.delenv("CONDA_PREFIX", raising=False)
    for name, value in {"TZ": "Asia/Tokyo", "MODE": "fast", "PASSWORD": "hidden"}.items():
        monkeypatch.setenv(name, value)
    start(batch, [RUN], "MODE")
    stored = batch.folder / ENVIRONMENT_FILE
    assert ("hidden" in stored.read_text(), stored.stat().st_mode & 0o077) == (False, 0)
    for name in ("TZ", "MODE", "CONDA_PREFIX"):
        monkeypatch.setenv(name, "other")
    assert batch_process.resume(batch)
    assert [feeders[1].get(name) for name in ("TZ", "MODE", "CONDA_PREFIX")] == ["Asia/Tokyo", "fast", None]
    batch.update_activity(state="ended")
    assert not stored.exists()


def test_one_run_has_room_for_its_redraws_and_an_id_has_one_batch(batch, feeders):
    start(batch, [RUN])
    assert batch.read_order().most_micro == (1 + REDRAWS_MAX) * ORDER.run_most_micro
    with pytest.raises(errors.WorldError, match="already has the id"), claim_batch(batch, "4f1c09aa02"):
        pass


def test_the_job_of_an_edited_file_is_cancelled_and_its_price_counts(batch, feeders, monkeypatch):
    kept = BatchRun(1, "b.txt", "same", "running", key="bb")
    start(batch, [RUN._replace(state="running", key="aa"), kept])
    node = SimpleNamespace(
        cancel=lambda job: SimpleNamespace(job=job),
        wait_all=lambda jobs: [SimpleNamespace(job=job, paid_micro=7, has_result=False) for job in jobs],
    )
    monkeypatch.setattr(batch_process, "connect", lambda home: contextlib.nullcontext(node))
    monkeypatch.setattr(Batch, "find_job", lambda batch, key: key)
    start(batch, [RUN._replace(digest="new"), kept])
    assert (batch.read_payments(), batch.list_runs()[1]) == ({"aa": 7}, kept)
    assert batch.read_order().most_micro == 7 + (2 + REDRAWS_MAX) * ORDER.run_most_micro


def test_a_damaged_batch_is_skipped_unless_it_is_named(batch, feeders, capsys):
    start(batch, [RUN])
    (open_batch("00000000").folder / DATABASE).write_bytes(b"torn" * 100)
    assert [progress.batch for progress in batch_commands.list_recent()] == [batch.id]
    assert "00000000 cannot be used" in " ".join(capsys.readouterr().err.split())
    with pytest.raises(errors.WorldError, match="cannot be used"):
        find_batch("00000000")


def test_logs_says_that_an_id_names_a_batch(batch, feeders, monkeypatch):
    async def status(job):
        raise errors.UnknownJob("there is no such job")

    monkeypatch.setattr(logs, "with_sender", lambda job, work: asyncio.run(work(SimpleNamespace(status=status))))
    start(batch, [RUN])
    with pytest.raises(errors.UnknownJob, match=f"{batch.id} is a batch.*quorate list {batch.id}"):
        logs.logs(batch.id)
    with pytest.raises(errors.UnknownJob, match="no such job"):
        logs.logs("00000000")


def test_a_cancel_while_the_node_is_down_stops_the_feeder_and_can_be_repeated(batch, feeders, monkeypatch):
    start(batch, [RUN._replace(state="running", key="aa")])
    monkeypatch.setattr(Batch, "find_job", lambda batch, key: key)
    with pytest.raises(errors.NoNetwork, match="cancel it again"):
        cancellation.cancel_one(batch.id, None, is_json=False)
    assert not batch_process.resume(batch)
    progress = batch.read_progress()
    assert (progress.state, len(feeders)) == ("stopped", 1)
    assert f"run quorate cancel {batch.id} again" in str(progress.error.rebuild())

    node = SimpleNamespace(
        cancel=lambda job: SimpleNamespace(job=job),
        wait_all=lambda jobs: [SimpleNamespace(job=job, paid_micro=7, has_result=False) for job in jobs],
    )
    monkeypatch.setattr(batch_process, "connect", lambda home: contextlib.nullcontext(node))
    assert cancellation.cancel_one(batch.id, None, is_json=False) == 0
    assert (batch.read_progress().state, batch.read_payments()) == ("cancelled", {"aa": 7})


def store(batch: Batch, program: str, **options: object) -> BatchOrder:
    for name in "abc":
        Path(f"{name}.txt").write_text(name)
    results = Path("elements")
    drafts = draft_each(find_files("*.txt", results), [program], JobOptions(**options), results, here=False)
    settings = digest_settings(drafts.template)
    order = msgspec.structs.replace(ORDER, directory=os.getcwd(), words=(program,), options=options, settings=settings)
    batch.begin(order, [BatchRun(place, file.name, drafts.names[place]) for place, file in enumerate(drafts.runs)])
    return order


@pytest.mark.parametrize(
    ("stored", "entrypoint", "command"),
    [({}, "", "sh"), ({}, None, "tool"), ({"use_entrypoint": True}, None, "tool")],
    ids=["skipped", "guessed", "asked for"],
)
def test_a_batch_of_an_earlier_release_keeps_its_entry_point(batch, stored, entrypoint, command):
    start = {"Entrypoint": ["tool"], "Env": ["PATH=/opt"]}
    Path("tool.tar").write_bytes(oci_archive([layer(entry("opt/tool"), entry("opt/sh"))], {"config": start}))
    order = store(batch, "sh", container="tool.tar", entrypoint=entrypoint)
    Path("a.txt").unlink()
    drafts = batch_feeder._redraft(batch, msgspec.structs.replace(order, options={"container": "tool.tar", **stored}))
    assert decode(drafts.draft([2]).input, RunInput).workspace.name == command


def test_a_result_is_recorded_in_a_directory_whose_name_is_not_utf8(batch, monkeypatch):
    os.mkdir(b"caf\xe9")
    monkeypatch.chdir(os.fsdecode(b"caf\xe9"))
    Path("a.txt").write_text("a")
    runs = find_files("*.txt", Path("elements"))
    drafts = SimpleNamespace(runs=runs, names=["a"], code="c", settings="", packages={}, skips_missing=False)
    drafts.template = SimpleNamespace(input_media="", origin=None, is_here=False)
    with open_results(drafts, None) as results:
        results.save(0, Element(0, "success", 0, b"7"), None, "", 0)
    with open_results(drafts, None) as results:
        assert results.list_missing(is_forced=False) == []


def test_a_changed_file_stops_only_its_own_run_from_being_drafted(batch):
    Path("show.wat").write_text(
        '(module (import "wasi_snapshot_preview1" "proc_exit" (func (param i32)))'
        ' (memory (export "memory") 1) (func (export "_start")))'
    )
    order = store(batch, "show.wat")
    Path("a.txt").unlink()
    Path("b.txt").write_text("edited")
    drafts = batch_feeder._redraft(batch, order)
    assert drafts.draft([2]).name.endswith("c.txt")
    for place, name in enumerate(("a.txt", "b.txt")):
        with pytest.raises(errors.UnreadableFile, match=name):
            drafts.draft([place])


@pytest.fixture
def runtimes():
    with native_visible("python-small"):
        yield


@pytest.mark.slow
@pytest.mark.usefixtures("runtimes")
@pytest.mark.parametrize("runtime", ["python-small", "native"])
@pytest.mark.parametrize(("name", "value"), [("TZ", "Asia/Tokyo"), ("MODE", "slow")])
def test_other_settings_draft_no_run(batch, monkeypatch, runtime, name, value):
    Path("now.py").write_text("import datetime\nprint(datetime.datetime.fromtimestamp(0))\n")
    monkeypatch.setenv("TZ", "Europe/Oslo")
    monkeypatch.setenv("MODE", "fast")
    order = store(batch, "now.py", runtime=runtime, env=("MODE",))
    Path("elements/a").mkdir(parents=True)
    assert batch_feeder._redraft(batch, order).draft([0]).elements == 1
    monkeypatch.setenv(name, value)
    with pytest.raises(errors.UnreadableFile, match="has changed since the batch began"):
        batch_feeder._redraft(batch, order).draft([0])


@pytest.mark.slow
@pytest.mark.usefixtures("runtimes")
def test_a_batch_whose_package_was_once_public_goes_on_and_seals_it(batch, monkeypatch):
    def list_sent(order):
        given = decode(batch_feeder._redraft(batch, order).draft([0]).input, RunInput)
        return [file.path for file in given.workspace.files if file.path.endswith("acme_rates.py")]

    Path("rates.py").write_text(SCRIPT)
    with rival_indexes() as (private, _):
        monkeypatch.setenv("PIP_INDEX_URL", private.url)
        monkeypatch.setenv("QUORATE_PUBLIC_PACKAGES", private.url)  # 0.8.0 assumed this of the default index
        order = store(batch, "rates.py", package=(NAME,))
        assert list_sent(order) == []
        monkeypatch.delenv("QUORATE_PUBLIC_PACKAGES")
        assert [len(list_sent(order)) for _ in range(2)] == [1, 1]
        Path("rates.py").write_text(f"{SCRIPT}\nprint(1)")
        with pytest.raises(errors.UnreadableFile, match="has changed since the batch began"):
            list_sent(order)


@pytest.mark.slow
@pytest.mark.usefixtures("runtimes")
def test_a_result_from_another_time_zone_is_not_taken_as_done(batch, monkeypatch):
    def list_missing(zone):
        monkeypatch.setenv("TZ", zone)
        with open_results(batch_feeder._redraft(batch, order), None) as results:
            missing = results.list_missing(is_forced=False)
            results.save(0, Element(0, "success", 0, b"01:00"), None, "", 0)
        return missing

    Path("now.py").write_text("import datetime\nprint(datetime.datetime.fromtimestamp(0))\n")
    order = store(batch, "now.py", runtime="python-small")
    assert [0 in list_missing(zone) for zone in ("Europe/Oslo", "Europe/Oslo", "Asia/Tokyo")] == [True, False, True]


@pytest.mark.slow
@pytest.mark.parametrize("is_old", [True, False])
def test_only_a_batch_of_an_earlier_release_skips_more_than_files(batch: Batch, is_old: bool) -> None:
    Path("fit.py").write_text("print(1)")
    with native_visible():
        order = msgspec.structs.replace(store(batch, "fit.py", skip_missing=True), is_of_earlier_release=is_old)
        origin = batch_feeder._redraft(batch, order).template.origin
    assert ("no-network" in origin.list_allowed()) == is_old
