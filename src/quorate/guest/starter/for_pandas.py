"""Where numpy's usual whole number has 32 bits, lets pandas compute as it does with 64. See `for_numpy`."""

from typing import Any

import numpy as np


def adapt(pandas: Any) -> None:
    if np.dtype(int).itemsize < 8:
        from . import wide_pandas

        wide_pandas.install(pandas)
