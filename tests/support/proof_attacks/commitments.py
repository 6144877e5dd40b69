"""Hidden inputs that do not open the commitment of their statement. Each breaks one rule of the table `hash`."""

from __future__ import annotations

import re
import struct
from collections.abc import Mapping
from functools import cache

import numpy as np
from tests.support.proof_attacks.rules import Cells, Form, honest_cells, rules_in
from tests.support.proof_lab import Case, P

from quorate.language.assembler import assemble
from quorate.language.host import Call

HEIGHT = 256
LAST = HEIGHT - 1
_PROGRAM = ".memory 2048\n.func f(x: bytes) -> 1\nPUSH 0\nLOAD u8\nRET"
Row = dict[str, int]


@cache
def _honest(cells: int) -> tuple[Case, Cells]:
    """A run whose hidden input has so many cells, with the four of the salt."""
    case = Case.of(assemble(_PROGRAM), Call("f", (bytes([7]) * 8 * (cells - 4),)), ("x",))
    return case, honest_cells(case)


def _value(form: Form, row: Row) -> int:
    return sum(factor * row[name] for name, factor in form if name in row) % P


def _permuted(text: str, row: Row, wrong: str = "") -> list[int]:
    """Fills the S-boxes of a row by their rules, and returns the next chain. The column `wrong` is one too large."""
    constraints = {it.name.removeprefix("hash/"): it for it in rules_in(text)[0]}
    for name in re.findall(r"cube(\d+_\d+):", text):
        base = constraints[f"cube{name}"].products[1][1]
        row[f"round{name}"] = (_value(base, row) ** 3 + (f"round{name}" == wrong)) % P
    return [-_value(constraints[f"next_chain{place}"].products[0][0], row) % P for place in range(8)]


def _rechained(text: str, rows: list[Row], start: int, wrong: str = "") -> list[int]:
    """Computes the rows from `start` on again. Returns the chain after the last."""
    chain = _permuted(text, rows[start], wrong)
    for row in rows[start + 1 :]:
        row.update({f"chain{place}": element for place, element in enumerate(chain)})
        chain = _permuted(text, row)
    return chain


def _rows_of(columns: Mapping[str, np.typing.NDArray[np.int64]]) -> list[Row]:
    return [dict(zip(columns, row, strict=True)) | {"": 1} for row in np.array(list(columns.values())).T.tolist()]


def _with_stranger(rows: list[Row], place: int) -> list[Row]:
    """One more cell enters the chain, and no step has asked for it. The last row was unused."""
    stranger = rows[place] | {"index": place - 1, "c0": 99, "work_count": 0}
    return [*rows[:place], stranger, *rows[place:-1]]


def forged(rule: str) -> tuple[Case, Cells]:
    """The input fills the table, so that most lies stand in the last row, and no other row follows them."""
    name = rule.removeprefix("hash/")
    case, cells = _honest(LAST if name.endswith("index") else HEIGHT)
    text, rows = case.tables["hash"].text, _rows_of(cells["hash"])
    start = 0 if name.startswith("first") else LAST - name.endswith("index")
    if name.endswith("index"):
        rows = _with_stranger(rows, start)
        rows[start]["is_last"] = 0
    elif "chain" in name:
        rows[start][name.partition("_")[2]] += 1
    end = _rechained(text, rows, start, name.replace("cube", "round"))
    if name.startswith("commitment"):
        end[int(name[-1])] += 1
    hashed = {column: np.array([row[column] for row in rows]) % P for column in cells["hash"]}
    return case.claiming(commitment=struct.pack("<8I", *end)), cells | {"hash": hashed}
