"""Maps common C, C++ and Fortran libraries to conda-forge packages. Users list other libraries in environment.yml."""

from __future__ import annotations

import re

C_SUFFIXES = (".c", ".cc", ".cpp", ".cxx", ".h", ".hh", ".hpp")
_HEADERS_AND_LINK_NAMES = {
    "armadillo": "armadillo",
    "fftw": "fftw3",
    "gmp": "gmp|gmpxx",
    "gsl": "gsl",
    "hdf5": "hdf5|H5Cpp",
    "libboost-devel": r"boost|boost_\w+",
    "liblapack": "lapack|blas",
    "libnetcdf": "netcdf",
}
C_LIBRARIES = frozenset(_HEADERS_AND_LINK_NAMES)
_USE = re.compile(r"(?:#[ \t]*include[ \t]*<|[ \t=]-l)(\w+)")


def list_c_libraries(text: str) -> set[str]:
    """Return the libraries that the text includes or links. A missed one causes a compiler error in the run."""
    names = set(_USE.findall(text))
    return {one for one, pattern in _HEADERS_AND_LINK_NAMES.items() for name in names if re.fullmatch(pattern, name)}
