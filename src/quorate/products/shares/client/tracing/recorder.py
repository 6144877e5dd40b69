"""Collects the steps of a plan, which operators run on shares. Each is checked at once, to name the user's line."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from fractions import Fraction
from typing import Any, NamedTuple

import numpy as np

from quorate.errors import BadPlan
from quorate.model.job_parts import mpc_plan as plans
from quorate.model.job_parts.mpc_plan import Plan, PlanConstant, PlanInput, PlanOperation, PlanStep
from quorate.model.shares.study_outline import EDITION, OutlineStep, StudyOutline
from quorate.mpc.plans.arrays import constant_of, moved
from quorate.mpc.plans.checker import GateList
from quorate.mpc.plans.circuit import MOVES, Gate

RECORDED_STEPS_MAX = 2 * plans.PACKED_STEPS_MAX
"""Steps that no output needs are left out in the end, so more are recorded than a plan may have."""
_OWNER_STEPS = 2  # a study adds these, to count its owners
_WORD_BITS = 62
_WHOLE_ARRAYS = "operate on whole arrays instead of looping over their elements"
_FEWER_STEPS = f"{_WHOLE_ARRAYS}, and fit at most eight regressions in one job"


class RecordedOutline(NamedTuple):
    """An outline, the arrays of its inputs, and for each of its values the gate of the recording."""

    outline: StudyOutline
    arrays: tuple[Any, ...]
    gates: tuple[int, ...]


class Recording:
    """The steps recorded so far. A value is the index of its gate: an input, constant or step with its shape and range.
    `fraction_bits` is the number of bits that rounding keeps after the point. If it is None, no secret is rounded."""

    def __init__(self, fraction_bits: int | None) -> None:
        self.fraction_bits = fraction_bits
        self.steps: dict[int, PlanStep] = {}
        self._inputs: dict[int, tuple[PlanInput, Any]] = {}
        self._constants: dict[int, PlanConstant] = {}
        self._known: dict[PlanStep | PlanConstant, int] = {}
        self._circuit = GateList()
        self.gates = self._circuit.gates
        self._outer_steps: list[tuple[OutlineStep, Sequence[int]]] = []
        """The steps outside of routines, and the calls of routines, each with the gates of its results."""
        self._is_in_routine = False
        self.rounded: set[int] = set()
        """The gates whose values have a random error."""
        self.approximate: set[int] = set()
        """Those of them that come from a function such as the logarithm, and are compared with a tolerance."""
        self.fitted: set[int] = set()
        """The gates that depend on no secret but fitted coefficients. Their accuracy is checked, so they must not be
        rounded to make room."""

    def input(self, integers: Any, low: int, high: int) -> int:
        stated = PlanInput(integers.shape, max(low, -(2**63)), min(high, 2**63 - 1))
        at = self._circuit.input(len(self._inputs), stated)
        self._inputs[at] = stated, integers
        return at

    def constant(self, integers: Any) -> int:
        """Record a constant, and return its gate. Integers of more than 64 bits are assembled from smaller ones."""
        array = np.asarray(integers)
        if array.size and not -(2**63) <= int(array.min()) <= int(array.max()) < 2**63:
            array = array.astype(object)
            upper = self.step("multiply", (self.constant(array >> _WORD_BITS), self.constant(1 << _WORD_BITS)))
            return self.step("add", (upper, self.constant(array % (1 << _WORD_BITS))))
        constant = constant_of(array)
        if constant not in self._known:
            self._known[constant] = at = self._circuit.constant(len(self._constants), constant)
            self._constants[at] = constant
        return self._known[constant]

    def step(self, operation: PlanOperation, operands: Sequence[int], *attributes: int) -> int:
        """Record a step, and return its gate. An identical earlier step is reused."""
        step = PlanStep(operation, tuple(operands), tuple(map(int, attributes)))
        if step not in self._known:
            if len(self.steps) >= RECORDED_STEPS_MAX:
                raise BadPlan(
                    "the computation has too many steps to run on secret shares",
                    limit=str(plans.PACKED_STEPS_MAX),
                    fix=_WHOLE_ARRAYS,
                )
            _require_few(len(operands), plans.OPERANDS_MAX, "operands in one step")
            self._known[step] = at = self._circuit.step(operation, step.operands, step.attributes)
            self.steps[at] = step
            for marked in () if operation in ("less", "equal", "rank") else (self.rounded, self.approximate):
                if not marked.isdisjoint(operands) or (operation == "shift" and marked is self.rounded):
                    marked.add(at)
            if self.gates[at].secret and all(one in self.fitted or not self.gates[one].secret for one in operands):
                self.fitted.add(at)
        if not self._is_in_routine:
            self._outer_steps.append((OutlineStep(operation, step.operands, step.attributes), [self._known[step]]))
        return self._known[step]

    @contextlib.contextmanager
    def routine(self, name: str, operands: Sequence[int], attributes: Sequence[int]) -> Iterator[list[int]]:
        """Make the steps of the block one step of the outline. The block adds its results to the yielded list."""
        results: list[int] = []
        self._is_in_routine = True
        try:
            yield results
        finally:
            self._is_in_routine = False
        self._outer_steps.append((OutlineStep(name, tuple(operands), tuple(map(int, attributes))), results))

    def outline(self, outputs: Sequence[int], min_rows: int, kept_inputs: Sequence[int]) -> RecordedOutline:
        """Return the outline of a study that opens these gates. It has the `kept_inputs` even if it needs none."""
        makers = {at: index for index, (_, results) in reversed([*enumerate(self._outer_steps)]) for at in results}
        needed = {*outputs, *kept_inputs}
        kept = []
        for index, (step, results) in reversed([*enumerate(self._outer_steps)]):
            if any(at in needed and makers[at] == index for at in results):
                needed.update(step.operands)
                kept.append((step, results))
        inputs, constants = (sorted(needed & set(of)) for of in (self._inputs, self._constants))
        _require_few(max(len(kept), len(constants)), plans.STEPS_MAX, "steps")
        _require_few(len(outputs), plans.OUTPUTS_MAX - 1, "results")
        order = [*inputs, *constants, *(at for _, results in reversed(kept) for at in results)]
        numbers = {at: number for number, at in reversed([*enumerate(order)])}
        outline = StudyOutline(
            tuple(self._constants[at] for at in constants),
            tuple(
                OutlineStep(s.operation, tuple(numbers[at] for at in s.operands), s.attributes) for s, _ in kept[::-1]
            ),
            tuple(numbers[at] for at in outputs),
            min_rows,
            EDITION,
        )
        return RecordedOutline(outline, tuple(self._inputs[at][1] for at in inputs), tuple(order))

    def input_sizes(self, at: int) -> list[Any]:
        """Return the absolute values, in gate `at`'s unit, of each input that it only rearranges, scales or rounds.

        Callers may use them to reject a program, but never to choose a step, because the plan would leak them.
        """
        found = []
        factors = {at: 1.0}
        while factors:
            at = max(factors)
            gate, factor = self.gates[at], factors.pop(at)
            if at in self._inputs:
                found.append(np.abs(self._inputs[at][1] * factor))
            elif gate.kind == "slice" and gate.operands[0] in self._inputs:
                found.append(np.abs(moved(gate, [self._inputs[gate.operands[0]][1]]) * factor))
            elif gate.kind in MOVES:
                factors |= dict.fromkeys(gate.operands, factor)
            elif gate.kind == "subtract" and (shift := self.gates[gate.operands[0]]).kind == "shift":
                factors[shift.operands[0]] = factor / 2 ** shift.attributes[1]
            elif gate.kind == "multiply" and (other := self.gates[gate.operands[1]]).low == other.high:
                factors[gate.operands[0]] = factor * other.low
        return found

    def plan(self, outputs: Sequence[int], kept_inputs: Sequence[int] = ()) -> tuple[Plan, tuple[Any, ...]]:
        """Return the plan and its input arrays. An input that is neither needed nor kept never leaves this machine."""
        needed = {*outputs, *kept_inputs}
        for at, step in reversed(self.steps.items()):
            if at in needed:
                needed.update(step.operands)
        inputs, constants, steps = (sorted(needed & set(of)) for of in (self._inputs, self._constants, self.steps))
        _require_few(len(steps), plans.PACKED_STEPS_MAX - _OWNER_STEPS, "steps", _FEWER_STEPS)
        _require_few(len(constants), plans.STEPS_MAX, "public values")
        _require_few(len(inputs), plans.INPUTS_MAX, "secret inputs")
        _require_few(len(outputs), plans.OUTPUTS_MAX, "results")
        numbers = {at: number for number, at in enumerate(inputs + constants + steps)}
        kept = (self.steps[at] for at in steps)
        plan = Plan(
            tuple(self._inputs[at][0] for at in inputs),
            tuple(self._constants[at] for at in constants),
            tuple(PlanStep(s.operation, tuple(numbers[at] for at in s.operands), s.attributes) for s in kept),
            tuple(numbers[at] for at in outputs),
            is_packed=len(steps) > plans.STEPS_MAX,
        )
        return plan, tuple(self._inputs[at][1] for at in inputs)


def _require_few(count: int, limit: int, what: str, fix: str = _WHOLE_ARRAYS) -> None:
    if count > limit:
        raise BadPlan(f"the computation has {count} {what}, which is too many", limit=str(limit), fix=fix)


@dataclass(frozen=True, eq=False)
class Scaled:
    """A fixed-point array: the integers of the gate `at` times `unit`, which is positive and stays on this machine.

    `kind` is numpy's letter for the type that the user sees: `b`, `i` or `f`. `public` has a constant's original value.
    """

    recording: Recording
    at: int
    unit: Fraction
    kind: str
    public: Any = None

    @property
    def gate(self) -> Gate:
        return self.recording.gates[self.at]

    @property
    def shape(self) -> tuple[int, ...]:
        return self.gate.shape

    @property
    def is_number(self) -> bool:
        """Whether the value is a public scalar."""
        return not self.gate.secret and not self.shape and self.gate.low == self.gate.high

    def after(self, operation: PlanOperation, *others: Scaled, attributes: Sequence[int] = ()) -> Scaled:
        """Record a step on the integers, and return its result with the same unit and kind."""
        at = self.recording.step(operation, [x.at for x in (self, *others)], *attributes)
        return Scaled(self.recording, at, self.unit, self.kind)

    def constant(self, integers: Any) -> Scaled:
        return Scaled(self.recording, self.recording.constant(integers), self.unit, self.kind)

    def read_as(self, kind: str, unit: Fraction | int | None = None) -> Scaled:
        """Return the same integers, reinterpreted with another kind or unit."""
        return replace(self, kind=kind, unit=Fraction(unit or self.unit), public=None)
