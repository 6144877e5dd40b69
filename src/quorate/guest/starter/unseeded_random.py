"""Records whether the script draws random numbers without a seed of its own, whether it wants them to be secret, and
which seeds it takes from the clock."""

import atexit
import os
import sys

from . import IS_NATIVE, OWN_FILE, note, record
from .secret_libraries import SECRET_LIBRARIES

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any

GENERATORS_MAX = 64
_adapted: "set[str]" = set()
_unseeded: "dict[Any, Any]" = {}
"""For each generator without a seed: the function that reads its state, and the state with which it began."""
_global_states: "dict[Any, str]" = {}
"""The functions that read the states of the generators behind `random.random` and `numpy.random.random`, with the name
of their package. The record has that name."""
_BETWEEN = ("random", "secrets", "uuid", __name__)
CLOCK_SEED_MIN = 10**6
CLOCK_SEED_AGE_S = 2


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


def watch_global_generators() -> None:
    """Count these generators as unseeded again, after a chunk has given them the seed of a call."""
    for state in _global_states:
        _watch(state)


def _settle(state: "Any") -> None:
    first = _unseeded.pop(state, None)
    if first and first != state():
        note("random", _global_states.get(state, ""))


@atexit.register
def _look() -> None:
    for state, first in list(_unseeded.items()):
        package = _global_states.get(state, "")
        if package not in record.get("random", ()) and state() != first:
            note("random", package)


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


def _is_importing_library() -> bool:
    """`scipy.stats` draws the examples in its docstrings while it is imported."""
    frame: Any = sys._getframe(1)
    while frame and frame.f_code.co_name != "<module>":
        frame = frame.f_back
    is_script = not frame or frame.f_globals.get("__name__") == "__main__"
    return not is_script and str(frame.f_globals.get("__file__")).startswith("/usr/")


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


def _note_secret_draw(*_: object) -> None:
    """An id from `uuid` must be unique, but need not be secret."""
    _drawn()
    if "secret" in record:
        return
    frame: Any = sys._getframe(1)
    while frame.f_back and frame.f_globals.get("__name__") in ("random", "secrets", __name__):
        frame = frame.f_back
    package = str(frame.f_globals.get("__name__")).partition(".")[0]
    if package in SECRET_LIBRARIES or frame is _script_frame():
        note("secret")


def _note_clock_seed(seed: object) -> None:
    """The client compares these seeds among the runs of a job. A worker's time depends on the other workers."""
    if not isinstance(seed, (int, float)) or not CLOCK_SEED_MIN < seed < 2**64 or sys.modules[__package__].is_worker:
        return
    now = __import__("time").time()
    for units in (1, 10**3, 10**6, 10**9):
        age = now * units - seed
        if units == 10**3:  # numpy takes only 32 bits
            age = (age + units) % 2**32 - units
        if -units <= age <= CLOCK_SEED_AGE_S * units:
            note("clock_seed", repr(seed))
            if IS_NATIVE and units == 1:
                os.path.exists("/dev/job/second")  # the shim moves the clock, so the next replicate gets another seed


def _adapt_os(module: "Any") -> None:
    for name in ("urandom", "getrandom"):
        if hasattr(module, name):
            _after(module, name, _note_secret_draw)
    if IS_NATIVE:
        _after(module, "_exit", None, lambda *_: _look())


def _adapt_global(module: "Any", state: "Any", set_state: str) -> None:
    def seeded(_: None, seed: object = None, *rest: object) -> None:
        _note_clock_seed(seed)
        if seed is None:
            _watch(state)

    _global_states[state] = module.__name__.partition(".")[0]
    _watch(state)
    for name in ("seed", set_state):
        _after(module, name, seeded, lambda *_: _settle(state))


def _adapt_random(module: "Any") -> None:
    def seeded(_: None, generator: "Any", seed: object = None, *rest: object) -> None:
        _note_clock_seed(seed)
        if seed is None and type(generator) is module.Random and _script_frame():
            _watch(generator.getstate)

    _adapt_global(module, module._inst.getstate, "setstate")
    _after(module.Random, "seed", seeded, lambda generator: _settle(generator.getstate))
    module._urandom = os.urandom
    if IS_NATIVE and hasattr(os, "register_at_fork"):  # since 3.7, Python gives each child a new seed
        os.register_at_fork(after_in_child=lambda: _watch(module._inst.getstate))


def _adapt_numpy(module: "Any") -> None:
    def made(generator: "Any", seed: object = None) -> None:
        _note_clock_seed(seed)
        if seed is None and not _is_importing_library():
            _watch(lambda: (generator.bit_generator.state, generator.bit_generator._seed_seq.n_children_spawned))

    def entropy(bits: int) -> int:
        # RandomState(1) asks for entropy too, and drops it. A call without arguments has no seed.
        frame = _script_frame()
        if frame and not frame.f_code.co_code[frame.f_lasti + 1] and sys._getframe(1) is frame:
            note("random")
        return int.from_bytes(sys.modules[os.name].urandom(bits // 8), "big")

    def read_state() -> "tuple[bytes, int]":
        key, position = module.get_state()[1:3]
        return key.tobytes(), position

    _adapt_global(module, read_state, "set_state")
    if hasattr(module, "default_rng"):  # since numpy 1.17
        _after(module, "default_rng", made)
        vars(sys.modules[module.SeedSequence.__module__])["randbits"] = entropy
