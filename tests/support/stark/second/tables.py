"""Section 2 of stark-proofs.md: tables as text, and the setup that places them."""

from __future__ import annotations

import re
from dataclasses import dataclass
from functools import cache, cached_property
from typing import Final, NamedTuple, TypeAlias

from tests.support.repository import ROOT
from tests.support.stark.second.field import Array, P

PAGE: Final = ROOT / "docs" / "spec" / "stark-tables.txt"

Form: TypeAlias = tuple[tuple[str, int], ...]
"""Variables as they are written, with their factors. The constant term has the variable ""."""


class Constraint(NamedTuple):
    name: str
    rows: str
    products: tuple[tuple[Form, ...], ...]


class Lookup(NamedTuple):
    name: str
    side: str
    bus: str
    times: Form
    message: tuple[Form, ...]


@dataclass(frozen=True, eq=False)
class Table:
    """Tables are compared by identity, so that they are cheap keys of caches."""

    name: str
    columns: tuple[str, ...] = ()
    fixed: tuple[str, ...] = ()
    publics: tuple[str, ...] = ()
    constraints: tuple[Constraint, ...] = ()
    lookups: tuple[Lookup, ...] = ()

    @cached_property
    def reads_next_row(self) -> bool:
        forms = (form for one in self.constraints for product in one.products for form in product)
        return any(variable.endswith("'") for form in forms for variable, _ in form)


class Placed(NamedTuple):
    """`fixed` has one row for each row of the table."""

    table: Table
    height: int
    fixed: Array | None = None
    publics: tuple[int, ...] = ()


class Setup(NamedTuple):
    hidden: bool
    tables: list[Placed]


@cache
def form_in(text: str) -> Form:
    terms = []
    for sign, term in re.findall(r"([+-]?)([^+-]+)", text):
        number, _, variable = (term if term[0].isdigit() else f"1*{term}").partition("*")
        terms.append((variable, int(sign + number) % P))
    return tuple(terms)


def table_in(text: str) -> Table:
    lists: dict[str, tuple[str, ...]] = {}
    constraints, lookups = [], []
    for line in text.splitlines():
        word, *rest = line.split(" ")
        if word in ("table", "columns", "fixed", "publics"):
            lists[word] = tuple(rest)
        elif word == "zero":
            products = tuple(tuple(map(form_in, product[1:-1].split(")("))) for product in rest[2:])
            constraints.append(Constraint(rest[1].removesuffix(":"), rest[0], products))
        else:
            count, *message = map(form_in, rest[2:])
            lookups.append(Lookup(rest[1].removesuffix(":"), word, rest[0], count, tuple(message)))
    columns, fixed, publics = (lists.get(word, ()) for word in ("columns", "fixed", "publics"))
    return Table(lists["table"][0], columns, fixed, publics, tuple(constraints), tuple(lookups))


@cache
def tables_of_the_machine(*, hidden: bool) -> dict[str, Table]:
    """By name, in the order of the page."""
    _, plain, with_secrets = re.split(r"^proof (?:plain|hidden)\n", PAGE.read_text(), flags=re.MULTILINE)
    tables = map(table_in, (with_secrets if hidden else plain).strip().split("\n\n"))
    return {table.name: table for table in tables}
