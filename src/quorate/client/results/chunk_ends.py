"""Splits the result of a chunk (a group of function calls in one run) into the results of its calls. The bytes come
from untrusted providers, so they are validated and never executed."""

from __future__ import annotations

import sys
from dataclasses import replace
from typing import NamedTuple

from quorate.client.results.array_elements import Element, element_of
from quorate.errors import MalformedBytes
from quorate.guest.chunks import ENDS
from quorate.guest.values import unpack
from quorate.model.runs.trap import RunStatus
from quorate.model.runs.workspace import RunFile, path_problem

_STATUSES = frozenset(RunStatus)


class CallRun(NamedTuple):
    """The result and log of one call, as if it had run alone. `element.place` is its index in the chunk."""

    element: Element
    log: bytes


def runs_of_chunk(chunk: Element, log: bytes, calls: int) -> list[CallRun]:
    """Return the runs of the calls that a chunk finished; the later calls must run again. The list is empty if a chunk
    of several calls failed as a whole. Raises MalformedBytes."""
    if not chunk.ok or ENDS not in chunk.files:
        return [CallRun(replace(chunk, place=0), log)] if calls == 1 else []
    runs = [_run_of(place, *end) for place, end in enumerate(read_ends(chunk, calls))]
    runs = [CallRun(replace(run.element, cpu_ms=chunk.cpu_ms), run.log) for run in runs]
    # Calls in a shared interpreter have one set of files and one run record. The last successful call gets them.
    last, logged = next((run for run in reversed(runs) if run.element.ok), runs[-1])
    files = {path: content for path, content in chunk.files.items() if path != ENDS} | dict(last.files)
    last = replace(last, written=last.written + chunk.written, files=files, record=last.record + chunk.record)
    runs[last.place] = CallRun(last, logged + log)
    return runs


def read_ends(chunk: Element, calls: int = sys.maxsize) -> list[tuple[str, int, bytes, bytes, dict[str, bytes]]]:
    """Return the call outcomes in the chunk's file ENDS. Raises MalformedBytes if invalid or more than `calls`."""
    try:
        ends = unpack(chunk.files[ENDS])
    except (ValueError, ImportError):
        ends = None
    if type(ends) is not list or not 1 <= len(ends) <= calls or not all(map(_is_end, ends)):
        raise MalformedBytes(
            "the providers' result for these remote function calls is not a valid list of call outcomes",
            field="result",
            fix="check the receipt to see which providers agreed on it",
        )
    return ends


def _run_of(place: int, status: str, code: int, output: bytes, log: bytes, files: dict[str, bytes]) -> CallRun:
    kept = [RunFile(path, files[path]) for path in sorted(files) if not path_problem(path)]
    if len(kept) < len(files):
        log += b"left out of the result: %d names that a result cannot have\n" % (len(files) - len(kept))
    return CallRun(element_of(place, status, code, output, kept), log)


def _is_end(end: object) -> bool:
    return (
        type(end) is tuple
        and tuple(map(type, end)) == (str, int, bytes, bytes, dict)
        and end[0] in _STATUSES
        and end[1].bit_length() <= 32
        and all(type(path) is str and type(content) is bytes for path, content in end[4].items())
    )
