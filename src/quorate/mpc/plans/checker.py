"""Validates a plan (a program on secret shares) for the client, the node, the members and readers of a receipt.

It proves the shape and the range of every value, so nothing wraps around the modulus and every mask is wide enough. It
also rewrites comparisons and selections into the few gates that a party implements. It runs in linear time.
"""

from __future__ import annotations

from collections.abc import Callable
from math import prod
from struct import unpack
from typing import NamedTuple

from quorate.errors import BadPlan, CouldOverflow
from quorate.model.job_parts.mpc_plan import (
    AXES_MAX,
    STEPS_MAX,
    VALUE_ELEMENTS_MAX,
    Plan,
    PlanConstant,
    PlanInput,
    PlanOperation,
)
from quorate.mpc.plans.circuit import (
    MASKED,
    MASKED_BITS_MAX,
    PACKED_SHIFT_BITS_MAX,
    PACKED_SIGN_BITS_MAX,
    RANGE_SPARE_BITS,
    VALUE_BITS_MAX,
    Circuit,
    Gate,
)
from quorate.mpc.plans.gate_rules import FORMS, require

ALL_OPERANDS_MAX = 1 << 15
PACKED_OPERANDS_MAX = 1 << 17


def check(plan: Plan) -> Circuit:
    """Return the circuit of a plan. Raises BadPlan or CouldOverflow, which name the offending step."""
    made, field = GateList(is_packed=plan.is_packed), "plan"
    values: list[int] = []
    try:
        operands = sum(len(step.operands) for step in plan.steps)
        limit = PACKED_OPERANDS_MAX if plan.is_packed else ALL_OPERANDS_MAX
        require(operands <= limit, f"the plan's steps have {operands} operands, which is too many", str(limit))
        message = f"the plan has {len(plan.steps)} steps, which is too many without the packed engine"
        require(plan.is_packed or len(plan.steps) <= STEPS_MAX, message, str(STEPS_MAX))
        for number, given in enumerate(plan.inputs):
            field = f"input {number}"
            values.append(made.input(number, given))
        for number, constant in enumerate(plan.constants):
            field = f"constant {number}"
            values.append(made.constant(number, constant))
        for number, step in enumerate(plan.steps):
            field = f"step {number} ({step.operation})"
            values.append(made.step(step.operation, _among(values, step.operands), step.attributes))
        field = "plan"
        checked = sum(gate.size for gate in made.gates if gate.kind == "check_range")
        message = f"the plan checks the ranges of {checked} numbers, which is too many"
        require(checked <= VALUE_ELEMENTS_MAX, message, str(VALUE_ELEMENTS_MAX))
        field = "outputs"
        outputs = _among(values, plan.outputs)
        require(all(made.gates[at].secret for at in outputs), "an output depends on no secret input")
    except BadPlan as error:
        error.field = field
        raise
    primes = 1 if all(_fits_one_prime(gate, plan.is_packed) for gate in made.gates) else 2
    return Circuit(plan, tuple(made.gates), outputs, primes)


def _among(values: list[int], numbers: tuple[int, ...]) -> tuple[int, ...]:
    require(bool(numbers), "no value is named")
    require(
        all(0 <= number < len(values) for number in numbers),
        "the plan refers to a value that does not come before its use",
    )
    return tuple(values[number] for number in numbers)


def _fits_one_prime(gate: Gate, is_packed: bool) -> bool:
    if is_packed and gate.kind in ("shift", "negative"):
        return gate.attributes[0] <= (PACKED_SHIFT_BITS_MAX if gate.kind == "shift" else PACKED_SIGN_BITS_MAX)
    return gate.bits <= VALUE_BITS_MAX[1] and (gate.kind not in MASKED or gate.attributes[0] <= MASKED_BITS_MAX[1])


def _require_room(gate: Gate, bits_max: int, what: str) -> None:
    if gate.bits > bits_max:
        raise CouldOverflow(
            f"{what} needs the range {gate.low:.3g} to {gate.high:.3g}, which is {gate.bits} bits and could overflow "
            "on secret shares",
            limit=f"{bits_max} bits",
            fix="declare narrower ranges or fewer decimal places",
        )


def _require_shape(shape: tuple[int, ...]) -> None:
    fits = len(shape) <= AXES_MAX and all(length > 0 for length in shape) and prod(shape) <= VALUE_ELEMENTS_MAX
    require(
        fits, f"the shape is {shape}, which is not supported", f"{AXES_MAX} axes, 1 to {VALUE_ELEMENTS_MAX} elements"
    )


class GateList:
    """A circuit under construction. Each method returns the index of its result's gate. The tracer, which builds a plan
    from a user's numpy code, also uses it."""

    def __init__(self, *, is_packed: bool = False) -> None:
        self.gates: list[Gate] = []
        self._is_packed = is_packed
        self._maxima: dict[int, tuple[int, int]] = {}  # the operands of each `maximum`, by its result

    def input(self, number: int, given: PlanInput) -> int:
        require(given.low <= given.high, f"the range {given.low} to {given.high} is empty")
        return self._append(Gate("input", (), (number,), given.shape, given.low, given.high, True))

    def constant(self, number: int, constant: PlanConstant) -> int:
        _require_shape(constant.shape)
        size = prod(constant.shape)
        require(
            len(constant.data) == 8 * size,
            f"the constant has {len(constant.data)} bytes, which does not match its shape",
            f"{8 * size} bytes",
        )
        elements = unpack(f"<{size}q", constant.data)
        return self._append(Gate("constant", (), (number,), constant.shape, min(elements), max(elements), False))

    def step(self, operation: PlanOperation, operands: tuple[int, ...], attributes: tuple[int, ...]) -> int:
        row = _OPERATIONS[operation]
        require(
            row.operands in (None, len(operands)),
            f"the step has {len(operands)} operands, which is the wrong number",
            str(row.operands),
        )
        require(
            row.attributes in (None, len(attributes)),
            f"the step has {len(attributes)} attributes, which is the wrong number",
            str(row.attributes),
        )
        if row.rewrite:
            return row.rewrite(self, *operands, *attributes)
        return self._gate(operation, *operands, attributes=attributes)

    def _append(self, gate: Gate) -> int:
        _require_shape(gate.shape)
        _require_room(gate, VALUE_BITS_MAX[2], "the result")
        self.gates.append(gate)
        return len(self.gates) - 1

    def _gate(self, kind: str, *operands: int, attributes: tuple[int, ...] = ()) -> int:
        of = [self.gates[at] for at in operands]
        return self._append(Gate(kind, operands, attributes, *FORMS[kind](of, attributes), any(x.secret for x in of)))

    def _number(self, value: int) -> int:
        return self._append(Gate("number", (), (), (), value, value, False))

    def _narrowed(self, at: int, low: int, high: int) -> int:
        """Tighten the range of gate `at`, for an operation whose result has a narrower range than its gates imply."""
        self.gates[at] = self.gates[at]._replace(low=low, high=high)
        return at

    def _masked_bits(self, x: int) -> int:
        require(self.gates[x].secret, "no operand is secret")
        _require_room(self.gates[x], MASKED_BITS_MAX[2], "a value that is compared or rounded")
        return max(self.gates[x].bits, 2)

    def _negative(self, x: int) -> int:
        return self._gate("negative", x, attributes=(self._masked_bits(x),))

    def _shift(self, x: int, dropped: int) -> int:
        require(
            0 < dropped < MASKED_BITS_MAX[2],
            f"the step drops {dropped} bits, which is out of range",
            f"1 to {MASKED_BITS_MAX[2] - 1}",
        )
        return self._gate("shift", x, attributes=(max(self._masked_bits(x), dropped + 1), dropped))

    def _check_range(self, x: int) -> int:
        given = self.gates[x]
        require(given.kind == "input", "the operand is not an input")
        width = max((given.high - given.low).bit_length(), 1) + RANGE_SPARE_BITS
        return self._gate("check_range", x, attributes=(width, *given.attributes))

    def _rank(self, x: int) -> int:
        keys = self._gate("subtract", x, self._number(self.gates[x].low))
        return self._gate("rank", keys, attributes=(self._masked_bits(keys),))

    def _negate(self, x: int) -> int:
        return self._gate("subtract", self._number(0), x)

    def _less(self, x: int, y: int) -> int:
        return self._negative(self._gate("subtract", x, y))

    def _equal(self, x: int, y: int) -> int:
        differs = self._gate("add", self._less(x, y), self._less(y, x))
        return self._narrowed(self._gate("subtract", self._number(1), differs), 0, 1)

    def _select(self, condition: int, x: int, y: int) -> int:
        bit, a, b = (self.gates[at] for at in (condition, x, y))
        require(bit.low >= 0 and bit.high <= 1, f"the condition has the range {bit.low} to {bit.high}", "0 to 1")
        chosen = self._gate("add", y, self._gate("multiply", condition, self._gate("subtract", x, y)))
        return self._narrowed(chosen, min(a.low, b.low), max(a.high, b.high))

    def _maximum(self, x: int, y: int) -> int:
        a, b = self.gates[x], self.gates[y]
        at = self._narrowed(self._select(self._less(x, y), y, x), max(a.low, b.low), max(a.high, b.high))
        self._maxima[at] = x, y
        return at

    def _minimum(self, x: int, y: int) -> int:
        a, b = self.gates[x], self.gates[y]
        is_below = self._less(self._unclamped(x, b), y)
        return self._narrowed(self._select(is_below, x, y), min(a.low, b.low), min(a.high, b.high))

    def _unclamped(self, x: int, ceiling: Gate) -> int:
        """If x is the maximum of a value and a floor below `ceiling`, return that value, which compares the same.

        Both comparisons of a clamp then share their rounds. The new one must not be too wide for the packed engine.
        """
        if not self._is_packed or x not in self._maxima:
            return x
        value, floor = (self.gates[at] for at in self._maxima[x])
        fits = value.secret and value.shape == self.gates[x].shape
        fits &= max(value.bits, ceiling.bits) < PACKED_SIGN_BITS_MAX
        return self._maxima[x][0] if fits and floor.high < ceiling.low else x

    def _absolute(self, x: int) -> int:
        a = self.gates[x]
        return self._narrowed(self._select(self._negative(x), self._negate(x), x), 0, max(a.high, -a.low))


class _Row(NamedTuple):
    """An operation's numbers of operands and attributes (None for any). Without `rewrite`, it is a single gate."""

    operands: int | None
    attributes: int | None
    rewrite: Callable[..., int] | None = None


_OPERATIONS: dict[PlanOperation, _Row] = {
    "add": _Row(2, 0),
    "subtract": _Row(2, 0),
    "negate": _Row(1, 0, GateList._negate),
    "multiply": _Row(2, 0),
    "matmul": _Row(2, 0),
    "dot": _Row(2, 0),
    "sum": _Row(1, 1),
    "cumsum": _Row(1, 1),
    "shift": _Row(1, 1, GateList._shift),
    "less": _Row(2, 0, GateList._less),
    "equal": _Row(2, 0, GateList._equal),
    "select": _Row(3, 0, GateList._select),
    "maximum": _Row(2, 0, GateList._maximum),
    "minimum": _Row(2, 0, GateList._minimum),
    "absolute": _Row(1, 0, GateList._absolute),
    "reshape": _Row(1, None),
    "transpose": _Row(1, None),
    "broadcast": _Row(1, None),
    "slice": _Row(1, 4),
    "take": _Row(2, 1),
    "concatenate": _Row(None, 1),
    "windows": _Row(1, 2),
    "check_range": _Row(1, 0, GateList._check_range),
    "rank": _Row(1, 0, GateList._rank),
    "permute": _Row(2, 1),
}
