"""The rules of the shipped proof system, evaluated on cells with numpy. This takes a small part of a proof's time."""

from __future__ import annotations

import re
from collections import Counter, defaultdict
from collections.abc import Collection, Iterator, Mapping
from functools import cache
from typing import NamedTuple

import numpy as np
from numpy.typing import NDArray
from tests.support.proof_lab import Case, LabTable, P

Column = NDArray[np.int64]
Form = tuple[tuple[str, int], ...]
"""Each name with its factor. The constant has the empty name."""
Cells = dict[str, dict[str, Column]]
"""For each table its columns, in their order."""

_TERM = re.compile(r"([+-]?)(\d*)\*?([#$]?[a-z_][\w']*)?")
_ROWS = {"all": slice(None), "first": slice(1), "last": slice(-1, None), "step": slice(-1)}
_WEIGHTS = np.random.default_rng(1).integers(0, 2**63, 64, dtype=np.int64) * 2 + 1


class Constraint(NamedTuple):
    name: str
    rows: slice
    products: tuple[tuple[Form, ...], ...]


class Lookup(NamedTuple):
    name: str
    side: str
    bus: str
    times: Form
    message: tuple[Form, ...]


def _form(text: str) -> Form:
    terms = (term for term in _TERM.findall(text) if any(term))
    return tuple((name, int(sign + (factor or "1")) % P) for sign, factor, name in terms)


@cache
def rules_in(text: str) -> tuple[list[Constraint], list[Lookup]]:
    """Of one table. Each rule is named "table/rule"."""
    table, constraints, lookups = text.split()[1], [], []
    for line in text.splitlines():
        head, _, body = line.partition(": ")
        if not body:
            continue
        word, where, name = head.split()
        if word == "zero":
            products = tuple(tuple(map(_form, product[1:-1].split(")("))) for product in body.split())
            constraints.append(Constraint(f"{table}/{name}", _ROWS[where], products))
        else:
            times, *message = map(_form, body.split())
            lookups.append(Lookup(f"{table}/{name}", word, where, times, tuple(message)))
    return constraints, lookups


def columns_of(names: list[str], flat: object, height: int) -> dict[str, Column]:
    return dict(zip(names, np.array(flat, dtype=np.int64).reshape(height, len(names)).T, strict=True))


def honest_cells(case: Case) -> Cells:
    traces = case.traces()
    return {name: columns_of(it.names("columns"), traces[name], it.height) for name, it in case.tables.items()}


def traces_of(cells: Cells) -> dict[str, NDArray[np.uint32]]:
    """As the lab takes them."""
    return {name: np.stack(list(columns.values()), axis=1).astype(np.uint32) for name, columns in cells.items()}


class Sheet:
    """One table with its cells. `known` has the value of each name in each row."""

    def __init__(self, table: LabTable, columns: Mapping[str, Column]) -> None:
        self.constraints, self.lookups = rules_in(table.text)
        fixed = columns_of([f"#{name}" for name in table.names("fixed")], table.fixed, table.height)
        publics = zip((f"${name}" for name in table.names("publics")), table.publics, strict=True)
        self.known = {name: np.full(table.height, value) for name, value in (("", 1), *publics)} | fixed | dict(columns)
        self.known |= {f"{name}'": np.roll(column, -1) for name, column in columns.items() if f"{name}'" in table.text}

    def value(self, form: Form) -> Column:
        if len(form) == 1:
            return self.known[form[0][0]] * form[0][1] % P
        factors = np.array([[factor] for _, factor in form])
        total: Column = (np.array([self.known[name] for name, _ in form]) * factors % P).sum(axis=0) % P
        return total

    def failing(self, constraint: Constraint) -> NDArray[np.bool_]:
        """For each row, whether it breaks the constraint."""
        values = {form: self.value(form) for form in {form for product in constraint.products for form in product}}
        total = np.zeros_like(self.known[""])
        for first, *others in constraint.products:
            product = values[first]
            for form in others:
                product = product * values[form] % P
            total += product
        rows = np.zeros(len(total), dtype=bool)
        rows[constraint.rows] = total[constraint.rows] % P != 0
        return rows

    def said(self, lookup: Lookup) -> tuple[Column, Column]:
        """For each row, a hash of its message, and what it adds to the bus."""
        parts = (self.value(form) * weight for form, weight in zip(lookup.message, _WEIGHTS, strict=False))
        return sum(parts, self.known[""]), self.value(lookup.times) * (1 if lookup.side == "put" else -1)


def _lookups(case: Case, cells: Cells, without: Collection[str]) -> Iterator[tuple[Sheet, Lookup]]:
    sheets = [Sheet(table, cells[name]) for name, table in case.tables.items()]
    return ((sheet, lookup) for sheet in sheets for lookup in sheet.lookups if lookup.name not in without)


def balance(case: Case, cells: Cells, without: Collection[str] = ()) -> set[str]:
    """Fills the counts of all offers as well as a prover can. Returns the buses that still do not balance."""
    buses: dict[str, Counter[int]] = defaultdict(Counter)
    for sheet, lookup in sorted(_lookups(case, cells, without), key=lambda pair: pair[1].side == "offer"):
        bus, (messages, counts) = buses[lookup.bus], sheet.said(lookup)
        if lookup.side == "offer":
            sheet.known[lookup.times[0][0]][:] = [bus.pop(message, 0) % P for message in messages.tolist()]
            continue
        for message, count in zip(messages.tolist(), counts.tolist(), strict=True):
            bus[message] = bus.get(message, 0) + count
    return {name for name, bus in buses.items() if any(count % P for count in bus.values())}


def broken_constraints(case: Case, cells: Cells) -> set[str]:
    sheets = [Sheet(case.tables[name], columns) for name, columns in cells.items()]
    return {it.name for sheet in sheets for it in sheet.constraints if sheet.failing(it).any()}
