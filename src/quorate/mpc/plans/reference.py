"""Evaluates a circuit on plain integers. Honest parties get the same results, except for the rounding of `shift`."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any

import numpy as np
from numpy.typing import NDArray

from quorate.mpc.plans.arrays import constant_array, moved, require_inputs
from quorate.mpc.plans.circuit import MOVES, Circuit, Gate

_ARITHMETIC: dict[str, Callable[..., Any]] = {
    "add": np.add,
    "subtract": np.subtract,
    "multiply": np.multiply,
    "matmul": np.matmul,
    "dot": lambda x, y: (x * y).sum(-1),
    "sum": np.sum,
    "cumsum": np.cumsum,
    # On average the parties get x / 2^dropped + 1. This is the nearest integer.
    "shift": lambda x, _, dropped: (x >> dropped) + ((x >> dropped - 1) & 1) + 1,
    "negative": lambda x, _: np.where(x < 0, 1, 0),
    "check_range": lambda x, *_: x,
    "rank": lambda x, _: np.argsort(np.argsort(x, kind="stable")),
    "permute": lambda positions, x, is_inverse: x[positions.astype(int) if is_inverse else np.argsort(positions)],
}


def evaluate(circuit: Circuit, arrays: Sequence[NDArray[Any]]) -> list[NDArray[Any]]:
    """Return the outputs as int64, or as Python integers where a range needs more than 64 bits."""
    require_inputs(circuit.plan, arrays)
    last_use = {at: number for number, gate in enumerate(circuit.gates) for at in gate.operands}
    last_use |= dict.fromkeys(circuit.outputs, -1)
    values: dict[int, NDArray[Any]] = {}
    for number, gate in enumerate(circuit.gates):
        bits = max([gate.bits, *(circuit.gates[at].bits for at in gate.operands)])
        operands = [values[at].astype(_holding(bits), copy=False) for at in gate.operands]
        values[number] = np.asarray(_value(circuit, gate, operands, arrays), _holding(gate.bits))
        for at in {at for at in gate.operands if last_use[at] == number}:
            del values[at]
    return [values[at] for at in circuit.outputs]


def _holding(bits: int) -> type:
    return np.int64 if bits <= 64 else object


def _value(circuit: Circuit, gate: Gate, operands: list[NDArray[Any]], arrays: Sequence[NDArray[Any]]) -> Any:
    if gate.kind == "input":
        return arrays[gate.attributes[0]]
    if gate.kind == "constant":
        return constant_array(circuit.plan.constants[gate.attributes[0]])
    if gate.kind == "number":
        return gate.low
    if gate.kind in MOVES:
        return moved(gate, operands)
    return _ARITHMETIC[gate.kind](*operands, *gate.attributes)
