"""Runs the tail of a model on the activations that a provider has returned."""

from __future__ import annotations

from typing import Any

import msgspec

from quorate.errors import MalformedBytes, WrongTensor
from quorate.execute.models.numpy_arrays import NamedArrays, unpacked_arrays
from quorate.execute.models.onnxruntime_session import ModelSession


class TailNeeds(msgspec.Struct, frozen=True):
    """`sides` are its other inputs, packed. If `length` is not 0, the rows beyond it are padding. More than
    `values_max` numbers are refused: the tail runs on this machine without limits, and a provider chose them."""

    sides: bytes
    length: int
    values_max: int


def answer_of(tail: ModelSession, returned: NamedArrays, needs: TailNeeds) -> dict[str, Any]:
    """The outputs of the whole model. Raises MalformedBytes if a provider has returned something else."""
    given, cut = {**returned, **unpacked_arrays(needs.sides)}, tail.outline.inputs[0]
    if given.keys() != {port.name for port in tail.outline.inputs} or not cut.fits(given[cut.name].shape):
        raise MalformedBytes("these are not the activations of this model", field="result")
    if (size := sum(array.size for array in returned.values())) > needs.values_max:
        raise MalformedBytes(f"{size} activations", field="result", limit=str(needs.values_max))
    if needs.length:
        given[cut.name] = given[cut.name][:, : needs.length]
    try:
        return tail.run(given)
    except (WrongTensor, MemoryError):
        raise MalformedBytes("the last layers cannot run on these activations", field="result") from None
