"""Random programs that have a proof: one seed, one program and one call.

They are the random contracts without state and system calls. Besides, they have arguments of bytes, memories of odd
sizes, deep recursion, and operands and addresses at the edges.
"""

from __future__ import annotations

from random import Random

from tests.support.bytecode.random_contracts import EDGES, MEMORY, FunctionWriter

from quorate.language.assembler import assemble
from quorate.language.host import Argument, Call

_CYCLES_MAX = 3_000


def _cell(random: Random) -> int:
    """An edge, a neighbour of a power of two, or a number of any width."""
    near = random.choice((1, -1)) * 2 ** random.randrange(64) + random.randint(-1, 1)
    wide = random.getrandbits(random.randint(1, 63)) * random.choice((1, -1))
    return max(-(2**63), min(2**63 - 1, random.choice((random.choice(EDGES), near, wide, wide))))


class _ProvableWriter(FunctionWriter):
    def push(self, value: int | None = None) -> None:
        super().push(_cell(self.random) if value is None and self.random.random() < 0.3 else value)

    def address(self) -> None:
        """Few places, so that loads meet stores; sometimes the end of the memory."""
        first = self.random.choices((0, MEMORY // 2 - 8, MEMORY - 18, None), (45, 45, 8, 2))[0]
        self.push(None if first is None else first + self.random.randint(0, 20))

    def state(self) -> None:
        self.memory()

    def system(self) -> None:
        """Folds a cell into a local that the results show."""
        self.emit("MSIZE", 1) if self.random.random() < 0.2 else self.need(1)
        self.lines += ["    LOAD local 0", "    XOR"]
        self.emit("STORE local 0", -1)

    def slot(self) -> None:
        """The last local counts the loops. Were it written over, most runs would never end."""
        self.need(1)
        self.emit(f"STORE local {self.random.randrange(self.slots - 1)}", -1)

    def body(self, results: int) -> list[str]:
        """The last result depends on all locals and on the places of `address`, so that a wrong value shows."""
        *lines, last = super().body(results)
        places = (at + step for at in (0, MEMORY // 2 - 8) for step in (0, 8, 16, 24))
        loads = [*(f"LOAD local {slot}" for slot in range(self.slots)), *(f"PUSH {at}\nLOAD i64" for at in places)]
        return [*lines, *(f"{load}\nXOR" for load in loads if results), last]


def _source(random: Random, arguments: tuple[Argument, ...]) -> str:
    cells = sum(2 if isinstance(argument, bytes) else 1 for argument in arguments)
    functions = [(cells, random.choice((0, 1, 1, 2, 3, 5)))]
    functions += [(random.randint(0, 3), random.randint(0, 3)) for _ in range(random.randint(0, 3))]
    data = random.randbytes(random.choice((1, 13, MEMORY // 2))).hex()
    lines = [f".memory {MEMORY + random.randint(-7, 7)}", f".cells {random.choice((48, 256, 1024))}"]
    lines += [f".data 0x{data}", f".reserved {MEMORY // 2}", f".cycles {random.choice((300, 2_000, 2**40, 2**63 - 1))}"]
    names = ", ".join(f"x{at}: {type(argument).__name__}" for at, argument in enumerate(arguments))
    for index, (parameters, results) in enumerate(functions):
        slots = parameters + random.randint(2, 4)
        head = f"f0({names})" if index == 0 else f"f{index}/{parameters}"
        lines.append(f".func {head} -> {results} locals {slots}")
        if random.random() < 0.05:  # recursion to about the greatest depth, counted in the last bytes of the data
            lines += [f"PUSH {MEMORY - 20}", "DUP", "LOAD u8", "PUSH 1", "ADD", "STORE u8", f"PUSH {MEMORY - 20}"]
            lines += ["LOAD u8", f"PUSH {random.choice((3, 20, 63, 64, 65))}", "GTE", "JNZ deep"]
            lines += ["PUSH 5"] * parameters + [f"CALL f{index}"] + ["POP"] * results + ["deep:"]
        lines += _ProvableWriter(random, index, functions, slots).body(results)
    return "\n".join(lines)


def provable_call(seed: int) -> tuple[bytes, Call]:
    random = Random(seed)
    arguments = tuple(
        random.randbytes(random.randint(0, 20)) if random.random() < 0.25 else _cell(random)
        for _ in range(random.randint(0, 4))
    )
    return assemble(_source(random, arguments)), Call("f0", arguments, _CYCLES_MAX)
