"""Converts a plan's inputs and constants to numpy arrays, and evaluates the gates that only rearrange elements."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

import numpy as np
from numpy.lib.stride_tricks import sliding_window_view
from numpy.typing import NDArray

from quorate.errors import InvalidField
from quorate.model.job_parts.mpc_plan import Plan, PlanConstant
from quorate.mpc.plans.circuit import Gate


def constant_array(constant: PlanConstant) -> NDArray[np.int64]:
    return np.frombuffer(constant.data, "<i8").reshape(constant.shape)


def constant_of(integers: Any) -> PlanConstant:
    array = np.asarray(integers, "<i8")
    return PlanConstant(array.shape, array.tobytes())


def require_inputs(plan: Plan, arrays: Sequence[NDArray[Any]]) -> None:
    """Raise InvalidField unless the inputs have the declared shapes and ranges. Masks hide only values in range."""
    if len(arrays) != len(plan.inputs):
        raise InvalidField(
            f"the plan was given {len(arrays)} arrays as inputs, which is the wrong number for this program on secret "
            "shares",
            field="inputs",
            limit=f"{len(plan.inputs)}, as the plan states",
        )
    for number, (stated, array) in enumerate(zip(plan.inputs, arrays, strict=True)):
        field = f"input {number}"
        if array.shape != stated.shape or array.dtype.kind not in "iub":
            found = f"the input is {array.dtype} of shape {array.shape}, which does not match the plan"
            raise InvalidField(found, field=field, limit=f"integers of shape {stated.shape}")
        if int(array.min()) < stated.low or int(array.max()) > stated.high:
            limit = f"{stated.low} to {stated.high}"
            raise InvalidField(
                "a value is outside its declared range in an input of the program on secret shares",
                field=field,
                limit=limit,
                fix="declare a wider range",
            )


def moved(gate: Gate, operands: Sequence[NDArray[Any]]) -> NDArray[Any]:
    """Evaluate a gate that rearranges elements, on plain values or on shares. The result may be a view."""
    x, attributes = operands[0], gate.attributes
    match gate.kind:
        case "reshape":
            return x.reshape(gate.shape)
        case "transpose":
            return x.transpose(attributes)
        case "broadcast":
            return np.broadcast_to(x, gate.shape)
        case "slice":
            axis, first, count, stride = attributes
            return x.swapaxes(0, axis)[first::stride][:count].swapaxes(0, axis)
        case "take":
            return x.take(operands[1].astype(np.intp).ravel(), attributes[0]).reshape(gate.shape)
        case "concatenate":
            return np.concatenate(operands, attributes[0])
    return sliding_window_view(x, attributes[1], attributes[0])
