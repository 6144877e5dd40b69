"""Runs the first layers of a model on shares, up to its bottleneck. Input and weights are both secret.

The plan's only output is the bottleneck, and only the client opens it. A wider layer is never opened: least squares
would give the input back.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any

import numpy as np
import onnx

from quorate.client.shares.functions import relu, secret
from quorate.client.shares.program import SharesProgram
from quorate.errors import NotOnShares
from quorate.execute.models.graph import parsed_model
from quorate.execute.models.numpy_arrays import NamedArrays

PLACES = 5


def _gemm(left: Any, right: Any, bias: Any = 0, **of: Any) -> Any:
    product = (left.T if of.get("transA") else left) @ (right.T if of.get("transB") else right)
    return product * of.get("alpha", 1) + bias * of.get("beta", 1)


OPERATORS: Mapping[str, Callable[..., Any]] = {
    "Add": lambda left, right: left + right,
    "Flatten": lambda x, axis=1: x.reshape(int(np.prod(x.shape[:axis])), -1),
    "Gemm": _gemm,
    "Identity": lambda x: x,
    "MatMul": lambda left, right: left @ right,
    "Mul": lambda left, right: left * right,
    "Relu": relu,
    "Sub": lambda left, right: left - right,
}


def first_layers(part: bytes, given: NamedArrays) -> tuple[SharesProgram, dict[str, Any]]:
    """The function on shares that computes the first output of `part`, and its argument. Raises NotOnShares."""
    graph = parsed_model(part).graph
    if others := [node.op_type for node in graph.node if node.op_type not in OPERATORS]:
        said = f"the layers before the bottleneck use {others[0][:80]}"
        raise NotOnShares(said, field="privacy", limit=", ".join(OPERATORS), fix="--privacy split runs them here")

    def layers(values: dict[str, Any]) -> Any:
        values = dict(values)
        for node in graph.node:
            attributes = {one.name: onnx.helper.get_attribute_value(one) for one in node.attribute}
            inputs = (values[name] for name in node.input if name)
            values[node.output[0]] = OPERATORS[node.op_type](*inputs, **attributes)
        return values[graph.output[0].name]

    weights = {tensor.name: onnx.numpy_helper.to_array(tensor) for tensor in graph.initializer}
    hidden = {name: secret(array.astype(np.float64), places=PLACES) for name, array in {**weights, **given}.items()}
    return SharesProgram(layers, {"places": PLACES}), hidden
