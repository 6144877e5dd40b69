"""Warnings that the client prints itself, because a caller that overlooked them would be misled."""

from __future__ import annotations

import sys
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from quorate.model.responses.views import JobView


def print_warning(line: str) -> None:
    """Write `line` to standard error, where it does not mix with a result."""
    print(f"quorate: warning: {line}", file=sys.stderr)


def describe_refutation(view: JobView) -> str:
    """Return a sentence that names the jury that refuted the result of the job `view`, or "" if none has."""
    if not view.refuted_by:
        return ""
    jury = ascii(view.refuted_by[:12])[1:-1]
    return f"a jury refuted the result of job {view.job[:12]}, so do not use it; the jury's result is in job {jury}"


def build_refutation_field(jury: str) -> dict[str, str]:
    """Return the field `refuted_by` for --json with the id of the job `jury`, or no field if that id is empty."""
    return {"refuted_by": jury} if jury else {}


def warn_if_refuted(view: JobView) -> None:
    if line := describe_refutation(view):
        print_warning(line)
