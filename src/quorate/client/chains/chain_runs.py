"""Runs the chains of a batch at providers. Each segment is one job of its run, with its own draws.

A chain holds its data sets under its own names, because the user may replace theirs, and automatic ones expire.
"""

from __future__ import annotations

import contextlib
import dataclasses
import time
from collections.abc import Callable, Collection, Sequence
from functools import cache

import msgspec

from quorate import errors
from quorate.client.batches.records import Batch, BatchKind, is_copy
from quorate.client.batches.terms import REDRAWS_MAX, describe_outvoted
from quorate.client.blocking import Quorate
from quorate.client.chains import rules
from quorate.client.chains.store import TERMS, Chain, SegmentRow, create_tables, list_chains
from quorate.client.draft import Draft
from quorate.client.drafting.segment_drafts import draft_next_segment, require_voted_input
from quorate.client.each.file_drafts import EachRun, FileDrafts, describe_stored_runs
from quorate.client.each.file_results import Ending
from quorate.client.each.run_work import OpenedRuns, RunResults, RunWork, StartedRuns, UndeliveredResultError
from quorate.client.formatting.units import short
from quorate.client.functions.part_window import Part
from quorate.client.keys.keyring import keyring_of
from quorate.client.results.array_elements import Element
from quorate.client.results.large_files import verify_large_files
from quorate.client.results.remarks import Remark
from quorate.client.results.result import Result
from quorate.client.user_text.user_warnings import describe_refutation
from quorate.crypto.segment_links import tag_input
from quorate.market.amount_formatting import in_credits
from quorate.model.demands import Proof
from quorate.model.job_parts.dataset import DataSet
from quorate.model.responses.views import JobView
from quorate.model.runs.output import Output
from quorate.model.runs.trap import RunStatus
from quorate.model.runs.workspace import RunInput
from quorate.model.serialization.codec import decode
from quorate.model.units import HOUR_MS
from quorate.verify.methods import method_of

SEGMENT_ERRORS = (
    *(errors.JobError, errors.PeerError, errors.ResultGone),
    *(errors.UnsentFiles, errors.BadScript, errors.TooLarge, errors.ContradictoryOptions),
)
"""After these errors a segment's result is of no use. After any other, a later process collects the same job again."""
STATUSES_WITHOUT_FILES = (RunStatus.OUTPUT_LIMIT, RunStatus.FILE_LIMIT)
INPUTS = "input"
STATE_WAIT_MS = HOUR_MS
"""How long the feeder tries to get the large files of a segment from its providers."""


def with_proof(draft: Draft, proof: Proof) -> Draft:
    """Return the draft with the vote of its chain's other segments."""
    is_bought = method_of(proof).is_bought
    return dataclasses.replace(draft, proof=proof, left_open=draft.left_open - {"proof"}, is_placed=is_bought)


def store_terms(compute: Quorate, batch: Batch, asked: Draft, fitted: Draft, kept: Collection[str]) -> None:
    """Store the terms for all further segments, and remove the batch's chains but those whose digests are `kept`.

    `fitted` is what `Client.fit` made of `asked`. Its fuel follows today's balance, so each segment chooses that again.
    If no chain is kept, the budget no longer includes what the removed ones have cost.
    """
    create_tables(batch)
    if not fitted.is_here:
        limits = msgspec.structs.replace(fitted.limits, fuel=asked.limits.fuel)
        fitted = dataclasses.replace(fitted, limits=limits, hold=asked.hold)
    Chain(batch, TERMS).begin(dataclasses.replace(fitted, input=b""))
    for chain in list_chains(batch):
        if chain.run not in kept:
            remove_chain(compute, chain)
    if not kept and batch.exists():
        batch.forget_payments()


def list_emptied_runs(batch: Batch) -> set[str]:
    """Return the digests of the runs that count as done, although an interrupted --force has removed their chains."""
    return {run.digest for run in batch.list_runs(("done",)) if not Chain(batch, run.digest).is_finished()}


def require_same_terms(batch: Batch, draft: Draft, runs: Sequence[str], packages: str) -> None:
    """Raise ContradictoryOptions if a command with this draft and these `packages` must not get the results of the
    batch's chains `runs`. Only the user may decide to discard them, because they are paid for."""
    chains = [Chain(batch, run) for run in runs]
    if any(chain.exists() for chain in chains):
        rules.require_same_skipping(Chain(batch, TERMS).read_draft(), draft)
    if all(chain.is_finished() for chain in chains) and any(chain.read_packages() != packages for chain in chains):
        what = "chain" if batch.read_order().kind is BatchKind.CHAIN else "batch"
        message = f"{what} {batch.id} has finished with another runtime, other packages or other libraries"
        fix = f"quorate result {batch.id} gives that result; --force discards it, and runs and pays again"
        raise errors.ContradictoryOptions(message, field=rules.FIELD, fix=fix)


def begin_chain(compute: Quorate, chain: Chain, fitted: Draft, packages: str) -> None:
    """Upload the large inputs of segment 1, and store its draft. The chain then no longer needs the user's files."""
    chain.begin(compute.hold_inputs(fitted, chain.data_prefix + INPUTS), packages)


def remove_chain(compute: Quorate, chain: Chain) -> None:
    chain.forget()
    _release_data(compute, chain, ())


def _release_data(compute: Quorate, chain: Chain, kept: Sequence[str]) -> None:
    """Remove the chain's data sets, except those `kept`: its `INPUTS`, or the number of the segment that wrote one."""
    for name in keyring_of(chain.batch.home).data_names():
        own = name.removeprefix(chain.data_prefix)
        if own != name and own not in kept and own.rstrip("0123456789") not in kept:
            compute.remove_data(name)


def _find_refutation(compute: Quorate, chain: Chain) -> errors.AlreadyRefuted | None:
    """Return an error if a jury has refuted a segment of the chain, which makes all later ones wrong."""
    with contextlib.suppress(errors.UnknownJob):  # the node removes the oldest jobs first
        for job in reversed(chain.list_jobs()):
            if message := describe_refutation(compute.status(job)):
                fix = "the later segments depend on it, so add --force to the command to begin again"
                return errors.AlreadyRefuted(message, field="job", fix=fix)
    return None


@cache
def _note_first_failure_s(job: str) -> float:
    """Return when this process first failed to get the job's state. Time during which the machine is off or asleep does
    not count, because the providers could not deliver then."""
    return time.monotonic()


def _hold_state(compute: Quorate, view: JobView, name: str, element: Element) -> DataSet:
    """Return the large files of a segment's result as the data set `name`. Raises UndeliveredResultError."""
    try:
        data = compute.add_result_data(view.job, name)
        # No `next` tag covers the chunks of the last segment, so a minority could have spoiled them. The tag of a copy
        # (`old_copies.py`) is one provider's word.
        if element.ok or is_copy(view.name, view.proof):
            verify_large_files(element.files)
    except (errors.NotFinished, errors.BadCommitment, errors.ResultGone) as error:
        # An absent member may return with the files, or with the true list of chunks. The feeder waits out this error.
        began_s = _note_first_failure_s(view.job)
        if not isinstance(error, errors.ResultGone) and 1000 * (time.monotonic() - began_s) < STATE_WAIT_MS:
            fix = "wait; after an hour, the segment goes to other providers"
            raise errors.WorldError(error.message, field="result", fix=fix) from None
        raise UndeliveredResultError(error.message) from None
    return data


class ChainDrafts:
    """Drafts the next segments of a batch's runs. `redraft` reads the user's files, for a chain that has not begun."""

    may_share_jobs = False

    def __init__(self, batch: Batch, redraft: Callable[[], FileDrafts]) -> None:
        order = batch.read_order()
        runs = batch.list_runs()
        self.chains = [Chain(batch, run.digest) for run in runs]
        self.template = Chain(batch, TERMS).read_draft()
        self.identity = self.template.program.digest
        self.names = [run.digest for run in runs]
        self.runs: Sequence[EachRun] = describe_stored_runs(batch) if order.kind.saves_elements else []
        self.code = order.code
        self.settings = order.settings
        self.packages: dict[int, str] = {}
        self.skips_missing = rules.skips_missing(self.template)
        self.redraft = redraft

    def measure(self, place: int) -> int:
        return self.runs[place].size_bytes if self.runs else 0

    def draft(self, places: Sequence[int]) -> Draft:
        draft = self.chains[places[0]].draft_next(self.template)
        return draft if self.runs else dataclasses.replace(draft, name=self.template.name)


class ChainWork(RunWork):
    """The chains of a batch. A run needs one job after the other, until its program succeeds or fails."""

    drafts: ChainDrafts

    def __init__(self, drafts: ChainDrafts, results: RunResults, batch: Batch) -> None:
        super().__init__(drafts, results)
        self._batch = batch
        self._order = batch.read_order()

    def select_waiting(self, parts: list[Part]) -> list[Part]:
        """Put the chains that have begun first, so that none waits behind a run whose file the user has changed."""
        begun = {chain.run for chain in list_chains(self._batch)}
        finished = {part.places[0] for part in parts if self.drafts.chains[part.places[0]].is_finished()}
        self._end_finished_runs(finished)
        waiting = (part for part in parts if part.places[0] not in finished)
        return sorted(waiting, key=lambda part: self.drafts.names[part.places[0]] not in begun)

    def _end_finished_runs(self, places: Collection[int]) -> None:
        """End the runs whose chains have succeeded, but whose last jobs the node no longer knows."""
        message = "the saved files of its chain were changed or moved, and the node no longer has them"
        fix = "put them back, or pass --force to run and pay for all chains again"
        error = errors.ResultGone(message, field="each", fix=fix) if self.drafts.runs else None
        for place in places:
            latest = self.drafts.chains[place].find_latest()
            assert latest is not None
            self._batch.record_states([(place, "failed" if error else "done", latest.job, error)])

    def may_start(self, compute: Quorate, place: int) -> bool:
        if error := _find_refutation(compute, self.drafts.chains[place]):
            self._batch.record_states([(place, "failed", "", error)])
        return error is None

    def draft(self, compute: Quorate, places: Sequence[int]) -> Draft:
        chain = self.drafts.chains[places[0]]
        if self.drafts.runs and not chain.exists():
            drafts = self.drafts.redraft()
            first = rules.start_chain(drafts.draft(places), self._order.checkpoint_exit_code)
            fitted = compute.fit(with_proof(first, self._order.proof))
            begin_chain(compute, chain, fitted.draft, drafts.packages[places[0]])
        return super().draft(compute, places)

    def explain_refusal(self, error: errors.UnaffordableJob) -> errors.UnaffordableJob:
        if error.field != "budget":
            return error
        spent_micro = sum(self._batch.read_payments().values())
        spent = f"{in_credits(spent_micro)} of {in_credits(self._order.most_micro, rough=True)} are spent"
        fix = "run the same command with a higher --budget, which includes what is spent; it continues from here"
        message = f"the rest of the budget does not cover the next segment: {spent}"
        return errors.UnaffordableJob(message, field="budget", fix=fix)

    def read(self, compute: Quorate, started: StartedRuns, result: Result) -> OpenedRuns:
        return OpenedRuns(result, result.read_runs(), compute.element_logs(started.job))

    def accept(self, compute: Quorate, started: StartedRuns, runs: OpenedRuns, *, has_budget: bool) -> list[Part]:
        """Store a segment, and return its run if that needs another. A job that is collected twice is stored once."""
        place = started.part.places[0]
        chain = self.drafts.chains[place]
        latest = chain.find_latest()
        runs = runs._replace(elements=[rules.accept_removed_state(chain, runs.elements[0], runs.logs[0])])
        try:
            counts = (latest and latest.job == started.job) or self._add_segment(compute, chain, runs)
        except UndeliveredResultError:
            with contextlib.suppress(errors.UnknownJob, errors.ResultGone):
                compute.remove_large_files(started.job)
            raise
        except SEGMENT_ERRORS as error:
            self.results.endings[place] = Ending(None, error, started.job)
            return self._stop_chain(compute, chain, self.results.endings[place])
        outputs = []
        if counts:
            self._remove_old_state(compute, chain)
            if not chain.is_finished():
                return [Part([place])]
        else:
            outputs.append(
                rules.build_segment_output(runs.elements[0], runs.logs[0], decode(runs.result.canonical(), Output))
            )
        joined = rules.join_segments(runs.elements[0], [*chain.list_outputs(), *outputs], started.draft.origin)
        self.drafts.packages[place] = chain.read_packages()
        super().accept(compute, started, runs._replace(elements=[joined.element]), has_budget=has_budget)
        for line in joined.list_notes():
            self.results.add_note(place, line)
        return [] if counts else self._stop_chain(compute, chain, self.results.endings[place])

    def _note_outvoted(self, view: JobView) -> None:
        """Note none, because the chain has stored those of each segment."""

    def _keep_remarks(self, place: int, remarks: list[Remark]) -> None:
        """Keep none, because the chain has stored those of each segment."""

    def _add_segment(self, compute: Quorate, chain: Chain, runs: OpenedRuns) -> bool:
        """Store the segment with these results, and return False instead if its program has failed."""
        result, (element,), (log,) = runs
        origin = compute.origin_of(result.job)
        record, seen = rules.read_record(chain, origin, element, self._order.checkpoint_exit_code)
        record.require_complete(None)
        rules.require_state(chain, record, log, has_next=seen.ok and not element.ok)
        chain.add_notes(rules.list_loss_notes(record, log))
        if not seen.ok:
            return False
        draft = chain.read_draft()
        vote = result.outcome.accepted
        if vote.link is None or vote.link.start != tag_input(decode(draft.input, RunInput)):
            message = "the providers' result does not follow from the stored state"
            raise errors.BadCommitment(
                message, field="link", fix="run the same command again, which repeats the segment"
            )
        output = decode(result.canonical(), Output)
        state = rules.digest_state(element, output)
        number = draft.segment
        if not element.ok:
            rules.require_progress(chain, state, output)
        view = compute.status(result.job)
        has_large = bool(result.large_files())
        # The last segment too counts only once the node has its files, because the state before it is then removed.
        name = f"{chain.data_prefix}{number}"
        data = _hold_state(compute, view, name, element) if has_large else None
        if element.ok:
            draft = dataclasses.replace(draft, input=b"", module=b"")
        else:
            following = draft_next_segment(draft, output, data)
            require_voted_input(decode(following.input, RunInput), vote)
            chain.add_paths(element)
            chain.add_notes(rules.list_date_notes(draft, following))
            draft = following
        chain.add_notes({line: line for line in describe_outvoted(view)})
        agreed = self._order.proof.replicas if is_copy(view.name, view.proof) else view.agreed
        row = SegmentRow(number, view.job, agreed, view.elapsed_ms, view.ended_ms, state, has_large, element.ok)
        is_saved_now = element.ok and bool(self.drafts.runs)
        printed = rules.build_segment_output(element, log, output)
        chain.add(row, printed, compute.receipt(result.job), draft, None if is_saved_now else output)
        return True

    def _remove_old_state(self, compute: Quorate, chain: Chain) -> None:
        """Remove what only earlier segments have needed. The latest result stays, for `quorate result`."""
        _release_data(compute, chain, () if chain.is_finished() else (INPUTS, str(chain.count_segments())))
        if (before := chain.find_latest(skip=1)) and before.has_large_files:
            with contextlib.suppress(errors.UnknownJob, errors.ResultGone):
                compute.remove_large_files(before.job)

    def _stop_chain(self, compute: Quorate, chain: Chain, ending: Ending) -> list[Part]:
        """Complete the error of a segment that has a result. Remove a chain without any state, so that the next command
        drafts it again with the user's current packages."""
        assert ending.error is not None
        rules.name_segment(ending.error, chain.count_segments() + 1)
        has_files = ending.element is None or ending.element.status not in STATUSES_WITHOUT_FILES
        if has_files and not isinstance(ending.error, errors.UnsentFiles):
            ending.error.extend_fix(f"quorate result {short(ending.job)} saves the files of that segment")
        if not chain.count_segments():
            remove_chain(compute, chain)
        return []

    def explain_failure(self, started: StartedRuns, error: errors.QuorateError) -> None:
        rules.name_segment(error, self.drafts.chains[started.part.places[0]].count_segments() + 1)
        # While draws are left, only a split vote keeps a rejected job from being drawn again.
        is_split = isinstance(error, errors.JobRejected) and started.part.retries < REDRAWS_MAX
        if self._order.proof.replicas > 1 and (is_split or isinstance(error, errors.RunTimeout)):
            error.extend_fix(rules.COUNT_STEPS)
        rules.advise_on_timeout(error, started.draft)
