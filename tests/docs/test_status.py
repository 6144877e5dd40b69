"""tests/features.toml is complete, the tests that it names exist, and docs/status.md shows each of its gaps."""

from __future__ import annotations

import ast
import re
import subprocess
import sys
from fnmatch import fnmatch
from itertools import groupby
from typing import Any

import msgspec
import pytest
from tests.support.feature_table import FeatureRow, load_rows, parse_rows, read_table
from tests.support.repository import ROOT

from quorate.cli.doctor.command import FeatureState, load_features

ROWS_BY_FAMILY = {"A": 91, "B": 44, "C": 96, "D": 50, "E": 74, "F": 21}
FEATURES = load_rows()
GOOD: dict[str, Any] = {"feature": "x", "state": "works", "kind": "real", "tests": ["tests/a.py::test_b"], "note": ""}
GAP = re.compile(r"\b(?:there (?:is|are) no|not yet|yet|not built|not looked at|never timed)\b")
"""How notes say that something is missing."""


def without_parameters(node_id: str) -> str:
    return re.sub(r"\[.*\]$", "", node_id)


def written_in(name: str) -> set[str]:
    """The node ids, without parameters, of the tests that stand in a file of tests. Read, not imported: collecting them
    all takes as long as many tests do, and a file that cannot be imported fails by itself."""
    path = ROOT / name
    if not path.is_file() or (not fnmatch(path.name, "test_*.py") and not fnmatch(path.name, "*_test.py")):
        return set()
    found = set()
    for node in ast.parse(path.read_text(encoding="utf-8")).body:
        prefix = f"{node.name}::" if isinstance(node, ast.ClassDef) and node.name.startswith("Test") else ""
        for item in node.body if isinstance(node, ast.ClassDef) and prefix else [node]:
            if isinstance(item, (ast.FunctionDef, ast.AsyncFunctionDef)) and item.name.startswith("test"):
                found.add(f"{name}::{prefix}{item.name}")
    return found


def missing_tests(features: tuple[FeatureRow, ...]) -> list[str]:
    """The named tests that are not there, each with its row."""
    named = [(feature.id, test) for feature in features for test in feature.tests]
    known = set().union(*(written_in(name) for name in {test.partition("::")[0] for _, test in named}))
    return [f"{row}: {test}" for row, test in named if without_parameters(test) not in known]


def test_every_id_has_one_row_in_order() -> None:
    expected = [f"S-{letter}{number}" for letter, count in ROWS_BY_FAMILY.items() for number in range(1, count + 1)]
    assert len(expected) == 376
    assert [feature.id for feature in FEATURES] == expected


def test_every_row_has_a_title_of_its_own() -> None:
    assert all(feature.feature.strip() for feature in FEATURES)
    titles = sorted(feature.feature for feature in FEATURES)
    assert [title for title, members in groupby(titles) if len(list(members)) > 1] == []


def test_the_note_of_what_works_names_no_gap() -> None:
    """What is missing makes a feature partial."""
    assert [row.id for row in FEATURES if row.state is FeatureState.WORKS and GAP.search(row.note)] == []


def test_a_gap_in_a_note_is_noticed() -> None:
    assert GAP.search("checks the receipt; there is no STARK")
    assert GAP.search("serves settlements; clauses do not exist yet")
    assert not GAP.search("decided: no opcode signs")


@pytest.mark.slow
def test_every_named_test_is_there() -> None:
    assert missing_tests(FEATURES) == []


def test_a_test_that_is_not_there_is_noticed() -> None:
    here = "tests/docs/test_status.py"
    real = f"{here}::{test_every_id_has_one_row_in_order.__name__}"
    rows = {
        "S-A1": GOOD | {"tests": [real]},
        "S-A2": GOOD | {"tests": [f"{here}::test_never_written"]},
        "S-A3": GOOD | {"tests": ["tests/never.py::test_written"]},
        "S-A4": GOOD | {"tests": [here]},
    }
    found = missing_tests(parse_rows(rows))
    assert [line.partition(":")[0] for line in found] == ["S-A2", "S-A3", "S-A4"]


@pytest.mark.parametrize(
    "fault",
    [
        {"state": "works", "tests": []},
        {"state": "partial", "tests": [], "note": "half"},
        {"state": "partial", "note": ""},
        {"state": "absent", "note": "not built yet"},
        {"state": "absent", "tests": [], "note": ""},
        {"state": "planned"},
        {"kind": "mock"},
        {"owner": "nobody"},
    ],
)
def test_a_row_that_breaks_its_rules_is_refused(fault: dict[str, Any]) -> None:
    assert parse_rows({"S-A1": GOOD})[0].state is FeatureState.WORKS
    with pytest.raises((ValueError, msgspec.ValidationError)):
        parse_rows({"S-A1": GOOD | fault})


@pytest.mark.slow
def test_the_page_has_every_row_that_is_not_whole_and_real() -> None:
    headings = read_table()["gaps"]
    shown = {row for gaps in headings.values() for gap in gaps for row in gap["rows"]}
    assert shown == {row.id for row in FEATURES if row.state != "works" or row.kind in ("simulated", "checked")}


def test_the_page_says_what_each_open_row_waits_for() -> None:
    page = (ROOT / "docs" / "status.md").read_text(encoding="utf-8")
    assert [row.id for row in FEATURES if bool(row.waits_for) == (row.state is FeatureState.WORKS)] == []
    assert [row.id for row in FEATURES if row.waits_for and f"| {row.feature} | {row.waits_for} |" not in page] == []


def test_the_page_gives_each_area_one_tier() -> None:
    page = (ROOT / "docs" / "status.md").read_text(encoding="utf-8")
    tiers = read_table()["tiers"]
    rows = [(area, name) for name, tier in tiers.items() for area in tier["areas"]]
    assert len({area for area, _ in rows}) == len(rows)
    assert [area for area, name in rows if f"| {area} | {name} |" not in page] == []
    assert [name for name, tier in tiers.items() if f"| {name} | {tier['meaning']} |" not in page] == []


def test_the_page_is_up_to_date() -> None:
    done = subprocess.run(
        [sys.executable, "docs/generate_status.py", "--check"], cwd=ROOT, capture_output=True, text=True
    )
    assert done.returncode == 0, done.stdout + done.stderr


def test_doctor_has_every_row() -> None:
    assert [(row.id, row.state, row.note) for row in load_features()] == [
        (row.id, row.state, row.note) for row in FEATURES
    ]


def test_doctor_says_of_partitions_what_the_benchmark_has_measured() -> None:
    results = (ROOT / "bench" / "SCALE.md").read_text(encoding="utf-8")
    section = results.partition("## scale_hosts\n")[2].partition("\n## ")[0]
    (nodes,) = re.findall(r"(?m)^(\d+) nodes with", section)
    recoveries = [line for line in section.splitlines() if line.startswith("| Recovery from partition")]
    assert recoveries
    assert [line for line in recoveries if "missed" in line] == []
    (note,) = [row.note for row in load_features() if row.id == "S-E74"]
    assert f"{nodes} real ones that recover from a partition" in note
