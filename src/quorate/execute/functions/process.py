"""The process in which one function is loaded and called, again and again.

`load` is the operator's own code, and runs before the jail stands. A buyer's bytes are read only inside the jail.
"""

from __future__ import annotations

import os
import pkgutil
import sys
import time
from pathlib import Path
from typing import Any

from quorate.crypto.digests import blob_digest, digest
from quorate.errors import QuorateError
from quorate.execute import frames, jail
from quorate.execute.functions.task import CallFunction, FunctionLoaded, LoadFailed, LoadFunction
from quorate.execute.parent_channel import ToParent
from quorate.execute.warm_workers.process import WarmWorkerEnded, WarmWorkerSetup, live, locked_in
from quorate.model.trap import RunStatus

SAID_MAX = 200
WALLED = "the program tried to open a file or a socket, or to start a process; its function must do that in load"


def build_of(target: str) -> bytes:
    """The digest of the entry point and of all files of its top package. Libraries and Python are no part of it."""
    top = sys.modules[target.replace(":", ".").partition(".")[0].strip()]
    folders = [Path(folder) for folder in getattr(top, "__path__", ())]
    files = {str(path.relative_to(folder)): path for folder in folders for path in folder.rglob("*") if path.is_file()}
    named = sorted((files or {"": Path(str(top.__file__))}).items())
    parts = (blob_digest(path.read_bytes()) + os.fsencode(name) for name, path in named if "__pycache__" not in name)
    return digest("function build", target.encode(), *parts)


def _said(fault: BaseException) -> str:
    return " ".join(str(fault)[:SAID_MAX].encode(errors="replace").decode().split())


def _load(order: LoadFunction) -> tuple[Any, FunctionLoaded | LoadFailed]:
    sys.path.append(order.root)  # an isolated Python does not look into the user's folders
    try:
        function = pkgutil.resolve_name(order.target.replace(" ", ""))()
        if type(getattr(function, "exact", None)) is not bool or not callable(getattr(function, "call", None)):
            return None, LoadFailed("lacks `exact` or `call`", "give its class exact = True or False, load and call")
        function.load()
        loaded = FunctionLoaded(build_of(order.target), function.exact)
    except Exception as fault:  # it is anybody's code
        fix = "install what it needs" if isinstance(fault, ImportError) else "mend its package"
        return None, LoadFailed(f"failed while it loaded: {type(fault).__name__}: {_said(fault)}", fix)
    if (threads := len(os.listdir("/proc/self/task"))) > 1:
        return None, LoadFailed(f"has {threads} threads after load, and the jail takes 1", "start no thread in it")
    return function, loaded


def _trap(status: RunStatus, remark: str) -> WarmWorkerEnded:
    return WarmWorkerEnded(status, log=f"quorate: {remark}\n".encode())


def _called(function: Any, order: CallFunction) -> WarmWorkerEnded:
    """A MemoryError goes on, and ends the process."""
    try:
        output = function.call(order.data, order.arguments, order.files)
    except MemoryError:
        raise
    except RecursionError:
        return WarmWorkerEnded(RunStatus.NATIVE_STACK_OVERFLOW)
    except PermissionError:
        return _trap(RunStatus.NOT_GIVEN, WALLED)
    except ValueError as fault:
        return _trap(RunStatus.NONZERO_EXIT, f"the program cannot use its input: {_said(fault)}")
    except (Exception, SystemExit) as fault:
        return _trap(RunStatus.UNCAUGHT_EXCEPTION, f"the program raised {type(fault).__name__}: {_said(fault)}")
    if not isinstance(output, bytes):
        return _trap(RunStatus.UNCAUGHT_EXCEPTION, f"the program returned {type(output).__name__}, not bytes")
    is_too_large = len(output) > order.output_bytes
    return WarmWorkerEnded(RunStatus.OUTPUT_LIMIT) if is_too_large else WarmWorkerEnded(RunStatus.SUCCESS, output)


def _serve(parent: ToParent) -> None:
    jail.die_with(os.getppid())  # a `load` that never ends must not outlive the node
    function, answer = _load(parent.read())
    parent.send(answer)
    try:
        parent.send(frames.WorkerReady(locked_in(parent.read()), "", ""))
    except QuorateError as fault:
        return parent.send(frames.Unfit(str(fault)))
    while True:
        order, before_ns = parent.read(), time.process_time_ns()
        parent.send(_called(function, order).measured(time.process_time_ns() - before_ns))
        del order


if __name__ == "__main__":
    live(_serve, LoadFunction | WarmWorkerSetup | CallFunction)
