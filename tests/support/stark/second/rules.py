"""Section 7 of stark-proofs.md: the rules of each table, at the point z."""

from __future__ import annotations

from functools import cache, reduce
from typing import Final, NamedTuple

import numpy as np
from tests.support.stark.second.field import (
    ONE,
    Array,
    P,
    dot,
    generator,
    inverse,
    joined,
    power,
    powers,
    require,
    times,
)
from tests.support.stark.second.layout import Layout, Matrix
from tests.support.stark.second.tables import Form, Table
from tests.support.stark.second.transcript import Challenges

_ROWS: Final = ("all", "first", "last", "step")
_ZERO_FORM: Final[Form] = ()
_ONE_FORM: Final[Form] = (("", 1),)


class _Indexed(NamedTuple):
    """The rules of a table as arrays. A row of `forms` is one form. `factors`, `counts` and `messages` index them."""

    forms: Array
    factors: Array
    owners: Array
    selectors: Array
    counts: Array
    signs: Array
    messages: Array


@cache
def _indexed(table: Table, longest: int) -> _Indexed:
    known: dict[Form, int] = {}

    def indices(forms: tuple[Form, ...], filler: Form, count: int) -> list[int]:
        return [known.setdefault(form, len(known)) for form in (filler,) * (count - len(forms)) + forms]

    products = [(owner, product) for owner, one in enumerate(table.constraints) for product in one.products]
    factors = [indices(product, _ONE_FORM, 3) for _, product in products]
    counts = indices(tuple(lookup.times for lookup in table.lookups), _ZERO_FORM, 0)
    messages = [indices(lookup.message, _ZERO_FORM, longest) for lookup in table.lookups]
    variables = ["", *(f"${name}" for name in table.publics), *(f"#{name}" for name in table.fixed), *table.columns]
    variables += [f"{name}'" for name in table.columns if table.reads_next_row]
    place = {variable: index for index, variable in enumerate(variables)}
    forms = np.zeros((len(known), len(variables)), np.int64)
    for form, index in known.items():
        for variable, factor in form:
            forms[index, place[variable]] += factor
    return _Indexed(
        forms % P,
        np.array(factors, np.int64).reshape(-1, 3),
        np.array([owner for owner, _ in products], np.int64),
        np.array([_ROWS.index(one.rows) for one in table.constraints], np.int64),
        np.array(counts),
        np.array([[1 if lookup.side == "put" else -1] for lookup in table.lookups]),
        np.array(messages),
    )


class Rules:
    """Both sides of the equation of each table."""

    def __init__(self, layout: Layout, drawn: Challenges, values: dict[Matrix, Array], sums: Array) -> None:
        self.layout, self.drawn, self.sums = layout, drawn, sums
        self.values = {(one.tree, one.table, one.piece): its for one, its in values.items()}
        self.betas = powers(drawn.beta, layout.longest + 1)[::-1]
        most = max(len(one.table.constraints) + len(one.table.lookups) for one in layout.tables)
        self.lambdas = powers(drawn.lambda_, most + 3)
        self.z_to = {height: power(drawn.z, height) for height in {one.height for one in layout.tables}}
        require(all((one != ONE).any() for one in self.z_to.values()), "point", "z is a row")
        self.selectors = {height: self._selectors(height) for height in self.z_to}
        self.weights = {height: self._weights(height) for height in self.z_to}

    def check(self) -> None:
        for index, placed in enumerate(self.layout.tables):
            require((self.folded(index) == self.divided(index)).all(), "rules", placed.table.name)

    def folded(self, index: int) -> Array:
        """A."""
        placed = self.layout.tables[index]
        rules, selectors = _indexed(placed.table, self.layout.longest), self.selectors[placed.height]
        forms = dot(rules.forms, self._variables(index))
        constraints = np.zeros((len(rules.selectors), 5), np.int64)
        np.add.at(constraints, rules.owners, reduce(times, forms[rules.factors.T]))
        here, ahead = (joined(one[: len(one) - self.layout.blinds]) for one in self.values["lookups", index, 0])
        after = here.sum(0)
        running = np.array([here[0], self.sums[index] - after, ahead[0] - after]) % P
        terms = [
            times(selectors[rules.selectors], constraints % P),
            self._groups(placed.table, rules, forms, here[1:]),
            times(selectors[1:], running)[[0, 2, 1]],
        ]
        last_first = np.concatenate(terms)[::-1]
        return np.asarray(times(last_first, self.lambdas[: len(last_first)]).sum(0) % P)

    def divided(self, index: int) -> Array:
        """Z times the quotient."""
        pieces = joined(np.array([self.values["quotient", index, at][0, :5] for at in range(self.layout.pieces)]))
        return np.asarray(times(pieces, self.weights[self.layout.tables[index].height]).sum(0) % P)

    def _variables(self, index: int) -> Array:
        placed = self.layout.tables[index]
        fixed = self.values["fixed", index, 0] if placed.table.fixed else ()
        main = self.values["main", index, 0][:, : len(placed.table.columns)]
        return np.concatenate([np.outer([1, *placed.publics], ONE), *fixed, *main])

    def _groups(self, table: Table, rules: _Indexed, forms: Array, fractions: Array) -> Array:
        """A short group is filled with the fraction 0 / 1, which has the index -1."""
        buses = np.array([[self.layout.buses.index(lookup.bus) + 1] for lookup in table.lookups])
        messages = times(forms[rules.messages], self.betas[1:]).sum(1)
        denominators = np.vstack([(self.drawn.alpha + buses * self.betas[0] - messages) % P, ONE])
        counts = np.vstack([rules.signs * forms[rules.counts], 0 * ONE])
        size = self.layout.group_size
        first, *others = np.array([group + [-1] * (size - len(group)) for group in self.layout.groups(table)]).T
        above, below = counts[first], denominators[first]
        for other in others:
            above = (times(above, denominators[other]) + times(counts[other], below)) % P
            below = times(below, denominators[other])
        return (times(fractions, below) - above) % P

    def _selectors(self, height: int) -> Array:
        """In the order of `_ROWS`."""
        ends = (self.drawn.z - np.outer([1, pow(generator(height), -1, P)], ONE)) % P
        return np.vstack([ONE, times(self.z_to[height] - ONE, inverse(ends)), ends[1]])

    def _weights(self, height: int) -> Array:
        """For each piece of a quotient: Z times the product over the other pieces."""
        count = self.layout.pieces
        cosets = [pow(3, height, P) * pow(generator(count), piece, P) % P for piece in range(count)]
        weights = np.tile(self.z_to[height] - ONE, (count, 1))
        for other, coset in enumerate(cosets):
            scales = np.array([[pow(own - coset, -1, P) if own != coset else 0] for own in cosets])
            factors = (self.z_to[height] - coset * ONE) * scales % P
            factors[other] = ONE
            weights = times(weights, factors)
        return weights
