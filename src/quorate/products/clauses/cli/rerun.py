"""`quorate case rerun`: repeats a step, and compares the two outputs."""

from __future__ import annotations

import re
from pathlib import Path
from typing import Annotated

from cyclopts import App, Parameter

from quorate import errors
from quorate.cli.options.global_options import PLAIN, OutputOptions
from quorate.cli.options.help_pages import SYSTEM_ERRORS, epilogue
from quorate.cli.terminal import foreground
from quorate.client.drafting.input_sources import content_of
from quorate.products.clauses.audit.entry_files import date_of
from quorate.products.clauses.audit.zips import EXPORT_BYTES_MAX
from quorate.products.clauses.cli.agent_requests import AgentName
from quorate.products.clauses.cli.audit import with_audits


def add_commands(app: App) -> None:
    example = "quorate case rerun 7c1e --step flood\nquorate case rerun case.zip"
    rerun_errors = (errors.RerunDiffers, errors.Gone, errors.UnknownCase, errors.InvalidField, errors.BadExport)
    app.command(rerun, help_epilogue=epilogue(example, *rerun_errors, *SYSTEM_ERRORS))


def rerun(
    case: Annotated[str, Parameter(help="The id of a case, its first digits, or the zip of its export.")],
    /,
    *,
    step: str = "",
    attempt: int = 0,
    agent: AgentName = "",
    output: OutputOptions = PLAIN,
) -> int:
    """Repeat a step with the same program, input, clock and random numbers, and compare the outputs.

    For a case of your agent it is a new job that you pay for. For an export it runs offline, on this machine.

    Parameters
    ----------
    step
        The step to repeat (default: the last step with a verified result).
    attempt
        The attempt of a rewound case (default: the newest).
    """
    if re.fullmatch("[0-9a-fA-F]+", case):
        view = with_audits(agent, lambda audits: audits.rerun(case, step, attempt))
    elif agent:
        raise errors.ContradictoryOptions(
            "--agent does not apply to an export, which is rerun without an agent", field="agent", fix="omit --agent"
        )
    else:
        from quorate.products.clauses.agent.rerun import rerun_export

        data = content_of(Path(case), "case", EXPORT_BYTES_MAX)
        view = foreground.run(lambda: rerun_export(data, step, attempt))
    where = f"in job {view.job[:8]}" if view.job else "on this machine"
    first = f"job {view.first_job[:8]} on {date_of(view.first_ms)[:10]}"
    return output.answer(view, f"same: step {view.step} gives {view.digest[:16]} {where}, as in {first}")
