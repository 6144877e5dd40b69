"""`quorate run`, `submit` and `quote` for a model of the built-in *catalogue*, or one that providers have *added*. A
*build* is a digest of a model's files and code. `Purchase` buys one job for each *piece* of the input."""

from __future__ import annotations

import dataclasses
import os
import re
import sys
import time
from collections.abc import Sequence
from functools import partial
from importlib.metadata import entry_points

from msgspec.structs import asdict

from quorate.cli.jobs import job_draft
from quorate.cli.jobs.explain_output import print_quote, print_short_quote
from quorate.cli.jobs.job_draft import operators_of
from quorate.cli.jobs.quote import fitted_soon, print_quote_of
from quorate.cli.jobs.result_output import require_no_terminal
from quorate.cli.jobs.run import submit_draft
from quorate.cli.jobs.run_summary import is_favour
from quorate.cli.options.global_options import OutputOptions
from quorate.cli.options.job_options import JobOptions, ResultOptions, per_mille
from quorate.cli.options.modes import Mode
from quorate.cli.options.option_checks import list_typed, require_honoured
from quorate.cli.terminal import foreground, render, standard_input
from quorate.client.client import Client
from quorate.client.drafting.defaults import SMALL_QUORUM
from quorate.errors import (
    CannotRunHere,
    CohortTooLarge,
    ContradictoryOptions,
    InvalidField,
    QuorateError,
    TooLarge,
    UnreadableFile,
)
from quorate.execute.functions.catalogue import CatalogueModel, catalogue, converted_folder, models_of
from quorate.files.saved_text import Saved, name_of, read_text
from quorate.market.amount_formatting import in_credits
from quorate.model.demands import OTHER_BUILD
from quorate.model.job import INPUT_BYTES_MAX
from quorate.model.units import MIB
from quorate.products.models.cli import output as shown
from quorate.products.models.cli.out_file import OutFile
from quorate.products.models.client.answers import Answer
from quorate.products.models.client.choice import best_sold, resolve_model, sellers
from quorate.products.models.client.precision import list_models, narrow_sellers, resolve_name
from quorate.products.models.client.purchase import Purchase, in_terms_of_whole, name_memory_need
from quorate.products.models.client.spool import SpooledParts
from quorate.products.models.client.tasks import plan_of
from quorate.products.models.client.tasks.chat import SCHEMA, has_schema
from quorate.products.models.client.tasks.plan import Piece, Plan
from quorate.products.models.client.terms import Terms, draft_of
from quorate.scripts.job_files import placed
from quorate.scripts.request import RunRequest
from quorate.verify.methods import method_of

MEDIA = {"transcribe": "recording", "classify-image": "photo"}
_FILE_NAME = re.compile(r"\S+\.(txt|md|csv|json|html?|pdf|docx?|rst|srt)|[.~]*/\S+", re.IGNORECASE)
_ARGUMENT = re.compile(r"[a-z_]{2,}=\S+")


def runner_for(name: str, options: JobOptions, here: bool) -> ModelRunner | None:
    """Return the runner for a model or task name, or None if the name refers to an operator's own function."""
    name = resolve_name(name, options.arg)
    named = resolve_model(name)
    models = [named] if named else list_models(name, options.arg)
    if name in entry_points(group="quorate.functions").names:
        return None
    if here:
        if not (ready := [model for model in models if converted_folder(model).exists()]):
            missing = name if named or models == models_of(name) else models[0].name
            raise CannotRunHere(
                f"{missing} is not installed on this machine", field="here", fix=f"run quorate function add {missing}"
            )
        return ModelRunner(ready[0])
    if named and named.is_added:
        return ModelRunner(named)  # the purchase checks the build
    takes_any_build = OTHER_BUILD in options.allow
    try:
        sold = foreground.with_client(lambda client: sellers(client, operators_of(options.operators), options.region))
    except QuorateError:
        if name not in catalogue():
            raise
        return ModelRunner(models[0])  # input errors are reported first; the purchase checks the build
    if name in catalogue() and takes_any_build:
        return ModelRunner(models[0])
    if models[0].task == "chat" and name == models[0].name and has_schema(options.arg):
        return ModelRunner(models[0])  # the purchase refuses older builds, which would charge and then fail
    if sold.means_other(name):
        if name not in catalogue():  # for a model's name, the client prints the warning
            render.note_field(
                "warning", f"on this network, {name} is the operators' own function, not a model from the catalogue"
            )
        return None
    if sold.others[name]:
        render.note_field(
            "warning",
            f"using the catalogue's {name}; pass --operators to choose providers that sell their own function of that "
            "name",
        )
    if name in catalogue():
        return ModelRunner(models[0])
    require_honoured(Mode.MODEL, list_typed(options))  # an unsupported option would break the draft below
    draft = draft_of(Plan(models[0], "", (), ()), Piece(bytes, 0), terms_of(models[0], options, ""))
    needed = SMALL_QUORUM.replicas if "proof" in draft.left_open else method_of(draft.proof).places
    counts = narrow_sellers(name, options.arg, sold.models + sold.others if takes_any_build else sold.buyable)
    return ModelRunner(best_sold(name, counts, needed))


@dataclasses.dataclass(frozen=True)
class ModelRunner:
    model: CatalogueModel

    def run(
        self,
        options: JobOptions,
        words: Sequence[str],
        result: ResultOptions,
        here: bool,
        key: str,
        output: OutputOptions,
    ) -> int:
        out = OutFile(result.out, self.model.task, options.arg) if result.out else None
        if out:
            options = dataclasses.replace(options, arg=out.arguments)
        plan, terms = self._make_plan(options, words, key, output)
        if result.out is None and not output.json:
            require_no_terminal(plan.media_type)
        began = time.monotonic()
        if here:
            answer = _run_here(plan, terms, output)
        else:
            answer = foreground.with_client(lambda client: _buy_answer(client, plan, terms, output))
        shown.write_answer(plan, answer, round(1000 * (time.monotonic() - began)), out, output)
        return 0

    def submit(self, options: JobOptions, words: Sequence[str], key: str, output: OutputOptions) -> int:
        plan, terms = self._make_plan(options, words, key, output, piece_size=sys.maxsize)
        if len(plan.pieces) > 1:
            fix = "use quorate run with a --key; if it is interrupted, repeat the command to resume"
            raise TooLarge(
                f"quorate submit starts only one job, and {plan.summary} does not fit into one", field="submit", fix=fix
            )
        if terms.budget_micro is not None:
            foreground.with_client(lambda client: _purchase(client, plan, terms).quotes())
        return submit_draft(draft_of(plan, plan.pieces[0], terms, terms.budget_micro), options, key, output)

    def quote(
        self, options: JobOptions, words: Sequence[str], colluders: str, details: bool, output: OutputOptions
    ) -> int:
        share = per_mille(colluders)
        plan, terms = self._make_plan(options, words, "", output)
        return foreground.with_client(lambda client: _print_quote(client, plan, terms, share, details, output))

    def _make_plan(
        self, options: JobOptions, words: Sequence[str], key: str, output: OutputOptions, piece_size: int | None = None
    ) -> tuple[Plan, Terms]:
        terms = terms_of(self.model, options, key)
        plan = plan_of(self.model, given_input(self.model.task, words[1:], options), arguments_of(options), piece_size)
        if words[0] != self.model.name and not output.json:
            origin = f", from {self.model.repository}@{self.model.revision}" if self.model.is_added else ""
            render.note_field("model", self.model.name + origin)
        for line in plan.warnings:
            render.note_field("warning", line)
        return plan, terms


def _purchase(client: Client, plan: Plan, terms: Terms) -> Purchase:
    return Purchase(client, plan, terms, partial(fitted_soon, client))


async def _buy_answer(client: Client, plan: Plan, terms: Terms, output: OutputOptions) -> Answer:
    purchase = _purchase(client, plan, terms)
    if not output.json and await purchase.is_begun():
        render.note_field("again", "jobs already paid for with this --key are reused")
    elif not output.json:
        quotes = await purchase.quotes()
        shown.announce(plan, (await client.fit(purchase.draft(0))).draft, quotes)
    if len(plan.pieces) == 1:
        foreground.on_interruption("interrupted while submitting; run quorate list to see whether the job was accepted")
        purchase.on_job = foreground.follow
    else:
        going_on = f"repeat the command with --key {purchase.key} to keep the chunks already paid for"
        foreground.on_interruption(f"interrupted; {going_on}")
        if not output.json and not terms.key:
            render.note_field("key", f"if interrupted, {going_on}")
    with shown.progress_of(plan, output) as purchase.progress:
        return await purchase.whole()


def _run_here(plan: Plan, terms: Terms, output: OutputOptions) -> Answer:
    from quorate.client.local.local_run import arun_here
    from quorate.client.local.run_errors import error_of

    outputs = SpooledParts()
    with shown.progress_of(plan, output) as progress:
        for piece in plan.pieces:
            draft = draft_of(plan, piece, terms)
            parts, logs, *_ = foreground.run(partial(arun_here, draft))
            if error := error_of(draft, parts, b"".join(logs)):
                if parts[0].status == "memory_limit":
                    name_memory_need(error, plan, draft.limits.memory_bytes)
                raise in_terms_of_whole(error, plan, piece)
            outputs.append(parts[0].written)
            progress(len(outputs), len(plan.pieces))
    return plan.answer(outputs)


async def _print_quote(
    client: Client, plan: Plan, terms: Terms, share: int, details: bool, output: OutputOptions
) -> int:
    """Print the quote. Its amounts cover all pieces of the input together, and its odds apply to each piece."""
    purchase = _purchase(client, plan, terms)
    try:
        quotes = await purchase.quotes()
    except CohortTooLarge:  # the ordinary quote explains which providers were excluded
        if code := await print_quote_of(client, purchase.draft(0), share, details, output):
            return code
        raise
    draft = (await client.fit(purchase.draft(0))).draft
    total = shown.total_of([await client.quote(draft, share), *quotes[1:]])
    micro = shown.sound_price_micro(plan, quotes)
    if output.json:
        render.say_json(asdict(total) | {"model": plan.model.name, "pieces": len(quotes), "expected_micro": micro})
        return 0
    render.say_field("input", shown.input_line(plan) + ("" if micro is None else f": about {in_credits(micro)}"))
    if len(quotes) > 1:
        render.say_field("", "the price covers all chunks; the odds and alternatives are for one chunk")
    (print_quote if details else print_short_quote)(total, as_friend=is_favour(draft))
    return 0


def given_input(task: str, words: Sequence[str], options: JobOptions) -> Saved:
    """Collect a model's input from the arguments, --file, --input and standard input. No input is silently ignored.

    Return the file for a recording or photo, and the text itself for all other tasks.
    """
    if misplaced := [word for word in words if _ARGUMENT.fullmatch(word) and not os.path.exists(word)]:
        raise InvalidField(
            f"{misplaced[0]} looks like a model argument, but would be treated as input",
            field="arguments",
            fix=f"pass --arg {misplaced[0]}",
        )
    named = [word for word in words if task in MEDIA or _names_file(word, is_alone=len(words) == 1)]
    typed = [word for word in words if word not in named]
    paths = [*named, *(str(placed(file)[1]) for file in options.file), *map(str, filter(None, [options.input]))]
    # If a file is named, only chat also reads stdin. In `ls | while read`, others would use up the loop's pipe.
    if "-" not in paths and (task == "chat" or not paths) and _has_standard_input(may_be_empty=not (paths or typed)):
        paths.append("-")
    sources: list[Saved] = [sys.stdin.buffer if path == "-" else path for path in paths]
    what = MEDIA.get(task, "text")
    if not sources and not typed:
        raise InvalidField(f"no {what} was passed to the model", field="input", fix="pass its file, or add < FILE")
    if task == "chat":
        return _prompt(" ".join(typed), sources)
    if len(sources) + bool(typed) > 1:
        first, second, *_ = *(repr(word[:30]) for word in typed[:1]), *map(name_of, sources)
        fix = "run the model once for each input; pass model arguments as --arg NAME=VALUE"
        raise ContradictoryOptions(
            f"the model takes one {what}, but got both {first} and {second}", field="input", fix=fix
        )
    if typed:
        return ("\n" if task == "embed" else " ").join(typed)
    return sources[0] if task in MEDIA else _text(sources[0])


def _names_file(word: str, is_alone: bool) -> bool:
    """Return whether a command-line argument is a file name, as opposed to text for the model.

    A mistyped file name must not be treated as text, and a word of an unquoted question must not upload a file.
    """
    if word == "-":
        return is_alone
    if os.path.isfile(word):
        return is_alone or "." in word or "/" in word
    return bool(_FILE_NAME.fullmatch(word))


def _has_standard_input(may_be_empty: bool) -> bool:
    if not standard_input.is_redirected():
        return False
    return may_be_empty or bool(sys.stdin.buffer.peek(1))  # type: ignore[union-attr]


def _text(source: Saved) -> str:
    text = read_text(source, "input", INPUT_BYTES_MAX, "send it in parts")
    if "\0" in text or text.startswith(("%PDF-", "{\\rtf")):
        raise UnreadableFile(
            f"{name_of(source)} is not plain text", field="input", fix="save it as plain text in UTF-8"
        )
    return text


def _prompt(question: str, sources: Sequence[Saved]) -> str:
    """Join the files and the question into a prompt. The question comes last, where small models follow it best."""
    parts = []
    for source in sources:
        if not (text := _text(source).strip("\n")):
            raise UnreadableFile(f"{name_of(source)} is empty", field="input", fix="check that it is the right file")
        parts.append(f"{os.path.basename(name_of(source))}:\n{text}" if len(sources) > 1 else text)
    return "\n\n".join(filter(None, (*parts, question)))


def terms_of(model: CatalogueModel, options: JobOptions, key: str) -> Terms:
    """Convert the job options into the terms for the jobs that run the model, one for each piece of the input."""
    each = dataclasses.replace(options, budget=None)
    return Terms(
        budget_micro=job_draft.budget_of(options.budget),
        key=key,
        public=not job_draft.tier_asked(options).wraps_keys,
        limits=job_draft.limits_of(options),
        drafted=lambda builder: job_draft.with_options(builder, each, RunRequest(program=model.name)),
    )


def arguments_of(options: JobOptions) -> tuple[str, ...]:
    words = tuple(map(_read_schema_file, options.arg))
    return words if options.seed is None else (*words, f"seed={options.seed}")


def _read_schema_file(word: str) -> str:
    """Replace the file name in `schema=FILE` by the file's text. A value that begins with a brace is left as it is."""
    value = word.removeprefix(SCHEMA)
    if value in (word, "") or value.lstrip().startswith("{"):
        return word
    return SCHEMA + read_text(value, "schema", MIB, "use a smaller schema")
