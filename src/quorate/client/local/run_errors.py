"""Explains why a run on this machine has failed."""

from __future__ import annotations

from pathlib import Path
from typing import NamedTuple

from quorate.client.draft import Draft
from quorate.client.formatting.run_endings import find_run_error
from quorate.client.local.machine_limits import find_engine_caps, find_machine_caps
from quorate.client.results.array_elements import Element
from quorate.errors import JobError
from quorate.model.network import LIMITS_MAX
from quorate.model.runs.trap import RunStatus

MORE_DISK = "free some disk space, or pass --out a directory on another disk"


class _Terms(NamedTuple):
    memory_bytes_max: int
    fuel_max: int
    run_ms_max: int
    output_bytes_max: int
    output_media: str
    kind: str
    job: str = ""


def error_of(draft: Draft, parts: tuple[Element, ...], log: bytes, out: Path | None = None) -> JobError | None:
    """Return the error of a run on this machine, with advice that stays within what the machine has."""
    limits = draft.limits
    terms = _Terms(
        limits.memory_bytes,
        limits.fuel,
        limits.run_ms,
        limits.output_bytes,
        draft.output_media,
        draft.program.kind,
    )
    caps = LIMITS_MAX if all(part.ok for part in parts) else find_machine_caps(draft, out)
    error = find_run_error(terms, caps, parts, log, draft.origin)
    if error and parts[0].status == RunStatus.OUTPUT_LIMIT and limits.output_bytes >= caps.output_bytes:
        from quorate.execute.sandbox.run import TOO_MUCH_PRINTED  # slow to import

        if caps.output_bytes < find_engine_caps(draft).output_bytes and TOO_MUCH_PRINTED not in log:
            error.fix = MORE_DISK
    return error
