"""Where numpy's usual whole number has 32 bits, lets convolutions of lists compute with 64. See `for_numpy`."""

from functools import wraps
from typing import Any

import numpy as np


def adapt(signal: Any) -> None:
    if np.dtype(int).itemsize < 8:
        for name in ("convolve", "correlate", "convolve2d", "correlate2d"):
            setattr(signal, name, _reading(getattr(signal, name)))


def _reading(old: Any) -> Any:
    from .wide_types import as_data

    return wraps(old)(lambda *given, **named: old(*map(as_data, given[:2]), *given[2:], **named))
