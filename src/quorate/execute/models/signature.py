"""The inputs and outputs of a model, as plain data."""

from __future__ import annotations

from collections.abc import Sequence

import msgspec

from quorate.errors import WrongTensor
from quorate.model.runs.tensors import Tensor


class ModelPort(msgspec.Struct, frozen=True):
    """An input or output of a model. In `shape`, a variable-length axis is a name or `?`. None allows any shape."""

    name: str
    dtype: str
    shape: tuple[int | str, ...] | None

    def __str__(self) -> str:
        return f"{self.dtype} {'of any shape' if self.shape is None else shape_text(self.shape)}"

    def fits(self, shape: Sequence[int]) -> bool:
        if self.shape is None:
            return True
        pairs = zip(self.shape, shape, strict=False)
        return len(shape) == len(self.shape) and all(isinstance(axis, str) or axis == size for axis, size in pairs)


class ModelOutline(msgspec.Struct, frozen=True):
    """A model's inputs and outputs, its author's `metadata`, and whether it may draw random numbers."""

    inputs: tuple[ModelPort, ...]
    outputs: tuple[ModelPort, ...]
    metadata: dict[str, str]
    is_random: bool

    def require_inputs(self, tensors: Sequence[Tensor]) -> None:
        """Raise WrongTensor unless `tensors` match the model's inputs in names, types and shapes."""
        given = {tensor.name: tensor for tensor in tensors}
        if given.keys() != {port.name for port in self.inputs}:
            limit = ", ".join(port.name for port in self.inputs)[:200] or "none"
            fix = "pass each input by its name, as in numpy.savez('in.npz', NAME=array)"
            raise WrongTensor(
                f"the names of the inputs do not match those of the model: got {', '.join(given)[:200] or 'nothing'}",
                field="input",
                limit=limit,
                fix=fix,
            )
        for port in self.inputs:
            tensor = given[port.name]
            if tensor.dtype != port.dtype or not port.fits(tensor.shape):
                fix = (
                    f"convert it with .astype('{port.dtype}')"
                    if port.fits(tensor.shape)
                    else "reshape the array to this shape"
                )
                found = f"the input {port.name[:80]} is {tensor.dtype} {shape_text(tensor.shape)}"
                raise WrongTensor(found, field="input", limit=str(port)[:200], fix=fix)


def shape_text(shape: Sequence[int | str]) -> str:
    return f"[{', '.join(map(str, shape))}]"
