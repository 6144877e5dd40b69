"""Where numpy's usual whole number has 32 bits, gives the script the numbers of a machine with 64.

That number is also numpy's type for indices, and the compiled parts of all libraries rely on it. So libraries keep
numpy as it is. The script imports a view of it (`wide_numpy`), and arrays look who calls them (`wide_arrays`).
"""

import sys
from typing import Any


def adapt(numpy: Any) -> None:
    if numpy.dtype(int).itemsize < 8:
        from . import wide_arrays, wide_numpy

        wide_arrays.install()
        wide_numpy.install()
        if sparse := sys.modules.get("scipy.sparse._sputils"):
            _adapt_sparse(sparse, numpy)


def _adapt_sparse(helpers: Any, numpy: Any) -> None:
    """The values of sparse arrays, also of those that networkx makes. Their indices stay as they are."""
    from .wide_types import WIDER, change, meant, widened

    def reading(old: Any) -> Any:
        def read(obj: Any, dtype: Any = None, copy: bool = False) -> Any:
            return widened(old(obj, None, copy)) if dtype is None else old(obj, meant(dtype), copy)

        return read

    change(helpers.getdata, reading)
    change(helpers.getdtype, lambda old: lambda dtype, *given, **named: old(meant(dtype), *given, **named))
    change(helpers.get_sum_dtype, lambda old: lambda dtype: WIDER.get(numpy.dtype(old(dtype)).char, old(dtype)))
