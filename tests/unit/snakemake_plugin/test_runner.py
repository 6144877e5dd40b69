"""Which jobs the plugin repeats, and how it keeps to the budget, with a client whose jobs end as the test says."""

from __future__ import annotations

from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from types import SimpleNamespace

import pytest

pytest.importorskip("snakemake", reason="the plugin needs the extra [snakemake]")

import msgspec
from tests.unit.client.test_old_copies import PAIR, TABLES, copied

from quorate import errors
from quorate.client.batches.records import Batch
from quorate.client.drafting.defaults import QUORUM
from quorate.model.protocols import NEWEST, require_upgraded
from snakemake_executor_plugin_quorate import ExecutorSettings, executor, results, runner
from snakemake_executor_plugin_quorate.metadata import read_metadata
from snakemake_executor_plugin_quorate.steps import Step

pytestmark = pytest.mark.slow

ESCROW_MICRO = 4_000_000
PRICE_MICRO = 3_000_000


class ScriptedRunner(runner.Runner):
    """It is its own client. Each job ends with the next of the `endings`, or else with a result."""

    def __init__(self, *endings: str, budget: float = 100, shortages: int = 0) -> None:
        super().__init__(self, ExecutorSettings(budget=budget), lambda note: None)
        self.endings = list(endings)
        self.shortages = shortages
        self.keys: list[str] = []

    def quote(self, step: Step, budget_micro: int | None = None) -> tuple:
        if self.shortages:
            self.shortages -= 1
            raise errors.CohortTooLarge("too few providers")
        return SimpleNamespace(hold="usual", proof=QUORUM), SimpleNamespace(escrow_micro=ESCROW_MICRO)

    def submit(self, draft: object, key: str) -> str:
        self.keys.append(key)
        return key

    def wait_settled(self, job: str, timeout_s: float) -> SimpleNamespace:
        self.stopping.wait(0.02)
        ending = self.endings.pop(0) if self.endings else ""
        is_split = ending == "split"
        error = "JobRejected" if is_split else ending
        vote = {"proof": "quorum", "round": 1, "outvoted": (), "has_split_vote": is_split, "detail": "", "state": ""}
        return SimpleNamespace(has_result=not error, error=error, paid_micro=PRICE_MICRO, **vote)


@pytest.fixture(autouse=True)
def quick_polls(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(runner, "POLL_S", 0.001)
    monkeypatch.setattr(runner, "SHORTAGE_POLL_S", 0.001)


def make_step(output: str = "out") -> Step:
    return Step("rule", "tools.tar", "bash", 1, None, None, None, True, {}, [output], [])


@pytest.mark.parametrize(
    ("endings", "jobs", "has_result"),
    [
        (["TransferTimeout", "JobRejected"], 3, True),
        (["VerifyTimeout"] * 9, 4, False),
        (["split"], 1, False),
        (["RunTimeout"], 1, False),
        (["JobCancelled"], 1, False),
    ],
)
def test_only_a_job_that_lost_its_providers_is_replaced(endings: list[str], jobs: int, has_result: bool) -> None:
    scripted = ScriptedRunner(*endings)
    assert scripted.run(make_step()).has_result == has_result
    assert len(set(scripted.keys)) == jobs


def test_a_step_waits_for_providers_but_not_for_ever(monkeypatch: pytest.MonkeyPatch) -> None:
    assert ScriptedRunner(shortages=3).run(make_step()).has_result
    monkeypatch.setattr(runner, "SHORTAGE_S_MAX", 0)
    with pytest.raises(errors.CohortTooLarge):
        ScriptedRunner(shortages=3).run(make_step("other"))


def test_a_step_waits_for_the_upgrade_without_a_limit_and_says_so(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(runner, "SHORTAGE_S_MAX", 0)
    protocols = iter([NEWEST - 1, NEWEST - 1, NEWEST])
    said: list[str] = []
    scripted = ScriptedRunner()
    scripted._say = said.append
    submit = scripted.submit
    scripted.submit = lambda draft, key: require_upgraded(next(protocols)) or submit(draft, key)
    assert scripted.run(make_step()).has_result
    assert (len(scripted.keys), scripted.paid_micro) == (1, PRICE_MICRO)
    assert "quorate network upgrade" in said[0]


def test_concurrent_steps_share_one_budget() -> None:
    scripted = ScriptedRunner(budget=10)
    with ThreadPoolExecutor(5) as pool:
        futures = [pool.submit(scripted.run, make_step(str(number))) for number in range(5)]
    assert sum(isinstance(future.exception(), errors.UnaffordableJob) for future in futures) == 2
    assert scripted.paid_micro == 3 * PRICE_MICRO


@pytest.mark.parametrize("is_split", [True, False])
def test_only_a_split_vote_gets_the_advice_for_one(is_split: bool) -> None:
    def wait(job: str) -> None:
        raise errors.JobRejected("in any words; fix: pass --vote-on")

    with pytest.raises(errors.JobRejected) as raised:
        results.fetch_result(SimpleNamespace(wait=wait), SimpleNamespace(job="1", has_split_vote=is_split))
    shown = [option in str(raised.value) for option in ("--quorate-unchecked", "--set-resources", "--vote-on")]
    assert shown == [is_split, is_split, not is_split]


def test_a_note_is_printed_once() -> None:
    printed: list[str] = []
    plugin = SimpleNamespace(_said=set(), logger=SimpleNamespace(warning=printed.append))
    for note in ("other", "other"):
        executor.Executor._say(plugin, note)
    assert printed == ["quorate: other"]


@pytest.mark.parametrize(("program", "is_continued"), [("02", True), ("03", False)])
def test_a_job_is_continued_with_any_variant_of_its_image(program: str, is_continued: bool) -> None:
    scripted = ScriptedRunner()
    notes: list[str] = []
    scripted._say = notes.append
    variants = [SimpleNamespace(program=SimpleNamespace(digest=digest)) for digest in (b"\1", b"\2")]
    scripted._build_draft = lambda step: SimpleNamespace(program=variants[0].program, variants=variants)
    view = SimpleNamespace(job="earlier", program=program, has_result=True, ended=True, price_max_micro=1)
    scripted.status = lambda job: view
    step = make_step()
    scripted.jobs.put(step.name, {"digest": step.compute_digest(), "key": "key", "job": view.job})
    scripted.run(step)
    assert (scripted.keys == []) == is_continued
    assert ["is replaced" in note for note in notes] == [not is_continued]


def test_only_a_step_whose_copies_agreed_under_an_earlier_release_keeps_a_job(tmp_path: Path, monkeypatch) -> None:
    monkeypatch.setenv("QUORATE_HOME", str(tmp_path))
    runs = {"agreed": copied(a="x", b="x"), "alone": copied(c="x", asked="d")}
    for key in runs:
        runner.Records("jobs").put(key, {"digest": "", "key": key, "job": ""})
    runner.OLD_COPIES.mkdir()
    with Batch(runner.OLD_COPIES).transaction() as database:
        database.executescript(TABLES)
        database.execute("INSERT INTO confirm_standing VALUES (0, ?)", (msgspec.json.encode(PAIR),))
        rows = [(key, msgspec.json.encode(run)) for key, run in runs.items()]
        database.executemany("INSERT INTO confirm_runs VALUES (?, ?, 0, '')", rows)
    jobs = ScriptedRunner().jobs.copy()
    assert {name: record["job"] for name, record in jobs.items()} == {"agreed": "job-a", "alone": ""}
    assert not runner.OLD_COPIES.exists()


def test_a_new_date_of_a_directory_does_not_make_a_resumed_step_pay_again() -> None:
    Path("data").mkdir()
    step = make_step()
    step.metadata = [read_metadata("data", "data", "data")]
    digest = step.compute_digest()
    step.metadata = [step.metadata[0]._replace(modified_s=1)]
    assert step.compute_digest() == digest
