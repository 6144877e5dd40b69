"""Everyday Python, run by CPython and compiled: the same result, or both fail."""

from __future__ import annotations

import itertools
import textwrap
from typing import Any

import pytest
from tests.support.bytecode import wasm_contracts
from tests.support.bytecode.contracts import SELF, SENDER, Contracted

from quorate.errors import CompileError
from quorate.execute.contract_wasm.from_bytecode.module import build
from quorate.language import abort_texts
from quorate.language.host import CallStatus, Context
from quorate.language.opcodes import CELL_MAX, CELL_MIN

pytestmark = pytest.mark.slow


HEAD = """
from __future__ import annotations
from typing import Final
from mhr import buffer, emit, export, state
LOW, HIGH = -2**63, (1 << 63) - 1
FEES: Final = (5, -7, 300)
WORDS: tuple[bytes, ...] = (b"ab", b"", "é".encode(), bytes.fromhex("ff00"))
BRACKETS = [(0, -1, b"none"), (3, 10, b"low"), (100, 25, b"high")]
MAGIC = bytes([1, 255])
WHY = "too small"
ROOM = buffer(4)
class Closed(Exception):
    pass
def seen(n: int) -> int:
    emit(bytes([n % 256]))
    return n
def mixed(x: int, y: int = 4, z: int = -1) -> int:
    return x * 100 + y * 10 + z
def key(part: bytes) -> bytes:
    return b"v:" + part
def nothing():
    ...
    return None
if __name__ == "__main__":
    print(1.5)
@export
def f(a: int, b: int, d: bytes) -> int:
"""
NUMBERS = """
a ** 2
a ** abs(b) // 3
pow(a, abs(b), 7) + pow(a, 0, b)
(-2) ** (63 + b % 2)
2**63 - 1 + LOW + HIGH
FEES[a] // 2 + FEES[-2] // 2 + len(FEES)
BRACKETS[a][1] % 4 + len(BRACKETS[b][2])
WORDS[a][b]
(seen(a), seen(b), 9)[seen(b)] >> 1
a in (1, 2) or b not in FEES
seen(a) in [seen(1), seen(b)]
(a in {0, 3}) + (a in ()) + (d in WORDS)
a in range(-3, 300, b)
a in d
(d[a:b] in b"xabc") + 2 * (b"bc" in d)
mixed(z=seen(a), x=seen(b)) + mixed(a) + mixed(a, z=b)
a + sum(d) + sum(FEES[1:]) // 2
sum(a * x for a in range(a % 5) if a != 1 for x in d if x) + a
sum(sum(a for a in range(a)) for a in range(a % 5))
any(seen(x) > 97 for x in d for _ in range(2))
all([seen(x) > 97 for x in d]) + all(d)
min(x - a for x in d) // 2 + max(FEES) + min([a, b]) // 2
sum(x * y for x, y in zip(d, FEES))
len(range(a, 7, b)) + a.bit_length() + ord("a") + isinstance(d, int)
int.from_bytes(d, "little") + int.from_bytes(d, byteorder="big", signed=True)
int.from_bytes(d * 4, signed=True)
d.startswith(d[a:b]) + 2 * d.endswith(b"abc"[a:])
sum(d, -5) // 2 + sum(FEES, start=2) + len(BRACKETS[a]) + len(WORDS[1]) + MAGIC[b]
(c := a - 1) // 2 + c // 2
"""
BYTES = """
key(d) + key(d[a:]) + d
d * (a % 4 - 1) + b * b"x" + b"-" * 2
bytes([a, 1]) + bytes(b) + bytes(d) + bytes() + bytes(2)
a.to_bytes(b, "big")
a.to_bytes(abs(b) + 1, "little", signed=True)
state.get(d, b"none") + WORDS[a]
"""
BLOCKS = (
    "a, b = divmod(a, b)",
    "assert a > 0, WHY\nif b < 0: raise Closed\nif not b: raise ValueError(f'{a} is bad')",
    "for x in d:\n a += x\n d = b''",
    "if a < 0:\n message = f'{a} is negative'\n raise ValueError(message)",
    "for x in FEES: a += x // 2",
    "for x in (a, b, a):\n a += x // 2\n b = 0",
    "for i, x in enumerate(reversed(d), start=b): a += i // 2 * x",
    "for i, (top, rate, name) in enumerate(BRACKETS):\n if a <= top: break\n emit(name)\n b += rate // 2\nelse: b = 9",
    "for x in reversed(range(-4, a % 9, b)): seen(x // 2)",
    "for x in range(a % 9, -3, b): seen(x // 2)",
    "x = 7\nfor x in range(b):\n if x == a: break\nelse: a = x",
    "for x in d:\n while b > 0:\n  b -= 1\n  if b == a: break\n else: break\n seen(x)",
    "while (b := b - 1) > -3 and any(x > b for x in d): a += b // 2",
    "steps = [1, -5, 9]\nfor x in steps: a += x // 2\nb = steps[b] // 2",
    "a, b, d = BRACKETS[a]\nemit(d)",
    "x = y = seen(a)\nb = x // 2 + y",
    "ROOM[seen(b)] += seen(a)\nROOM[0], ROOM[1] = ROOM[1], ROOM[0]\nemit(ROOM)",
    "ROOM[0] = FEES[a]",
    "b, ROOM[b] = divmod(a, 2)\nemit(ROOM)",
    "match seen(a):\n case 1 | -1: b = 5\n case 3 if b: b = 6\n case _: nothing()",
    "x = key(d)\ny = x + b'1'\nz = x + b'2'\nemit(x + y + z + x[:1] + x[1:])",
    "x = b'' + ROOM\nROOM[0] = 1\nemit(x)",
    "x = d\nfor i in range(3):\n y = key(d)\n x += bytes([i]) + y\nemit(x)",
    "x = key(d)\nwhile True:\n y = x + bytes([b % 9])\n b += 1\n if b > 2: break\nemit(key(x) + y)",
    "state[b'abc'] = d\nstate[d] += b'!'\nemit(state[d])",
    "state[bytes([seen(1)])] = bytes([seen(2)])",
    "state[(d := d[1:])] = d\nemit(state[d])",
    "_ = 1\n_, a = a, 6\nb = _ // 2",
    "for _ in range(3):\n _, b = divmod(a, 2)\n a += _ // 2",
    "for _ in WORDS: a += 1\nfor _ in range(2): b += 1",
    f"a = 5 + (seen(a) in {tuple(range(-3, 257, 7))}) + 2 * (d not in {(*[b'x'] * 20, b'abc')})",
    "balance = a\naddress = b\na = balance // 2 + address",
)
BODIES = (
    *(f"return {line}" for line in NUMBERS.strip().splitlines()),
    *(f"emit({line})\nreturn 0" for line in BYTES.strip().splitlines()),
    *(f"{block}\nreturn a * 1000 + b" for block in BLOCKS),
)
PAIRS = itertools.product((-129, -3, -1, 0, 1, 3, 256), (-2, 0, 1, 2, 3))
ARGUMENTS = [(*pair, data) for pair, data in zip(PAIRS, itertools.cycle((b"abc", b"", b"\xff\x00")), strict=False)]


def source_of(body: str) -> str:
    return HEAD + textwrap.indent(body, "    ")


def by_python(code: Any, arguments: tuple[int, int, bytes]) -> tuple[int, bytes] | None:
    emitted, names = bytearray(), {"__name__": "contract"}
    exec(code, names)
    names.update(emit=emitted.extend, state={})
    try:
        result = names["f"].__wrapped__(*arguments)
    except (ArithmeticError, AssertionError, LookupError, ValueError, names["Closed"]):
        return None
    return (result, bytes(emitted)) if CELL_MIN <= result <= CELL_MAX else None


@pytest.mark.parametrize("body", BODIES)
def test_it_means_what_it_means_in_python(body: str) -> None:
    contract, code = Contracted(source_of(body)), compile(source_of(body), "contract.py", "exec")
    expected = {arguments: by_python(code, arguments) for arguments in ARGUMENTS}
    assert any(expected.values())
    for arguments, answer in expected.items():
        contract.state = wasm_contracts.EMPTY
        end = contract.call("f", *arguments)
        assert ((*end.results, end.emitted) if end.status is CallStatus.OK else None) == answer, arguments


def test_webassembly_has_the_same_results_and_texts() -> None:
    module = build(source_of("assert a, WHY\nemit(key(d))\nreturn a + sum(x for x in d if x > b)"), "contract.py")
    end = wasm_contracts.call(module, "f", 1, 97, b"abc")
    assert (end.results, end.emitted) == ((198,), b"v:abc")
    assert abort_texts.text_of(module, wasm_contracts.call(module, "f", 0, 0, b"").code) == "too small"


def test_a_loop_gives_its_bytes_back_and_a_full_heap_says_so() -> None:
    body = "for i in range(a): state[key(d)] = d\nfor i in range(b): d += bytes([i])\nreturn len(d)"
    contract = Contracted(source_of(body) + "\nlimits(heap=32)")
    assert contract.value("f", 50, 20, b"abc") == 23
    assert "limits(heap=" in abort_texts.text_of(contract.compiled.binary, contract.call("f", 0, 40, b"abc").code)


def test_builtins_give_values_and_may_be_named_through_the_package() -> None:
    contract = Contracted(
        "import mhr\nfrom mhr import emit as give\nOUT = mhr.buffer(32)\n@mhr.export\ndef f(own: bool) -> bool:\n"
        " sender = mhr.self_id() if own else mhr.sender()\n give(sender)\n mhr.digest(out=OUT, data=sender)\n"
        " return mhr.digest(sender) == OUT != mhr.digest(b'')\n"
    )
    assert [contract.ok("f", own).emitted for own in (0, 1)] == [SENDER, SELF]
    assert contract.value("f", 0) == 1
    assert contract.call("f", 2).status is CallStatus.TRAP


def test_a_text_is_one_short_printable_line() -> None:
    text = "a\n\x1b" + "é" * 300
    assert abort_texts.text_of(abort_texts.record_of(text), abort_texts.code_of(text)) == "a  " + "é" * 98


def test_a_name_that_is_assigned_twice_keeps_the_last_value() -> None:
    """CPython 3.11.2 gets this wrong inside a function, so it cannot be the judge."""
    assert Contracted(source_of("a, a = 1, b\nreturn a")).value("f", 0, 5, b"") == 5


@pytest.mark.parametrize(
    ("body", "said"),
    [
        ("x = state[d]\nreturn x", "state.number"),
        ("state[d] += 1", "state.set_number"),
        ("for i, x in reversed(zip(d, d)): pass", "cannot reverse"),
        ("return sum(values=d)", "no keyword"),
        ("return d.endswith(suffix=d)", "no keyword"),
        ("return int.from_bytes(d, 'big', True)", "only as a keyword"),
        ("return sum(d, a)", "constant int"),
        ("return len(FEES[a])", "`len` measures"),
    ],
)
def test_a_refusal_says_what_is_wrong(body: str, said: str) -> None:
    with pytest.raises(CompileError, match=said):
        Contracted(source_of(body))


def test_constants_and_searches_stay_small() -> None:
    with pytest.raises(CompileError, match="not a constant"):
        Contracted("A = bytes(40_000)\nB = A + A + A\nC = B + B + B")
    assert len(Contracted(source_of(f"return a in {tuple(range(300))}")).compiled.lines) < 100


def test_a_jump_beyond_the_longest_code_is_refused(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("quorate.language.compiler.program.optimise", list)  # it takes seconds here
    with pytest.raises(CompileError, match="bytes of code"):
        Contracted(source_of("if b:\n" + f" a = a{' ^ HIGH' * 10}\n" * 660 + "return a"))


@pytest.mark.parametrize("modulus", [2**31, 2**32 + 15, CELL_MAX, -CELL_MAX])
def test_pow_takes_a_large_modulus(modulus: int) -> None:
    assert Contracted(source_of("return pow(a, 5, b)")).value("f", -(3**38), modulus, b"") == pow(-(3**38), 5, modulus)


@pytest.mark.parametrize("power", ["a ** b", "pow(a, b, 7)"])
def test_a_negative_exponent_aborts(power: str) -> None:
    contract = Contracted(source_of(f"return {power}"))
    assert "negative exponent" in abort_texts.text_of(contract.compiled.binary, contract.call("f", 2, -1, b"").code)


def test_the_deposit_stays_unknown_if_the_balances_have_no_room() -> None:
    context = Context.of(SELF, SENDER, 0, {SELF: CELL_MAX})
    assert context.with_deposit(1) == context
