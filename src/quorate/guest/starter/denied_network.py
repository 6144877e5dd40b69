"""Recognises an error that arose because a job has no network."""

import errno
import re
import sys

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any

_OF_COMPILED_CLIENTS = re.compile(
    r"Temporary failure in name resolution|Could(n't| not) resolve host|could not (translate host name|create socket)"
)
"""libcurl and the drivers of databases pass on only a text."""


def is_denial(fault: BaseException) -> bool:
    """Libraries wrap the error of the system, so the errors that led to `fault` count too."""
    faults = [fault]
    for one in faults:
        for earlier in (one.__cause__, one.__context__, *one.args, *_grouped_in(one)):
            if isinstance(earlier, BaseException) and id(earlier) not in map(id, faults):
                faults.append(earlier)
    return any(map(_is_itself_denial, faults))


def _grouped_in(fault: "Any") -> "Any":
    return fault.exceptions if type(fault).__name__.endswith("ExceptionGroup") else ()


def _is_itself_denial(fault: "Any") -> bool:
    sockets = sys.modules.get("_socket")
    if sockets and isinstance(fault, (sockets.gaierror, sockets.herror)):
        return True
    if getattr(fault, "errno", None) == errno.EPERM:
        return _raising_module(fault).partition(".")[0] in ("socket", "zmq")
    return any(isinstance(text, str) and _OF_COMPILED_CLIENTS.search(text) for text in fault.args)


def _raising_module(fault: BaseException) -> str:
    step = fault.__traceback__
    while step and step.tb_next:
        step = step.tb_next
    return str(step.tb_frame.f_globals.get("__name__")) if step else ""
