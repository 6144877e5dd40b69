"""docs/reference/standards.md is whole, and its tests exist."""

from __future__ import annotations

import json
import re

import pytest
from tests.support.repository import ROOT

pytestmark = pytest.mark.slow


LISTED = (ROOT / "docs" / "reference" / "standards.md").read_text()
NUMBERED = re.compile(r"\b(?:RFC|FIPS) [0-9]+")


def test_every_standard_that_the_code_cites_is_listed() -> None:
    cited = {name for path in (ROOT / "src").rglob("*.py") for name in NUMBERED.findall(path.read_text())}
    assert "RFC 8949" in cited
    assert cited - set(NUMBERED.findall(LISTED)) == set(), "add a row to docs/reference/standards.md"
    version = json.loads((ROOT / "docs" / "spec" / "openapi.json").read_text())["openapi"]
    assert f"| OpenAPI {version.rpartition('.')[0]} |" in LISTED


def test_every_named_test_exists() -> None:
    named = re.findall(r"`(tests/\S+)::(\w+)`", LISTED)
    assert len(named) == LISTED.partition("\n## ")[0].count("\n| ") - 2
    assert [name for file, name in named if f"def {name}(" not in (ROOT / file).read_text()] == []
