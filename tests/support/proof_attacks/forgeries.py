"""Runs that did not happen. Each of `SINGLE` breaks one rule only, so it shows that this rule is needed."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass

from tests.support.proof_attacks.liar import LAST_ROW, START, Liar, Lie, Lies, Place, number, over
from tests.support.proof_attacks.rules import Cells
from tests.support.proof_lab import Case, P

from quorate.language.assembler import assemble
from quorate.language.host import Call
from quorate.language.opcodes import CELL_MAX, CELL_MIN, Trap
from quorate.language.verify import load

DATA = bytes(100 + place * place % 37 for place in range(32))
"""The first half of the memory of each program."""


@dataclass(frozen=True)
class Forgery:
    """`code` has instructions between commas. The false statement has `claim`, a result or a trap, at instruction
    number `ends_at`. Its cycles are those that the lies lead to, or `cycles`.

    A result is given as the code of ABORT, so that each instruction has its own steps, unless the run `is_fused`.
    """

    code: str
    claim: int | Trap
    lies: Lies
    ends_at: int = -1
    cycles: int | None = None
    cycles_max: int = 1000
    rows: int = 256
    is_fused: bool = False

    @property
    def call(self) -> Call:
        return Call("f", (), self.cycles_max)

    @property
    def program(self) -> bytes:
        lines = self.code.replace(", ", "\n").replace("RET", "ABORT", not self.is_fused)
        return assemble(f".memory 64\n.cycles 1000\n.data 0x{DATA.hex()}\n.func f() -> 1 locals 2\n{lines}")

    def forged(self, without: tuple[str, ...] = ()) -> tuple[Case, Cells]:
        ending = {"trap": int(Trap.ABORTED), "code": self.claim, "results": ()}
        if isinstance(self.claim, Trap):
            ending |= {"trap": int(self.claim), "code": 0}
        elif self.is_fused:
            ending = {"trap": 0, "code": 0, "results": (self.claim,)}
        pc = sorted(load(self.program).code)[self.ends_at]
        case = Case.of(self.program, self.call).claiming(**ending, rows=self.rows, pc=pc)
        cells = Liar(case, self.lies, without).trace()
        left = number([int(cells["cpu"][f"left{place}"][-1]) for place in range(3)])
        cycles = self.cycles_max - left if self.cycles is None else self.cycles
        return case if cycles == case.statement.cycles else case.claiming(cycles=cycles), cells


def _at(place: Place, **lie: int) -> Lies:
    return Lies({place: lie})


def _of_two(op: str, a: int, b: int, claim: int | Trap, lie: Lie, step: int = 0) -> Forgery:
    ends_at = 2 if isinstance(claim, Trap) else -1
    return Forgery(f"PUSH {a}, PUSH {b}, {op}, RET", claim, Lies({(3, step): lie}), ends_at)


def _load(mode: str, address: int, claim: int | Trap, lie: Lie) -> Forgery:
    return Forgery(
        f"PUSH {address}, LOAD {mode}, RET", claim, Lies({(2, 0): lie}), 1 if isinstance(claim, Trap) else -1
    )


def _in_one_byte(name: str, place: int, value: int) -> dict[str, int]:
    """Three columns that should be bytes, and make any number because one is not."""
    return {name: 0, f"{name}{place}": over(value, 256**place)}


def _word(address: int) -> int:
    return number(DATA[address : address + 8])


Named = Iterator[tuple[str, Forgery]]
FIVE = "PUSH 5, RET"
LOCAL = "PUSH 5, STORE local 0, LOAD local 0, RET"
BEFORE = len(DATA) // 8 + 2
"""The steps before the first instruction."""


def _cpu_results() -> Named:
    for chunk in range(3):
        yield f"move{chunk}", Forgery(FIVE, 5 + (1 << 24 * chunk), _at((1, 0), c=5 + (1 << 24 * chunk)))
    for place, neighbour in enumerate((1, 0, 0, 4, 3, 3, 7, 6)):
        # The chunk keeps its value, but a byte has gone to a column that is none.
        moved = {f"c{neighbour}": 0, f"c{place}": 1 + over(256**neighbour, 256**place)}
        code = f"PUSH 32, PUSH {number([1] * 8)}, STORE i64, PUSH {32 + neighbour}, LOAD u8, RET"
        yield f"c{place}_is_byte", Forgery(code, 0, Lies({(2, 0): moved}))
    yield "step", _of_two("ADD", 7, 2, 5, {"mode0": -1})
    yield "constant", Forgery(FIVE, 6, _at((1, 0), b=6))
    yield "work", _of_two("ADD", 7, 2, 1, {"c": 1, "flag": 0})
    yield "a_found a_left", Forgery(LOCAL, 0, Lies())
    yield "b_found b_left", Forgery(LOCAL, 0, Lies())
    yield "a_is_earlier", Forgery(LOCAL, 0, _at((2, 0), a=5, a_time=BEFORE + 2))
    yield "b_is_earlier", Forgery(LOCAL, 9, _at((3, 0), b=9, b_time=BEFORE + 3))


def _cpu_order() -> Named:
    # With -1 among the clocks, a step can find what it leaves itself.
    yield "first_clock", Forgery(LOCAL, 9, Lies({(0, 0): {"clock": -1}, (3, 0): {"b": 9, "b_time": BEFORE + 2}}))
    yield "next_clock", Forgery(LOCAL, 9, Lies({(0, 1): {"clock": -1}, (3, 0): {"b": 9, "b_time": BEFORE + 1}}))
    yield "first_frame", Forgery("PUSH 0, LOAD u8, RET", 0, _at((0, 0), frame=8))
    yield "next_frame", Forgery(LOCAL, 0, _at((3, 0), frame=16))
    yield "first_step", Forgery("PUSH 0, LOAD u8, RET", 0, _at((0, 0), at=START + 1))
    yield "next_step", Forgery("PUSH 5, NEG, RET", 5, _at((2, 0), at=START + BEFORE + 2))
    yield "last_step", Forgery("again:, PUSH 1, JNZ again, PUSH 5, RET", 5, Lies())


def _cpu_cycles() -> Named:
    yield "first_left", Forgery(FIVE, 5, _at((0, 0), left=1001))
    yield "next_left", Forgery(FIVE, 5, _at((2, 0), left=1000))
    yield "last_left", Forgery(FIVE, 5, Lies(), cycles=2)
    yield "cannot_pay", Forgery(FIVE, Trap.OUT_OF_CYCLES, _at((2, 0), starved=1))
    for place in range(3):
        debt = Lies({(2, 0): {"starved": 0}, (3, 0): _in_one_byte("left", place, -1) | {"starved": 1}})
        yield f"left{place}_is_byte", Forgery("PUSH 5, NEG, RET", Trap.OUT_OF_CYCLES, debt, cycles_max=1)
    # A part of starving leads to STOP. The last row takes this part back from the bus.
    goto = START + BEFORE + 4
    part = over(goto, goto - 2**24)
    lies = Lies({(3, 1): {"starved": part}, LAST_ROW: {"starved": -part}})
    yield "starved_is_bit", Forgery("PUSH 1, PUSH 2, SWAP, POP, RET", 7, lies, cycles_max=3)


def _sums() -> Named:
    for chunk in range(3):
        wrong = 3 + (1 << 24 * chunk)
        yield f"sum{chunk}", _of_two("ADD", 1, 2, wrong, {"c": wrong, "carry0": 0, "carry1": 0, "carry2": 0})
    for chunk in range(2):
        wrong = 3 + (P << 24 * chunk)
        yield f"carry{chunk}_is_small", _of_two("ADD", 1, 2, wrong, {"c": wrong})
    # Half an overflow is a quarter of a flag. That leads from step 76 to step 57, which returns to STOP.
    code = "PUSH 0, PUSH 1, NEG, ADD, RET"
    yield "carry2_is_small", Forgery(code, Trap.OVERFLOW, _at((4, 0), c=CELL_MAX), ends_at=3)
    yield "overflow", _of_two("ADD", CELL_MAX, 1, CELL_MIN, {"flag": 0})
    for name in "abc":
        yield f"{name}_has_sign", _of_two("ADD", 1, 2, Trap.OVERFLOW, {f"{name}_sign": 1})


def _orders() -> Named:
    yield "top_has_inverse", _of_two("LT", 1 << 48, 5 << 24, 1, {"inverse0": 0})
    yield "upper_has_inverse", _of_two("LT", 1 << 24, 5, 1, {"inverse1": 0})
    yield "upper_difference", _of_two("LT", 2, 1, 1, {"upper": -1})
    yield "difference", _of_two("LT", 2, 1, 1, {"order": -1})
    yield "order_is_small", _of_two("LT", 2, 0, 1, {"order": 2, "gap": 0})
    yield "answer", _of_two("LT", 2, 1, 1, {"flag": 1})
    for place in range(3):
        yield f"gap{place}_is_byte", _of_two("LT", 2, 1, 1, {"order": -1} | _in_one_byte("gap", place, -2))
    yield "a_has_sign", _of_two("LT", 2, 1, 1, {"a_sign": 1})
    yield "b_has_sign", _of_two("LT", 1, 2, 0, {"b_sign": 1})


def _products() -> Named:
    for pair in range(8):
        changed = {"c": 6 + (1 << 16 * pair)} if pair < 4 else {"other": 1 << 16 * (pair - 4)}
        yield f"pair{pair}", _of_two("MUL", 2, 3, changed.get("c", Trap.OVERFLOW), changed)
        # The product is wrong by a multiple of the prime, which one carry hides.
        wrong = 6 + (P << 16 * pair)
        claim = wrong if wrong <= CELL_MAX else Trap.OVERFLOW
        yield f"carry{pair}_high_is_nibble", _of_two("MUL", 2, 3, claim, {"product": wrong})
        yield f"carry{pair}_low_is_byte", _of_two("MUL", 2, 3, claim, {"product": wrong, f"carry{pair}_high": 0})
    for place in range(8):
        # Two bytes of the upper half add up to zero, so no overflow is seen.
        other = [0] * 8
        other[place], other[place ^ 1] = -1, 1
        lie = {f"other{at}": byte for at, byte in enumerate(other)}
        yield f"other{place}_is_byte", _of_two("MUL", 4 * number(other), 1 << 62, 0, lie)
    yield "flag_needs_distance", _of_two("MUL", 2, 3, Trap.OVERFLOW, {"flag": 1})
    yield "distance_needs_flag", _of_two("MUL", 4, 1 << 62, 0, {"inverse": 0})
    for name in "abc":
        yield f"{name}_has_sign", _of_two("MUL", 2, 3, Trap.OVERFLOW, {f"{name}_sign": 1})


def _bits() -> Named:
    for place in range(16):
        yield f"nibble{place}", _of_two("AND", 0, 0, 1 << 4 * place, {"c": 1 << 4 * place})


def _access_bytes() -> Named:
    for place in range(8):
        wrong = _word(0) ^ 1 << 8 * place
        yield f"load{place}", _load("i64", 0, wrong, {"c": wrong})
        one, other = (place + 1) % 8, (place + 3) % 8
        mixed = {f"offset{at}": (at in (one, other)) - (at == place) for at in range(8)}
        byte = DATA[8 + one] + DATA[8 + other] - DATA[8 + place]
        yield f"offset{place}_is_bit", _load("u8", 8 + one + other - place, byte, mixed)
    for place in range(15):
        code = f"PUSH 0, PUSH 0, STORE i64, PUSH {place}, LOAD u8, RET"
        yield f"store{place}", Forgery(code, 9, Lies({(3, 0): {f"new{place}": 9}}))
    for which, kept in enumerate((_word(4) >> 32 << 32, _word(4) % 2**32)):
        yield f"word{which}_found word{which}_left", _load("i64", 4, kept, {})
        yield f"word{which}_is_earlier", _load("i64", 4, kept, {f"time{which}": BEFORE + 2})


def _access_range() -> Named:
    yield "inside_is_short", _load("u8", 1 << 24, DATA[0], {"inside": 1, "far": 0})
    yield "range", _load("u8", 64, 0, {"inside": 1})
    for place in range(3):
        yield f"gap{place}_is_byte", _load("u8", 64, 0, {"inside": 1} | _in_one_byte("gap", place, -1))
    for name in ("beyond", "far"):
        # The two bits cancel, so the row stores although nobody has asked.
        yield f"{name}_is_bit", Forgery("PUSH 0, LOAD u8, RET", 9, Lies(phantom=((1, 0), {name: -1, "b": 9})))


def _memory() -> Named:
    """A cell exists twice, and a read finds the one that was never written."""
    stale = _at((3, 0), b=0, b_time=0)
    yield "next_address", Forgery(LOCAL, 0, stale)
    for place in range(3):
        yield f"gap{place}_is_byte", Forgery(LOCAL, 0, stale._replace(memory=_in_one_byte("gap", place, -1)))
        yield f"address{place}_is_byte", Forgery(LOCAL, 0, stale._replace(wrap=f"address{place}"), rows=1024)


_FAMILIES = (
    *(("cpu", family) for family in (_cpu_results, _cpu_order, _cpu_cycles)),
    *(("sums", _sums), ("orders", _orders), ("products", _products), ("bits", _bits)),
    *(("access", _access_bytes), ("access", _access_range), ("memory", _memory)),
)
SINGLE: Mapping[tuple[str, ...], Forgery] = {
    tuple(f"{table}/{rule}" for rule in rules.split()): forgery
    for table, family in _FAMILIES
    for rules, forgery in family()
}
"""By the rule that refuses it. The two lookups of a port go together: with one of them, no run has a proof."""

_TWO_CALLS = "PUSH 1, CALL g, NEG, CALL g, RET, .func g/1 -> 1, LOAD local 0, RET"
_TESTED = "PUSH 5, STORE local 0, LOAD local 0, PUSH 9, LT, JNZ less, PUSH 7, RET, less:, LOAD local 0, RET"
_SECOND_RETURN = START + BEFORE + 13
_GUESS = 3
"""The step of a division that guesses the quotient."""

TOLD: Mapping[str, Forgery] = {
    "wrong carry": _of_two("ADD", 2**24 - 1, 1, 0, {"c": 0, "carry0": 0, "carry1": 0, "carry2": 0}),
    "quotient too small": _of_two("DIV", 17, 5, 2, {"c": 2}, _GUESS),
    "quotient too large": _of_two("DIV", 17, 5, 4, {"c": 4}, _GUESS),
    "quotient rounded down": _of_two("DIV", -17, 5, -4, {"c": -4}, _GUESS),
    "remainder as large as the divisor": _of_two("MOD", 15, -5, 5, {"c": -2}, _GUESS),
    "remainder of zero": _of_two("MOD", 0, 5, -5, {"c": 1}, _GUESS),
    "quotient whose product wraps": _of_two("DIV", 17, 4, 4 + 2**62, {"c": 4 + 2**62}, _GUESS),
    "remainder that wraps": _of_two("DIV", CELL_MIN, 3, CELL_MAX // 3, {"c": CELL_MAX // 3}, _GUESS),
    "wrong sign": SINGLE["orders/a_has_sign",],
    "forged instruction": SINGLE["cpu/step",],
    "stale memory": Forgery(LOCAL, 0, _at((3, 0), b=0, b_time=0)),
    "skipped step": SINGLE["cpu/next_step",],
    "wrong return address": Forgery(_TWO_CALLS, 1, _at((4, 0), b=_SECOND_RETURN), ends_at=4),
    "too few cycles": SINGLE["cpu/next_left",],
    "trap shown as success": SINGLE["sums/overflow",],
    "success shown as trap": SINGLE["products/flag_needs_distance",],
    "success shown as a fault of memory": _load("u8", 3, Trap.MEMORY_RANGE, {"inside": 0}),
    "abort shown as success": Forgery("PUSH 5, ABORT", 5, Lies(), is_fused=True),
    "overflow in a fused block": Forgery(f"PUSH {CELL_MAX}, PUSH 1, ADD, POP, PUSH 5, RET", 5, Lies(), is_fused=True),
    "a fused block that cannot be paid": Forgery(
        LOCAL, 5, _at((1, 0), starved=0), cycles=9, cycles_max=9, is_fused=True
    ),
    "a test that changes its operand": Forgery(_TESTED, 1, _at((1, 1), c=1), is_fused=True),
    "a test with the wrong flag": Forgery(_TESTED, 7, _at((1, 1), flag=0), ends_at=7, is_fused=True),
    "a test as a comparison": Forgery(_TESTED, 1, _at((1, 1), mode3=0, c=1), is_fused=True),
}
"""The lies of a tracer that cheats, in its own words."""
