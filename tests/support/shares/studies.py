"""Runs a study of several owners in this process, from the plan that each owner would accept."""

import inspect
from random import Random
from typing import Any

import numpy as np
import pandas as pd
from tests.support.shares.share_runs import ends_of, outputs_of

import quorate.shares as qs
from quorate.mpc.plans.checker import check
from quorate.mpc.plans.reference import evaluate
from quorate.products.shares.client.owners.propose import Proposed, study_of
from quorate.products.shares.client.sessions.postprocessing import finished
from quorate.products.shares.client.studies.expansion import Expansion, expand
from quorate.products.shares.client.studies.operations import OwnedColumn
from quorate.tables.frame_columns import read_identifiers


def expect_like(data: pd.DataFrame, **declared: Any) -> Any:
    """Return a description that fits the data, with up to three decimal places."""
    columns, places = {}, {}
    for name, cells in data.items():
        if cells.dtype.kind not in "iuf":
            columns[name] = sorted(cells.dropna().unique())
            continue
        columns[name] = (int(np.floor(cells.min())), int(np.ceil(cells.max())))
        places |= {} if (cells.dropna() % 1 == 0).all() else {name: 3}
    return qs.expect(len(data), columns | declared, places=places, missing=list(data.columns[data.isna().any()]))


def propose_study(function, expected, style="pandas", min_rows=None, epsilon=None) -> Proposed:
    """Trace `function` of the tables of the owners a, b, c, and so on. With `epsilon`, all but the first add noise."""
    names = "abcdef"[: len(expected)]

    def study(**tables):
        return function(*tables.values())

    kind = inspect.Parameter.KEYWORD_ONLY
    parameters = [inspect.Parameter(name, kind, default=one) for name, one in zip(names, expected, strict=True)]
    study.__signature__ = inspect.Signature(parameters)
    return study_of(qs.program(study, style=style), min_rows, epsilon, names[1:])


def explain(proposed: Proposed) -> Expansion:
    return expand(proposed.outline, proposed.list_owned_columns())


def _encode(owned: OwnedColumn, data: pd.DataFrame) -> np.ndarray:
    column = owned.column
    cells = data[column.name.strip()]
    if column.role == "presence":
        return cells.notna().to_numpy(np.int64)
    if column.role == "identifier":  # one at a time, because a test may repeat an identifier as a lying owner would
        return np.array([read_identifiers(qs.table({"id": [one]}), "id", bytes(32)).integers[0] for one in cells])
    if column.is_date:
        cells = (cells - pd.Timestamp("1970-01-01")).dt.days
    if column.categories:
        cells = cells.map({label: code for code, label in enumerate(column.categories)})
    return (cells.astype(float) * 10**column.places).round().fillna(owned.given.low).to_numpy(np.int64)


def encode_tables(proposed: Proposed, tables: list[pd.DataFrame]) -> dict[str, list[np.ndarray]]:
    owned = [one for one in proposed.list_owned_columns() if one.column.role != "noise"]
    pairs = zip(proposed.columns, tables, strict=True)
    return {owner: [_encode(one, data) for one in owned if one.owner == owner] for owner, data in pairs}


def list_inputs(encoded: dict[str, list[np.ndarray]], draws: list[tuple[str, list[np.ndarray]]]) -> list[np.ndarray]:
    """Return the inputs of a plan. `draws` has the owner and the parts of each term of noise."""
    arrays = []
    for owner, columns in encoded.items():
        arrays += [*columns, *(part for own, parts in draws if own == owner for part in parts), np.ones(1, np.int64)]
    return arrays


def run_study(proposed: Proposed, tables: list[pd.DataFrame], *, on_shares: bool = False, seed: int = 0) -> Any:
    """Return the study's value, from plain integers or from three parties. `seed` decides any noise."""
    terms, below = (
        explain(proposed).noise if proposed.outline and proposed.outline.noise else [],
        Random(seed).randrange,
    )
    arrays = list_inputs(encode_tables(proposed, tables), [(term.owner, term.draw(below)) for term in terms])
    if on_shares:
        outputs = [np.array(one, object) for one in outputs_of(proposed.plan, ends_of(proposed.plan, arrays))]
    else:
        outputs = evaluate(check(proposed.plan), arrays)
    return finished(proposed.finish, outputs)


def run_split(function, data: pd.DataFrame, style="pandas", *, on_shares: bool = False, min_rows=None) -> Any:
    """Give every third row to each of three owners, and run `function` of the pooled table."""
    whole = expect_like(data)
    tables = [data.iloc[at::3] for at in range(3)]
    expected = [_resize(whole, len(table)) for table in tables]
    pool = qs.concat if style == "pandas" else lambda own: {n: np.concatenate([t[n] for t in own]) for n in data}
    proposed = propose_study(lambda *own: function(pool(own)), expected, style, min_rows)
    return run_study(proposed, tables, on_shares=on_shares)


def _resize(expected: Any, rows: int) -> Any:
    given = expected.stand_in
    columns = {
        name: list(one.categories) or (one.low / 10**one.places, one.high / 10**one.places)
        for name, one in given.items()
    }
    return qs.expect(
        rows, columns, places={name: given[name].places for name in expected.declared}, missing=expected.optional
    )
