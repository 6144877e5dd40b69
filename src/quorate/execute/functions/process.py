"""The process that loads one function that a provider sells (the template), and whose forks handle the calls.

The function's `load` is the operator's own code, and runs before the jail is applied. A buyer's input is read only
inside the jail. In the native sandbox, the command-line arguments are a model's class and directory.
"""

from __future__ import annotations

import contextlib
import functools
import inspect
import os
import pkgutil
import re
import sys
from pathlib import Path
from typing import Any

import msgspec

from quorate.crypto.digests import digest
from quorate.errors import BrokenFunction, QuorateError
from quorate.execute import frames, worker_jail
from quorate.execute.engine import OUTPUT_BYTES_MAX, RUN_MS_MAX
from quorate.execute.functions.build import files_below, named_digests, stamps_of
from quorate.execute.functions.bundled import add_self_test
from quorate.execute.functions.task import API, CallFunction, FunctionLoaded, LoadFailed, LoadFunction
from quorate.execute.parent_channel import ToParent
from quorate.execute.warm_workers.forking import become_worker, fork_on_demand, has_streams
from quorate.execute.warm_workers.process import WarmWorkerEnded, WarmWorkerSetup, enter_jail, live
from quorate.model.runs.trap import RunStatus

ERROR_CHARS_MAX = 200
NO_ACCESS = "the program tried to open a file or a socket, or to start a process; its function must do that in load"
THREADED = "the program tried to start a thread, and the jail allows none; its function must compute in one thread"
ADDRESS = re.compile(r" at 0x[0-9a-f]+(?=[>,;])")
NO_MEMORY = re.compile("std::bad_alloc|Failed to allocate memory")
"""Matches the out-of-memory errors of onnxruntime, which does not raise MemoryError."""


def _error_text(error: BaseException) -> str:
    """Return the error's message on one line, without object addresses, because members must agree on the text."""
    return " ".join(ADDRESS.sub("", str(error))[:ERROR_CHARS_MAX].encode(errors="replace").decode().split())


def _package_files(target: str) -> dict[str, Path]:
    top = sys.modules[target.replace(":", ".").partition(".")[0].strip()]
    places = list(getattr(top, "__path__", ())) or [str(top.__file__)]
    return {name: path for place in places for name, path in files_below(Path(place)).items()}


def _api_of(function: Any) -> int:
    api = inspect.getattr_static(function, "quorate_api", 1)  # bypass any catch-all `__getattr__`
    if api not in (1, API):
        raise BrokenFunction(
            f"has quorate_api = {api!r:.40}, which this release does not support",
            fix=f"write quorate_api = {API}, or upgrade Quorate",
        )
    return int(api)


def _optional_attr(function: Any, name: str) -> Any:
    """Return an optional attribute, or None. It is ignored in API version 1, where the name had no special meaning."""
    return getattr(function, name, None) if _api_of(function) == API else None


def _declared_files(function: Any) -> dict[str, Path]:
    """Return the files that the function declares, keyed by position, because their paths differ between providers."""
    declared = _optional_attr(function, "files") or ()
    try:
        paths = list(map(Path, declared if isinstance(declared, tuple | list) else [declared]))
    except TypeError:
        raise BrokenFunction("has `files` of the wrong form", fix="set `files` to a tuple of absolute paths") from None
    return {f"/{index}/{name}": file for index, path in enumerate(paths) for name, file in files_below(path).items()}


def _load_installed(order: LoadFunction) -> tuple[Any, FunctionLoaded]:
    sys.path.append(order.root)  # the user's site directory is not on this process's path
    function = pkgutil.resolve_name(order.target.replace(" ", ""))()
    add_self_test(function, order.target)
    before = {path: stamp for path, stamp in stamps_of(_declared_files(function).values()).items() if stamp}
    loaded = _load(function)
    files = _package_files(order.target) | _declared_files(function)
    stamps = stamps_of(files.values())
    if missing := [os.fsdecode(path) for path, stamp in stamps.items() if not stamp]:
        raise BrokenFunction(f"declares {missing[0]!r}, which is not there", fix="use absolute paths in `files`")
    if stamps_of(before) != before:
        raise BrokenFunction("has files that changed while it loaded", fix="declare only files that stay as they are")
    build = digest("function build", order.target.encode(), *named_digests(files))
    return function, msgspec.structs.replace(loaded, build=build, stamps=stamps)


def _load_model(target: str, folder: str) -> tuple[Any, FunctionLoaded]:
    function = pkgutil.resolve_name(target)(Path(folder))
    return function, _load(function)


def _load(function: Any) -> FunctionLoaded:
    if type(getattr(function, "exact", None)) is not bool or not callable(getattr(function, "call", None)):
        raise BrokenFunction(
            "lacks `exact` or `call`, which the class of every installed function must define",
            fix="give its class exact = True or False, load and call",
        )
    function.load()
    example, answer = _example_of(function) if _optional_attr(function, "example") else (None, None)
    if (threads := len(os.listdir("/proc/self/task"))) > 1:
        reason = f"has {threads} threads after load, and the jail takes 1"
        raise BrokenFunction(reason, fix="start no thread in it, and set its libraries to one thread")
    api = _api_of(function)
    return FunctionLoaded(b"", function.exact, example, answer, is_shared=api == API and not has_streams(), api=api)


def _example_of(function: Any) -> tuple[CallFunction, bytes | None]:
    given = function.example(), getattr(function, "answer", None)
    form = tuple[tuple[bytes, tuple[str, ...], dict[str, bytes]], bytes | None]
    try:
        (data, arguments, files), answer = msgspec.convert(given, form, builtin_types=(bytes,))
    except msgspec.ValidationError:
        fix = "let `example` return (bytes, texts, bytes by path), and let `answer` be bytes"
        raise BrokenFunction("has an example of the wrong form", fix=fix) from None
    return CallFunction(data, arguments, files, OUTPUT_BYTES_MAX), answer


def _trap(status: RunStatus, remark: str) -> WarmWorkerEnded:
    return WarmWorkerEnded(status, log=f"quorate: {remark}\n".encode())


def _is_confirmed(function: Any, order: CallFunction) -> bool:
    if order.expected is not None and _optional_attr(function, "check"):
        with contextlib.suppress(Exception):  # another provider's bad output must not make this run fail
            return function.check(order.data, order.arguments, order.files, order.expected) is True
    return False


def _call(function: Any, order: CallFunction) -> WarmWorkerEnded:
    is_confirmed = _is_confirmed(function, order)
    output = order.expected if is_confirmed else function.call(order.data, order.arguments, order.files)
    if not isinstance(output, bytes):
        return _trap(RunStatus.UNCAUGHT_EXCEPTION, f"the program returned {type(output).__name__}, not bytes")
    if len(output) > order.output_bytes:
        return WarmWorkerEnded(RunStatus.OUTPUT_LIMIT)
    billed_ms = (
        min(int(function.billed_ms(order.data, output)), RUN_MS_MAX) if _optional_attr(function, "billed_ms") else None
    )
    if order.adds_fingerprint and _optional_attr(function, "fingerprint"):
        output += function.fingerprint()
    return WarmWorkerEnded(RunStatus.SUCCESS, output, billed_ms=billed_ms, is_confirmed=is_confirmed)


def _call_safely(function: Any, order: CallFunction) -> WarmWorkerEnded:
    """Call the function and map its exceptions to a run status. A MemoryError propagates, and ends the process."""
    try:
        return _call(function, order)
    except MemoryError:
        raise
    except RecursionError:
        return WarmWorkerEnded(RunStatus.NATIVE_STACK_OVERFLOW)
    except PermissionError:
        return _trap(RunStatus.NOT_GIVEN, NO_ACCESS)
    except ValueError as error:
        return _trap(RunStatus.NONZERO_EXIT, f"the program cannot use its input: {_error_text(error)}")
    except (Exception, SystemExit) as error:
        if NO_MEMORY.search(str(error)):
            raise MemoryError from None
        if str(error) == "can't start new thread":
            return _trap(RunStatus.NOT_GIVEN, THREADED)
        return _trap(RunStatus.UNCAUGHT_EXCEPTION, f"the program raised {type(error).__name__}: {_error_text(error)}")


def _serve(function: Any, parent: ToParent) -> None:
    setup = parent.read()
    if setup.gpu_devices:
        worker_jail.die_with(setup.parent)
        try:
            function.open_gpu()  # only after the fork, because CUDA does not survive one
        except Exception as error:
            message = f"`open_gpu` failed with {type(error).__name__}: {_error_text(error)}"
            return parent.send(frames.Unfit(f"{message}; fix: let the class start CUDA in that method, not in `load`"))
    try:
        parent.send(frames.WorkerReady(enter_jail(setup), "", ""))
    except QuorateError as error:
        return parent.send(frames.Unfit(str(error)))
    while True:
        parent.send(_call_safely(function, parent.read()))


def main(arguments: list[str]) -> None:
    worker_jail.die_with(os.getppid())  # a `load` that never ends must not outlive the node
    parent = ToParent(LoadFunction)
    try:
        function, loaded = _load_model(*arguments) if arguments else _load_installed(parent.read())
    except BrokenFunction as error:
        return parent.send(LoadFailed(error.message, error.fix))
    except Exception as error:  # third-party code may raise anything
        fix = "install what it needs" if isinstance(error, ImportError) else "fix its package"
        return parent.send(LoadFailed(f"failed while it loaded: {type(error).__name__}: {_error_text(error)}", fix))
    (fork_on_demand if loaded.is_shared else become_worker)(loaded)
    return live(functools.partial(_serve, function), WarmWorkerSetup | CallFunction)


if __name__ == "__main__":
    main(sys.argv[1:])
