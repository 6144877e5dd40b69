"""Runs a chunk in WebAssembly. The host restores memory and files before each call, and gives it its input."""

from __future__ import annotations

import os
import sys

from .libraries import imported_by
from .values import RAISED

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable

PIECE_BYTES = 16_384
SEED_BYTES = 32


def run(source: str, function: Callable[[bytes], tuple[str, bytes]]) -> None:
    if "_for_each_call" not in vars(sys):
        sys.exit("quorate: this runtime runs no chunks; fix: send each call by itself")
    for name in imported_by(source, tuple(name for name in ("numpy", "pandas") if name in sys.modules)):
        try:  # noqa: SIM105  contextlib is slow to import
            __import__(name)
        except BaseException:
            pass  # a call that needs it fails by itself
    _seed_generators()  # what its first use sets up then lies in the snapshot
    results: list[tuple[str, bytes]] = []
    _leave_sooner(results)

    def call() -> int:
        _seed_generators()
        if watcher := sys.modules.get("_starter.unseeded_random"):
            watcher.watch_global_generators()
        results.append(function(_given()))
        return int(results[0][0] == RAISED)

    vars(sys)["_for_each_call"](call)


def _seed_generators() -> None:
    """Give each global generator a key of 256 bits. Without a key, `seed` takes longer than a small call."""
    if "random" not in sys.modules and "numpy.random" not in sys.modules:
        return
    keys = sys.modules[os.name].urandom(2 * SEED_BYTES)  # `os.urandom` would count as the function's own draw
    if generator := sys.modules.get("random"):
        generator.seed(int.from_bytes(keys[:SEED_BYTES]))
    if generator := sys.modules.get("numpy.random"):
        generator.seed(memoryview(keys)[SEED_BYTES:].cast("I"))


def _given() -> bytes:
    """A file object would call the host five times."""
    first = os.read(0, PIECE_BYTES)
    return first + sys.stdin.buffer.read() if len(first) == PIECE_BYTES else first


def _leave_sooner(results: list[tuple[str, bytes]]) -> None:
    """The starter's search for new files takes longer than a small call. So a call that has written nothing only moves
    its files back. For that, the result is saved last."""
    folder, lookups = (sys.modules["_starter"].part(name) for name in ("working_folder", "lookups"))
    home, leave, events = folder.FOLDER, folder.leave, dict(lookups.EVENTS)
    lookups.EVENTS.clear()  # or the record would say that the function has listed these folders
    names = os.listdir(home)
    is_plain = home != "/" and not folder.linked and not {*names} & {*os.listdir("/"), *folder.RESERVED}
    tops = sorted(filter(lambda top: sys.modules[os.name].access(top, os.F_OK), folder.tops))
    is_plain = is_plain and all(path.startswith(f"{home}/") for top in tops for path in folder.below(top))
    lookups.EVENTS.update(events)

    def sooner() -> list[str]:
        is_untouched = is_plain and vars(sys)["_is_untouched"]() and (not names or os.path.isdir(home))
        for name in os.listdir(home) if is_untouched and names else ():
            os.rename(f"{home}/{name}", f"/{name}")
        for number, top in enumerate(tops if is_untouched else ()):  # or they would return as empty directories
            os.rename(top, f"/tmp/.top-{number}")
        left: list[str] = [] if is_untouched else leave()
        for path, content in results:
            os.write(os.open(f"/{path}", os.O_WRONLY | os.O_CREAT | os.O_TRUNC), content)  # the host takes all at once
        return left

    folder.leave = sooner
