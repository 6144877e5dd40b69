"""Calls one function inside a job.

The file FUNCTION, among the packages, has its source, and standard input has the arguments. What it returns goes
into the file RETURNED, what it raises into RAISED. So both streams stay free for what it prints.
"""

from __future__ import annotations

import sys

from .values import NoPlainValue, pack, unpack

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any

FUNCTION, RETURNED, RAISED = "function.value", "returned.value", "raised.value"
PLAIN_VALUES = "use numbers, text, bytes, dates, lists, tuples, sets, dicts, dataclasses, enums, arrays or tables"


class _Source:
    """Gives `linecache` the source, which is in no file."""

    def __init__(self, source: str) -> None:
        self.get_source = lambda name: source


def _name_of(kind: type) -> str:
    from .own_values import name_of

    return name_of(kind, "__main__")


def _class_named(name: str) -> type:
    """The client has put each class of the arguments into the source, or an import of its module."""
    module, _, path = name.partition(":")
    found: object = sys.modules[module or "__main__"]
    for step in path.split("."):
        found = getattr(found, step)
    return found  # type: ignore[return-value]


def _function() -> Any:
    with open(f"{__file__.rsplit('/', 2)[0]}/{FUNCTION}", "rb") as file:
        return unpack(file.read())


def main() -> None:
    path, source, name, values = _function()
    # Dataclasses and pickle look for a class in the module that it names.
    module = sys.modules["__main__"] = type(sys)("__main__")
    vars(module).update(values, __file__=f"{sys.path[0].rstrip('/')}/{path}", __loader__=_Source(source))
    if sys.platform != "wasi":  # a spawned worker runs the module of this name
        module.__spec__ = type(__spec__)(__name__, vars(module)["__loader__"])
    try:
        exec(compile(source, path, "exec", dont_inherit=True), vars(module))
        arguments, keywords, _ = unpack(sys.stdin.buffer.read(), _class_named)
        result = getattr(module, name)(*arguments, **keywords)
    except BaseException as error:
        _fail(error, _traceback(error, path, source))
    try:
        _save(RETURNED, pack(result, "result", _name_of))
    except NoPlainValue as fault:
        _fail(TypeError(f"{fault}; fix: {PLAIN_VALUES}"), f"TypeError: {fault}\n")


def _traceback(error: BaseException, path: str, source: str) -> str:
    import linecache
    import traceback

    linecache.cache[path] = (len(source), None, source.splitlines(keepends=True), path)
    below_main = error.__traceback__.tb_next if error.__traceback__ else None
    trace = "".join(traceback.format_exception(type(error), error, below_main))
    return trace if len(trace) <= 4000 else f"{trace[:1000]}\n...\n{trace[-3000:]}"


def _fail(error: BaseException, trace: str) -> None:
    families = [kind.__name__ for kind in type(error).__mro__ if kind.__module__ == "builtins"]
    _save(RAISED, pack([f"{type(error).__name__}: {error}"[:1000], trace, *families]))
    sys.stderr.write(trace)
    sys.exit(1)


def _save(path: str, content: bytes) -> None:
    with open(f"{sys.modules['_starter'].ROOT}/{path}", "wb") as file:
        file.write(content)


if __name__ == "__mp_main__":
    _path, _source, _, _values = _function()
    globals().update(_values, __file__=f"{sys.path[0]}/{_path}")
    exec(compile(_source, _path, "exec", dont_inherit=True))
