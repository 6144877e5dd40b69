"""Where numpy's usual whole number has 32 bits, gives the script the numbers of a machine with 64.

That number is also numpy's type for indices, and the compiled parts of all libraries rely on it. So libraries keep
numpy as it is. The script imports a view of it (`wide_numpy`), and arrays look who calls them (`wide_arrays`).
"""

from typing import Any


def adapt(numpy: Any) -> None:
    if numpy.dtype(int).itemsize < 8:
        from . import wide_arrays, wide_numpy, wide_scipy

        wide_arrays.install()
        wide_numpy.install()
        wide_scipy.install()
