"""`quorate dispute`: requests that a jury of other providers reruns a settled job and judges its result. If the job is
a call of a contract and is refuted, the contract gets a new *panel*: the providers that run its calls."""

from __future__ import annotations

from typing import TYPE_CHECKING

from cyclopts import App

from quorate import errors
from quorate.cli.jobs.job_ids import member_names, named
from quorate.cli.jobs.progress import ending
from quorate.cli.options.global_options import PLAIN, OutputOptions
from quorate.cli.options.help_pages import SYSTEM_ERRORS, epilogue
from quorate.cli.terminal import foreground, render

if TYPE_CHECKING:
    from quorate.client.client import Client

app = App(
    name="dispute",
    help_epilogue=epilogue(
        "quorate dispute 3fa41b2c",
        errors.NotDisputable,
        errors.DisputeTooLate,
        errors.NeverSettled,
        errors.AlreadyRefuted,
        errors.JuryTooSmall,
        errors.UnaffordableJob,
        errors.JobRejected,
        *SYSTEM_ERRORS,
        done="the jury has upheld or refuted the result",
    ),
)


@app.default
def dispute(
    job: str,
    /,
    *,
    budget: int | None = None,
    disclose_to_jury: bool = False,
    output: OutputOptions = PLAIN,
) -> int:
    """Have a result judged by a jury that the ledger picks.

    You have a day after the settlement. You pay the jury, and pledge a bond for each member that you accuse. If the
    jury finds another result, they lose their bonds and you get all your money back. Otherwise the pledge is burnt.

    Parameters
    ----------
    job
        The id of your job or a prefix of it, or the full id of anybody's job.
    budget
        The maximum cost of the jury and the pledge, in micro-credits (default 100,000,000 for each juror).
    disclose_to_jury
        Let the jurors read script, files, data sets and result of your sealed job. The ledger draws them from all
        other operators, whatever operators and regions the job had named.
    """

    async def work(client: Client) -> int:
        jury = await client.dispute(job, budget, disclose_to_jury=disclose_to_jury)
        foreground.follow(jury)
        view = await client.wait_settled(jury)
        if not view.has_result and (error := ending(view)):
            raise error
        if output.json:
            render.say_json(view)
            return 0
        render.say(named(view.jury_line, await member_names(client, view.refuted)))
        back = "; the bonds pay it back" if view.refuted else ""
        render.say_field("paid", f"{render.money(view.paid_micro)} to the jury{back}")
        if not view.refuted:
            render.say_field("pledge", "the network's bond, or the job's own, for each accused member")
        render.say_field("result", f"quorate result {render.short(jury)}")
        render.say_field("receipt", f"quorate receipt {render.short(jury)}")
        if view.refuted and view.is_call:
            render.say_field("contract", "it keeps its state, and gets a new panel")
        return 0

    return foreground.with_client(work)
