"""Traces a result to the step that wrote it, and to the files that this step read."""

from __future__ import annotations

import hashlib
from collections.abc import Collection, Sequence
from pathlib import Path

import msgspec

from quorate.bundle.format import OUTPUTS, STDOUT, RunOutcome, StepFiles
from quorate.errors import BadBundle, UnreadableFile
from quorate.files.job_paths import name_of


class ResultSource(msgspec.Struct, frozen=True):
    """The origin of the `outputs` of one step, as the author's machine observed it. The first `step` is number 1.

    The step read the inputs `code` and `data`, and the `results` of earlier steps. It depends on the `earlier_steps`,
    directly or not, and those read `earlier_data`.
    """

    step: int
    outputs: tuple[str, ...]
    code: tuple[str, ...]
    data: tuple[str, ...]
    results: tuple[str, ...]
    earlier_steps: tuple[int, ...]
    earlier_data: tuple[str, ...]


class MatchedFile(msgspec.Struct, frozen=True):
    """A local `file`, and the bundle's `outputs` that have the same bytes, each named `stdout` or `out/PATH`."""

    file: str
    outputs: tuple[str, ...]


def trace_sources(steps: Sequence[StepFiles], code: Collection[str]) -> tuple[ResultSource, ...]:
    """Return the origin of each step's outputs. `code` has the inputs that count as code."""
    sources: list[ResultSource] = []
    for number, step in enumerate(steps, 1):
        earlier = sorted({each for one in step.after for each in (one, *sources[one - 1].earlier_steps)})
        source = ResultSource(
            step=number,
            outputs=step.wrote,
            code=tuple(path for path in step.inputs if path in code),
            data=tuple(path for path in step.inputs if path not in code),
            results=step.results,
            earlier_steps=tuple(earlier),
            earlier_data=tuple(sorted({path for one in earlier for path in sources[one - 1].data})),
        )
        sources.append(source)
    return tuple(sources)


def match_result(path: Path, outcome: RunOutcome) -> MatchedFile:
    """Return the outputs that have the same bytes as the file `path`. Raises BadBundle if none, or UnreadableFile."""
    try:
        with path.open("rb") as file:
            sha256 = hashlib.file_digest(file, "sha256").hexdigest()
    except OSError as error:
        raise UnreadableFile(f"cannot read {path}: {error.strerror}", field="has", fix="pass a file") from None
    public = [file for file in outcome.files if not file.is_withheld]
    names = [OUTPUTS + file.path for file in public if file.sha256 == sha256]
    if outcome.stdout.size_bytes and outcome.stdout.sha256 == sha256:
        names.append(STDOUT)
    if names:
        return MatchedFile(str(path), tuple(names))
    message = f"the bundle is intact, but {path} is none of its {'public ' if outcome.withheld else ''}results"
    if namesake := next((file for file in outcome.files if file.path.rpartition("/")[2] == path.name), None):
        message += f"; its {name_of(namesake.path)} {'is withheld' if namesake.is_withheld else 'has other bytes'}"
    raise BadBundle(message, field="has")
