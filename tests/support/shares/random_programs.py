"""Random numpy programs, as lines of text. The same lines run on plain arrays, on secret ones, and in MPyC.

`python -m tests.support.shares.random_programs` reads seeds as JSON and prints what MPyC computes for them.
"""

from __future__ import annotations

import json
import random
import sys
from collections.abc import Sequence
from fractions import Fraction
from typing import Any, NamedTuple

import numpy as np

ALSO_IN_MPYC = (
    "{a} + {b}", "{a} - {b}", "-{a}", "{a} * {b}", "{a} * {k} + {j}", "{a} @ {b}.T", "{a}.T", "{a}[::-1]",
    "({a} < {b}) * 1", "({a} >= {k}) * {b}", "({a} == {b}) * 1", "np.maximum({a}, {b})", "np.minimum({a}, {b})",
    "np.where({a} > {j}, {a}, {b})", "np.absolute({a})", "np.sum({a}, axis={axis}, keepdims=True)",
    "np.concatenate(({a}, {b}), axis={axis})", "{a}.reshape(1, -1)", "{a}[:, -1:]",
)  # fmt: skip
EXACT = (
    *ALSO_IN_MPYC, "np.cumsum({a}, {axis})", "{a}.argmax({axis}, keepdims=True)", "{a}.min({axis}, keepdims=True)",
    "({a} * {b}).sum({axis}, keepdims=True)", "{a} ** 3", "{a}[[0, -1, 0]]", "np.clip({a}, {k}, 9)",
    "np.convolve({a}.ravel(), {b}[0])[None]", "np.broadcast_to({a}[:1], (2, {a}.shape[1]))", "{a} * Fraction({k}, 8)",
    "(({a} != {k}) & ({b} <= 0) | ({a} > {b})) * 1", "{a}[{a}[:, 0].argmin()][None]",
)  # fmt: skip
ROUNDED = (
    "np.clip({a} * {b} * {r} + {r}, -1, 1)", "np.clip({a} @ {b}.T / 7 - {a}.mean(), -1, 1)", "{a} * {r} + {b} / 3",
    "np.maximum({a} * {a} - {r} / 2, 0) * 0.6", "({a} * np.sin(np.arange({a}.shape[1]) + 1))",
    "abs({a} - {b}.var()) / 2", "np.minimum({a} * {a} * {r}, {b})",
)  # fmt: skip
"""These are continuous and stay near 1, so an error of rounding stays small."""


class RandomProgram(NamedTuple):
    """`integers` are the inputs times 10 ** `places`. Line n makes the value `v[len(integers) + n]`."""

    integers: list[Any]
    places: int
    limit: int
    lines: list[str]

    def function(self, inputs: Sequence[Any]) -> list[Any]:
        values = list(inputs)
        for line in self.lines:
            value = eval(line, {"np": np, "v": values, "Fraction": Fraction})
            values.append(value.astype(inputs[0].dtype) if isinstance(value, np.ndarray) else value)
        return values[len(inputs) :]

    def exact_inputs(self) -> list[Any]:
        """Python's numbers, with which numpy neither overflows nor rounds."""
        return [array.astype(object) * (Fraction(1, 10**self.places) if self.places else 1) for array in self.integers]


def random_program(seed: int, forms: Sequence[str], limit: int, places: int, length: int) -> RandomProgram:
    draw = random.Random(seed)
    rows, columns = draw.randint(1, 4), draw.randint(1, 4)

    def cells(*shape: int) -> Any:
        some = [draw.choice((-limit, limit, 0, *(draw.randint(-limit, limit),) * 4)) for _ in range(np.prod(shape))]
        return np.reshape(some, shape)

    made = RandomProgram([cells(rows, columns), cells(rows, columns), cells(1, columns)], places, limit, [])
    while len(made.lines) < length:
        count = len(made.integers) + len(made.lines)
        names = {"a": f"v[{count - draw.randint(1, 2)}]", "b": f"v[{draw.randrange(count)}]", "axis": draw.randrange(2)}
        numbers = {"k": draw.randint(-5, 5), "j": draw.randint(-99, 99), "r": draw.uniform(-0.6, 0.6)}
        made.lines.append(draw.choice(forms).format(**names, **numbers))
        try:
            made.function([array * 0.0 for array in made.integers])
        except ValueError:  # the shapes do not fit
            made.lines.pop()
    return made


def for_mpyc(seed: int) -> RandomProgram:
    return random_program(seed, ALSO_IN_MPYC, 100, 0, 5)


def _in_mpyc(seed: int) -> list[Any]:
    from mpyc.runtime import mpc

    made, secure = for_mpyc(seed), mpc.SecInt(72)
    values = made.function([secure.array(array) for array in made.integers])
    return [mpc.run(mpc.output(value)).tolist() for value in values]


if __name__ == "__main__":
    print(json.dumps([_in_mpyc(seed) for seed in json.load(sys.stdin)]))
