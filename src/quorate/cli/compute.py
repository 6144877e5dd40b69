"""`quorate compute`: submit jobs, follow them, open their results.

Each verb is one call of the client and a way to print its answer.
"""

from __future__ import annotations

import sys
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any

from cyclopts import Parameter

from quorate import errors
from quorate.cli import foreground, render
from quorate.cli.ends import failed
from quorate.cli.everywhere import PLAIN, OutputOptions
from quorate.cli.foreground import with_client
from quorate.cli.help_pages import ASKED, ENDED, FILES, FOUND, PAID, WORLD, epilogue
from quorate.cli.options import CLOCKS, JobOptions, draft_of, per_mille
from quorate.cli.prepared import PreparedApp
from quorate.cli.results import LOGS_PAGE, RECEIPT_PAGE, RESULT_PAGE, JobArgument, give, logs, receipt, result
from quorate.doors.problems import exit_code

if TYPE_CHECKING:
    from quorate.client.client import Client
    from quorate.client.draft import Draft
    from quorate.model.views import JobView

PATIENCE_STEPS, PATIENCE_STEP_S = 5, 0.2

app = PreparedApp(
    name="compute",
    help="Submit jobs, follow them, open their results.",
    help_epilogue=epilogue(
        "quorate submit --wasm ./my_program.wasm --input ./input.json \\\n    --private --replication 4\n"
        "quorate status 3fa41b2c --watch\nquorate result 3fa41b2c --decrypt",
        *ASKED,
        *WORLD,
    ),
)

Key = Annotated[str, Parameter(group=CLOCKS)]


async def _submitted(client: Client, draft: Draft, key: str) -> str:
    if not key:
        await _refuse_what_cannot_be_had(client, draft)
    foreground.on_interruption("interrupted while submitting; quorate list shows whether the job was taken")
    job = await client.submit(draft, key)
    foreground.follow(job)
    return job


async def _refuse_what_cannot_be_had(client: Client, draft: Draft) -> None:
    """Refuses a job that no provider can take now. Otherwise its user would wait until the match clock runs out.

    Waits a moment first, because providers may be just starting.
    """
    import asyncio

    from quorate.cli.explaining import refusal

    for step in range(PATIENCE_STEPS):
        await asyncio.sleep(PATIENCE_STEP_S if step else 0)
        error = refusal(await client.quote(draft))
        if error is None:
            return
    assert error is not None
    error.fix = error.fix or "quorate quote shows which providers were left out, and why"
    raise error


@app.command(
    help_epilogue=epilogue(
        "quorate submit --wasm ./my_program.wasm --input ./input.json \\\n    --private --replication 4",
        *FILES,
        *ASKED,
        *PAID,
        errors.IdempotencyConflict,
        errors.MatchTimeout,
        *WORLD,
        done="the node has the job and runs it to its end",
    )
)
def submit(*, options: JobOptions, key: Key = "", output: OutputOptions = PLAIN) -> int:
    """Seal, sign and submit a job; the last word printed is its id.

    Parameters
    ----------
    key
        Your own name for this submission: the same key again is the same job, never a second one.
    """
    draft = draft_of(options)

    async def work(client: Client) -> int:
        if not output.json:
            render.note(draft.tier.words.note)
        job = await _submitted(client, draft, key)
        if output.json:
            render.say_json(_taken(job, draft))
            return 0
        render.note(f"submitted; to follow it: quorate status {render.short(job)} --watch")
        render.say(job)
        return 0

    return with_client(work)


def _taken(job: str, draft: Draft) -> dict[str, Any]:
    return {
        "job": job,
        "private": draft.private,
        "proof": draft.proof.method,
        "replicas": draft.proof.replicas,
        "elements": draft.elements,
        "program": draft.program.digest.hex(),
    }


@app.command(
    help_epilogue=epilogue(
        "quorate run --wasm ./my_program.wasm --input ./input.json \\\n"
        "    --private --replication 4 > result.json",
        *FILES,
        *ASKED,
        *PAID,
        errors.IdempotencyConflict,
        *ENDED,
        *WORLD,
        done="the program ended well; its output is on standard output",
    )
)
def run(*, options: JobOptions, key: Key = "", out: Path | None = None, output: OutputOptions = PLAIN) -> int:
    """Submit a job, wait for it, and print its result.

    Parameters
    ----------
    key
        Your own name for this submission: the same key again is the same job, never a second one.
    out
        Write the result to this file (mode 0600) instead of standard output.
    """
    from quorate.cli.files_out import require_place
    from quorate.cli.watching import ending, follow, teller

    if out is not None:
        require_place(out)
    draft = draft_of(options)

    async def work(client: Client) -> int:
        if not output.json:
            render.note(draft.tier.words.note)
        job = await _submitted(client, draft, key)
        if not output.json:
            render.note(f"job {job}")
        view = await follow(client, job, teller(sys.stderr))
        if error := ending(view):
            raise error
        return give(await client.result(job), view, out, output)

    return with_client(work)


@app.command(
    help_epilogue=epilogue(
        "quorate status 3fa41b2c\nquorate status 3fa41b2c --watch",
        *FOUND,
        *ENDED,
        *WORLD,
        done="the state is printed (with --watch: the job has a result)",
    )
)
def status(job: JobArgument, *, watch: bool = False, output: OutputOptions = PLAIN) -> int:
    """Print the state of a job and the time it has taken.

    Parameters
    ----------
    job
        The job id, or its beginning.
    watch
        Show progress until the job has ended. The exit code says how it ended.
    """
    from quorate.cli.watching import ending, follow, teller

    async def work(client: Client) -> int:
        view = await client.status(job)
        foreground.follow(view.job)
        if watch:
            view = await follow(client, view.job, teller(sys.stdout, json=output.json))
            error = ending(view) or failed(view)
            if error is not None and not output.json:
                raise error
            return 0 if error is None else exit_code(error)
        if output.json:
            render.say_json(view)
        else:
            _print_view(view)
        foreground.on_interruption(foreground.NOTHING_DONE)
        return 0

    return with_client(work)


def _print_view(view: JobView) -> None:
    render.say(f"job: {view.job}")
    render.say(f"state: {view.line}")
    if view.elements > 1:
        render.say(f"elements: {view.elements}")
    render.say(f"elapsed: {render.elapsed(view.elapsed_ms)}")
    if view.round > 1:
        render.say(f"round: {view.round} of {view.rounds_max}")
    if view.clock not in ("", "none"):
        render.say(f"clock: {view.clock}")
    if view.error:
        render.say(f"error: {view.error}: {view.detail}" if view.detail else f"error: {view.error}")
    if error := failed(view):
        render.say(f"error: {error.message}; fix: {error.fix}")
    if view.settled and view.price_max_micro:
        render.say(f"paid: {render.money(view.paid_micro)}")
    elif view.price_max_micro:
        render.say(f"price: at most {render.money(view.price_max_micro)}")


@app.command(
    name="list",
    help_epilogue=epilogue("quorate list --limit 20", errors.InvalidField, *WORLD),
)
def list_jobs(*, limit: int = 100, output: OutputOptions = PLAIN) -> int:
    """List your jobs, newest first.

    Parameters
    ----------
    limit
        How many at most.
    """

    async def work(client: Client) -> int:
        views = await client.list(limit)
        if output.json:
            render.say_json({"jobs": list(views)})
        elif not views:
            render.note("no jobs yet: quorate submit --help shows how to submit one")
        else:
            titles = ("job", "state", "proof", "sealed", "elapsed", "paid (micro-credits)")
            render.say_table(titles, [_listed(view) for view in views])
        return 0

    return with_client(work)


def _listed(view: JobView) -> tuple[object, ...]:
    proof = f"{view.proof} of {view.replicas}" if view.replicas > 1 else view.proof
    sealed = "yes" if view.private else "no"
    return (render.short(view.job), view.line, proof, sealed, render.elapsed(view.elapsed_ms), view.paid_micro)


@app.command(
    help_epilogue=epilogue("quorate cancel 3fa41b2c", *FOUND, *WORLD, done="no process of the job is running")
)
def cancel(job: JobArgument, *, output: OutputOptions = PLAIN) -> int:
    """Cancel a job, and return when none of its processes runs any more. A job that has already ended stays as it is.

    Parameters
    ----------
    job
        The job id, or its beginning.
    """

    async def work(client: Client) -> int:
        view = await client.cancel(job)
        if output.json:
            render.say_json(view)
        elif view.state == "cancelled":
            render.say(f"cancelled {render.short(view.job)}: none of its processes is running")
        elif view.ended:
            render.say(f"{render.short(view.job)} had already ended: {view.line}")
        else:
            raise errors.WorldError("its processes are still being stopped", field="job", fix="ask again")
        return 0

    return with_client(work)


@app.command(help_epilogue=epilogue("quorate explain 3fa41b2c", *FOUND, *WORLD))
def explain(job: JobArgument, *, output: OutputOptions = PLAIN) -> int:
    """Show why a job went as it did: which providers were left out, who was asked, what they answered, and when.

    Parameters
    ----------
    job
        The job id, or its beginning.
    """
    from quorate.cli.explaining import print_explanation

    async def work(client: Client) -> int:
        found = await client.explain(job)
        if output.json:
            render.say_json(found)
        else:
            print_explanation(found)
        return 0

    return with_client(work)


@app.command(
    help_epilogue=epilogue(
        "quorate quote --wasm ./my_program.wasm --input ./input.json \\\n"
        "    --private --replication 4 --colluders 20%",
        *FILES,
        *ASKED,
        *PAID,
        *WORLD,
    )
)
def quote(*, options: JobOptions, colluders: str = "20%", details: bool = False, output: OutputOptions = PLAIN) -> int:
    """Show what a job would cost, who could read its data, and how likely a wrong result is. Nothing is submitted or
    spent.

    Parameters
    ----------
    colluders
        The share of the providers that you expect to work together against you, such as 20% or 0.2.
    details
        Also show the escrow, the providers, other choices, and what you still trust. --json always has them.
    """
    from quorate.cli.explaining import print_quote, print_short_quote, refusal

    draft, share = draft_of(options), per_mille(colluders)

    async def work(client: Client) -> int:
        found = await client.quote(draft, share)
        if output.json:
            render.say_json(found)
        elif details:
            print_quote(found)
        else:
            print_short_quote(found)
        error = refusal(found)
        if error is None or output.json:
            return 0 if error is None else exit_code(error)
        raise error

    return with_client(work)


app.command(result, help_epilogue=RESULT_PAGE)
app.command(logs, help_epilogue=LOGS_PAGE)
app.command(receipt, help_epilogue=RECEIPT_PAGE)
