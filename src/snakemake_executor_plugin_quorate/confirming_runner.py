"""Runs the steps of a workflow with `--quorate-proof confirm`. They share one confirmation, and so one bound."""

from __future__ import annotations

import contextlib
import itertools
import secrets
import time
from collections.abc import Callable, Collection, Sequence
from concurrent.futures import ThreadPoolExecutor
from functools import cached_property
from typing import NamedTuple, TypeVar

import quorate
from quorate import errors
from quorate.client.batches.batch_process import try_lock
from quorate.client.batches.confirm_progress import ConfirmProgress, explain_stop, list_outvoted
from quorate.client.batches.confirm_terms import ConfirmOdds, build_pool, describe_disputes, share_budget
from quorate.client.batches.confirmer import UNREADABLE, Confirmer, explain_claim
from quorate.client.batches.copy_store import CopyStore
from quorate.client.batches.records import Batch
from quorate.client.batches.terms import compute_most_micro
from quorate.client.client import COLLUDERS_PER_MILLE
from quorate.files.private import make_private_folder
from quorate.verify.confirmation.state import SEQUENCE_COPIES, Claim, Pool
from quorate.verify.patient_odds import count_two_thirds
from snakemake_executor_plugin_quorate import results, runner
from snakemake_executor_plugin_quorate.quoted_pool import ThinPoolError
from snakemake_executor_plugin_quorate.records import STATE_DIRECTORY
from snakemake_executor_plugin_quorate.settings import ExecutorSettings
from snakemake_executor_plugin_quorate.steps import Step

DIRECTORY = STATE_DIRECTORY / "confirmation"
RENEW = f"remove {DIRECTORY} to begin with the operators of today"
RESTART = (
    "omit --quorate-proof to choose the vote, or make the rule repeatable or name it in --quorate-unchecked, "
    f"and then remove {DIRECTORY}"
)
SETTLE_S_MAX = 60
T = TypeVar("T")


class Copies(NamedTuple):
    """The `check` of a confirmed step in words, and the claims that agree and that do not count."""

    check: str
    agreeing: list[Claim]
    others: list[Claim]


def build_common_pool(compute: quorate.Quorate, quotes: Sequence[quorate.Quote], copies: int) -> Pool:
    """Return the pool of the operators that all these quotes name. Raises CohortTooLarge."""
    common = set.intersection(*({offer.operator for offer in quote.offers} for quote in quotes))
    offers = [offer for offer in quotes[0].offers if offer.operator in common]
    return build_pool(offers, compute.providers().providers, copies)


def describe_bound(pool: Pool) -> str:
    return ConfirmOdds.of(pool, COLLUDERS_PER_MILLE, 1).describe(None, "any step")


def describe_offer(compute: quorate.Quorate, quotes: Sequence[quorate.Quote]) -> str:
    """Return what confirmation would change for the voted rules with these quotes, or "" if it cannot take them."""
    with contextlib.suppress(errors.CohortTooLarge, errors.UserError):  # a token may lack the scope
        bound = describe_bound(build_common_pool(compute, quotes, SEQUENCE_COPIES))
        price = f"about {SEQUENCE_COPIES} runs of each step in place of {max(quote.replicas for quote in quotes)}"
        return f"--quorate-proof confirm pays for {price}; {bound}"
    return ""


class ConfirmingRunner(runner.Runner):
    """Only the thread `_driver` touches the confirmation. It serves the threads of the steps in turn, whereas a lock
    could stay with one of them.

    The `key` of a step's record names its run. It is random, so that a repeated step does not get the same draws.
    """

    thin_pool_fix = f"if they will not return, stop Snakemake and {RENEW}"

    def __init__(self, compute: quorate.Quorate, settings: ExecutorSettings, say: Callable[[str], None]) -> None:
        super().__init__(compute, settings, say)
        make_private_folder(DIRECTORY)
        self._store = CopyStore(Batch(DIRECTORY))
        self._closing = contextlib.ExitStack()
        if not self._closing.enter_context(try_lock(self._store.batch)):
            self._closing.close()
            raise errors.WorldError("another Snakemake is confirming steps in this directory", fix="wait for its end")
        self._driver = self._closing.enter_context(ThreadPoolExecutor(1))
        self._has_begun = False
        self._turns = 0
        self._copies_paid_micro = 0
        self._copy_keys: set[str] = set()
        self._reserved_micro = 0
        self._announced_losses = 0
        self._last_wait = ""
        self._shortage: errors.UnaffordableJob | None = None

    @cached_property
    def _confirmer(self) -> Confirmer:
        return Confirmer(self.compute, self._store, None)

    def _in_turn(self, work: Callable[[], T]) -> T:
        return self._driver.submit(work).result()

    def begin(self, quotes: Sequence[quorate.Quote], steps: Collection[Step]) -> None:
        """Choose the pool from the first quotes, or keep that of an unfinished run, of which `steps` are still due."""
        standing = self._store.read_standing()
        if not (standing and (standing.draws or self._store.read_runs())):
            self._store.restart(keeps_runs=False)
            self._store.begin(build_common_pool(self.compute, quotes, self.copies))
        elif standing.pool.copies != self.copies:
            message = f"an unfinished run of this workflow has {standing.pool.copies} copies of each step"
            raise errors.ContradictoryOptions(message, fix=f"pass that number to --quorate-replication, or {RENEW}")
        self._store.batch.forget_payments()  # the budget is for one command
        self._has_begun = True
        state = self._confirmer.state
        state.resume()
        # The name of a step without outputs depends on its inputs, which are not listed yet.
        due = {step.name if step.outputs else step.rule for step in steps}
        keys = {one["key"] for name, one in self.jobs.copy().items() if due & {name, one.get("rule")}}
        for key in state.unconfirmed.keys() - keys:
            self._discard(key)
        self._count_copies()
        self._say(describe_disputes(state.pool))
        self._say(describe_bound(state.pool))

    def _build_draft(self, step: Step, budget_micro: int | None = None) -> quorate.Draft:
        draft = super()._build_draft(step, budget_micro)
        return share_budget(draft, 1) if draft.copies else draft

    def confirm(self, step: Step, save: Callable[[quorate.JobView, Copies], T]) -> T:
        """Confirm the step, and `save` the first of its copies that delivers its files. Raises QuorateError."""
        digest = step.compute_digest()
        key = self._find_earlier_run(step, digest) or self._submit_when_possible(step, digest)
        tried: set[str] = set()
        fault: errors.QuorateError | None = None
        while True:
            copies = self._await_release(key)
            untried = [claim for claim in copies.agreeing if claim.job not in tried]
            for claim in (*copies.agreeing, *copies.others):
                with contextlib.suppress(errors.NotFinished, errors.ResultGone, errors.UnknownJob):
                    results.save_receipt(self.compute, step, claim.job)
            for claim in untried:
                tried.add(claim.job)
                try:
                    if not claim.has_output:
                        self.jobs.remove(step.name)
                        raise _explain_failure(claim)
                    saved = save(self.compute.status(claim.job), copies)
                except (*UNREADABLE, errors.UnknownJob) as error:
                    self._say(f"{claim.operator} has not delivered the files of rule {step.rule}: {error.message}")
                    fault = error
                except (errors.JobFailed, errors.RunTimeout):
                    self._release(key)
                    raise
                else:
                    self._release(key, [one for one in (*copies.agreeing, *copies.others) if one is not claim])
                    return saved
            if not self._store.has_draft(key):  # an earlier run has saved the files, and was killed just then
                self.jobs.remove(step.name)
                return self.confirm(step, save)
            if not self._in_turn(lambda: self._confirmer.state.ask_one_more(key)) and fault:
                raise fault

    def _find_earlier_run(self, step: Step, digest: str) -> str:
        record = self.jobs.get(step.name)
        if not record:
            return ""
        if record["job"]:  # a run with a vote was killed
            self._cancel(record["job"])
        key: str = record["key"]
        if self._has_begun and self._in_turn(lambda: key in self._confirmer.state.runs):
            is_same = runner.is_same_step(step, digest, record, lambda: self._in_turn(lambda: self._read_input(key)))
            if is_same and record.get("program") in self._list_programs(step):
                self._say(f"rule {step.rule} continues with its earlier copies")
                return key
            self._say(f"rule {step.rule}, its image or an input has changed, so its copies are replaced")
            self._in_turn(lambda: self._discard(key))
        else:
            self._release_inputs(key)
        return ""

    def _read_input(self, key: str) -> bytes:
        if not self._store.has_draft(key):
            raise errors.ResultGone("the run's job is no longer stored")
        return self._store.read_draft(key).input

    def _submit(self, step: Step, digest: str) -> str:
        """Add the step's run and return its name, or submit the job of an unchecked step."""
        if not step.is_voted:
            try:
                return super()._submit(step, digest)
            finally:
                self._reserved_micro = 0
        while not (fitted := self._in_turn(lambda: self._fit(step))):
            self._say(runner.WAITS_FOR_CREDITS)
            self._pause()
        draft, quote = fitted
        key = secrets.token_hex(16)
        facts = {"rule": step.rule, "program": draft.program.digest.hex()}
        self.jobs.put(step.name, {"digest": digest, "key": key, "job": "", **facts})
        # If each copy read the large inputs anew, a change to one would make honest operators differ.
        draft = self.compute.hold_inputs(draft, _name_inputs(key))
        self._in_turn(lambda: self._confirmer.add(key, draft, compute_most_micro(quote)))
        return key

    def _fit(self, step: Step) -> tuple[quorate.Draft, quorate.Quote] | None:
        """Return a job whose copies the money covers, or None while running jobs hold the balance."""
        if self.stopping.is_set():
            raise errors.Interrupted("Snakemake is stopping")
        draft, quote = self.quote(step)
        if not self._has_begun:  # a checkpoint has added the first rule to confirm
            self.begin([quote], [step])
        self._require_running()
        left_micro = self._settings.budget * runner.MICRO - self.paid_micro
        if draft.hold == "shrunk":
            if self._held_micro:
                return None
            left_micro = min(left_micro, quote.escrow_micro)
        if self.copies * quote.escrow_micro > left_micro:
            draft, quote = self._quote_with_rest(step, max(1, int(left_micro)))
        # Otherwise colluders that are always online could have limits chosen that the honest operators cannot run.
        operators = self._confirmer.state.pool.operators
        able = operators.keys() & {offer.operator for offer in quote.offers}
        if len(able) < count_two_thirds(len(operators)):
            raise ThinPoolError(f"only {len(able)} of the {len(operators)} operators can run rule {step.rule}")
        return draft, quote

    def _quote_within_budget(self, step: Step) -> tuple[quorate.Draft, quorate.Quote]:
        def reserve() -> bool:
            """Check the budget again, because copies may have started since the quote."""
            self._reserved_micro = quote.escrow_micro if quote.escrow_micro <= self._find_rest()[0] else 0
            return self._reserved_micro == quote.escrow_micro

        while True:
            draft, quote = super()._quote_within_budget(step)
            if self._in_turn(reserve):
                return draft, quote

    def _pause(self) -> bool:
        if self._copy_keys:  # no step may be waiting for these copies, but they hold credits
            self._in_turn(self._advance)
        return super()._pause()

    def _await_release(self, key: str) -> Copies:
        seen = -1
        failed_s = None

        def look() -> Copies | None:
            nonlocal seen
            if self.stopping.is_set():
                raise errors.Interrupted("Snakemake is stopping")
            if seen == self._turns:  # all waiting steps have seen the last turn
                self._advance()
            seen = self._turns
            return self._find_copies(key)

        while True:
            try:
                if copies := self._once_upgraded(lambda: self._in_turn(look)):
                    return copies
                failed_s = None
            except (errors.NoNetwork, errors.QueueFull) as error:
                failed_s = failed_s or time.monotonic()
                if time.monotonic() > failed_s + runner.SHORTAGE_S_MAX:
                    raise
                self._say(f"steps wait for up to {runner.SHORTAGE_S_MAX // 60} minutes: {error.message}")
                self.stopping.wait(runner.SHORTAGE_POLL_S)

    def _find_copies(self, key: str) -> Copies | None:
        self._require_running()
        confirmer = self._confirmer
        if agreeing := confirmer.state.release(key):
            self._store.save(confirmer.state)
            check = f"confirmed by {', '.join(claim.operator for claim in agreeing)}"
            others = [claim for claim in confirmer.state.runs[key].claims if claim not in agreeing]
            return Copies(check, sorted(agreeing, key=lambda claim: claim.operator not in confirmer.ready), others)
        if shortage := self._shortage:
            fix = "with a higher --quorate-budget" if shortage.field == "budget" else "when you have more credits"
            raise errors.UnaffordableJob(shortage.message, fix=f"run Snakemake again {fix}")
        return None

    def _require_running(self) -> None:
        standing = self._confirmer.state.standing
        if stop := standing.stop:
            rules = (f"rule {one.get('rule')}" for one in self.jobs.copy().values() if one["key"] == stop.subject)
            raise explain_stop(standing, next(rules, "an earlier step"), RESTART, "run Snakemake again to wait longer")

    def _advance(self, *, starts_copies: bool = True) -> None:
        confirmer = self._confirmer
        reserved_micro = self._reserved_micro
        left_micro, others = self._find_rest()
        if left_micro != float("inf"):
            held_micro = sum(self._held_micro[key] for key in self._copy_keys)
            confirmer.budget_micro = self._copies_paid_micro + held_micro + int(left_micro) - reserved_micro
        try:
            confirmer.advance(lambda: starts_copies and not self.stopping.is_set())
        except Exception:
            del self._confirmer  # a new one continues from what is stored
            raise
        self._turns += 1
        self._count_copies()
        # Only a shortage that no running job has caused is final.
        self._shortage = None if others or reserved_micro or confirmer.open else confirmer.shortage
        state = confirmer.state
        if (losses := len(state.standing.outvoted) + len(state.standing.dropped)) > self._announced_losses:
            self._announced_losses = losses
            progress = ConfirmProgress(self.copies, 0, outvoted=list_outvoted(state), dropped=state.standing.dropped)
            for event in progress.list_events():
                self._say(event)
        # Between the end of one copy and the start of the next, a run seems to wait for one turn.
        wait = confirmer.describe_wait() if starts_copies and not state.standing.stop else ""
        if wait and wait == self._last_wait:
            self._say(f"steps wait for {wait}")
        self._last_wait = wait

    def _count_copies(self) -> None:
        """Enter what the copies hold and have cost into the accounts that unchecked steps also use."""
        confirmer = self._confirmer
        with self._money:
            for key in self._copy_keys:
                del self._held_micro[key]
            self._copy_keys = set(confirmer.open)
            self._held_micro |= {key: confirmer.prices_max.get(copy.name, 0) for key, copy in confirmer.open.items()}
            self.paid_micro += confirmer.paid_micro - self._copies_paid_micro
            self._copies_paid_micro = confirmer.paid_micro

    def _discard(self, key: str) -> None:
        """Give up a run that no step needs. One that has a claim goes on, because that may be a lie."""
        if self._confirmer.state.runs[key].final_outcome is None:  # otherwise no further copy can need its draft
            self._confirmer.remove(key)
        if key not in self._confirmer.state.unconfirmed:
            self._release(key)

    def _release(self, key: str, unused: Sequence[Claim] = ()) -> None:
        self._store.remove_draft(key)
        self._release_inputs(key)
        for claim in unused:
            with contextlib.suppress(quorate.QuorateError):
                self.compute.remove_large_files(claim.job)

    def _release_inputs(self, key: str) -> None:
        with contextlib.suppress(quorate.QuorateError):
            for number in itertools.count():
                self.compute.data(name := f"{_name_inputs(key)}{number}")  # raises after the last one
                self.compute.remove_data(name)

    def close(self, *, is_complete: bool) -> None:
        """Cancel the open copies and count their prices. Only a complete workflow ends the confirmation."""
        with self._closing:
            self._closing.callback(super().close, is_complete=is_complete)
            if not self._has_begun:
                return
            try:
                for copy in list(self._confirmer.open.values()):
                    self._cancel(copy.job)
                deadline = time.monotonic() + SETTLE_S_MAX
                while self._confirmer.open and time.monotonic() < deadline:
                    self._advance(starts_copies=False)
                if is_complete and not self._confirmer.open:
                    self._confirmer.report_outvoted()
                    for key in filter(self._store.has_draft, self._confirmer.state.runs):
                        self._release_inputs(key)
                    self._store.restart(keeps_runs=False)
                    self._store.remove_drafts()
            except quorate.QuorateError as error:
                self._say(f"copies may still be running: {error.message}; fix: see quorate list")
            self.paid_micro += sum(self._held_micro.values())  # a job whose end is unknown counts with all it holds


def _name_inputs(key: str) -> str:
    return f"snakemake-{key[:12]}-input"


def _explain_failure(claim: Claim) -> errors.JobError:
    error = explain_claim(claim)
    return type(error)(errors.cause_and_fix(error.message)[0], fix=results.LIMITS_FIX)
