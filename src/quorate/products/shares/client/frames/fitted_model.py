"""The result of `qs.glm` or `qs.cox` inside a program: its table, and the predictions and the deviance of its model."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from fractions import Fraction
from functools import reduce
from typing import Any, NamedTuple

import numpy as np

from quorate.errors import NotOnShares
from quorate.products.shares.client.frames.coefficients import FitTable
from quorate.products.shares.client.frames.frame import SecretFrame
from quorate.products.shares.client.frames.refusals import checks_options
from quorate.products.shares.client.frames.series import SecretSeries, combine
from quorate.products.shares.client.frames.sources import Cells, both
from quorate.products.shares.client.frames.statistics import require_numbers
from quorate.products.shares.client.frames.summary import record_step
from quorate.products.shares.client.frames.unused_categories import list_used_categories
from quorate.products.shares.client.tracing.like_pandas import find_user_line
from quorate.products.shares.client.tracing.recorder import Scaled
from quorate.products.shares.client.tracing.routines.catalogue import call_routine
from quorate.products.shares.client.tracing.routines.nonlinear import EXP_ARGUMENT_MAX
from quorate.products.shares.client.tracing.secret import ClientStep, Secret

INTERCEPT = "Intercept"


class Model(NamedTuple):
    """How a model was fitted. `covariates` are the last `operands` of its routine, or for least squares those before
    the outcome. `categories` has for each explaining column the categories that the fit knew, if any."""

    routine: str
    operands: Sequence[Scaled]
    attributes: Sequence[int]
    covariates: dict[str, Scaled]
    categories: dict[str, list[Any]]
    offset: str | None = None
    weight_unit: Fraction = Fraction(1)


class FittedModel(FitTable):
    """The table of a regression, with two members like those of statsmodels. They exist only inside a program."""

    model: Model

    def list_coefficients(self) -> list[Secret]:
        """The client compares the operators' coefficients with its own, which is why the whole fit is opened."""
        model, tracing = self.model, self.tracing
        units = [1 / x.unit for x in model.covariates.values()]
        if model.routine != "cox":
            units.insert(0, Fraction(1))
        if len(units) != len(self.sample):
            raise NotOnShares(
                "the coefficients of a fit without an intercept cannot enter rows", fix="keep the intercept"
            )
        scale = model.operands[-1].unit if model.routine == "linear" else 1
        found = call_routine(f"{model.routine}_coefficients", model.operands, model.attributes)
        gates = [x.at for x in found]
        tracing.recording.fitted.update(gates)
        tracing.recording.rounded.difference_update(gates)  # All rows get the same number, so their ties remain.
        pairs = zip(found, units, strict=False)
        secrets = [Secret(tracing, x.read_as("f", x.unit * unit * scale), False) for x, unit in pairs]
        name = "check linear" if model.routine == "linear" else "check fit"
        arguments = (secrets, find_user_line(), *self.value.arguments)
        tracing.checks.setdefault(gates[0], ClientStep(name, arguments, {}, (), "O", name))
        return secrets

    @checks_options
    def predict(self, table: Any, *, which: str = "mean") -> SecretSeries:
        """Return the fitted mean of each row of a table, or with which="linear" its linear score. A Cox regression has
        only that score, which is the logarithm of a hazard ratio."""
        if not isinstance(table, SecretFrame) or which not in ("mean", "linear"):
            raise NotOnShares('predict needs a secret table, and which="mean" or "linear"', fix="call fit.predict(t)")
        score = self._compute_score(table)
        if which == "mean" and self.model.routine == "logistic":
            score = combine("sigmoid", score).clip(0, 1)
        elif which == "mean" and self.model.routine == "poisson":
            score = combine("exp", score.clip(upper=EXP_ARGUMENT_MAX))
        return score.rename(None)  # type: ignore[no-any-return]

    def _list_covariates(self, table: SecretFrame) -> Iterator[tuple[str, Any]]:
        for name, known in self.model.categories.items():
            column = table[name]
            used = list_used_categories(column.cells, table.rows)
            for label in [label for label in used if label not in known][:1]:
                fix = "exclude it from this table by name, as from that of the fit"
                raise NotOnShares(f"the fit has no coefficient for the category {label!r} of {name}", fix=fix)
            if not known:
                yield name, column
            for label in known[1:]:  # After `assign(group="b")`, the column has no other category.
                yield f"{name}[{label}]", column == label if label in used else (column == used[0]) * 0

    def _compute_score(self, table: SecretFrame) -> Any:
        coefficients = dict(zip(self.sample.index, self.list_coefficients(), strict=True))
        columns = {name: require_numbers(x.cells, name) * 1 for name, x in self._list_covariates(table)}
        flags = [name for name, x in columns.items() if x.dtype.kind == "i" and (x.low, x.high) == (0, 1)]
        terms = [x * coefficients[name] for name, x in columns.items() if name not in flags]
        if flags:
            # In a product of matrices, a flag needs enough rows in the table, and not in each later group or filter.
            terms.append(np.column_stack([columns[name] for name in flags]) @ np.stack([*map(coefficients.get, flags)]))
        presence = reduce(both, (table[name].cells.presence for name in self.model.categories))
        score: Any = SecretSeries(Cells(sum(terms[1:], terms[0]), presence), table.rows, None)
        score = score + coefficients[INTERCEPT] if INTERCEPT in coefficients else score
        return score + table[self.model.offset] if self.model.offset else score

    @property
    def deviance(self) -> Any:
        """The deviance, which for least squares is the residual sum of squares. For a Cox regression it is -2 times the
        logarithm of the partial likelihood."""
        model = self.model
        if model.routine == "linear":
            return record_step("linear deviance", *self.value.arguments, gap=True)
        found = call_routine(f"{model.routine}_deviance", model.operands, model.attributes)[0]
        opened = Secret(self.tracing, found.read_as("f", found.unit * model.weight_unit), False)
        return record_step("fit deviance", opened, self, gap=True)  # The table checks that the fit has converged.
