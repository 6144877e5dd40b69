"""What an owner reads of a plan, and which plans it refuses."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
from msgspec.structs import replace

pytest.importorskip("numpy", reason="needs the extra [shares]")

import numpy as np
from tests.support.shares.proposals import NETWORK, open_proposal

import quorate.shares as qs
from quorate.errors import BadEpsilon, BadProposal, RevealingPlan
from quorate.model.job_parts.mpc_plan import PlanStep
from quorate.model.proposal_files import ProposedColumn
from quorate.mpc import field
from quorate.mpc.plans.circuit import PRIMES
from quorate.products.shares.client.owners.noise import epsilon_of_all
from quorate.products.shares.client.owners.proposal_folder import ProposalFolder
from quorate.products.shares.client.owners.proposal_summary import ProposedWork
from quorate.products.shares.client.owners.propose import AverageTerms, Proposed, average_of, study_of
from quorate.products.shares.client.studies import study_tracing

pytestmark = pytest.mark.slow


ROWS = 40
FIRST = np.eye(ROWS, dtype=int)[0]


def traced(body: Callable[[Any, Any], Any], rows: int = ROWS, key: str = "id") -> Proposed:
    xs, ys = qs.expect(rows, {"x": (0, 9)}, key=key), qs.expect(rows, {"y": (0, 255)}, key=key)
    return study_of(qs.program(lambda a=xs, b=ys: (body(a["x"], b["y"]), qs.sum(a["x"]))))


def read(folder: Path, proposed: Proposed, least: int = 0) -> dict[str, str]:
    """As the second owner reads it."""
    return open_proposal(folder, proposed, least).reading(1).lines


@pytest.fixture
def careless_proposer(monkeypatch: pytest.MonkeyPatch) -> None:
    """Make the proposer's client offer every study as one of sums, without an outline."""
    monkeypatch.setattr(study_tracing, "sums_in", lambda *_: None)
    monkeypatch.setattr(study_tracing, "require_closed", lambda _: None)


def test_the_words_follow_from_the_plan(tmp_path: Path) -> None:
    lines = read(tmp_path, traced(lambda x, y: (x @ y, qs.var(y))))
    assert lines["computes"].endswith("4 sums over all rows, and what follows from them: x, y, x * y, y * y.")
    assert "40 rows; y: 0 to 255. Rows are matched by id" in lines["you give"]
    assert "3 sums with your columns" in lines["reveals"]
    assert "or about 8 values" in lines["reveals"], "61 bits hold nearly 8 bytes"
    assert "COULD" not in read(tmp_path, traced(lambda x, y: qs.mean(y)))["reveals"]


HANDING_OVER = {
    "the column": lambda x, y: y,
    "under the proposer's mask": lambda x, y: x + y,
    "one row": lambda x, y: y[3],
    "all rows but one": lambda x, y: qs.sum(y) - qs.sum(y[1:]),
    "chosen rows": lambda x, y: qs.sum(y[[1, 2]]),
    "running sums": lambda x, y: qs.sum(qs.cumsum(y)),
    "public weights": lambda x, y: y @ qs.public(FIRST),
    "rows packed into one number": lambda x, y: qs.sum(y * qs.public(256 ** (np.arange(ROWS) % 5))),
    "a public matrix": lambda x, y: qs.public(np.eye(ROWS, dtype=int)) @ y,
    "pairs of rows": lambda x, y: qs.sum(y.reshape(-1, 2), axis=1),
    "columns of a folded table": lambda x, y: qs.sum(y.reshape(2, -1), axis=0),
    "an outer product": lambda x, y: qs.sum(qs.outer(x, y), axis=0),
    "shifted rows": lambda x, y: x @ y[::-1],
    "secret weights": lambda x, y: y @ (qs.sum(x) * qs.public(FIRST)),
    "high powers": lambda x, y: qs.sum(y * y * y * y),
    "stacked and summed across": lambda x, y: qs.sum(qs.stack([x, y]), axis=0),
    "transposed and summed across": lambda x, y: qs.sum(qs.stack([x, y], 1).T, axis=0),
}


@pytest.mark.parametrize("name", HANDING_OVER)
@pytest.mark.usefixtures("careless_proposer")
def test_a_plan_that_hands_over_rows_is_refused(name: str, tmp_path: Path) -> None:
    proposed = traced(HANDING_OVER[name])
    with pytest.raises(RevealingPlan):
        read(tmp_path, proposed)


@pytest.mark.parametrize("name", sorted(HANDING_OVER.keys() - {"high powers"}))
def test_an_outline_does_not_hand_over_those_rows_either(name: str) -> None:
    with pytest.raises(RevealingPlan):
        traced(HANDING_OVER[name])


def test_an_owner_reads_the_formulas_and_declines_a_plan_that_differs_from_the_outline(tmp_path: Path) -> None:
    proposed = traced(lambda x, y: (qs.sum(y > x), y.max()))
    lines = read(tmp_path, proposed)
    assert lines["computes"].endswith("The operators suppress each that rests on fewer than 5 rows.")
    assert lines["result 1"] == "1 number: the number of rows where a.x < b.y"
    assert lines["result 2"] == "1 number: the quantiles 1 of b.y"
    assert all(words in lines["reveals"] for words in ("difference between two results", "a maximum", "whole column"))
    work = ProposedWork(ProposalFolder(tmp_path, NETWORK))
    work.require_suppression(5)
    with pytest.raises(RevealingPlan, match="only below 5 rows, but you demand 10"):
        work.require_suppression(10)
    for other in (replace(proposed.outline, min_rows=10), traced(lambda x, y: qs.sum(y < x)).outline):
        with pytest.raises(BadProposal, match="does not follow from the study's outline"):
            read(tmp_path, proposed._replace(outline=other))
    with pytest.raises(RevealingPlan):
        read(tmp_path, proposed._replace(outline=None))


def test_few_rows_few_owners_and_unmatched_rows_are_refused(tmp_path: Path) -> None:
    with pytest.raises(RevealingPlan, match="3 sums over only 14 rows"):
        read(tmp_path, traced(lambda x, y: (x @ y, qs.var(y)), rows=14))
    with pytest.raises(RevealingPlan, match="different rows"):
        read(tmp_path, traced(lambda x, y: x @ y, key=""))
    average = average_of(["a", "b", "c"], AverageTerms(4, (0, 1)))
    assert "as few as 1 other" in read(tmp_path, average)["reveals"]
    with pytest.raises(RevealingPlan, match="subtract its own vector"):
        read(tmp_path, average, least=2)


@pytest.mark.usefixtures("careless_proposer")
def test_a_plan_that_opens_values_or_only_looks_like_an_average_is_refused(tmp_path: Path) -> None:
    average, plain = average_of(["a", "b", "c"], AverageTerms(4, (0, 1))), traced(lambda x, y: qs.sum(y))
    one_vector = replace(average.plan, steps=(PlanStep("concatenate", (2,), (0,)), *average.plan.steps[1:]))
    silent = replace(plain.plan, steps=plain.plan.steps[:-1], outputs=plain.plan.outputs[:-1])
    noisy = average_of(["a", "b", "c"], AverageTerms(4, clip=1, epsilon=1))
    for proposed, least, said in (
        (traced(lambda x, y: qs.sum(y > x)), 0, "compares or rounds"),
        (average._replace(plan=one_vector), 0, "do not form a table"),
        (plain._replace(plan=silent), 0, "would not check the shares"),
        (
            plain._replace(columns=plain.columns | {"a": [ProposedColumn("x\x1b[2J", 0, ())]}),
            0,
            "has special characters",
        ),
        (
            plain._replace(columns=plain.columns | {"a": [ProposedColumn("x", 0, ("a", "b\nresult: none"))]}),
            0,
            r"the name 'b\\nresult: none' in the proposal",
        ),
        (noisy._replace(plan=average.plan), 0, "too narrow for the proposed noise"),
    ):
        with pytest.raises(BadProposal, match=said):
            read(tmp_path, proposed, least)


def test_categories_may_have_punctuation_and_are_then_shown_in_quotes(tmp_path: Path) -> None:
    pytest.importorskip("pandas", reason="needs the packages of guests")
    ages = qs.expect(40, {"age": ["<18", "18-64", "65+ (retired), or ill"]})

    def study(a=ages, b=ages):
        return qs.concat([a, b])["age"].value_counts()

    lines = read(tmp_path, study_of(qs.program(study, style="pandas")))
    assert "('<18', 18-64, '65+ (retired), or ill')" in lines["you give"]


def test_epsilon() -> None:
    assert epsilon_of_all([1000]) == pytest.approx(1)
    assert 3 < epsilon_of_all([1000] * 10) < 4, "far less than the plain sum"
    for terms in ({"clip": 1, "epsilon": 0}, {"range": (0, 1), "epsilon": 1}, {"clip": 1, "epsilon": float("nan")}):
        with pytest.raises(BadEpsilon):
            average_of(["a", "b"], AverageTerms(1, **terms))


@pytest.mark.parametrize("rows", [1, 8, 9, 50])
def test_long_vectors_add_up_without_overflow(rows: int) -> None:
    below = np.random.default_rng(rows).integers(1, 4, (2, rows, 40_000))
    found = field.total(np.array(PRIMES, np.uint64)[:, None, None] - below.astype(np.uint64), 1)
    assert np.array_equal(found, field.of_integers(-below.sum(1), 2)[[0, 1], [0, 1]])


def test_a_wide_range_does_not_hide_how_much_a_proposer_can_read(tmp_path: Path) -> None:
    """The proposer states the range. A column of 0 and 1 fits into any."""
    xs, ys = qs.expect(200, {"x": (0, 1)}, key="id"), qs.expect(200, {"y": (0, 2**40)}, key="id")
    said = read(tmp_path, study_of(qs.program(lambda a=xs, b=ys: a["x"] @ b["y"])))["reveals"]
    assert "COULD THEN READ 61 BITS OF YOUR TABLE" in said
    assert "61 yes-or-no answers, or about 2 values" in said


def test_an_owner_reads_that_its_own_columns_can_single_out_a_row(tmp_path: Path) -> None:
    """The proposer orders the categories, so it can give a rare one a weight that outweighs all other rows."""
    xs, ys = qs.expect(ROWS, {"x": (0, 9)}), qs.expect(ROWS, {"town": (0, 255), "ill": (0, 1)})
    study = qs.program(lambda a=xs, b=ys: (qs.sum(a["x"]), (b["town"] * b["town"]) @ b["ill"]))
    assert "a rare value in one column can reveal the rest of its row" in read(tmp_path, study_of(study))["reveals"]


@pytest.mark.parametrize("name", ["ID", "\N{SMALL ROMAN NUMERAL ONE}d", "\N{FULLWIDTH LATIN SMALL LETTER I}d"])
def test_no_spelling_gets_the_key_as_a_number(name: str, tmp_path: Path) -> None:
    assert qs.table({"id": [1]}).titles(name) == ["id"]
    study = traced(lambda x, y: x @ y)
    with pytest.raises(BadProposal, match="its key column as a number"):
        read(tmp_path, study._replace(columns=study.columns | {"b": [ProposedColumn(name, 0, ())]}))


@pytest.mark.usefixtures("careless_proposer")
def test_a_small_plan_cannot_fill_the_memory_of_its_reader(tmp_path: Path) -> None:
    ys = qs.expect(ROWS, {f"y{at}": (0, 1) for at in range(60)}, key="id")
    xs = qs.expect(ROWS, {"x": (0, 1)}, key="id")

    def swelling(a: Any = xs, b: Any = ys) -> Any:
        total = sum((b[f"y{at}"] for at in range(60)), a["x"])
        total = total * total
        for _ in range(600):  # each step has its own set of 1,891 terms
            total = total + a["x"]
        return qs.sum(total)

    with pytest.raises(RevealingPlan, match="too long to be checked"):
        read(tmp_path, study_of(qs.program(swelling)))
