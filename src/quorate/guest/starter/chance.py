"""Records whether the script draws random numbers without a seed of its own."""

import atexit
import os
import sys

from . import OWN_FILE, record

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
        ("numpy.random", "default_rng", _adapt_numpy),
    ):
        module = sys.modules.get(name)
        if name not in _adapted and hasattr(module, member):  # not the user's own module, nor half of one
            _adapted.add(name)
            adapt(module)


def _watch(state: "Any") -> None:
    if len(_unseeded) == GENERATORS_MAX:
        _settle(next(reversed(_unseeded)))
    _unseeded[state] = state()


def _settle(state: "Any") -> None:
    if state in _unseeded and _unseeded.pop(state) != state():
        record["random"] = True


@atexit.register
def _settle_all() -> None:
    for state in list(_unseeded):
        _settle(state)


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
        record["random"] = True


def _adapt_os(module: "Any") -> None:
    _after(module, "urandom", _drawn)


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


def _adapt_numpy(module: "Any") -> None:
    def made(generator: "Any", seed: object = None) -> None:
        if seed is None:
            _watch(lambda: (generator.bit_generator.state, generator.bit_generator.seed_seq.n_children_spawned))

    def entropy(bits: int) -> int:
        # RandomState(1) asks for entropy too, and drops it. A call without arguments has no seed.
        frame = _script_frame()
        if frame and not frame.f_code.co_code[frame.f_lasti + 1] and sys._getframe(1) is frame:
            record["random"] = True
        return int.from_bytes(sys.modules[os.name].urandom(bits // 8))

    _adapt_global(module, lambda: (module.get_state()[1].tobytes(), module.get_state()[2]), "set_state")
    _after(module, "default_rng", made)
    module.bit_generator.randbits = entropy
