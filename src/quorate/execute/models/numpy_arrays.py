"""Converts named numpy arrays to `Tensors`, and back."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, TypeAlias

import numpy as np

from quorate.errors import TooLarge, WrongTensor
from quorate.model.runs.tensors import AXES_MAX, NAME_MAX, NUMBER_BYTES, TENSORS_MAX, Tensor, Tensors
from quorate.model.serialization.codec import decode, encode

NamedArrays: TypeAlias = Mapping[str, Any]
_FRAME_BYTES = 4 * NAME_MAX + 5 * AXES_MAX + 128
"""The maximum number of bytes that the encoding adds to the data of one tensor."""


def tensors_of(arrays: NamedArrays) -> Tensors:
    """Convert arrays to `Tensors`. Raise WrongTensor or TooLarge."""
    named = {name: np.asarray(array) for name, array in arrays.items()}
    size = sum(array.nbytes + _FRAME_BYTES for array in named.values())
    if size > Tensors.size_max or len(named) > TENSORS_MAX:
        limit = f"{Tensors.size_max} bytes in {TENSORS_MAX} arrays"
        raise TooLarge(
            f"the data is too large for a model: {size} bytes in {len(named)} arrays",
            field="input",
            limit=limit,
            fix="send fewer rows",
        )
    return Tensors(tuple(_tensor(name, array) for name, array in named.items()))


def _tensor(name: str, array: Any) -> Tensor:
    if array.dtype.name not in NUMBER_BYTES or array.ndim > AXES_MAX or len(name) > NAME_MAX:
        limit = f"plain numbers in up to {AXES_MAX} axes, under a name of up to {NAME_MAX} characters"
        raise WrongTensor(
            f"the array {name[:80]} is {array.dtype.name} in {array.ndim} axes, and its type, axes or name are not "
            "supported",
            field="input",
            limit=limit,
        )
    little = array.astype(array.dtype.newbyteorder("<"), copy=False)
    return Tensor(name, array.dtype.name, array.shape, little.tobytes())


def arrays_of(tensors: Tensors) -> dict[str, Any]:
    """Return the tensors as read-only arrays that share their bytes."""
    return {
        tensor.name: np.frombuffer(tensor.data, np.dtype(tensor.dtype).newbyteorder("<")).reshape(tensor.shape)
        for tensor in tensors.tensors
    }


def packed_arrays(arrays: NamedArrays) -> bytes:
    """Encode arrays as the input or output of a job."""
    return encode(tensors_of(arrays))


def unpacked_arrays(data: bytes) -> dict[str, Any]:
    """Decode the input or output of a job into arrays. Raise MalformedBytes if it is invalid."""
    return arrays_of(decode(data, Tensors))
