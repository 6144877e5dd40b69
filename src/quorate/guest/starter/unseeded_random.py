"""Records whether the script draws random numbers without a seed of its own."""

import atexit
import os
import sys

from . import IS_NATIVE, OWN_FILE, note, record

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any

GENERATORS_MAX = 64
_adapted: "set[str]" = set()
_unseeded: "dict[Any, Any]" = {}
"""For each generator without a seed: the function that reads its state, and the state with which it began."""
_BETWEEN = ("random", "secrets", "uuid", __name__)


def begin(seed: object = None) -> None:
    """The seed has done its work by being in the job's input. Adapters call this too."""
    for name, member, adapt in (
        ("os", "urandom", _adapt_os),
        ("random", "_inst", _adapt_random),
        ("numpy.random", "get_state", _adapt_numpy),
    ):
        module = sys.modules.get(name)
        if name not in _adapted and hasattr(module, member):  # not the user's own module, nor half of one
            _adapted.add(name)
            adapt(module)


def _watch(state: "Any") -> None:
    for other in list(_unseeded)[GENERATORS_MAX - 1 :]:
        _settle(other)
    _unseeded[state] = state()


def _settle(state: "Any") -> None:
    first = _unseeded.pop(state, None)
    if first and first != state():
        note("random")


@atexit.register
def _look() -> None:
    if any(state() != first for state, first in list(_unseeded.items())):
        note("random")


def watch_workers(connection: "Any") -> None:
    """A look takes longer than a small message, so ever fewer messages get one."""
    send = connection.Connection._send_bytes
    counts: dict[int, int] = {}

    def watched(self: "Any", message: "Any") -> None:
        count = counts[os.getpid()] = counts.get(os.getpid(), 0) + 1
        if bin(count).count("1") == 1 and sys.modules[__package__].is_worker:
            _look()
        send(self, message)

    connection.Connection._send_bytes = watched


def _script_frame() -> "Any":
    """The frame that asks for random numbers, unless it is a library of the runtime that needs a name or a key."""
    frame: Any = sys._getframe(1)
    while frame.f_back and frame.f_globals.get("__name__") in _BETWEEN:
        frame = frame.f_back
    path = frame.f_globals.get("__file__", frame.f_code.co_filename)
    return None if path.startswith(("/usr/", "<frozen", OWN_FILE)) else frame


def _after(owner: "Any", name: str, then: "Any", before: "Any" = None) -> None:
    """`then` gets the result and the arguments of each call."""
    original = getattr(owner, name)

    def watched(*arguments: "Any", **keywords: "Any") -> "Any":
        if before:
            before(*arguments[:1])
        result = original(*arguments, **keywords)
        then(result, *arguments, *keywords.values())
        return result

    watched.__name__ = watched.__qualname__ = name
    watched.__module__, watched.__doc__ = getattr(owner, "__module__", owner.__name__), original.__doc__
    setattr(owner, name, watched)


def _drawn(*_: object) -> None:
    if "random" not in record and _script_frame():
        note("random")


def _adapt_os(module: "Any") -> None:
    _after(module, "urandom", _drawn)
    if IS_NATIVE:
        _after(module, "_exit", None, lambda *_: _look())


def _adapt_global(module: "Any", state: "Any", set_state: str) -> None:
    _watch(state)
    for name in ("seed", set_state):
        _after(
            module, name, lambda _, seed=None, *rest: _watch(state) if seed is None else None, lambda *_: _settle(state)
        )


def _adapt_random(module: "Any") -> None:
    def seeded(_: None, generator: "Any", seed: object = None, *rest: object) -> None:
        if seed is None and type(generator) is module.Random and _script_frame():
            _watch(generator.getstate)

    _adapt_global(module, module._inst.getstate, "setstate")
    _after(module.Random, "seed", seeded, lambda generator: _settle(generator.getstate))
    module._urandom = os.urandom
    if IS_NATIVE and hasattr(os, "register_at_fork"):  # since 3.7, Python gives each child a new seed
        os.register_at_fork(after_in_child=lambda: _watch(module._inst.getstate))


def _adapt_numpy(module: "Any") -> None:
    def made(generator: "Any", seed: object = None) -> None:
        if seed is None:
            _watch(lambda: (generator.bit_generator.state, generator.bit_generator._seed_seq.n_children_spawned))

    def entropy(bits: int) -> int:
        # RandomState(1) asks for entropy too, and drops it. A call without arguments has no seed.
        frame = _script_frame()
        if frame and not frame.f_code.co_code[frame.f_lasti + 1] and sys._getframe(1) is frame:
            note("random")
        return int.from_bytes(sys.modules[os.name].urandom(bits // 8), "big")

    _adapt_global(module, lambda: (module.get_state()[1].tobytes(), module.get_state()[2]), "set_state")
    if hasattr(module, "default_rng"):  # since numpy 1.17
        _after(module, "default_rng", made)
        vars(sys.modules[module.SeedSequence.__module__])["randbits"] = entropy
