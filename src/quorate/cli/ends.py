"""Explains to a user how a program ended: which limit it reached, and which option raises it."""

from __future__ import annotations

import math
from typing import TYPE_CHECKING

from quorate import errors
from quorate.cli.render import short

if TYPE_CHECKING:
    from quorate.model.views import JobView

MORE = 10
"""The advice names a limit this many times as high as the one that was too low."""
FUEL, SECONDS = 10**10, 30
"""The default limits. The advice raises fuel and time together in this proportion, or the other limit would be the next
error."""


def failed(view: JobView) -> errors.JobFailed | None:
    """The error of a job whose program failed, as its members agreed; None for any other job."""
    return program_error(view, view.outcome) if view.program_failed else None


def program_error(view: JobView, outcome: str, exit_code: int = 0) -> errors.JobFailed:
    """The error for a program that failed. `outcome` is a word of `quorate.model.trap`."""
    limits = {
        "out_of_fuel": (f"used up its instruction limit of {view.fuel_max:,}", _more_fuel(view)),
        "memory_limit": ("needed more memory than its limit", "a higher --memory-mib"),
        "output_limit": ("wrote more than its limit", "a higher --output-kib"),
    }
    ended = outcome.replace("_", " ") + (f" (exit code {exit_code})" if exit_code else "")
    said, fix = limits.get(outcome, (f"ended with {ended}", f"quorate logs {short(view.job)}"))
    return errors.JobFailed(f"the program {said}", field="job", fix=fix)


def _more_fuel(view: JobView) -> str:
    fuel = MORE * view.fuel_max
    return f"--fuel {fuel} --run-seconds {max(math.ceil(view.run_ms_max / 1000), fuel * SECONDS // FUEL)}"


def more_time(view: JobView) -> str:
    """The options for a program that ran longer than it may."""
    seconds = math.ceil(MORE * view.run_ms_max / 1000)
    return f"--run-seconds {seconds} --fuel {max(view.fuel_max, seconds * FUEL // SECONDS)}"
