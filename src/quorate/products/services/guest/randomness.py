"""Each import of one release draws the same numbers, so that a key stays the same. Each request draws its own."""

from __future__ import annotations

import contextlib
import hashlib
import os
import random
import sys
import traceback
import weakref
from collections import Counter
from collections.abc import Iterator
from typing import Any

from .paths import is_own

_urandom = os.urandom
_native_seed = random.Random.seed
_unseeded: dict[int, random.Random] = {}
"""The generators that an import has made without a seed."""
_seeded: weakref.WeakSet[random.Random] = weakref.WeakSet()
_unseeded_of_numpy: list[Any] = []
_RELEASE_SEED = _urandom(32)
_draws: Counter[str] | None = None
"""During an import: by line of the project. So a line that runs only on an empty state does not shift the others."""


def install() -> None:
    vars(os)["urandom"] = vars(random)["_urandom"] = _draw
    vars(os).update(getrandom=lambda size, flags=0: _draw(size), GRND_NONBLOCK=1, GRND_RANDOM=2)
    random.Random.seed = _seed_generator  # type: ignore[method-assign]


def seed() -> None:
    random.seed(int.from_bytes(_draw(32), "big"))
    for generator in _unseeded.values():
        _native_seed(generator, random.getrandbits(256))
    if "numpy.random" in sys.modules:
        sys.modules["numpy.random"].seed(random.getrandbits(32))
    seed_numpy()


def seed_numpy() -> None:
    """Seed the generators of NumPy that were made without a seed."""
    for generator in _unseeded_of_numpy:
        generator.bit_generator.state = type(generator.bit_generator)().state


def watch_numpy(module: Any) -> None:
    """Remember each generator that `default_rng` makes without a seed."""
    make = module.default_rng

    def default_rng(seed: Any = None) -> Any:
        generator = make(seed)
        if seed is None:
            _unseeded_of_numpy.append(generator)
        return generator

    module.default_rng = default_rng


def has_own_seed(value: object) -> bool:
    """Return whether this is a generator that `seed` leaves alone, so that each request would get the same numbers."""
    kind = type(value)
    if issubclass(kind, random.Random):
        return value in _seeded
    is_of_numpy = str(kind.__module__).startswith("numpy.random.") and kind.__name__ in ("Generator", "RandomState")
    return is_of_numpy and value not in (sys.modules["numpy.random"].mtrand._rand, *_unseeded_of_numpy)


def read_state(generator: Any) -> object:
    if isinstance(generator, random.Random):
        return generator.getstate()
    import pickle  # NumPy has imported it

    return pickle.dumps(generator)  # its state has arrays, which cannot be compared with ==


@contextlib.contextmanager
def of_import() -> Iterator[None]:
    global _draws
    _draws = Counter()
    random.seed(_RELEASE_SEED)
    try:
        yield
    finally:
        _draws = None


def _seed_generator(self: random.Random, a: Any = None, version: int = 2) -> None:
    _unseeded.pop(id(self), None)
    (_seeded.discard if a is None else _seeded.add)(self)
    if a is None and _draws is not None:
        _unseeded[id(self)], a = self, int.from_bytes(_draw(32), "big")
    _native_seed(self, a, version)


def _draw(size: int, /) -> bytes:
    if _draws is None:
        return _urandom(size)
    places = (f"{frame.f_code.co_filename}:{line}" for frame, line in traceback.walk_stack(sys._getframe()))
    place = " ".join(filter(is_own, places))
    _draws[place] += 1
    return hashlib.shake_256(_RELEASE_SEED + f"{place} {_draws[place]}".encode()).digest(size)
