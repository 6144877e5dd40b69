"""Detects common mistakes in an array: a step that runs once for each *element*, such as a seed or an input file."""

from __future__ import annotations

from collections.abc import Sequence

from quorate.errors import BadScript
from quorate.execute.native.step_chain import list_outputs
from quorate.files.file_formatting import some
from quorate.files.job_paths import name_of
from quorate.model.runs.step_array import ELEMENTS_FOLDER
from quorate.publishing.projects.step_results import StepRun


def require_combined(steps: Sequence[StepRun]) -> None:
    """Raise BadScript if the later steps read stale results, or none, instead of those in the elements' directories."""
    later = [step for step in steps if not step.folder]
    elements = steps[: len(steps) - len(later)]
    if not (elements and later):
        return
    written = {path for step in elements for path in list_outputs(step.result.done)}
    example = next((path for step in elements for path in reversed(step.outputs)), f"{ELEMENTS_FOLDER}/")
    fix = f"let it read them where they are, such as {example}"
    for step in later:
        if stale := sorted(map(name_of, step.inputs & written)):
            raise BadScript(f"it has read the old {some(stale)}, not the elements' results", field=step.name, fix=fix)
    results = {path for step in elements for path in (*step.outputs, step.folder)}
    is_used = any(results & {*one.result.read, *one.result.tested} or one.result.list_matches(results) for one in later)
    if not (later[-1].result.done.exit_code or is_used):
        raise BadScript("no later step has used the results of the elements", field=later[0].name, fix=fix)


def list_warnings(steps: Sequence[StepRun]) -> list[str]:
    """Return a warning for the author and the readers if all elements have the same result."""
    ends = [(step.result.done.output, list_outputs(step.result.done)) for step in steps if step.folder]
    if ends[1:] and ends.count(ends[0]) == len(ends):
        return [f"all {len(ends):,} elements have the same result; the script may set its own seed or ignore its input"]
    return []
