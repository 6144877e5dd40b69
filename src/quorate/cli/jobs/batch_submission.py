"""`submit` and `quote` with `--each`, `--seeds` or `--each-row`: quotes a batch, stores it, and starts its feeder."""

from __future__ import annotations

import dataclasses
import os
from collections.abc import Sequence
from pathlib import Path
from typing import NamedTuple

import msgspec

from quorate import errors
from quorate.api.error_codes import error_named
from quorate.cli.jobs import run_summary
from quorate.cli.jobs.each_run import draft_each
from quorate.cli.jobs.result_output import destination
from quorate.cli.jobs.sweep_options import find_runs
from quorate.cli.options.batch_options import BatchOptions, RunSources
from quorate.cli.options.global_options import OutputOptions
from quorate.cli.options.job_options import JobOptions
from quorate.cli.options.option_checks import list_typed
from quorate.cli.terminal import foreground, render
from quorate.client.batches.records import (
    ID_CHARACTERS,
    UNDER_WAY,
    Batch,
    BatchKind,
    BatchOrder,
    BatchRun,
    find_batch,
    list_batches,
)
from quorate.client.batches.starting import BatchRequest, Launch, launch_batch
from quorate.client.batches.terms import (
    compute_batch_most_micro,
    compute_most_micro,
    describe_odds,
    describe_readers,
    list_operators,
)
from quorate.client.blocking import connect
from quorate.client.chains.chain_runs import list_emptied_runs, require_same_terms, store_terms, with_proof
from quorate.client.chains.rules import COUNT_STEPS, FUEL_FIRST, KEPT_PACKAGES, SEGMENTS_ADD_UP, start_chain
from quorate.client.chains.store import Chain, list_chains
from quorate.client.client import COLLUDERS_PER_MILLE
from quorate.client.draft import Draft
from quorate.client.drafting.defaults import BUDGET_DEFAULT_MICRO, Fitted, needs_fuel_first
from quorate.client.each.file_drafts import FileDrafts
from quorate.client.each.file_results import open_results
from quorate.client.each.run_window import LACKING_FILES
from quorate.client.records.draft_origin import image_as_data
from quorate.crypto.digests import digest
from quorate.market.amount_formatting import in_credits
from quorate.model.runs.step_array import ELEMENTS_FOLDER
from quorate.model.units import MicroCredits
from quorate.scripts.settings.user_variables import list_user_variables
from quorate.verify.methods import OWN, uses_check

LOW_BALANCE = "your balance is below the highest price of one run, so one job runs at a time, with less fuel"
STAYS_HERE = "the segments run on your own node, where nobody checks them; --away begins a chain at providers"


class Submitted(NamedTuple):
    """A batch that a command has started or found, and the `label` and the `line` that tell the user so."""

    batch: Batch
    label: str
    line: str

    def report(self, output: OutputOptions) -> int:
        batch = self.batch
        if output.json:
            render.say_json(msgspec.structs.asdict(batch.read_progress()) | image_as_data(batch.read_order().image))
            return 0
        render.note_field(self.label, self.line)
        render.note_field("next", f"quorate status {batch.id} --watch")
        render.say(batch.id)
        return 0


def submit_batch(words: Sequence[str], options: JobOptions, wanted: BatchOptions, output: OutputOptions) -> Submitted:
    """Start the batch, or continue the one that the same command has started before."""
    if options.checkpoint_exit_code is not None and options.proof != OWN.method:
        options = dataclasses.replace(options, away=True)  # `run` needs it for a script, and must find the same chains
    request = _EachRequest(words, options, wanted, output)
    launch = launch_batch(request)
    if launch.outcome == "running":
        return describe_running(launch.batch)
    missing = len(request.missing)
    total = len(request.drafts.runs)
    count = render.plural(missing, "run") + (f" of {total:,}" if missing < total else "")
    return describe_started(launch, f"batch {launch.batch.id}: {count}")


class _EachRequest(BatchRequest):
    """A batch whose runs save their files in `elements/`. The constructor drafts and quotes it."""

    def __init__(self, words: Sequence[str], options: JobOptions, wanted: BatchOptions, output: OutputOptions) -> None:
        self._words = words
        self._options = options
        self._wanted = wanted
        self._output = output
        self._out = destination(wanted.out).folder
        self._results = (self._out or Path()) / ELEMENTS_FOLDER
        self.variables = [name for name in options.env if "=" not in name]
        self.missing: list[int] = []
        """The places of the runs whose results are not saved, once the batch is planned."""
        with run_summary.holding_notes():
            runs, self.sweep = find_runs(wanted, words, options, self._results)
            self.drafts = draft_each(runs, words, options, self._results, here=False)
            place = os.fsencode(os.path.realpath(self._results))
            # With more seeds or another table it is still the same batch, which runs only what is new.
            source = wanted.each or ("\0seeds" if wanted.seeds else "\0rows")
            self.digest = digest("draft", self.drafts.identity, place, os.fsencode(source)).hex()
            earlier = None if wanted.force else find_batch(self.digest[:ID_CHARACTERS])
            self._asked = draft_first_job(_draft_largest(self.drafts), options, earlier)
            self._fitted = fit_first_job(self._asked, COLLUDERS_PER_MILLE)
        self._are_chains = bool(self._asked.segment)
        self._emptied = _continue_chains(earlier, self.drafts) if earlier and self._are_chains else set()

    def require_same(self, batch: Batch) -> None:
        has_same_runs = [run.digest for run in batch.list_runs()] == self.drafts.names
        is_same = has_same_runs and self.drafts.settings == batch.read_order().settings
        require_same_command(batch, self._options, is_same=is_same and not self._wanted.force)

    def plan(self, batch: Batch) -> list[BatchRun]:
        drafts = self.drafts
        is_forced = self._wanted.force
        _require_own_directory(batch, self._results)
        has_same_settings = not batch.exists() or batch.read_order().settings == drafts.settings
        if not (has_same_settings or is_forced):
            message = f"batch {batch.id} was started with another time zone or other environment variables"
            fix = "restore them to continue it, or pass --force to run everything again"
            raise errors.ContradictoryOptions(message, field="each", fix=fix)
        runs = [BatchRun(place, run.name, drafts.names[place]) for place, run in enumerate(drafts.runs)]
        own_jobs = {run.job for run in batch.list_runs(("done",))} if batch.exists() else set()
        with open_results(drafts, self._out) as saved:
            self.missing = saved.list_missing(is_forced=is_forced, own_jobs=own_jobs)
            outdated = {drafts.names[place] for place in self.missing if saved.has_other_tree(place)}
        self._emptied &= {drafts.names[place] for place in self.missing}
        if not has_same_settings or (self._are_chains and is_forced):  # none of the earlier jobs is of any use
            return runs
        accepts_more = batch.exists() and _accepts_more(self._options, batch.read_order())
        planned = plan_runs(batch, runs, set(self.missing), is_forced=is_forced, accepts_more=accepts_more)
        outdated |= self._emptied
        return [fresh if fresh.digest in outdated else run for fresh, run in zip(runs, planned, strict=True)]

    def store(self, batch: Batch, runs: Sequence[BatchRun]) -> BatchOrder:
        if not self._output.json:
            announce(self._fitted)
        if self._are_chains:
            kept = () if self._wanted.force else {*self.drafts.names} - self._emptied
            with connect() as compute:
                store_terms(compute, batch, self._asked, self._fitted.draft, kept)
        return msgspec.structs.replace(
            build_order(self.digest, self._words, self._options, self._fitted),
            name=self.drafts.template.name,
            pattern=self._wanted.each or "",
            seeds=self._wanted.seeds or "",
            table=self._wanted.each_row or "",
            out=str(self._out) if self._out else None,
            results=os.path.abspath(self._results),
            code=self.drafts.code,
            settings=self.drafts.settings,
            image=self.drafts.image,
        )

    def report_start(self, batch: Batch, runs: Sequence[BatchRun]) -> None:
        foreground.on_interruption(f"interrupted; batch {batch.id} goes on, and quorate cancel {batch.id} stops it")


def _continue_chains(batch: Batch, drafts: FileDrafts) -> set[str]:
    """Give the drafts the packages of the batch's finished chains, whose results stay, and return the digests of the
    runs whose chains were removed. Raises ContradictoryOptions."""
    require_same_terms(batch, drafts.template, drafts.names, drafts.packages[0])
    note_kept_packages(batch, drafts.packages[0])
    for place, name in enumerate(drafts.names):
        if (chain := Chain(batch, name)).is_finished():
            drafts.packages[place] = chain.read_packages()
    return list_emptied_runs(batch)


def note_kept_packages(batch: Batch, packages: str) -> None:
    """Say so if a chain of the batch has other packages than this command's."""
    if any(chain.read_packages() != packages for chain in list_chains(batch)):
        render.note_field("note", KEPT_PACKAGES)


def build_order(name: str, words: Sequence[str], options: JobOptions, fitted: Fitted) -> BatchOrder:
    """Return the order, still without files, of the batch whose digest is `name` and whose first job is `fitted`."""
    return BatchOrder(
        name=fitted.draft.name,
        directory=os.getcwd(),
        words=tuple(words),
        options=msgspec.to_builtins(list_typed(options), enc_hook=str),
        pattern="",
        out=None,
        results="",
        proof=fitted.draft.proof,
        operators=list_operators(fitted.quote),
        has_budget=options.budget is not None,
        most_micro=options.budget or 0,
        run_most_micro=compute_most_micro(fitted),
        digest=name,
        image=fitted.draft.origin.image if fitted.draft.origin else None,
        checkpoint_exit_code=options.checkpoint_exit_code or 0,
        variables=tuple(list_user_variables()),
        is_of_earlier_release=False,
    )


def describe_started(launch: Launch, what: str) -> Submitted:
    order = launch.batch.read_order()
    most = in_credits(order.most_micro, rough=True)
    if order.checkpoint_exit_code:
        most += " for all segments" + ("" if order.has_budget else " (--budget sets another limit)")
    if launch.logout_note:
        render.note_field("note", launch.logout_note)
    return Submitted(launch.batch, "started", f"{what}, at most {most}; you can close this terminal")


def _require_own_directory(batch: Batch, results: Path) -> None:
    """Raise WorldError if another batch will write to `results`. A dead or waiting feeder holds no lock on them."""
    for other in list_batches():
        is_active = other.id != batch.id and other.read_activity().state in UNDER_WAY
        if is_active and os.path.realpath(other.read_order().results) == os.path.realpath(results):
            fix = f"wait until it ends, run quorate cancel {other.id}, or pass --out another directory"
            raise errors.WorldError(f"batch {other.id} is writing its results to {results}/", field="out", fix=fix)


def announce(fitted: Fitted) -> None:
    """Print who can read the files, what one run can cost, and the odds of wrong results."""
    usual = dataclasses.replace(fitted.draft, hold="usual", budget_micro=MicroCredits(BUDGET_DEFAULT_MICRO))
    run_summary.announce(usual, fitted.quote)
    if not run_summary.limit_matters(usual):
        most = in_credits(compute_most_micro(fitted), rough=True)
        job = "segment" if usual.segment else "run"
        render.note_field("price", f"a {job} pays for the work that it does, and at most {most} at its limits")
    if usual.segment and usual.is_here:
        render.note_field("here", STAYS_HERE)
    if fitted.draft.hold == "shrunk":
        render.note_field("note", LOW_BALANCE)
    if odds := describe_odds(fitted.quote, fitted.draft):
        render.note_field("odds", odds)
    if usual.segment and usual.proof.replicas > 1:
        render.note_field("note", COUNT_STEPS)
    if needs_fuel_first(usual):
        render.note_field("note", FUEL_FIRST)


def _draft_largest(drafts: FileDrafts) -> Draft:
    return drafts.draft([max(range(len(drafts.runs)), key=drafts.measure)])


def draft_first_job(draft: Draft, options: JobOptions, earlier: Batch | None) -> Draft:
    """Return the job by which a batch is quoted. Chains that continue an `earlier` batch keep its proof, unless
    that is the vote of an earlier release."""
    if options.checkpoint_exit_code is None:
        return draft
    first = start_chain(draft, options.checkpoint_exit_code)
    if earlier and (chain := earlier.read_progress().chain) and chain.done:
        order = earlier.read_order()
        return first if order.has_former_vote else with_proof(first, order.proof)
    return first


def fit_first_job(first: Draft, colluders_per_mille: int) -> Fitted:
    """Return the job, fitted to the network. Raise a UserError if it cannot run now."""
    with connect() as compute:
        compute.providers()  # the feeder needs this right, which a token may lack
        draft = compute.fit(first).draft
        quote = compute.quote(draft, colluders_per_mille)
    if quote.error:
        raise error_named(quote.error, quote.detail)
    return Fitted(draft, quote)


def _accepts_more(options: JobOptions, order: BatchOrder) -> bool:
    """Return whether the command adds --skip-missing, or a word of --allow, to the one that stored the order."""
    adds_skipping = options.skip_missing and not order.options.get("skip_missing")
    return adds_skipping or not {*options.allow} <= {*order.options.get("allow", ())}


def plan_runs(
    batch: Batch, wanted: Sequence[BatchRun], missing: set[int], *, is_forced: bool, accepts_more: bool = False
) -> list[BatchRun]:
    """Return the runs of the batch. Those that it had before keep their jobs, whose results need not be paid again.

    Failed runs are repeated if the batch was over, and not if this command only replaces a feeder that was killed.
    If the command `accepts_more` losses than the last one, a result that was refused for a loss is read again.
    """
    earlier = {run.digest: run for run in batch.list_runs()} if batch.exists() else {}
    repeats_failures = bool(earlier) and batch.read_progress().is_over
    runs = []
    for place, fresh in enumerate(wanted):
        run = earlier.get(fresh.digest, fresh)._replace(place=place, file=fresh.file)
        if place not in missing and run.state not in ("waiting", "running"):
            run = run._replace(state="done", error=None)
        elif place not in missing and not run.key:
            run = run._replace(state="done")
        elif accepts_more and not is_forced and isinstance(run.read_error(), LACKING_FILES):
            run = run._replace(state="waiting", error=None)
        elif (run.state == "failed" and repeats_failures) or (is_forced and run.state in ("done", "failed")):
            run = fresh
        elif run.state == "done":  # its saved files were changed or removed, so they are fetched again
            run = run._replace(state="waiting")
        runs.append(run)
    return runs


def _name_batch(batch: Batch) -> str:
    return f"{'chain' if batch.read_order().kind is BatchKind.CHAIN else 'batch'} {batch.id}"


def require_same_command(batch: Batch, options: JobOptions, *, is_same: bool) -> None:
    """Raise WorldError unless the running batch has these options, and `is_same` says that it has the same inputs."""
    typed = msgspec.json.decode(msgspec.json.encode(list_typed(options), enc_hook=str))
    order = batch.read_order()
    if not is_same or typed != order.options:
        message = f"{_name_batch(batch)} is already running this program, with other files or options"
        fix = f"wait until it ends, or run quorate cancel {batch.id}; then submit it again"
        raise errors.WorldError(message, field="job" if order.kind is BatchKind.CHAIN else "each", fix=fix)


def describe_running(batch: Batch) -> Submitted:
    return Submitted(batch, "running", f"{_name_batch(batch)} was started before; nothing was added")


def quote_batch(
    words: Sequence[str], options: JobOptions, sources: RunSources, share: int, output: OutputOptions
) -> int:
    """Print the price and the odds of a batch. `share` is the share of colluders, in thousandths."""
    results = Path(ELEMENTS_FOLDER)
    with run_summary.holding_notes():
        drafts = draft_each(find_runs(sources, words, options, results)[0], words, options, results, here=False)
        first = draft_first_job(_draft_largest(drafts), options, None)
        fitted = fit_first_job(first, share)
        run_summary.print_held_notes()
    draft, quote = fitted
    count = len(drafts.runs)
    run_most_micro = compute_most_micro(fitted)
    most_micro = options.budget or compute_batch_most_micro(count, run_most_micro, are_chains=bool(first.segment))
    if output.json:
        totals = {"batch": {"runs": count, "most_micro": most_micro}}
        render.say_json(msgspec.structs.asdict(quote) | totals | image_as_data(drafts.image))
        return 0
    render.say_field("batch", f"{render.plural(count, 'run')}, at most {in_credits(most_micro, rough=True)} together")
    each = f"at most {in_credits(run_most_micro)}" if uses_check(draft.proof) else run_summary.price_line(quote)
    render.say_field("each", each)
    sentences = filter(None, (*quote.who_sees, describe_readers(quote, draft)))
    render.say_field("who sees", " ".join(sentence.removesuffix(".") + "." for sentence in sentences))
    if odds := describe_odds(quote, draft):
        render.say_field("odds", odds)
    if first.segment:
        render.say_field("chain", SEGMENTS_ADD_UP)
    return 0
