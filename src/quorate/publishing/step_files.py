"""Lists what each step of a project run has read and written, for the readers of its bundle."""

from __future__ import annotations

from collections.abc import Collection, Sequence

from quorate.bundle.format import DOCUMENT_BYTES_MAX, StepFiles, encode_document
from quorate.publishing.step_results import StepRun
from quorate.scripts.languages.launchers import LAUNCHER_SUFFIX


def group_steps(steps: Sequence[StepRun]) -> list[Sequence[StepRun]]:
    """Return the runs of each step of the recipe. The elements of an array are its first step."""
    count = max(1, sum(bool(step.folder) for step in steps))
    return [steps[:count], *([step] for step in steps[count:])]


def list_step_files(
    steps: Sequence[StepRun], inputs: Collection[str], outputs: Collection[str]
) -> tuple[StepFiles, ...]:
    """Return an entry for each step of the recipe, or none at all if they would not fit into the bundle's outcome.

    Only the bundle's `inputs` and `outputs` are named, so a file that a later step has removed stays unknown.
    """
    groups = group_steps(steps)
    last_writers = {path: number for number, group in enumerate(groups, 1) for step in group for path in step.outputs}
    writers: dict[str, int] = {}
    entries = []
    for number, group in enumerate(groups, 1):
        read = sorted({path for step in group for path in step.result.read if not path.endswith(LAUNCHER_SUFFIX)})
        entry = StepFiles(
            inputs=tuple(path for path in read if path in inputs and path not in writers),
            results=tuple(path for path in read if path in outputs and writers.get(path, 0) == last_writers.get(path)),
            after=tuple(sorted({writers[path] for path in read if path in writers})),
            wrote=tuple(sorted(path for path in outputs if last_writers.get(path) == number)),
        )
        entries.append(entry)
        writers |= {path: number for step in group for path in step.outputs}
    size_bytes = sum(len(encode_document(entry)) for entry in entries)
    return tuple(entries) if size_bytes <= DOCUMENT_BYTES_MAX // 4 else ()
