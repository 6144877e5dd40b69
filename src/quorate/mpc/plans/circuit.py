"""A circuit is a checked plan in the form that a party runs: gates, each with a proven shape and range."""

from __future__ import annotations

from math import prod
from typing import NamedTuple

from quorate.model.job_parts.mpc_plan import Plan

PRIMES = (2**61 - 1, 2**61 - 31)
MASK_BITS = 50
"""The number of bits by which a mask is wider than the value that it hides."""
VALUE_BITS_MAX = {1: 60, 2: 121}
"""The maximum bits of a signed value, by the number of primes."""
MASKED_BITS_MAX = {primes: bits - MASK_BITS - 2 for primes, bits in VALUE_BITS_MAX.items()}
"""The maximum bits of a value that is opened under a mask. Adding the mask's three parts needs two more bits."""
SHIFT_ERROR_MAX = 3
"""The maximum error of `shift`, which rounds down and then adds the carries of the three parts of its mask."""
PACKED_SIGN_BITS_MAX = 60
"""The widest operand that the packed engine compares. It opens twice the value, modulo the first prime."""
PACKED_SHIFT_BITS_MAX = 58
"""The widest operand of `shift` that the packed engine opens modulo one prime. It opens four times the value."""
PACKED_DROPPED_BITS_MAX = 62
"""The most bits that the packed engine drops. With two more, they fill a word."""

RANGE_SPARE_BITS = 4
"""The number of bits by which `check_range` opens an input wider than its declared range."""

MOVES = frozenset({"reshape", "transpose", "broadcast", "slice", "take", "concatenate", "windows"})
PRODUCTS = frozenset({"multiply", "matmul", "dot"})
MASKED = frozenset({"shift", "negative", "check_range", "rank"})  # these hide their operand with a mask, and open it
OPENING = MASKED | {"permute"}


def signed_bits(low: int, high: int) -> int:
    """Return the least K for which -2^(K-1) <= low and high < 2^(K-1)."""
    return max(high, -low - 1, 0).bit_length() + 1


class Gate(NamedTuple):
    """One value in a circuit. `operands` are indices of earlier gates. A gate that is not `secret` is public.

    `kind` is one of MOVES or PRODUCTS, or `add`, `subtract`, `sum` or `cumsum`, all as in a plan, or one of these:
    - `input`, `constant`: the attribute is its number in the plan.
    - `number`: the public scalar `low`.
    - `shift`: the attributes are the width of the operand in bits, and how many of them are dropped.
    - `negative`: 1 where the operand is below 0, else 0. The attribute is the width of the operand.
    - `check_range`: its operand, an input. The attributes are the width of the check and the number of the input.
    - `rank`: each element's position in a stable sort. The operand is not negative, and the attribute is its width.
    - `permute`: as in a plan.
    """

    kind: str
    operands: tuple[int, ...]
    attributes: tuple[int, ...]
    shape: tuple[int, ...]
    low: int
    high: int  # `low` and `high` bound its values
    secret: bool

    @property
    def size(self) -> int:
        return prod(self.shape)

    @property
    def bits(self) -> int:
        return signed_bits(self.low, self.high)

    @property
    def is_packable(self) -> bool:
        """Whether the packed engine can evaluate this gate, and so without a check before it."""
        if self.kind == "shift":
            return self.attributes[1] <= PACKED_DROPPED_BITS_MAX
        return self.kind == "negative" and self.attributes[0] <= PACKED_SIGN_BITS_MAX


class Circuit(NamedTuple):
    """A checked plan. `outputs` are indices of gates, and `primes` is how many of PRIMES the values need: 1 or 2."""

    plan: Plan
    gates: tuple[Gate, ...]
    outputs: tuple[int, ...]
    primes: int
