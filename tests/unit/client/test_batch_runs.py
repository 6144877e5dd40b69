"""The feeder keeps a batch within its quoted price, and records truly how it has ended."""

from __future__ import annotations

import itertools
from collections.abc import Sequence
from pathlib import Path
from types import SimpleNamespace

import msgspec
import pytest
from tests.unit.client.test_batch_restarts import ORDER

from quorate import errors
from quorate.api.error_codes import exit_code
from quorate.cli.jobs import batch_commands
from quorate.cli.jobs.each_run import draft_each
from quorate.cli.options.job_options import JobOptions
from quorate.client.batches.records import Batch, BatchProgress, BatchRun, open_batch
from quorate.client.batches.terms import REDRAWS_MAX
from quorate.client.draft import Draft
from quorate.client.drafting.defaults import CONFIRM, QUORUM, Fitted
from quorate.client.each import run_work
from quorate.client.each.batch_runs import feed_batch
from quorate.client.each.file_drafts import find_files
from quorate.client.each.file_results import open_results
from quorate.client.each.run_work import RunWork
from quorate.client.keys.keyring import Keyring
from quorate.client.results.array_elements import Element
from quorate.model.network import NEW_NETWORK_LIMITS
from quorate.model.units import DAY_MS

PRICE_MICRO = 400
STEPS_MAX = 50
"""After this many steps a feeder is no longer wanted, so that one which would never end fails its test."""
IDLE = """(module (import "wasi_snapshot_preview1" "proc_exit" (func (param i32)))
  (memory (export "memory") 1) (func (export "_start")))"""


class FakeClient:
    """The methods of `Quorate` that a feeder calls. A job is running at its first poll, and has ended at its second.

    The jobs whose numbers are in `lost` lose their providers. All jobs cost the same.
    """

    genesis = SimpleNamespace(caps=SimpleNamespace(limits=NEW_NETWORK_LIMITS))

    def __init__(self, lost: Sequence[int] = ()) -> None:
        self.pool = [SimpleNamespace(node=name, operator=name, state="ready", slots=1) for name in "abcdefghi"]
        self.jobs: dict[str, str] = {}
        """The id of each job, by its idempotency key."""
        self.drafts: list[Draft] = []
        self.awaited: tuple[str, ...] = ()
        self.outvoted: tuple[str, ...] = ()
        self._lost = lost
        self._polled: set[str] = set()

    def providers(self) -> SimpleNamespace:
        return SimpleNamespace(providers=self.pool)

    def fit(self, draft: Draft) -> Fitted:
        prices = {"most_micro": PRICE_MICRO, "attempts_micro": 0, "bond_fees_micro": 0}
        return Fitted(draft, SimpleNamespace(error="", offers=self.pool, escrow_micro=PRICE_MICRO, **prices))

    def submit(self, draft: Draft, key: str) -> str:
        self.drafts.append(draft)
        self.jobs[key] = f"{len(self.jobs):064x}"
        return self.jobs[key]

    def status(self, job: str) -> SimpleNamespace:
        error = errors.TransferTimeout.__name__ if int(job, 16) in self._lost else ""
        ended = job in self._polled and not self.awaited
        check = {"proof": "quorum", "awaited": self.awaited, "outvoted": self.outvoted}
        vote = {"replicas": 4, "replied": 0, "away": 0, "agreed": 3, "round": 1, "has_split_vote": False, "detail": ""}
        stage = {"state": "ended" if ended else "running", "ended": ended, "settled": ended, "needs_wraps": False}
        price = {"paid_micro": PRICE_MICRO, "price_max_micro": PRICE_MICRO}
        return SimpleNamespace(
            job=job, error=error, output_media="", elements=1, elapsed_ms=DAY_MS, **price, **vote, **stage, **check
        )

    def wait_settled(self, job: str, timeout_s: float | None = None) -> SimpleNamespace:
        return self.status(job)

    def poll(self, jobs: Sequence[str], wait_s: float) -> list[SimpleNamespace]:
        views = [self.status(job) for job in jobs]
        self._polled.update(jobs)
        return views

    def wait(self, job: str, timeout_s: float, *, final: bool) -> SimpleNamespace:
        if self.status(job).error:
            raise errors.TransferTimeout("too few providers have returned")
        outcome = SimpleNamespace(accepted=SimpleNamespace(fuel_bucket=1))
        elements = [Element(0, "success", 0, b"done")]
        return SimpleNamespace(read_runs=lambda: elements, outcome=outcome, paid_micro=PRICE_MICRO)

    def element_logs(self, job: str) -> list[bytes]:
        return [b""]


@pytest.fixture
def batch(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Batch:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("QUORATE_HOME", str(tmp_path / "home"))
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    monkeypatch.setattr(run_work, "ARRAY_BYTES", 0)  # each run gets a job of its own
    Path("idle.wat").write_text(IDLE)
    return open_batch("4f1c09aa")


def feed(batch: Batch, client: FakeClient, runs: int, jobs_max: int = 100, **terms: object) -> BatchProgress:
    """Start or continue a batch that was quoted on the whole pool, and may cost as much as `jobs_max` jobs."""
    for number in range(runs):
        Path(f"{number}.txt").write_text(str(number))
    drafts = draft_each(find_files("*.txt", Path("elements")), ["idle.wat"], JobOptions(), Path("elements"), here=False)
    terms = {"proof": QUORUM, "operators": tuple("abcdefghi"), "operators_min": 0} | terms
    order = msgspec.structs.replace(ORDER, most_micro=jobs_max * PRICE_MICRO, **terms)
    fresh = [BatchRun(place, file.name, drafts.names[place]) for place, file in enumerate(drafts.runs)]
    batch.begin(order, batch.list_runs() if batch.exists() else fresh)
    steps = itertools.count()
    with open_results(drafts, None) as results:
        feed_batch(client, batch, RunWork(drafts, results), lambda: next(steps) < STEPS_MAX)
    return batch.read_progress()


def test_no_job_starts_that_could_exceed_the_highest_price(batch):
    progress = feed(batch, FakeClient(), runs=5, jobs_max=3)
    assert (progress.state, progress.done, progress.paid_micro) == ("stopped", 3, 3 * PRICE_MICRO)
    assert "above its highest price" in progress.error.message


def test_a_run_gets_only_a_few_further_draws(batch):
    client = FakeClient(lost=range(100))
    progress = feed(batch, client, runs=1)
    assert (len(client.jobs), progress.failed) == (1 + REDRAWS_MAX, 1)


def test_no_check_can_grow_beyond_the_highest_price_of_its_batch(batch):
    client = FakeClient()
    progress = feed(batch, client, runs=5, jobs_max=3, proof=CONFIRM)
    signed = [draft.budget_micro + draft.spare_micro for draft in client.drafts]
    assert signed == [2 * PRICE_MICRO, 2 * PRICE_MICRO, PRICE_MICRO]
    assert (progress.state, progress.paid_micro) == ("stopped", 3 * PRICE_MICRO)


@pytest.mark.parametrize(("options", "proof"), [({}, CONFIRM), ({"proof": "quorum"}, QUORUM)])
def test_the_default_vote_of_an_earlier_release_goes_on_as_a_check(batch, options, proof):
    client = FakeClient()
    feed(batch, client, runs=1, operators_min=6, options=options)
    assert [draft.proof for draft in client.drafts] == [proof]


def test_a_batch_names_the_operators_that_it_waits_for_and_those_that_were_outvoted(batch):
    client = FakeClient()
    client.awaited = ("b", "a")
    assert feed(batch, client, runs=1, proof=CONFIRM).waits_for == "operators to come back online: a, b"
    client.awaited, client.outvoted = (), ("c",)
    (note,) = feed(batch, client, runs=1, proof=CONFIRM).notes
    assert note.startswith("c was outvoted")


def test_a_price_that_an_earlier_feeder_has_stored_counts_once(batch, monkeypatch):
    """That feeder was killed after it had stored the price of the first job, and before it had stored its run."""
    client = FakeClient()
    monkeypatch.setattr(Keyring, "job_under", lambda keyring, key: bytes.fromhex(client.jobs[key]))
    assert feed(batch, client, runs=2, jobs_max=1).done == 1
    batch.record_states([(0, "running", batch.list_runs()[0].job, None)])
    progress = feed(batch, client, runs=2, jobs_max=2)
    assert (progress.state, progress.done, progress.paid_micro) == ("ended", 2, 2 * PRICE_MICRO)


def test_a_batch_has_not_ended_while_a_run_needs_a_fresh_draw(batch):
    progress = feed(batch, FakeClient(lost=[1]), runs=2, jobs_max=2)
    assert (progress.state, progress.done, progress.waiting) == ("stopped", 1, 1)
    assert batch_commands.show_status(batch, watch=True, is_json=True) == exit_code(errors.UnaffordableJob(""))


def test_a_price_is_stored_only_once_it_is_settled(batch):
    class SlowLedger(FakeClient):
        def wait_settled(self, job: str, timeout_s: float | None = None) -> SimpleNamespace:
            if timeout_s is not None:
                raise errors.WorldError("the job is not settled yet", field="timeout")
            return SimpleNamespace(paid_micro=7)

    feed(batch, SlowLedger(), runs=1)
    assert list(batch.read_payments().values()) == [7]
