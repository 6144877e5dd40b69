"""Runs a chunk in WebAssembly. The host restores memory and files before each call, and gives it its input."""

from __future__ import annotations

import sys

from .calling import RAISED, SentFunction, save
from .libraries import imported_by


def run(function: SentFunction) -> None:
    if "_for_each_call" not in vars(sys):
        sys.exit("quorate: this runtime runs no chunks; fix: send each call by itself")
    libraries = imported_by(function.source)
    # Without these, each call would compile what packs its values.
    packers = ["composed", "own_values"] if libraries or "numpy" in sys.modules else []
    packers += [f"{name}_values" for name in ("numpy", "pandas") if name in sys.modules]
    for name in (*libraries, *(f"{__package__}.{packer}" for packer in packers)):
        try:  # noqa: SIM105  contextlib is slow to import
            __import__(name)
        except BaseException:
            pass  # a call that needs it fails by itself
    generators = [sys.modules[name] for name in ("random", "numpy.random") if name in sys.modules]

    def call() -> int:
        for generator in generators:
            generator.seed()
        path, content = function.call(sys.stdin.buffer.read())
        save(path, content)
        return int(path == RAISED)

    vars(sys)["_for_each_call"](call)
