"""Prints the input, price, progress and response of a model run. The input is split into *pieces*, one for each job. A
*favour* is a job that a friend's provider runs."""

from __future__ import annotations

import contextlib
import statistics
import sys
from base64 import b64encode
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from typing import Any

from msgspec.structs import replace

from quorate.cli.jobs import run_summary
from quorate.cli.options.global_options import OutputOptions
from quorate.cli.terminal import render
from quorate.client.draft import Draft
from quorate.market.amount_formatting import in_credits
from quorate.model.responses.views import Quote
from quorate.products.models.cli.out_file import OutFile
from quorate.products.models.client.answers import Answer, Bought
from quorate.products.models.client.tasks.plan import Plan
from quorate.verify.methods import method_named


def input_line(plan: Plan) -> str:
    return plan.summary + (f" in {len(plan.pieces)} chunks" if len(plan.pieces) > 1 else "")


def sound_price_micro(plan: Plan, quotes: Sequence[Quote]) -> int | None:
    """Return a transcription's price at the median offer, or None if it depends on more than the audio's length."""
    offers = quotes[0].offers
    if plan.model.task != "transcribe" or not offers:
        return None
    if any(offer.per_mega_fuel_micro or offer.per_mebibyte_micro for offer in offers):
        return None
    seconds = [-(-piece.sound_ms // 1000) for piece in plan.pieces]
    prices = (sum(one.base_micro + -(-one.per_minute_micro * count // 60) for count in seconds) for one in offers)
    return quotes[0].replicas * statistics.median_high(prices)


def total_of(quotes: Sequence[Quote]) -> Quote:
    amounts = ("least_micro", "most_micro", "attempts_micro", "escrow_micro", "budget_micro")
    sums = {name: sum(getattr(quote, name) for quote in quotes) for name in amounts}
    return replace(quotes[0], ways=quotes[0].ways if len(quotes) == 1 else (), **sums)


def announce(plan: Plan, draft: Draft, quotes: Sequence[Quote]) -> None:
    if draft.is_here:
        return
    readers = run_summary.sent_line(draft).partition("; ")[2]
    render.note_field("sealed" if draft.private else "public", f"{input_line(plan)}, and the result; {readers}")
    line = run_summary.price_line(total_of(quotes))
    if run_summary.is_favour(draft):
        line = run_summary.favour_line(total_of(quotes))
    elif (micro := sound_price_micro(plan, quotes)) is not None:
        line = f"about {in_credits(micro)} for this length; {line}"
    render.note_field("price", line)


@contextlib.contextmanager
def progress_of(plan: Plan, output: OutputOptions) -> Iterator[Callable[[int, int], None]]:
    """Yield a progress callback. It updates a bar on a terminal, and otherwise prints a line per finished piece."""

    def note(done: int, count: int) -> None:
        if count > 1 and not output.json:
            render.note_field("pieces", f"{done} of {count} done")

    if not render.wants_motion(sys.stderr):
        yield note
        return
    from rich import progress

    columns = progress.SpinnerColumn(), plan.model.name, progress.BarColumn(20), progress.MofNCompleteColumn()
    with progress.Progress(
        *columns, progress.TimeElapsedColumn(), console=render.console(sys.stderr), transient=True
    ) as shown:
        task = shown.add_task("", total=len(plan.pieces))
        yield lambda done, count: shown.update(task, completed=done)


def write_answer(plan: Plan, answer: Answer, elapsed_ms: int, out: OutFile | None, output: OutputOptions) -> None:
    size = out.write(answer.content) if out else 0
    if out is None and not output.json:
        for part in answer.content:
            render.write_output(part)
        render.end_output(answer.content[-1], before_notes=True)
    for line in answer.warnings[len(plan.warnings) :]:
        render.note_field("warning", line)
    if output.json:
        render.say_json(_as_data(plan, answer, out, size) | {"elapsed_ms": elapsed_ms})
        return
    if out is not None:
        render.note_field("wrote", f"{out.path}, {render.file_size(size)}")
    if answer.is_cut:
        render.note_field("note", "the response was cut off; increase --arg max_tokens=N, or shorten the prompt")
    if answer.precision == "int8":
        other = "; --arg precision=float32 uses the publisher's own" if plan.model.task == "transcribe" else ""
        render.note_field("weights", answer.precision + other)
    elif answer.precision and plan.model.task == "transcribe":
        render.note_field("weights", answer.precision)
    render.note_field("done", _end_line(answer, elapsed_ms))


def _end_line(answer: Answer, elapsed_ms: int) -> str:
    if not answer.bought:
        return run_summary.done_here(elapsed_ms)
    jobs = " ".join(map(render.short, answer.jobs))
    if len(answer.bought) == 1:
        (one,) = answer.bought
        unchecked = "unchecked" if method_named(one.view.proof).is_checked_by_owner else ""
        return f"{run_summary.end_line(one.view, (), one.check_line or unchecked)}; job {jobs}"
    votes = (f"{render.plural(count, 'piece')}: {vote}" for vote, count in Counter(map(_vote, answer.bought)).items())
    paid = "not fully paid yet" if answer.paid_micro is None else in_credits(answer.paid_micro, rough=True)
    return "; ".join((f"in {render.duration(elapsed_ms)}", *votes, paid, f"jobs {jobs}"))


def _vote(bought: Bought) -> str:
    if not method_named(bought.view.proof).is_bought:
        return "here"
    return bought.view.vote_line if bought.view.agreed > 1 else f"1 provider, {bought.check_line or 'unchecked'}"


def _as_data(plan: Plan, answer: Answer, out: OutFile | None, size: int) -> dict[str, Any]:
    """Return the JSON result, with the same fields as any other run. `job` is the id of the first piece's job."""
    facts: dict[str, Any] = {"state": "completed", "status": "success", "exit_code": 0, "media_type": plan.media_type}
    facts |= {"model": answer.model, "job": next(iter(answer.jobs), None), "paid_micro": answer.paid_micro, "files": []}
    facts["jobs"] = [{"job": one.view.job, "agreed": one.view.agreed, "vote": _vote(one)} for one in answer.bought]
    facts["cut"] = answer.is_cut
    if answer.precision:
        facts["precision"] = answer.precision
    facts["warnings"] = answer.warnings
    if any(method_named(one.view.proof).is_checked_by_owner for one in answer.bought):
        facts["checked"] = all(one.is_checked for one in answer.bought)
        facts["doubted"] = any(one.is_doubted for one in answer.bought)
    if out is not None:
        return facts | {"out": str(out.path), "bytes": size, "media_type": out.media_type or plan.media_type}
    text = None if plan.media_type else answer.text
    return facts | {"output": text, "output_base64": b64encode(b"".join(answer.content)).decode()}
