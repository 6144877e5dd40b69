"""Tells an owner, before it consents, what a study can reveal about single rows, and how much in total."""

from __future__ import annotations

import math
from collections.abc import Collection, Iterator, Sequence

from quorate.files.file_formatting import plural
from quorate.products.shares.client.studies.operations import JOINS
from quorate.tables import Column

ROWS_CAN_BE_READ = (
    "A DETERMINED PROPOSER CAN READ INDIVIDUAL ROWS OF YOUR TABLE, and you would not notice. No noise is added to the "
    "results, so they are not anonymous, and hiding small groups does not make them so. Join only if you may disclose "
    "these data to the proposer, or trust it not to try."
)
EPSILON_WEAK = 10
FIRST_EDITION = (
    "This proposal has the suppression of release 0.7, which hides no second group. So a total beside its groups, or "
    "the counts of all groups, reveal a suppressed group by subtraction."
)
_BY_OPERATION = {
    "quantiles": "A minimum, a maximum or a median is the value of a single row.",
    "kaplan_meier": "The steps of a survival curve can reveal the times of single rows.",
    "pairs": "The study compares each row with every other, which can single one out without being suppressed.",
    "join": (
        "AN OWNER THAT LIES ABOUT ITS TABLE CAN AIM THE JOIN AT THE PEOPLE OF ITS CHOICE, and read their values and "
        "whether you have them at all. With enough bits, that is a whole column."
    ),
}


def list_warnings(
    operations: Collection[str], *, has_one_row: bool, is_matched: bool, parameters_from: Sequence[str] = ()
) -> Iterator[str]:
    """Yield complete sentences. `is_matched` says that all tables have the same people, in one order.
    `parameters_from` names the other owners whose secret numbers enter a formula on each row of this owner."""
    if has_one_row:
        yield "YOUR TABLE IS A SINGLE ROW, WHICH THE MINIMUM DOES NOT PROTECT: the results may reveal its numbers."
        return
    yield (
        "The difference between two results, or to what somebody already knows, can reveal a single row. The rows "
        "of the proposer count towards the minimum. A formula can also give nearly all weight to one row, so read "
        "the formulas."
    )
    named = {"join" if name in JOINS else name for name in operations}
    yield from (sentence for name, sentence in _BY_OPERATION.items() if name in named)
    if is_matched:
        yield (
            "AN OWNER THAT LIES ABOUT ITS COLUMNS CAN AIM THE RESULTS AT THE PEOPLE OF ITS CHOICE, and read their "
            "values. With enough bits, that is a whole column."
        )
    if parameters_from:
        yield (
            f"SECRET PARAMETERS OF ANOTHER OWNER MEET YOUR ROWS: numbers from {', '.join(parameters_from)} that you "
            "cannot see, such as a model or a mean, enter a formula on each row. They can be chosen to single out "
            "people, and to read their values."
        )


def describe_guarantee(epsilon: float, delta: float, person: str, rows_max: int) -> str:
    """Return what the noise guarantees to an owner, whose people are identified by `person`, or are its rows."""
    unit = f"the rows of one {person}, of which there are at most {rows_max:,}" if person else "one row"
    return (
        f"Your own software adds noise, for differential privacy with epsilon {epsilon:g}"
        f"{' (WEAK)' if epsilon > EPSILON_WEAK else ''} and delta {delta:g}. It protects {unit}, whatever the other "
        "owners do. A person with more rows is protected less. Your number of rows is public, and so is whether you "
        "join: if a cell does not fit the proposal, change it yourself, and do not tell the proposer."
    )


def describe_bits(bits: int, rows: int, columns: Sequence[Column]) -> str:
    """Return sentences that say how many values of each column fit into the bits that a study opens."""
    # The bits come first, since the count of values rests on the proposer's ranges, which may be too wide.
    text = f"At most {plural(bits, 'bit')} about your table. One bit can answer a yes-or-no question about a person."
    amounts = [_describe_room(bits, rows, column) for column in columns if column.low < column.high]
    if amounts:
        text += f" That is room for {', or '.join(amounts)}."
    return f"{text} Values that are easy to guess take fewer bits, so more of them fit."


def _describe_room(bits: int, rows: int, column: Column) -> str:
    count = math.ceil(bits / math.log2(column.high - column.low + 1))
    if count >= rows:
        return f"THE WHOLE COLUMN {column.name} ({plural(rows, 'row')})"
    return f"{column.name} in about {count:,} of your {rows:,} rows"
