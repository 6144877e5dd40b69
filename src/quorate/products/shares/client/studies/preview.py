"""Finds the results of a previewed call that the operators would suppress in a study, and the rules that hide them.

It evaluates the suppression of the study's own plan on the caller's tables, so it cannot differ from the real rules.
"""

from __future__ import annotations

import inspect
import math
import operator
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import replace
from functools import partial
from typing import Any, NamedTuple

import numpy as np

from quorate.client.user_text.user_warnings import print_warning
from quorate.errors import BadTable, InvalidField, QuorateError
from quorate.model.job_parts.mpc_plan import PlanInput
from quorate.model.proposal_files import ColumnRole, ProposedColumn
from quorate.model.shares.study_outline import MIN_ROWS, StudyOutline
from quorate.mpc.plans.checker import check
from quorate.mpc.plans.reference import evaluate
from quorate.products.shares.client.frames.frame import choose_tracing, open_frame
from quorate.products.shares.client.frames.sources import PandasType, TableSource
from quorate.products.shares.client.sessions.postprocessing import finished
from quorate.products.shares.client.studies.expansion import compute_outputs, find_hidden
from quorate.products.shares.client.studies.operations import OwnedColumn
from quorate.products.shares.client.studies.study_tracing import find_expected, trace_study
from quorate.products.shares.client.studies.suppression import Rule
from quorate.products.shares.client.tracing.tracer import read_argument, tables_in, trace
from quorate.tables import Column, DataTable
from quorate.tables.dates import read_dates
from quorate.tables.frame_columns import FrameColumn, read_column, read_identifiers


class SuppressedResults(NamedTuple):
    """The parts of a value that one rule would hide, each written as an index into it, such as `result['burns']`."""

    rule: str
    results: list[str]


class _TracedStudy(NamedTuple):
    outline: StudyOutline
    finish: bytes
    columns: list[OwnedColumn]
    arrays: Sequence[Any]


def report_suppressed(
    function: Callable[..., Any], options: Mapping[str, Any], arguments: Sequence[Any], keywords: Mapping[str, Any]
) -> list[SuppressedResults]:
    """Print a warning for each rule by which a study would suppress results of this call, and return the same.

    A program counts as a study if it declares the tables of several owners. One in the style of pandas is also checked
    without that, because a study is usually tried on one table first.
    """
    is_declared = len(find_expected(function)) > 1
    if not is_declared and options.get("style") != "pandas":
        return []
    call = inspect.signature(function).bind(*arguments, **keywords)
    call.apply_defaults()
    for name, value in call.arguments.items():
        call.arguments[name] = read_argument(value, name, choose_tracing(options))
    try:
        if is_declared:
            study = _trace_declared(function, options, call.arguments)
            if study and options.get("style") == "pandas":
                _warn_of_types(function, options, call)
        else:
            study = _trace_undeclared(function, options, call)
        found = [*_apply_rules(study)] if study else []
    except Exception as error:  # The user's function ran again, with other ranges. Its preview is valid all the same.
        if not isinstance(error, QuorateError):
            print_warning(f"what a study would suppress was not checked, because of {error!r}")
        elif is_declared:  # Any other program may well be one that no study allows.
            print_warning(f"a study of these tables would not run, because {error.message}")
        return []
    for rule, results in found:
        names = "the whole result" if results == ["result"] else ", ".join(results)
        print_warning(f"a study of several owners would suppress {names}, because {rule}")
    return found


def _trace_declared(
    function: Callable[..., Any], options: Mapping[str, Any], tables: Mapping[str, Any]
) -> _TracedStudy | None:
    """Return the study as it would be proposed, or None for a study of sums, in which nothing is suppressed."""
    names = list(find_expected(function))
    for name in names:
        if not isinstance(tables[name], DataTable):
            raise BadTable(f"the argument {name} is not a table")
    proposed = trace_study(function, options, rows={name: tables[name].rows for name in names})
    if proposed.key and len({_list_keys(tables[name], proposed.key) for name in names}) > 1:
        print_warning(
            f"a study matches rows by {proposed.key}, but preview matches them by position, so its values are not "
            f"those of the study; sort each table by {proposed.key}"
        )
    if proposed.outline is None:
        return None
    by_owner = dict(zip(proposed.columns, names, strict=True))
    columns = proposed.list_owned_columns()
    arrays = [_read_as_declared(tables[by_owner[owned.owner]], owned) for owned in columns]
    return _TracedStudy(proposed.outline, proposed.finish, columns, arrays)


class _UntypedSource(TableSource):
    """A table as a study has it: booleans are the numbers 0 and 1, and each missing cell is NaN."""

    def find_type(self, name: str) -> PandasType:
        return PandasType(is_categorical=super().find_type(name).is_categorical)


def _warn_of_types(function: Callable[..., Any], options: Mapping[str, Any], call: inspect.BoundArguments) -> None:
    """Warn if the previewed value rests on boolean or nullable types, which `expect` cannot declare."""
    sources = {id(table): _UntypedSource(table) for table in tables_in(call.arguments)}
    typed = choose_tracing(options)
    untyped = typed._replace(open_frame=lambda value: open_frame(sources.get(id(value), value)))
    first, second = (trace(function, call.args, call.kwargs, tracing) for tracing in (typed, untyped))
    if first.plan == second.plan:
        return
    outputs = ([x.tolist() for x in map(np.asarray, evaluate(check(one.plan), one.arrays))] for one in (first, second))
    if operator.ne(*outputs):
        print_warning(
            "a study reads booleans as the numbers 0 and 1, and a missing cell as NaN, so its values may not be those "
            "of this preview; convert boolean and nullable columns with astype(float) to see them"
        )


def _list_keys(table: DataTable, key: str) -> tuple[str, ...]:
    return tuple(str(cell).strip() for cell in table.view(key, as_text=True).list_cells())


def _read_as_declared(table: DataTable, owned: OwnedColumn) -> Any:
    """Return the integers of a column in its declared places or categories. Unlike `join`, this changes no table."""
    declared = owned.column
    name = declared.name.strip()
    if declared.role == "identifier":
        return read_identifiers(table, name, bytes(32)).integers
    is_present = ~table.view(name, as_text=declared.is_date).is_missing
    if declared.role == "presence":
        return is_present.astype(np.int64)
    values = (read_dates if declared.is_date else read_column)(table, name).values
    if declared.categories:
        codes = {label: code for code, label in enumerate(declared.categories)}
        labels = np.array(values.categories, object)[values.integers] if values.categories else values.values
        integers = np.array([codes.get(str(label), -1) for label in labels])
    else:
        integers = np.rint(values.values * 10**declared.places).astype(np.int64)
    if declared.role == "optional":
        integers = np.where(is_present, integers, owned.given.low)
    elif not is_present.all():
        raise BadTable(f"the column {name} of {owned.owner} has missing cells, which qs.expect does not allow")
    if integers.min() < owned.given.low or integers.max() > owned.given.high:
        raise BadTable(f"the column {name} of {owned.owner} has a value that qs.expect does not allow")
    return integers


class _RecordedSource(TableSource):
    """A table without a declaration. It notes each column that is read, by the identity of its integers."""

    def __init__(self, table: DataTable, number: int, used: dict[int, OwnedColumn]) -> None:
        super().__init__(table)
        self._number = number
        self._used = used
        self._narrowed: dict[Column, Column] = {}

    def read(self, name: str) -> FrameColumn:
        values, presence = super().read(name)
        low, high = int(values.integers.min()), int(values.integers.max())
        if low < high and not values.categories:
            # The usual range ends at a power of two, which would add empty groups that no study declares.
            values = self._narrowed.setdefault(values, replace(values, low=low, high=high))
        self._note(values, "")
        if presence is not None:
            self._note(presence, "presence")
        return FrameColumn(values, presence)

    def read_identifiers(self, name: str) -> Column | None:
        digests = super().read_identifiers(name)
        if digests is not None:
            self._note(digests, "identifier")
        return digests

    def _note(self, column: Column, role: ColumnRole) -> None:
        proposed = ProposedColumn(column.name, column.places, (), role)
        given = PlanInput(column.integers.shape, column.low, column.high)
        self._used[id(column.integers)] = OwnedColumn(f"table{self._number}", self._number, proposed, given)


def _trace_undeclared(
    function: Callable[..., Any], options: Mapping[str, Any], call: inspect.BoundArguments
) -> _TracedStudy | None:
    """Return the call as a study in which each table has an owner, or None if it has other secrets than tables."""
    tables = tables_in(call.arguments)
    used: dict[int, OwnedColumn] = {}
    sources = {id(table): _RecordedSource(table, number, used) for number, table in enumerate(tables)}
    tracing = choose_tracing(options)._replace(
        open_frame=lambda value: open_frame(sources.get(id(value), value)),
        min_rows=MIN_ROWS,
        study_rows=min((table.rows for table in tables if table.rows > 1), default=1),
    )
    traced = trace(function, call.args, call.kwargs, tracing)
    if traced.outline is None or any(id(array) not in used for array in traced.arrays):
        return None
    return _TracedStudy(traced.outline, traced.finish, [used[id(array)] for array in traced.arrays], traced.arrays)


def _apply_rules(study: _TracedStudy) -> Iterator[SuppressedResults]:
    """Yield what each rule hides. Most previews lose nothing, and need only the first evaluation."""
    if not any(map(np.any, find_hidden(study.outline, study.columns, study.arrays, frozenset(Rule)))):
        return
    flagged = [np.asarray(x, object) * 2 + 1 for x in compute_outputs(study.outline, study.columns, study.arrays)]
    undefined = set(_name_gaps(study.finish, flagged))  # such as the mean of an empty group
    find = partial(find_hidden, study.outline, study.columns, study.arrays)
    for rule in Rule:
        if rule is Rule.COMPLEMENT:  # It applies only to what the other rules leave.
            hidden = [*map(operator.ne, find(frozenset(Rule)), find(frozenset(Rule) - {rule}))]
        else:
            hidden = find({rule})
        if not any(map(np.any, hidden)):
            continue
        opened = [np.where(is_hidden, 0, x) for x, is_hidden in zip(flagged, hidden, strict=True)]
        gaps = _name_gaps(study.finish, opened) or ["a part of the result"]
        if results := [name for name in gaps if name not in undefined]:
            yield SuppressedResults(rule.value.format(min_rows=study.outline.min_rows), results)


def _name_gaps(finish: bytes, opened: Sequence[Any]) -> list[str]:
    """Return the names of the parts that are NaN in the value of these outputs, or none if it cannot be computed."""
    try:
        return _find_gaps(finished(finish, opened, warns=False), "result")
    except InvalidField:  # For example, a regression has no solution if a declared category has no rows.
        return []


def _find_gaps(value: Any, name: str) -> list[str]:
    """Return the names of the largest parts of a value that are only NaN."""
    if hasattr(value, "items"):  # a dict, a Series or a DataFrame
        parts = list(value.items())
    elif isinstance(value, list | tuple) or np.ndim(value):
        parts = list(enumerate(value))
    else:
        return [name] if isinstance(value, float) and math.isnan(value) else []
    names = [f"{name}[{label!r}]" for label, _ in parts]
    gaps = [gap for (_, part), own in zip(parts, names, strict=True) for gap in _find_gaps(part, own)]
    return [name] if gaps and gaps == names else gaps
