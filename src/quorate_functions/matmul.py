"""`matmul`: multiplies matrices with numpy."""

from __future__ import annotations

import functools
import io
import json
from collections.abc import Mapping, Sequence
from typing import Any

NPY = b"\x93NUMPY"
USAGE = "give two matrices or more, as JSON in arguments or input, or as files (.npy or JSON)"


class Matmul:
    """An argument is the name of a file, or a matrix as JSON. Without arguments it takes all files by their names, or
    else a JSON list of matrices from the input. The product is a .npy if the first matrix is one, and else JSON.
    Processors add floats in different orders, so the last digits may differ."""

    exact = False

    def load(self) -> None:
        import numpy

        self._numpy = numpy
        self.call(b"", (), {"a": self._npy(numpy.eye(2)), "b": b"[[1], [2]]"})  # numpy imports parts of itself late

    def call(self, data: bytes, arguments: Sequence[str], files: Mapping[str, bytes]) -> bytes:
        given = [files.get(word, word.encode()) for word in arguments or sorted(files)]
        listed = [self._read(content) for content in given] or self._read(data)
        if not isinstance(listed, list) or len(listed) < 2:
            raise ValueError(USAGE)
        product = functools.reduce(_product, map(self._matrix, listed))
        if given and given[0].startswith(NPY):
            return self._npy(product)
        return json.dumps(product.tolist()).encode() + b"\n"

    def _read(self, content: bytes) -> Any:
        if content.startswith(NPY):
            return self._numpy.lib.format.read_array(io.BytesIO(content), allow_pickle=False)
        try:
            return json.loads(content.decode())
        except ValueError:
            raise ValueError(USAGE) from None

    def _matrix(self, given: Any) -> Any:
        matrix = self._numpy.asarray(given)
        if matrix.ndim != 2 or matrix.dtype.kind not in "biuf":
            raise ValueError("a matrix has rows of numbers, such as [[1, 2], [3, 4]]")
        return matrix if matrix.dtype.kind == "f" else matrix.astype(float)  # whole numbers would overflow unnoticed

    def _npy(self, matrix: Any) -> bytes:
        written = io.BytesIO()
        self._numpy.lib.format.write_array(written, matrix)
        return written.getvalue()


def _product(left: Any, right: Any) -> Any:
    if left.shape[1] != right.shape[0]:
        raise ValueError(f"a matrix with {left.shape[1]} columns meets one with {right.shape[0]} rows")
    return left @ right
