"""A tracer that lies. It fills the tables of docs/spec/stark-machine.md from the steps that the verifier has.

A lie replaces some cells of one step. All that follows is computed from the replaced cells, so a lie breaks as few
rules as it can. The tracer has no hidden arguments, and leaves the counts of offers to `rules.balance`.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Mapping, Sequence
from itertools import pairwise
from types import MappingProxyType
from typing import NamedTuple

import numpy as np
from tests.support.proof_attacks.rules import Cells, columns_of
from tests.support.proof_lab import Case, P

START, WORDS = 66, 4096
Word = tuple[int, ...]
Lie = Mapping[str, int]
"""Columns and their values. `c` stands for the bytes `c0` to `c7`, and so on."""
Place = tuple[int, int]
"""The count of blocks that have begun, and the count of steps since the last of them."""
LAST_ROW: Place = (-1, -1)
ZERO: Word = (0,) * 8


class Lies(NamedTuple):
    """`steps` go into the row of the cpu and the row of its work. `phantom` is a row of `access` that no step has asked
    for. `memory` goes into the first row of an address that stands twice, and `wrap` names a column of `memory` that
    takes the addresses once around the field between these two rows."""

    steps: Mapping[Place, Lie] = MappingProxyType({})
    phantom: tuple[Place, Lie] | None = None
    memory: Lie = MappingProxyType({})
    wrap: str = ""


def over(number: int, divisor: int) -> int:
    return number * pow(divisor, -1, P) % P if divisor % P else 0


def bytes_of(cell: int, size: int = 8) -> Word:
    return tuple((cell >> 8 * place) & 255 for place in range(size))


def number(word: Sequence[int]) -> int:
    return sum(byte << 8 * place for place, byte in enumerate(word))


def signed(word: Word) -> int:
    return number(word) - (word[7] >> 7 << 64)


def _chunks(word: Word, sign: int) -> tuple[int, int, int]:
    return number(word[:3]), number(word[3:6]), number(word[6:]) - (sign << 16)


class Row(dict[str, int]):
    def __init__(self, lie: Lie) -> None:
        self.lie = lie

    def put(self, name: str, honest: int) -> int:
        self[name] = self.lie.get(name, honest)
        return self[name]

    def word(self, name: str, honest: Word) -> Word:
        word = bytes_of(self.lie[name], len(honest)) if name in self.lie else honest
        return tuple(self.put(f"{name}{place}", byte) for place, byte in enumerate(word))

    def sign(self, name: str, word: Word) -> int:
        return self.put(f"{name}_sign", word[7] >> 7)


def _sum(row: Row, modes: Word, a: Word, b: Word) -> tuple[Word, int]:
    direction = row.put("direction", 1 if modes[0] == 1 else -1)
    c, carry = row.word("c", bytes_of(number(a) + direction * number(b))), 0
    x, y, z = (_chunks(word, row.sign(name, word)) for name, word in zip("abc", (a, b, c), strict=True))
    for place, base in enumerate((2**24, 2**24, 2**16)):
        carry = row.put(f"carry{place}", over(x[place] + direction * y[place] + carry - z[place], base))
    return c, row.put("flag", carry * carry % P)


def _order(row: Row, modes: Word, a: Word, b: Word) -> tuple[Word, int]:
    less, equal, greater = map(row.put, ("if_less", "if_equal", "if_greater"), modes[:3])
    low, middle, top = (x - y for x, y in zip(_chunks(a, row.sign("a", a)), _chunks(b, row.sign("b", b)), strict=True))
    upper = row.put("upper", top + (1 - top * row.put("inverse0", over(1, top))) % P * middle)
    difference = upper + (1 - upper * row.put("inverse1", over(1, upper))) % P * low
    order = row.put("order", (difference > 0) - (difference < 0))
    row.word("gap", bytes_of(max(abs(difference) - 1, 0), 3))
    flag = row.put("flag", (less * (order - 1) + greater * (order + 1)) * order // 2 + equal * (1 - order * order))
    return a if modes[3] else (flag, *ZERO[1:]), flag


def _product(row: Row, modes: Word, a: Word, b: Word) -> tuple[Word, int]:
    """The lie `product` replaces the whole product, and the carries follow it."""
    is_signed = row.put("signed", modes[0])
    x, y = (word + (255 * row.sign(name, word) * is_signed,) * 8 for name, word in (("a", a), ("b", b)))
    whole = bytes_of(row.lie.get("product", number(x) * number(y)), 16)
    halves = whole[:8], whole[8:]
    c, other = row.word("c", halves[1 - is_signed]), row.word("other", halves[is_signed])
    written, carry = c + other if is_signed else other + c, 0
    for pair in range(8):
        found = sum(x[i] * y[k - i] << 8 * (k % 2) for k in (2 * pair, 2 * pair + 1) for i in range(k + 1)) + carry
        is_exact = "product" in row.lie or "other0" in row.lie
        carry = over(found - number(written[2 * pair : 2 * pair + 2]), 2**16) if is_exact else found >> 16
        high = row.put(f"carry{pair}_high", carry >> 8)
        row.put(f"carry{pair}_low", carry - 256 * high)
    distance = sum(other) - 8 * 255 * row.sign("c", c)
    return c, row.put("flag", distance * row.put("inverse", over(1, distance)) % P)


def _bits(row: Row, modes: Word, a: Word, b: Word) -> tuple[Word, int]:
    x, y = number(a), number(b)
    c = row.word("c", bytes_of((x & y, x | y, x ^ y)[row.put("which", modes[0])]))
    for name, word in zip("abc", (a, b, c), strict=True):
        row.update({f"{name}{place}": (number(word) >> 4 * place) & 15 for place in range(16)})
    return c, 0


class Liar:
    """`without` are the rules that are taken out. A port without its lookups finds zeros, and leaves nothing."""

    def __init__(self, case: Case, lies: Lies, without: Collection[str] = ()) -> None:
        self.tables, self.lies, self.without = case.tables, lies, without
        program = self.tables["program"]
        fixed = columns_of(program.names("fixed"), program.fixed, program.height)
        self.steps = [dict(zip(fixed, row, strict=True)) for row in np.array(list(fixed.values())).T.tolist()]
        self.rows: dict[str, list[Row]] = defaultdict(list)
        self.cells: dict[int, list[tuple[int, Word]]] = defaultdict(lambda: [(0, ZERO)])
        self.at, self.clock, self.frame, self.left = START, 0, 0, self.tables["cpu"].publics[0]
        self.place: Place = (0, -1)

    def trace(self) -> Cells:
        height = self.tables["cpu"].height
        for row in range(height):
            begins = self.steps[self.at % len(self.steps)]["cost"] > 0
            self.place = (self.place[0] + 1, 0) if begins else (self.place[0], self.place[1] + 1)
            self._step(self.lies.steps.get(LAST_ROW if row == height - 1 else self.place, {}))
        self._memory()
        return {name: self._columns(name) for name in self.tables}

    def _columns(self, name: str) -> dict[str, np.typing.NDArray[np.int64]]:
        names, height = self.tables[name].names("columns"), self.tables[name].height
        flat = [row.get(column, 0) % P for row in self.rows[name] for column in names]
        return columns_of(names, flat + [0] * (height * len(names) - len(flat)), height)

    def _row(self, table: str, lie: Lie) -> Row:
        self.rows[table].append(Row(lie))
        return self.rows[table][-1]

    def _found(self, row: Row, port: str, address: int, time_column: str) -> Word:
        """A lie about the time leaves the cell on the bus."""
        is_taken = time_column not in row.lie and f"{port}_found" not in self.without
        time, word = self.cells[address].pop() if is_taken else (0, ZERO)
        row.put(time_column, time)
        return word

    def _leave(self, row: Row, port: str, address: int, time_column: str, word: Word) -> None:
        """A use that claims to have found what it leaves itself needs nothing from the bus."""
        if row.lie.get(time_column) != self.clock + 1 and f"{port}_left" not in self.without:
            self.cells[address].append((self.clock + 1, word))

    def _step(self, lie: Lie) -> None:
        row = self._row("cpu", lie)
        self.clock, frame = row.put("clock", self.clock), row.put("frame", self.frame)
        known = self.steps[row.put("at", self.at) % len(self.steps)]
        step = {name: row.put(name, value) for name, value in known.items() if name != "at"}
        left = number(row.word("left", bytes_of(self.left, 3)))
        a, b = self._operands(row, step, frame)
        c, flag = self._work(lie, step, a, b)
        c, flag = row.word("c", c), row.put("flag", flag)
        self._leave(row, "cpu/a", frame + step["slot_a"], "a_time", c)
        if self.lies.phantom and self.lies.phantom[0] == self.place:
            self._phantom(self.lies.phantom[1])
        starved = row.put("starved", left < step["cost"])
        paid = step["goto"] + flag * (step["goto_flag"] - step["goto"]) + step["indirect"] * number(b[:3])
        self.at = ((1 - starved) * paid + starved * step["goto_starved"]) % P
        self.clock, self.frame = self.clock + 1, (frame + step["shift"]) % P
        self.left = (1 - starved) * (left - step["cost"])

    def _operands(self, row: Row, step: Mapping[str, int], frame: int) -> tuple[Word, Word]:
        a = row.word("a", self._found(row, "cpu/a", frame + step["slot_a"], "a_time"))
        if not step["reads"]:
            return a, row.word("b", tuple(step[f"constant{place}"] for place in range(8)))
        b = row.word("b", self._found(row, "cpu/b", frame + step["slot_b"], "b_time"))
        self._leave(row, "cpu/b", frame + step["slot_b"], "b_time", b)
        return a, b

    def _work(self, lie: Lie, step: Mapping[str, int], a: Word, b: Word) -> tuple[Word, int]:
        if step["moves"]:
            return b, 0
        if not step["works"]:
            return bytes_of(abs(signed(a)) // abs(signed(b)) * (1 if a[7] >> 7 == b[7] >> 7 else -1)), 0
        workers = {"sums": _sum, "orders": _order, "products": _product, "bits": _bits, "access": self._access}
        table, worker = list(workers.items())[step["unit"] - 1]
        row = Row(lie) if "cpu/work" in self.without else self._row(table, lie)
        row.put("clock", self.clock)
        return worker(row, tuple(step[f"mode{place}"] for place in range(4)), row.word("a", a), row.word("b", b))

    def _phantom(self, lie: Lie) -> None:
        """It stores eight bytes."""
        row = self._row("access", lie)
        row.put("clock", self.clock)
        self._access(row, (1, 1, 1, 1), row.word("a", ZERO), row.word("b", ZERO))

    def _access(self, row: Row, modes: Word, a: Word, b: Word) -> tuple[Word, int]:
        """The lie `inside` calls an address good that is not."""
        stores, above1, above2, above4 = map(row.put, ("stores", "above1", "above2", "above4"), modes)
        width, upper = 1 + above1 + 2 * above2 + 4 * above4, sum(a[3:])
        room = self.tables["access"].publics[0] - number(a[:3]) - width
        inside = row.lie.get("inside", int(upper == 0 and room >= 0))
        far, beyond = row.put("far", not inside and upper > 0), row.put("beyond", not inside and upper == 0)
        row.word("gap", bytes_of(max(0, inside * room + beyond * (-1 - room) + far * (upper - 1)), 3))
        if not inside:
            return row.word("c", ZERO), far + beyond
        offsets = [row.put(f"offset{place}", place == a[0] % 8) for place in range(8)]
        first = WORDS + (number(a[:3]) - sum(place * offset for place, offset in enumerate(offsets))) // 8
        ports = [(row, f"access/word{which}", first + which, f"time{which}") for which in (0, 1)]
        old = row.word("old", self._found(*ports[0]) + self._found(*ports[1]))
        found = (sum(offset * old[start + place] for start, offset in enumerate(offsets)) for place in range(width))
        c = row.word("c", (*found, *ZERO[width:]))
        changes = [sum(offsets[at - j] * (b[j] - c[j]) for j in range(8) if 0 <= at - j < 8) for at in range(15)]
        new = (*row.word("new", tuple(old[at] + stores * changes[at] for at in range(15))), old[15])
        self._leave(*ports[0], new[:8])
        self._leave(*ports[1], new[8:])
        return c, far + beyond

    def _memory(self) -> None:
        entries = [(address, *left) for address in sorted(self.cells) for left in self.cells[address]]
        if self.lies.wrap:
            twice = next(at for at in range(len(entries)) if entries[at][0] == entries[at + 1][0])
            entries[twice + 1 : twice + 1] = [(entries[twice][0] + (turn << 24), 0, ZERO) for turn in range(1, 128)]
        unused = self.tables["memory"].height + 1 - len(entries)
        entries += [(entries[-1][0] + 1 + more, 0, ZERO) for more in range(unused)]
        for (address, time, word), (following, _, _) in pairwise(entries):
            row = self._row("memory", self.lies.memory if following == address else {})
            row.update(time=time)
            row.word("value", word)
            row.word("gap", bytes_of(max(0, (following - address) % P - 1), 3))
            row.word("address", bytes_of(address, 3))
            if self.lies.wrap:
                row[self.lies.wrap] += over(address >> 24 << 24, 256 ** int(self.lies.wrap[-1]))
