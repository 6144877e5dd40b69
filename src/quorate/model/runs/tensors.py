"""Named arrays of numbers: the input and the output of a model."""

from math import prod
from typing import Annotated, Literal

import msgspec

from quorate.errors import InvalidField
from quorate.model.job import INPUT_BYTES_MAX
from quorate.model.serialization.codec import Part, Value
from quorate.model.units import Small

TENSORS = "application/vnd.quorate.tensors+cbor"
"""The media type of `Tensors`."""
NumberType = Literal[
    "bool", "float16", "float32", "float64", "int8", "int16", "int32", "int64", "uint8", "uint16", "uint32", "uint64"
]
NUMBER_BYTES: dict[str, int] = {"bool": 1, "float16": 2, "float32": 4, "float64": 8} | {
    f"{sign}int{8 * size}": size for sign in ("", "u") for size in (1, 2, 4, 8)
}
TENSORS_MAX = 256
AXES_MAX = 16
NAME_MAX = 512


class Tensor(Part, frozen=True):
    """One named array. `data` has the numbers in little-endian order, row by row. `dtype` is named as in numpy."""

    name: Annotated[str, msgspec.Meta(max_length=NAME_MAX)]
    dtype: NumberType
    shape: Annotated[tuple[Small, ...], msgspec.Meta(max_length=AXES_MAX)]
    data: Annotated[bytes, msgspec.Meta(max_length=INPUT_BYTES_MAX)]

    def __post_init__(self) -> None:
        """`data` has exactly the bytes that `shape` and `dtype` need. The non-zero axes multiply to less than 2^31."""
        needed = prod(self.shape) * NUMBER_BYTES[self.dtype]
        if len(self.data) != needed:
            raise InvalidField(
                f"the tensor has {len(self.data)} bytes, which does not match its shape and dtype",
                field="data",
                limit=f"{needed}, by shape and dtype",
            )
        if prod(filter(None, self.shape)) >= 2**31:
            raise InvalidField("the tensor has too many numbers", field="shape", limit="less than 2^31")


class Tensors(Value, frozen=True, tag="tensors"):
    """The input of a job whose program is a model, and its output. The outputs are in the order of the model."""

    size_max = INPUT_BYTES_MAX

    tensors: Annotated[tuple[Tensor, ...], msgspec.Meta(max_length=TENSORS_MAX)]

    def __post_init__(self) -> None:
        """No two tensors have the same name."""
        if len({tensor.name for tensor in self.tensors}) < len(self.tensors):
            raise InvalidField("two tensors have the same name", field="tensors", fix="name each tensor once")
