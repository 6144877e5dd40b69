"""A field more in a value changes no test: values with many fields are made in `tests/support/values.py`."""

from __future__ import annotations

import ast
from pathlib import Path

import pytest
from tests.support.repository import ROOT

from quorate.model.agreement import Agreement
from quorate.model.job import JobCore
from quorate.model.network import Genesis
from quorate.model.offer import Offer

pytestmark = pytest.mark.slow

MANY_FIELDS = {kind.__name__ for kind in (Agreement, Genesis, JobCore, Offer)}


def written_out(source: str) -> list[str]:
    """The types that are constructed here by their own names."""
    if not any(name in source for name in MANY_FIELDS):  # parsing every file takes seconds
        return []
    calls = (node.func for node in ast.walk(ast.parse(source)) if isinstance(node, ast.Call))
    return [call.id for call in calls if isinstance(call, ast.Name) and call.id in MANY_FIELDS]


def test_no_test_writes_out_a_value_of_many_fields() -> None:
    files: list[Path] = sorted((ROOT / "tests").rglob("*.py"))
    assert {str(path.relative_to(ROOT)): found for path in files if (found := written_out(path.read_text()))} == {}


def test_one_that_is_written_out_is_noticed() -> None:
    assert written_out("offer = Offer(network=b'')") == ["Offer"]
    assert written_out("offer = made(Offer, network=b'')") == []
