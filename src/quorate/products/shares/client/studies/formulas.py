"""Writes each value of a study's outline as a formula that an owner can read.

The tracer scales integers by public factors to align decimal places. A formula hides such a factor where it scales a
whole value, so results are described up to a constant factor.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from fractions import Fraction
from typing import NamedTuple

from quorate.model.job_parts.mpc_plan import PlanConstant
from quorate.model.shares.study_outline import OutlineStep
from quorate.mpc.plans.arrays import constant_array
from quorate.mpc.plans.circuit import Gate
from quorate.products.shares.client.studies.layouts import Layout
from quorate.products.shares.client.studies.operations import (
    ELEMENTWISE,
    JOINS,
    MODEL_OPERANDS,
    MODELS,
    MOVES,
    SUMS,
    OwnedColumn,
    model_of,
    require,
)
from quorate.products.shares.client.tracing.routines.catalogue import ARGUMENT_POINT
from quorate.products.shares.client.tracing.routines.fixed import Fixed

INLINE_CHARACTERS_MAX = 160
"""A longer formula gets a name, and a line of its own."""
DEFINITIONS_MAX = 100
INLINE_NUMBERS_MAX = 12
"""A longer list gets a name, and a line of its own. No list is cut, because its end could hide what it opens."""
_UNSEEN_ROUNDING = 1 << 14
_FACTOR_BITS_MAX = 400
_READABLE_DENOMINATOR_MAX = 10**6
_TOO_INTRICATE = "the plan is too intricate to be explained to an owner", "use fewer steps, or a named analysis"
_SIGNS = {"add": "+", "subtract": "-", "less": "<", "equal": "=="}
_OPPOSITES = {"less": ">=", "equal": "!="}
_MODEL_NAMES = {"logistic": "a logistic", "poisson": "a Poisson", "cox": "a Cox"}
_OPERAND_PHRASES = {
    "outcome": "{}",
    "trials": "successes out of {}",
    "weights": "(each row is the total of {} observations)",
    "offset": "with the offset {}",
    "time": "the time {}",
    "event": "and the event {}",
    "strata": "with the strata {}",
}
_UNUSED_OPERANDS = {"trials": "1", "weights": "1", "offset": "0", "strata": "0"}
"""How the optional operands of a model read if the analysis does not use them."""


class Formula(NamedTuple):
    """The integers of a value are `factor` times what `text` says. A public value has its `numbers`, and a text
    only if they are a named list.

    `opposite` is the text of the negation of a condition. If the value is an unchanged `column` of its `owners`, that
    is its name, and `is_presence` says that the value tells only which of its cells are there.
    """

    text: str = ""
    factor: Fraction = Fraction(1)
    is_atom: bool = True
    numbers: tuple[int, ...] = ()
    opposite: str = ""
    categories: tuple[str, ...] = ()
    column: str = ""
    owners: tuple[str, ...] = ()
    is_presence: bool = False
    was_rounded: bool = False

    def show(self, factor: Fraction | None = None, *, is_nested: bool = True) -> str:
        """Return the text for the integers divided by `factor`, which is by default the formula's own."""
        ratio = self.factor / (factor or self.factor)
        if self.numbers and not self.text:
            shown = [_format_exactly(number * ratio) for number in self.numbers]
            return shown[0] if len(shown) == 1 else f"[{', '.join(shown)}]"
        if ratio != 1:
            return f"{_format_exactly(ratio)} * {self.show()}"
        return self.text if self.is_atom or not is_nested else f"({self.text})"


def _format_exactly(number: Fraction) -> str:
    """Return a decimal or a fraction. A rounded number could hide a term, since two large terms can nearly cancel."""
    decimal = f"{float(number):.12g}"
    return decimal if Fraction(decimal) == number else str(number)


class Described(NamedTuple):
    """An operand of a step. `at` is the number of its gate."""

    gate: Gate
    layout: Layout
    formula: Formula
    at: int


def describe_input(owned: OwnedColumn) -> Formula:
    column = owned.column
    name, is_presence = column.name.strip(), column.role == "presence"
    text = _name_column([owned.owner], name, is_presence)
    formula = Formula(text, column=name, owners=(owned.owner,), is_presence=is_presence)
    if is_presence:
        return formula
    return formula._replace(factor=Fraction(10**column.places), categories=column.categories)


def _name_column(owners: Sequence[str], name: str, is_presence: bool) -> str:
    text = f"{{{', '.join(owners)}}}.{name}" if owners[1:] else f"{owners[0]}.{name}"
    return f"has({text})" if is_presence else text


def describe_constant(constant: PlanConstant, gate: Gate) -> Formula:
    numbers = [gate.low] if gate.low == gate.high else constant_array(constant).ravel().tolist()
    return Formula(numbers=tuple(numbers))


def _is_condition(value: Described) -> bool:
    return value.gate.secret and value.gate.low == 0 and value.gate.high == 1


def _as_number(value: Described) -> int | None:
    return value.gate.low if value.gate.low == value.gate.high else None


def _show_each(given: Sequence[Described], *, is_nested: bool = True) -> tuple[list[str], Fraction]:
    """Return the texts of values whose integers have one unit, and the factor of that unit."""
    factor = next((one.formula.factor for one in given if not one.formula.numbers), Fraction(1))
    return [one.formula.show(factor, is_nested=is_nested) for one in given], factor


class Glossary:
    """Describes steps. `definitions` has the long formulas and `lists` the long lists, each with the name that stands
    for it in later formulas."""

    def __init__(self) -> None:
        self.definitions: dict[str, str] = {}
        self.lists: dict[str, str] = {}
        self._named_lists: dict[int, Formula] = {}
        self._differences: dict[int, Sequence[Described]] = {}
        """The two sides of each difference that can be only -1, 0 or 1, by the number of its gate."""

    def describe(self, step: OutlineStep, given: Sequence[Described], results: Sequence[Fixed]) -> list[Formula]:
        name, gate = step.operation, results[0].gate
        if name == "take":  # Its formula does not mention the indexes.
            given = given[:1]
        given = [one._replace(formula=self._shorten(self._name_list(one))) for one in given]
        if gate.low == gate.high:
            return [Formula(numbers=(gate.low,))] * len(results)
        if len({len(one.gate.shape) - at for one in given for at in one.layout.row_axes}) > 1 and name in ELEMENTWISE:
            given = [*map(_mark_other_row, given)]
        if name in MOVES or name in ("shift", "concatenate"):
            return [_describe_move(step, given)]
        if name in SUMS:
            return [_describe_sum(step, given)]
        if name in ("divide", "sqrt", "log", "exp", "sigmoid"):
            return [_describe_function(name, given, Fraction(2) ** results[0].point)]
        if name == "subtract" and gate.low >= -1 and gate.high <= 1 and _is_exact_secret(given[0]):
            self._differences[results[0].at] = given
        if name == "multiply" and given[0].at == given[1].at and given[0].at in self._differences:
            # The square of such a difference is 1 exactly where its sides differ. The tracer compares flags this way.
            return [_negate(_describe_arithmetic("equal", self._differences[given[0].at]))]
        if name in (*_SIGNS, "multiply", "negate", "absolute", "maximum", "minimum", "select"):
            return [_describe_arithmetic(name, given)]
        if name in MODELS and name.endswith("_coefficients"):
            return self._describe_coefficients(step, given, results)
        return _describe_routine(step, given, results, self._show_list)

    def _describe_coefficients(
        self, step: OutlineStep, given: Sequence[Described], results: Sequence[Fixed]
    ) -> list[Formula]:
        """Name the model once, and each coefficient by its covariate. Least squares ends with its outcome."""
        model = model_of(step.operation)
        whole = _describe_routine(OutlineStep(model, (), ()), given, results, self._show_list)
        name = self._define(whole[0].text)
        covariates = [one.formula for one in given[len(MODEL_OPERANDS[model]) :]]
        outcome = covariates.pop().factor if model == "linear" else 1
        labelled = [] if model == "cox" else [Formula("intercept")]
        found = [
            Formula(f"{name}[{one.show(is_nested=False)}]", outcome * Fraction(2) ** x.point / one.factor)
            for one, x in zip([*labelled, *covariates], results, strict=False)
        ]
        return [*found, *whole[len(found) :]]

    def _define(self, text: str) -> str:
        name = self.definitions.setdefault(text, f"value{len(self.definitions) + 1}")
        message = f"{_TOO_INTRICATE[0]}, because it has more than {DEFINITIONS_MAX} long formulas"
        require(len(self.definitions) <= DEFINITIONS_MAX, message, "use fewer steps, or split it into two studies")
        return name

    def _show_list(self, numbers: tuple[int, ...], factor: Fraction) -> str:
        """Return the numbers divided by `factor`, or the name of that list if it is long."""
        text = Formula(numbers=numbers).show(factor)
        if len(numbers) <= INLINE_NUMBERS_MAX:
            return text
        return self.lists.setdefault(text, f"list{len(self.lists) + 1}")

    def _name_list(self, value: Described) -> Formula:
        """Return the formula of a value, with a name if it is a long list. Each list is formatted only once."""
        formula = value.formula
        if len(formula.numbers) <= INLINE_NUMBERS_MAX or formula.text:
            return formula
        if value.at not in self._named_lists:
            self._named_lists[value.at] = formula._replace(text=self._show_list(formula.numbers, Fraction(1)))
        return self._named_lists[value.at]

    def _shorten(self, formula: Formula) -> Formula:
        require(max(formula.factor.as_integer_ratio()).bit_length() <= _FACTOR_BITS_MAX, *_TOO_INTRICATE)
        if len(formula.text) <= INLINE_CHARACTERS_MAX:
            return formula
        return formula._replace(text=self._define(formula.text), is_atom=True, opposite="")


def _is_exact_secret(value: Described) -> bool:
    return value.gate.secret and not value.formula.was_rounded


def _mark_other_row(value: Described) -> Described:
    """In an operation on pairs of rows, mark a column that belongs to the second row of each pair."""
    if value.layout.row_axes != [len(value.gate.shape) - 1]:
        return value
    text = f"other({value.formula.show(is_nested=False)})"
    return value._replace(formula=value.formula._replace(text=text, is_atom=True, opposite="", column=""))


def _describe_move(step: OutlineStep, given: Sequence[Described]) -> Formula:
    first = given[0].formula
    if step.operation == "shift":
        factor = first.factor / 2 ** step.attributes[0]
        if factor >= _UNSEEN_ROUNDING:
            return first._replace(factor=factor, was_rounded=True)
        return Formula(f"round({first.show(first.factor / factor, is_nested=False)})", was_rounded=True)
    if step.operation == "concatenate":
        texts, factor = _show_each(given, is_nested=False)
        # With different lists of categories, one label would stand for different values in the owners' tables.
        kinds = {(x.column, x.is_presence, x.factor, x.categories) for x in (one.formula for one in given)}
        is_one_column = len(kinds) == 1 and first.column
        if is_one_column and step.attributes[0] in given[0].layout.row_axes:
            owners = [owner for one in given for owner in one.formula.owners]
            return first._replace(text=_name_column(owners, first.column, first.is_presence), owners=tuple(owners))
        return Formula(f"[{'; '.join(texts)}]", factor)
    if step.operation == "transpose" and len(given[0].layout.row_axes) > 1:
        return Formula(f"({first.show()} with the two rows exchanged)", first.factor)
    if step.operation in ("slice", "take", "cumsum"):
        what = "running sums" if step.operation == "cumsum" else "a part"
        return Formula(f"({what} of {first.show()})", first.factor)
    return first


def _describe_sum(step: OutlineStep, given: Sequence[Described]) -> Formula:
    first = given[0]
    axis = step.attributes[0] if step.operation == "sum" else len(first.gate.shape) - 1
    is_over_rows = axis in first.layout.row_axes or (step.operation == "matmul" and 0 in given[1].layout.row_axes)
    is_over_rows |= step.operation == "dot" and axis in given[1].layout.row_axes
    term = first.formula if step.operation == "sum" else _describe_arithmetic("multiply", given)
    text = term.show(is_nested=False)
    if not is_over_rows:
        return Formula(f"(the total along axis {axis} of {term.show()})", term.factor)
    rows = "other rows" if any(len(one.layout.row_axes) > 1 for one in given) else "rows"
    if all(map(_is_condition, given)):
        return Formula(f"the number of {rows} where {text}", term.factor, is_atom=False)
    return Formula(f"the sum over {rows} of {text}", term.factor, is_atom=False)


def _describe_function(name: str, given: Sequence[Described], factor: Fraction) -> Formula:
    x = given[0].formula
    if name == "divide":
        y = given[1].formula
        return Formula(f"{x.show()} / {y.show()}", factor * x.factor / y.factor, is_atom=False)
    unit = _find_argument_unit(x) if name in ("exp", "sigmoid") else Fraction(1)
    return Formula(f"{name}({x.show(unit, is_nested=False)})", factor)


def _find_argument_unit(argument: Formula) -> Fraction:
    """Return the unit in which to show the argument of exp or of the sigmoid.

    Its conversion to binary leaves a factor such as 1 + 2^-50, which is shown with nine digits. That factor scales the
    whole argument, so no term can hide in its other digits: they change the result by less than the function's error.
    """
    unit = Fraction(1 << ARGUMENT_POINT)
    ratio = argument.factor / unit
    if ratio.denominator <= _READABLE_DENOMINATOR_MAX:
        return unit
    return argument.factor / Fraction(f"{float(ratio):.9g}")


def _describe_arithmetic(name: str, given: Sequence[Described]) -> Formula:
    first = given[0].formula
    numbers = [*map(_as_number, given)]
    if name == "multiply":
        return _describe_product(given, numbers)
    if name == "select":
        return _describe_choice(given, numbers)
    if name in ("add", "subtract") and numbers[1] == 0:
        return first
    if name == "subtract" and first.was_rounded and numbers[1] == 1:  # This only removes the bias of the rounding.
        return first._replace(was_rounded=False)
    if name == "subtract" and numbers[0] == 1 and _is_condition(given[1]):
        return _negate(given[1].formula)
    texts, factor = _show_each(given, is_nested=name in (*_SIGNS, "negate"))
    if (
        first.categories
        and first.factor == 1
        and name in ("equal", "subtract")
        and numbers[1] in range(len(first.categories))
    ):
        texts[1] = repr(first.categories[numbers[1] or 0])
    if name in _OPPOSITES:
        text, opposite = (f" {signs[name]} ".join(texts) for signs in (_SIGNS, _OPPOSITES))
        return Formula(text, is_atom=False, opposite=opposite)
    if name in _SIGNS:
        return Formula(f" {_SIGNS[name]} ".join(texts), factor, is_atom=False)
    return Formula(f"{'-' if name == 'negate' else name}({', '.join(texts)})", factor)


def _negate(condition: Formula) -> Formula:
    return Formula(condition.opposite or f"not {condition.show()}", is_atom=False, opposite=condition.text)


def _describe_product(given: Sequence[Described], numbers: Sequence[int | None]) -> Formula:
    for number, other in zip(numbers, reversed(given), strict=True):
        if number and number > 0:
            return other.formula._replace(factor=other.formula.factor * number, was_rounded=False)
    x, y = (one.formula for one in given)
    if given[0].gate is given[1].gate and _is_condition(given[0]) and x.factor == 1:
        return x
    word = "and" if all(map(_is_condition, given)) else "*"
    return Formula(f"{x.show()} {word} {y.show()}", x.factor * y.factor, is_atom=False)


def _describe_choice(given: Sequence[Described], numbers: Sequence[int | None]) -> Formula:
    condition = given[0].formula
    if numbers[1:] == [0, 1]:
        return _negate(condition)
    if numbers[1] == 1 and _is_condition(given[2]):
        return Formula(f"{condition.show()} or {given[2].formula.show()}", is_atom=False)
    (if_true, if_false), factor = _show_each(given[1:])
    return Formula(f"{if_true} if {condition.show()} else {if_false}", factor, is_atom=False)


def _describe_routine(
    step: OutlineStep,
    given: Sequence[Described],
    results: Sequence[Fixed],
    show_list: Callable[[tuple[int, ...], Fraction], str],
) -> list[Formula]:
    name = model_of(step.operation)
    texts = [one.formula.show() for one in given]
    if name == "groups":
        return [Formula(f"in each group of {' and '.join(texts)}", is_atom=False)]
    if name in JOINS:
        how_often = "twice" if name == "join" else "more often than declared"
        flags = f"whether a value occurs {how_often} in {texts[0]} or in {texts[1]}", f"{texts[0]} matches {texts[1]}"
        columns = [one.formula._replace(text=f"matched({one.formula.show()})", opposite="") for one in given[2:]]
        return [*(Formula(text, is_atom=False) for text in flags), *(one._replace(column="") for one in columns)]
    rows = "" if given[0].formula.numbers else f", for the rows where {given[0].formula.text}"
    factor = Fraction(1)
    if name == "ranks":
        text, factor = f"the rank of {texts[1]}", Fraction(2)
    elif name == "quantiles":
        levels = show_list(step.attributes[1:], Fraction(step.attributes[0]))
        text, factor = f"the quantiles {levels} of {texts[1]}", given[1].formula.factor * step.attributes[0]
    elif name == "kaplan_meier":
        times = show_list(step.attributes, given[1].formula.factor)
        text = (
            f"the Kaplan-Meier estimate and its variance at {times}, for the time {texts[1]} and the event {texts[2]}"
        )
        text += f" after the entry {given[3].formula.show(given[1].formula.factor)}" if given[3:] else ""
    elif name == "logrank":
        text = f"the excess events and their covariance (log-rank), for the time {texts[1]} and the event {texts[2]}"
    else:
        assert name in MODELS
        text = _describe_model(name, texts[1:], is_deviance=step.operation.endswith("_deviance"))
    formula = Formula(text + rows, factor, is_atom=False)
    if name == "cox":
        count = Formula(f"the number of events {texts[2]} with another row at risk{rows}", is_atom=False)
        return [*[formula] * (len(results) - 1), count]
    return [formula] * len(results)


def _describe_model(name: str, texts: list[str], *, is_deviance: bool) -> str:
    if name == "linear":
        return f"the number, the sums and the sums of all pairwise products of {', '.join(texts)} (least squares)"
    operands = MODEL_OPERANDS[name][1:]  # the caller describes the mask
    used = [(role, text) for role, text in zip(operands, texts, strict=False) if text != _UNUSED_OPERANDS.get(role)]
    outcome = " ".join(_OPERAND_PHRASES[role].format(text) for role, text in used)
    covariates = texts[len(operands) :]
    model = f"{_MODEL_NAMES[name]} regression of {outcome} on {', '.join(covariates)}"
    if is_deviance:
        return f"the deviance{'' if name == 'cox' else ' and the total of the counts'} of {model}"
    return (
        f"{model}: its coefficients, gradient and information matrix, and the means, spreads and correlations of the "
        "covariates"
    )
