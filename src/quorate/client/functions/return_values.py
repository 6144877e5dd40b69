"""Decodes the outcome of one function call. The bytes come from untrusted providers, so they are never executed."""

from __future__ import annotations

import builtins
import re
from collections.abc import Callable
from contextlib import suppress
from dataclasses import replace
from functools import cache
from typing import Any, NamedTuple

from quorate.client.formatting.run_endings import SIGNALS
from quorate.client.results.array_elements import Element
from quorate.client.results.run_entries import list_entries
from quorate.client.results.tree_entries import Entry
from quorate.client.user_text.terminal_escapes import CONTROLS
from quorate.errors import JobFailed, MalformedBytes, QuorateError
from quorate.guest.calling import RAISED, RETURNED
from quorate.guest.values import UnknownClass, unpack
from quorate.scripts.languages.python.unsupported_calls import advice_for

ClassFinder = Callable[[str], type] | None
_MORE_MEMORY = "increase memory_mib=, or work in parts"
MORE_OUTPUT_HERE = (
    "write less, or make a single call with memory_mib=8192: above 4096, its files may fill the free disk space"
)
_LIMITS = {
    "out_of_fuel": ("ran out of fuel", "increase fuel= or hours="),
    "wall_clock": ("ran out of time", "increase hours="),
    "memory_limit": ("needed more memory than its limit", _MORE_MEMORY),
    "disk_limit": ("wrote more files than its storage holds", "request more storage"),
    "output_limit": ("returned, printed or wrote more than its limit", "return less, or map over fewer items at once"),
}
_NATIVE_LIMITS = _LIMITS | {"out_of_fuel": ("used up its processor time", "increase hours= or budget=")}
_NOT_MIRRORED = (StopIteration, StopAsyncIteration, SyntaxError, UnicodeError, BaseExceptionGroup, QuorateError)
"""Never used as a base of FunctionFailed: they would silently end the caller's loop, need more than a message, or pass
for an error of this client."""
_CONTROL = re.compile(rf"{CONTROLS}|[\ud800-\udfff]")  # surrogates cannot be printed


class FunctionFailed(JobFailed):
    """A call of a `quorate.job` function raised an exception or reached a limit.

    If the function raised an exception whose class is built in, or is defined or imported by the function's file, this
    error is also an instance of that class, and has the exception's attributes that are plain values.

    Attributes:
        trace: The traceback from inside the job.
        calls: The `FunctionCalls` handle that the call belongs to, for the other values and for `retry`.
    """

    trace = ""
    calls: Any = None


class FunctionEnd(NamedTuple):
    """The outcome of a call: its value or error, its standard output and standard error, and its files.

    `entries` is what a successful call has left to save: those files, and its directories, links and deletions.
    """

    value: Any
    error: FunctionFailed | None
    printed: str  # standard output
    logged: str  # standard error
    files: dict[str, bytes]
    entries: dict[str, Entry]


def end_of_call(
    name: str,
    element: Element,
    log: bytes,
    class_named: ClassFinder = None,
    *,
    is_native: bool = False,
) -> FunctionEnd:
    files, logged = dict(element.files), _sanitize(log.decode(errors="replace"))
    returned, raised = files.pop(RETURNED, None), files.pop(RAISED, None)
    value, error, entries = None, None, {}
    try:
        if element.ok and returned is not None:
            entries = list_entries(replace(element, files=files), with_deleted=True)
            value = unpack(returned, class_named)
        elif raised:
            error = _rebuild_error(name, unpack(raised), class_named, is_native)
            logged = logged.removesuffix(error.trace)
        else:
            ended = f"ended without a value ({_sanitize(element.status).replace('_', ' ')})"
            advice = advice_for(log, is_native=is_native)
            if is_native and (signal := SIGNALS.get(element.exit_code - 128)):
                ended = f"ended with exit code {element.exit_code}, which stands for the signal {signal[0]}"
                advice = advice or signal[1]
            what, fix = (_NATIVE_LIMITS if is_native else _LIMITS).get(element.status, (ended, advice))
            error = FunctionFailed(what, field=name, fix=fix)
    except ImportError as cause:
        fix = f"run pip install {cause.name}, or return lists and dicts"
        error = FunctionFailed(
            f"the function's result needs {cause.name}, which is not installed here", field=name, fix=fix
        )
    except UnknownClass as cause:
        what = f"the function's result has the class {str(cause).lstrip(':').replace(':', '.')[:80]!a}"
        fix = "define or import that class at the top of the function's file"
        error = FunctionFailed(f"{what}, which your module does not know", field=name, fix=fix)
    except (ValueError, MalformedBytes) as cause:
        error = FunctionFailed(
            f"the function's result cannot be decoded: {cause}",
            field=name,
            fix="check the receipt to see which providers agreed on it",
        )
    return FunctionEnd(value, error, _sanitize(element.written.decode(errors="replace")), logged, files, entries)


def _rebuild_error(name: str, report: object, class_named: ClassFinder, is_native: bool) -> FunctionFailed:
    attributes = report.pop() if type(report) is list and report and type(report[-1]) is dict else {}
    if type(report) is not list or not all(type(text) is str for text in report):
        raise ValueError("the reported exception is malformed")
    message, trace, *families = map(_sanitize, report)
    family: type = next(filter(None, (_find_family(family, class_named) for family in families)), Exception)
    fix = _MORE_MEMORY if family is MemoryError else advice_for(trace.encode(), is_native=is_native)
    if family is FileNotFoundError:
        fix = fix or "list the file in files= or dirs= of @quorate.job"
    error = _make_error_class(family)(message[:1000], field=name, fix=fix)
    if family.__module__ != "builtins":
        _restore_attributes(error, attributes, class_named)
    error.trace = trace
    if trace.count("\n") > 1:
        error.add_note(f"In the job:\n{trace.rstrip()}")
    return error


def _find_family(name: str, class_named: ClassFinder) -> type[Exception] | None:
    """Return the class of errors that the caller knows by this name, unless a FunctionFailed must not inherit it."""
    kind = vars(builtins).get(name)
    if kind is None and class_named:
        with suppress(UnknownClass):
            kind = class_named(name)
    if not (isinstance(kind, type) and issubclass(kind, Exception)) or issubclass(kind, _NOT_MIRRORED):
        return None
    return kind


def _restore_attributes(error: FunctionFailed, attributes: dict[Any, Any], class_named: ClassFinder) -> None:
    for name, packed in attributes.items():
        if type(name) is str and type(packed) is bytes and not hasattr(FunctionFailed, name):
            with suppress(ImportError, UnknownClass):
                vars(error)[name] = unpack(packed, class_named)


@cache
def _make_error_class(family: type) -> type[FunctionFailed]:
    """Return a FunctionFailed class that also inherits from `family`, so that `except KeyError` works for a job."""
    if family.__module__ != "builtins":  # its constructor has run in the job, and may take other arguments
        base = next(kind for kind in family.__mro__ if kind.__module__ == "builtins")
        constructors = {name: getattr(base, name) for name in ("__new__", "__init__")}
        family = type(family.__name__, (family,), constructors)
    return type(FunctionFailed.__name__, (FunctionFailed, family), {"__module__": "quorate"})


def _sanitize(text: str) -> str:
    return _CONTROL.sub("\ufffd", text)
