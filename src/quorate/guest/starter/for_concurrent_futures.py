"""Where there are no threads, `concurrent.futures` gets executors whose workers take turns."""

from __future__ import annotations

import sys

from . import for_threading, part

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any


def adapt(futures: Any) -> None:
    if for_threading.LACKS_THREADS:
        for_threading.adapt(sys.modules["threading"])
        for kind in ("Thread", "Process"):
            supply(f"concurrent.futures.{kind.lower()}", "executors", f"{kind}PoolExecutor Broken{kind}Pool")
        supply("concurrent.futures", "executors", "ThreadPoolExecutor ProcessPoolExecutor")


def supply(name: str, source: str, names: str) -> None:
    """The module takes these names from a module of the starter, when one is first used. It is made if it is not
    imported yet: a runtime may lack it."""
    module = sys.modules.setdefault(name, type(sys)(name))
    package, _, last = name.rpartition(".")
    if package in sys.modules:
        setattr(sys.modules[package], last, module)
    earlier = vars(module).get("__getattr__")

    def find(wanted: str) -> Any:
        if wanted in names.split():
            return getattr(part(source), wanted)
        if earlier:
            return earlier(wanted)
        raise AttributeError(f"module {name!r} has no attribute {wanted!r}")

    for each in names.split():
        vars(module).pop(each, None)
    vars(module).update(__getattr__=find, __all__=sorted({*vars(module).get("__all__", ()), *names.split()}))
