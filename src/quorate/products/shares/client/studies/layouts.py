"""Follows which axes of each value of a study run over rows, and refuses every step that could pick a row by position.

A value may have two such axes, if it compares each row with every other.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from math import prod
from typing import NamedTuple, TypeAlias

from quorate.model.shares.study_outline import OutlineStep
from quorate.mpc.plans.circuit import Gate
from quorate.products.shares.client.studies.operations import (
    BY_GROUP,
    ELEMENTWISE,
    FUNCTION_OPERANDS,
    JOINS,
    MOVES,
    OwnedColumn,
    require,
)

Axis: TypeAlias = tuple[int, ...] | str
"""The tables whose rows an axis has, in their order, or one of the next two."""
UNIFORM = "uniform"  # The value is the same all along this axis, so it treats all rows alike.
PLAIN = "plain"
_PER_ROW = "the plan hands the proposer a number for each row"


class Layout(NamedTuple):
    """`unsummed` are the tables of which each element depends on single rows, and `summed` the others on which it
    depends. A table of one row has parameters, such as a model. `is_key` marks columns that no step has changed."""

    axes: tuple[Axis, ...]
    unsummed: frozenset[int] = frozenset()
    summed: frozenset[int] = frozenset()
    has_parameters: bool = False
    is_key: bool = False

    @property
    def row_axes(self) -> list[int]:
        return [at for at, axis in enumerate(self.axes) if isinstance(axis, tuple)]

    @property
    def tables(self) -> tuple[int, ...]:
        """The tables of the first axis of rows, in their order."""
        return next((axis for axis in self.axes if isinstance(axis, tuple)), ())


def lay_out_input(owned: OwnedColumn) -> Layout:
    if owned.given.shape == (1,):
        return Layout((UNIFORM,), has_parameters=True)
    return Layout(((owned.table,),), frozenset({owned.table}), is_key=True)


def lay_out_public(gate: Gate) -> Layout:
    return Layout(tuple(UNIFORM if length == 1 or gate.low == gate.high else PLAIN for length in gate.shape))


def find_summed_rows(step: OutlineStep, given: Sequence[Layout]) -> tuple[int, ...] | None:
    """Return the tables over whose rows a `sum`, `dot` or `matmul` runs, or None if it adds along another axis."""
    places = step.attributes[:1] if step.operation == "sum" else (1, 0) if step.operation == "matmul" else (-1, -1)
    axes = [layout.axes[at] for layout, at in zip(given, places, strict=True)]
    return next((axis for axis in axes if isinstance(axis, tuple)), None)


def require_summary(layout: Layout) -> None:
    require(not (layout.row_axes or layout.has_parameters), _PER_ROW, "return only summaries, such as means or models")


def require_fit(layout: Layout, shape: Sequence[int], rows: Mapping[int, int]) -> None:
    """Check a derived layout against the value itself, so that a fault in a rule declines a study and opens no rows."""
    require(len(layout.axes) == len(shape))
    for axis, length in zip(layout.axes, shape, strict=True):
        require(not isinstance(axis, tuple) or length == sum(rows[table] for table in axis))


def lay_out(step: OutlineStep, given: Sequence[tuple[Gate, Layout]], results: Sequence[Gate]) -> list[Layout]:
    """Return the layouts of a step's results. Raises RevealingPlan."""
    layouts = [layout for _, layout in given]
    name = step.operation
    if not results[0].secret:
        require(name in ELEMENTWISE | MOVES | {"concatenate", "sum", "dot", "matmul"})
    if name in ELEMENTWISE:
        require(len(given) == FUNCTION_OPERANDS.get(name, len(given)), f"the plan gives {name} too many operands")
        axes = _broadcast(layouts)
    elif name in MOVES:
        axes = _move(step, *given[0], results[0].shape)
    elif name == "concatenate":
        return [_concatenate(layouts, step.attributes[0])]
    elif name == "sum":
        axes = tuple(axis for at, axis in enumerate(layouts[0].axes) if at != step.attributes[0])
    elif name == "dot":
        axes = _broadcast(layouts)[:-1]
    elif name == "matmul":
        _unite([layouts[0].axes[1], layouts[1].axes[0]])
        axes = (layouts[0].axes[0], layouts[1].axes[1])
    else:
        return _lay_out_routine(name, given, results)
    return [_inherit(axes, layouts)]


def _inherit(axes: tuple[Axis, ...], layouts: Sequence[Layout]) -> Layout:
    unsummed = frozenset().union(*(one.unsummed for one in layouts))
    summed = frozenset().union(*(one.summed for one in layouts))
    found = Layout(axes, unsummed, summed, any(one.has_parameters for one in layouts))
    require(len(found.row_axes) <= 2, "the plan combines more than two rows with each other")
    return Layout(axes, frozenset(), summed | unsummed) if unsummed and not found.row_axes else found


def _unite(axes: Sequence[Axis]) -> Axis:
    varying = set(axes) - {UNIFORM}
    require(PLAIN not in varying or len(varying) == 1)
    fix = "combine the tables with merge or qs.concat first"
    require(len(varying) <= 1, "the plan combines different rows with each other", fix)
    return varying.pop() if varying else UNIFORM


def _broadcast(layouts: Sequence[Layout]) -> tuple[Axis, ...]:
    count = max(len(one.axes) for one in layouts)
    padded = [(UNIFORM,) * (count - len(one.axes)) + one.axes for one in layouts]
    return tuple(map(_unite, zip(*padded, strict=True)))


def _move(step: OutlineStep, x: Gate, layout: Layout, shape: tuple[int, ...]) -> tuple[Axis, ...]:
    is_uniform = step.operation == "broadcast" or (set(layout.axes) <= {UNIFORM} and step.operation != "cumsum")
    axes: list[Axis] = [UNIFORM if length == 1 or is_uniform else PLAIN for length in shape]
    for old, axis in enumerate(layout.axes):
        new = _follow_axis(step, x.shape, old, shape)
        require(new is not None or not isinstance(axis, tuple))
        if new is not None:
            axes[new] = axis
    return tuple(axes)


def _follow_axis(step: OutlineStep, before: tuple[int, ...], axis: int, after: tuple[int, ...]) -> int | None:
    """Return where a step moves an axis, or None if it does not keep that axis whole."""
    more_axes = len(after) - len(before)
    if step.operation == "transpose":
        return step.attributes.index(axis)
    if step.operation == "broadcast":
        return axis + more_axes
    if step.operation == "reshape":
        kept = prod(before[:axis]), before[axis]
        return next((at for at, length in enumerate(after) if (prod(after[:at]), length) == kept), None)
    along = step.attributes[0]
    return None if axis == along else axis + more_axes * (along < axis and step.operation == "take")


def _concatenate(layouts: Sequence[Layout], along: int) -> Layout:
    parts = [one.axes[along] for one in layouts]
    axes = [*_broadcast([one._replace(axes=(*one.axes[:along], UNIFORM, *one.axes[along + 1 :])) for one in layouts])]
    tables = [part for part in parts if isinstance(part, tuple)]
    axes[along] = tuple(table for part in tables for table in part) or PLAIN
    found = _inherit(tuple(axes), layouts)
    if not tables:
        return found
    require(len(tables) == len(parts))
    is_disjoint = len(found.unsummed) == sum(len(one.unsummed) for one in layouts)
    require(is_disjoint, "the plan uses the rows of one table twice", "stack the tables first, and then merge them")
    return found._replace(is_key=all(one.is_key for one in layouts))


def _lay_out_routine(name: str, given: Sequence[tuple[Gate, Layout]], results: Sequence[Gate]) -> list[Layout]:
    layouts = [layout for _, layout in given]
    columns = given[1:] if name in JOINS else given
    require(all(len(gate.shape) == 1 + (name in BY_GROUP and not at) for at, (gate, _) in enumerate(given)))
    require(len({gate.shape[0] for gate, _ in columns}) == 1)
    rows = _unite([layout.axes[0] for _, layout in columns])
    require(isinstance(rows, tuple) and len(layouts[0].row_axes) <= 1, f"the plan applies {name} to other than rows")
    if name in JOINS:
        left, right = layouts[:2]
        fix = "merge on a column of the tables themselves"
        require(left.is_key and right.is_key, "the plan joins on a key that it has computed", fix)
        require(left.unsummed.isdisjoint(right.unsummed), "the plan joins a table with itself", fix)
        return [_inherit((), [left, right]), *[_inherit(left.axes, layouts)] * (len(results) - 1)]
    if name == "groups":
        return [_inherit((rows, PLAIN), layouts)]
    require(given[0][0].low >= 0 and given[0][0].high <= 1, f"the plan gives {name} a mask that is not 0 or 1")
    if name == "ranks":
        return [_inherit((rows,), layouts)]
    return [_inherit(lay_out_public(gate._replace(low=0, high=1)).axes, layouts) for gate in results]
