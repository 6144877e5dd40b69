"""Proposals that were written against the proof of the guarantee. Each is declined, or stays within its epsilon."""

from datetime import date

import pytest

pytest.importorskip("pandas", reason="needs the packages of guests")

import numpy as np
import pandas as pd
from tests.support.shares.noise_audit import find_allowed_distance
from tests.support.shares.proposals import open_proposal
from tests.support.shares.studies import encode_tables, explain, list_inputs, propose_study

import quorate.shares as qs
from quorate.errors import BadPlan, BadProposal, BadTable, NotOnShares, RevealingPlan
from quorate.model.job_parts.mpc_plan import PlanInput
from quorate.model.proposal_files import ProposedColumn
from quorate.model.shares.study_outline import EDITION, OutlineStep, StudyNoise, StudyOutline
from quorate.mpc.plans.arrays import constant_of
from quorate.mpc.plans.checker import check
from quorate.mpc.plans.reference import evaluate
from quorate.products.shares.client.owners.inputs import numbers_of
from quorate.products.shares.client.studies.expansion import _Expander, _prepare, expand
from quorate.products.shares.client.studies.noise_terms import LIMB_BITS
from quorate.products.shares.client.studies.operations import FUNCTION_OPERANDS, OwnedColumn
from quorate.products.shares.client.studies.study_tracing import NOISE_COLUMN, Proposed

pytestmark = pytest.mark.slow
ALLOWED = find_allowed_distance(1)
DECLINED = (BadPlan, BadProposal, RevealingPlan)
ROWS, TARGET = 60, 7
AT = np.arange(ROWS)


def by_hand(columns, constants, steps, outputs, *, has_noise=True):
    """A column is its owner, name, rows, range and rows_max. A step is its operation, operands and attributes."""
    owners = list(dict.fromkeys(one[0] for one in columns))
    owned = [
        OwnedColumn(owner, owners.index(owner), ProposedColumn(name, 0, (), rows_max=most), PlanInput((rows,), *ends))
        for owner, name, rows, ends, most in columns
    ]
    made = tuple(OutlineStep(name, tuple(operands), tuple(attributes)) for name, operands, *attributes in steps)
    noise = StudyNoise(1000, tuple(owners[1:])) if has_noise else None
    outline = StudyOutline(tuple(constant_of(np.array(x)) for x in constants), made, tuple(outputs), 5, EDITION, noise)
    expansion = expand(outline, owned)
    listed = {owner: [one.column for one in owned if one.owner == owner] for owner in owners}
    for term in expansion.noise:
        listed[term.owner] += [NOISE_COLUMN] * len(term.inputs)
    return Proposed(expansion.plan, b"", listed, outline=outline)


def find_distance(proposed, neighbours, owner="b"):
    """Return the distance of the owner's noisy sums in standard deviations, or infinity if anything else differs.

    The second run gets the noise that makes those sums equal to the first's, so all that is opened must be equal.
    """
    terms, circuit = explain(proposed).noise, check(proposed.plan)
    columns = [one for one in proposed.list_owned_columns() if one.column.role != "noise"]
    own = [term for term in terms if term.owner == owner]

    def sum_exactly(encoded):
        expander = _Expander(proposed.outline, columns, None)
        expander.run([x for arrays in encoded.values() for x in arrays])
        return expander.compute([expander.values[term.value].x for term in own]) if own else []

    def open_with(encoded, gaps):
        draws = []
        for term in terms:
            rest = np.ravel(gaps.get((term.value, term.owner), np.zeros(term.shape, object)))
            parts = []
            for _ in term.inputs[1:]:
                parts, rest = [*parts, rest % (1 << LIMB_BITS)], rest >> LIMB_BITS
            draws.append((term.owner, [part.astype(np.int64) for part in (*parts, rest)]))
        return [x.tolist() for x in evaluate(circuit, list_inputs(encoded, draws))]

    pairs = zip(own, *map(sum_exactly, neighbours), strict=True)
    gaps = {(term.value, owner): np.array(x.astype(object) - y.astype(object), object) for term, x, y in pairs}
    squares = (gaps[term.value, owner].astype(float) ** 2 / np.array(term.variances, float) for term in own)
    distance = float(np.sqrt(sum(map(np.sum, squares))))
    return distance if distance > 10 or open_with(neighbours[0], {}) == open_with(neighbours[1], gaps) else np.inf


def judge(folder, propose, neighbours, owner="b"):
    """Return None if the owner declines, and else the distance as a multiple of the allowed one."""
    try:
        open_proposal(folder, proposed := propose())
    except DECLINED:
        return None
    return find_distance(proposed, [encode_tables(proposed, tables) for tables in neighbours], owner) / ALLOWED


def judge_files(folder, proposed, own, column, neighbours):
    """Judge as above, but let the owner's software read each of its tables from a file."""
    work, encoded = open_proposal(folder, proposed), []
    for cells in neighbours:
        pd.DataFrame({"person": [f"p{at}" for at in range(len(cells))], column: cells}).to_csv(
            path := folder / "table.csv", index=False
        )
        try:
            encoded.append({"a": numbers_of(work, 0, own).arrays, "b": numbers_of(work, 1, str(path)).arrays})
        except BadTable as error:
            assert "read on their own" in str(error)  # noqa: PT017
            return None
    return find_distance(proposed, encoded) / ALLOWED


def holds(ratio):
    return ratio is None or ratio <= 1


COSTS = [("a", "x", ROWS, (0, 1), 0), ("b", "cost", ROWS, (0, 50_000), 0)]
HOSPITALS = [
    [pd.DataFrame({"x": AT % 2}), pd.DataFrame({"cost": np.where(AT == TARGET, cost, AT * 311)})]
    for cost in (50_000, 0)
]


def open_rows(*, has_noise=True):
    """`sqrt` ignores its second operand, but the layout gets that operand's axes. `matmul` drops the third."""
    steps = [
        ("reshape", [1], 1, ROWS),  # 4
        ("sqrt", [4, 2]),  # 5: two axes, but the layout has three, and the rows are the last
        ("matmul", [5, 3]),  # 6: no axis of rows is left in the layout
        ("sum", [0], 0),
    ]
    constants = [np.ones((1, 1, 1), int), np.eye(ROWS, 25, dtype=int)]
    return by_hand(COSTS, constants, steps, [6, 7], has_noise=has_noise)


@pytest.mark.parametrize("has_noise", [True, False])
def test_a_spare_operand_of_a_function_opens_no_rows(has_noise):
    with pytest.raises(RevealingPlan, match="gives sqrt too many operands"):
        open_rows(has_noise=has_noise)


def test_a_layout_that_does_not_fit_its_value_is_declined(monkeypatch):
    monkeypatch.setitem(FUNCTION_OPERANDS, "sqrt", 2)
    with pytest.raises(RevealingPlan, match="picks single rows"):
        open_rows()


def test_a_spare_operand_does_not_count_one_row_many_times(tmp_path):
    """Unlike in the first, every output is a sum with noise."""
    steps = [
        ("reshape", [1], ROWS, 1),  # 5
        ("sqrt", [5, 2]),  # 6: the layout calls the axis of length 1 the rows
        ("matmul", [3, 6]),  # 7: the target's row
        ("add", [7, 4]),  # 8: 1,000 copies of it
        ("sum", [8], 1),  # 9: noise for one of the copies
        ("sum", [0], 0),
    ]
    constants = [np.ones((1, 1, 1), int), [(AT == TARGET) * 1], np.zeros((1, 1000), int)]
    assert holds(judge(tmp_path, lambda: by_hand(COSTS, constants, steps, [9, 10]), HOSPITALS))


MANY_ROWS = 400
OWN = {"x": [0, 1] * 5}
FEW = qs.expect(10, {"x": (0, 1)})


def test_one_label_does_not_change_which_other_cells_are_missing(tmp_path):
    expected = qs.expect(MANY_ROWS, {"load": (0, 999)}, missing=["load"])
    proposed = propose_study(lambda a, b: (a["x"].sum(), b["load"].notna().sum()), [FEW, expected], epsilon=1)
    others = ["unknown" if at % 2 else str(at) for at in range(MANY_ROWS - 1)]
    assert holds(judge_files(tmp_path, proposed, OWN, "load", [[*others, cell] for cell in ("7", "positive")]))


def test_one_date_does_not_change_how_the_other_dates_are_read(tmp_path):
    expected = qs.expect(MANY_ROWS, {"day": (date(2024, 1, 1), date(2024, 12, 31))})
    study = lambda a, b: (a["x"].sum(), (b["day"] < pd.Timestamp("2024-02-01")).sum())  # noqa: E731
    proposed = propose_study(study, [FEW, expected], epsilon=1)
    others = [f"{at % 12 + 1:02}/01/2024" for at in range(MANY_ROWS - 1)]
    assert holds(judge_files(tmp_path, proposed, OWN, "day", [[*others, x] for x in ("12/31/2024", "31.12.2024")]))


def test_one_number_does_not_change_the_decimal_mark_of_the_others(tmp_path):
    expected = qs.expect(MANY_ROWS, {"dose": (0, 9999)}, places={"dose": 3})
    proposed = propose_study(lambda a, b: (a["x"].sum(), (b["dose"] > 100).sum()), [FEW, expected], epsilon=1)
    others = [f"{at % 9 + 1},{at % 7 + 1}25" for at in range(MANY_ROWS - 1)]
    assert holds(judge_files(tmp_path, proposed, OWN, "dose", [[*others, x] for x in ("0,5", "1,234.5")]))


def test_a_decimal_comma_is_read_if_the_owner_states_it(tmp_path):
    expected = qs.expect(MANY_ROWS, {"dose": (0, 9)}, places={"dose": 1})
    work = open_proposal(
        tmp_path, propose_study(lambda a, b: (a["x"].sum(), b["dose"].sum()), [FEW, expected], epsilon=1)
    )
    (path := tmp_path / "doses.csv").write_text("person;dose\n" + "p;1,5\n" * MANY_ROWS)
    with pytest.raises(BadTable, match="pass --decimal ,"):
        numbers_of(work, 1, str(path))
    assert numbers_of(work, 1, qs.table(path, decimal=",")).arrays[0].tolist() == [15] * MANY_ROWS


def test_a_chain_of_lookups_through_a_liar_s_tables(tmp_path):
    """The person's old and new keys each reach one row of c, and each of those reaches three rows of a."""
    ids = (0, 29)
    expected = [
        qs.expect(12, {"home": ids, "sign": (-1, 1)}, rows_per_key={"home": 3}),
        qs.expect(6, {"id": ids, "y": (-1, 1)}),
        qs.expect(6, {"home": ids, "id": ids}),
    ]

    def study(a, b, c):
        t = a.merge(c.merge(b, on="id"), on="home")
        return (t["sign"] * t["y"]).sum()

    a = pd.DataFrame({"home": [0] * 6 + [1] * 6, "sign": [1] * 6 + [-1] * 6})
    c = pd.DataFrame({"home": [0, 1, 0, 1, 0, 1], "id": [0, 1, 0, 1, 0, 1]})
    neighbours = [[a, pd.DataFrame({"id": [key, 3, 4, 5, 6, 7], "y": 1}), c] for key in (0, 1)]
    assert 0 < judge(tmp_path, lambda: propose_study(study, expected, epsilon=1), neighbours) <= 1


def test_groups_that_are_copied_by_broadcasting(tmp_path):
    columns = [COSTS[0], ("b", "g", ROWS, (0, 2), 0), ("b", "y", ROWS, (-9, 9), 0)]
    steps = [
        ("groups", [1]),  # 3
        ("reshape", [3], ROWS, 3, 1),
        ("broadcast", [4], ROWS, 3, 4),
        ("reshape", [5], ROWS, 12),
        ("transpose", [6], 1, 0),  # 7
        ("reshape", [2], ROWS, 1),
        ("broadcast", [8], ROWS, 2),
        ("matmul", [7, 9]),  # 10
        ("sum", [0], 0),
    ]
    neighbours = [[HOSPITALS[0][0], pd.DataFrame({"g": AT % 3, "y": np.where(AT == TARGET, y, 1)})] for y in (-9, 9)]
    assert 0.99 < judge(tmp_path, lambda: by_hand(columns, [], steps, [10, 11]), neighbours) <= 1


def test_one_wide_sum_repeated_to_average_its_noise_away(tmp_path):
    """The recording gives all eight sums one gate, and their noise needs two parts."""
    steps = [("multiply", [1, 2]), *[("sum", [3], 0)] * 8, ("sum", [0], 0)]
    assert 0.99 < judge(tmp_path, lambda: by_hand(COSTS, [2**45], steps, range(4, 13)), HOSPITALS) <= 1


def test_a_regression_on_all_rows_of_a_person_in_stacked_protected_tables(tmp_path):
    visits = qs.expect(ROWS, {"id": (0, 99), "x": (0, 1), "y": (0, 9)}, rows_per_key={"id": 4})

    def study(a, b, c):
        t = qs.concat([a, b, c])
        return qs.glm(t[t["y"] > 0], "y", ["x"])

    table = pd.DataFrame({"id": AT // 4, "x": AT % 2, "y": AT % 10})
    pair = [table.assign(x=np.where(AT < 4, 1, table["x"]), y=np.where(AT < 4, y, table["y"])) for y in (0, 9)]
    for owner, neighbours in {"b": [[table, t, table] for t in pair], "c": [[table, table, t] for t in pair]}.items():
        assert 0 < judge(tmp_path, lambda: propose_study(study, [visits] * 3, epsilon=1), neighbours, owner) <= 1


def test_a_lookup_that_copies_one_row_into_two_stacked_tables(tmp_path):
    columns = [
        ("a", "id", 6, (0, 9), 0),
        ("b", "id", 6, (0, 9), 0),
        ("b", "y", 6, (0, 1), 0),
        ("c", "id", 6, (0, 9), 0),
    ]
    steps = [("lookup", [0, 1, 2], 6, 1), ("lookup", [3, 1, 2], 6, 1), ("concatenate", [6, 9], 0), ("sum", [10], 0)]
    keys = pd.DataFrame({"id": range(6)})
    neighbours = [[keys, keys.assign(y=[y, 0, 0, 0, 0, 0]), keys] for y in (0, 1)]
    assert holds(judge(tmp_path, lambda: by_hand(columns, [], steps, [11]), neighbours))


TABLES = [
    *(("a", name, 30, (0, 10), 0) for name in "ijx"),  # 0 to 2
    *(("b", name, 30, ends, 0) for name, ends in {"id": (0, 10), "y": (0, 10), "g": (0, 2), "z": (5, 10)}.items()),
    ("c", "id", 30, (0, 10), 0),  # 7
    ("c", "home", 30, (0, 10), 0),
    ("b", "keep", 30, (0, 1), 0),  # 9
]
GROUPS = ("groups", [5])  # 10
SQUARES = {
    "a protected left table": ([("lookup", [3, 0, 2], 30, 1), ("sum", [12], 0)], 10**2),
    "a column that was looked up before": (
        [("lookup", [7, 3, 4], 30, 1), ("lookup", [0, 8, 12], 30, 1), ("sum", [15], 0)],
        (2 * 10) ** 2,
    ),
    "two lookups by different keys": (
        [("lookup", [0, 3, 4], 30, 1), ("lookup", [1, 3, 4], 30, 1), ("add", [12, 15]), ("sum", [16], 0)],
        (4 * 20) ** 2,
    ),
    "stacked left tables": (
        [("concatenate", [0, 7], 0), ("lookup", [10, 3, 4], 30, 1, 30, 1), ("sum", [13], 0)],
        (4 * 10) ** 2,
    ),
    "a change of group": ([GROUPS, ("sum", [10], 0)], 2),
    "copies of groups": ([GROUPS, ("reshape", [10], 30, 3, 1), ("broadcast", [11], 30, 3, 4), ("sum", [12], 0)], 8),
    "two columns by group": (
        [GROUPS, ("transpose", [10], 1, 0), ("reshape", [4], 30, 1), ("broadcast", [12], 30, 2), ("matmul", [11, 13])],
        2 * 2 * 10**2,
    ),
    "a filter in a regression": ([("linear", [9, 6, 6])], 9 * np.outer([1, 10, 10], [1, 10, 10]) ** 2),
}


def count_values(steps):
    return len(TABLES) + sum(len(step[1]) if step[0] == "lookup" else 1 for step in steps)


def find_noise(steps):
    owned = [
        OwnedColumn(owner, "abc".index(owner), ProposedColumn(name, 0, ()), PlanInput((rows,), *ends))
        for owner, name, rows, ends, _ in TABLES
    ]
    made = tuple(OutlineStep(name, tuple(operands), tuple(attributes)) for name, operands, *attributes in steps)
    outline = StudyOutline((), made, (count_values(steps) - 1,), 5, EDITION, StudyNoise(1000, ("b", "c")))
    return [term for term in _prepare(outline, owned, ()).noise if term.owner == "b"]


@pytest.mark.parametrize("name", SQUARES)
def test_the_noise_has_the_size_that_the_specification_derives(name):
    steps, squares = SQUARES[name]
    (term,) = find_noise(steps)
    np.testing.assert_allclose(np.array(term.variances, float), squares / ALLOWED**2, rtol=1e-4, atol=4)


def test_the_flag_of_a_lookup_is_no_operand():
    with pytest.raises(RevealingPlan, match="noise cannot protect"):
        find_noise([("lookup", [0, 3, 4], 30, 1), ("multiply", [2, 10]), ("sum", [13], 0)])


def test_a_routine_without_its_operands_is_an_invalid_outline():
    with pytest.raises(BadPlan, match="outline is invalid"):
        by_hand(COSTS, [], [("logistic_deviance", [0, 0, 0], 5, 0)], [2], has_noise=False)


def test_a_correlation_is_refused_by_name():
    with pytest.raises(NotOnShares, match="cov and corr are not available"):
        propose_study(lambda a, b: (a["x"].sum(), b["x"].corr(b["x"] * b["x"])), [FEW, FEW], epsilon=1)
