"""docs/spec/protocol.md defines every rule and message that source, SDKs and pages cite."""

from __future__ import annotations

import re

import pytest
from tests.support.repository import ROOT, SOURCE, name_of, repository_files

pytestmark = pytest.mark.slow


PAGE = (ROOT / "docs" / "spec" / "protocol.md").read_text()
DEFINED = {*re.findall(r"^### (R\d+)\. ", PAGE, re.M), *re.findall(r"^(\d+)\. \*\*", PAGE, re.M)}
RULE = re.compile(r"\bR\d{1,2}\b")
# A service numbers its messages too, so a bare "message 0" is no citation.
MESSAGES = re.compile(r'(?:rotocol\s+|follows\s+|\(|""")[Mm]essages?\s+(\d+(?:(?:,|\s+and|\s+to)\s+\d+)*)')


def cited(text: str) -> set[str]:
    return {*RULE.findall(text), *re.findall(r"\d+", " ".join(MESSAGES.findall(text)))}


def test_every_cited_rule_and_message_is_defined() -> None:
    found = {
        name_of(path): cited(path.read_text())
        for path in repository_files()
        if path.suffix in (".py", ".ts", ".go", ".md") and name_of(path).startswith(("src/", "sdk/", "docs/"))
    }
    assert found["src/quorate/model/claim.py"] >= {"6", "R4"}
    assert {name: numbers - DEFINED for name, numbers in found.items() if numbers - DEFINED} == {}


def test_an_undefined_citation_is_noticed() -> None:
    assert cited("(protocol\nmessages 1 and 5 to 98, R7, R99), from message 0") - DEFINED == {"98", "R99"}


def test_the_files_that_the_page_names_exist() -> None:
    assert [name for name in re.findall(r"`(\S+\.py)`", PAGE) if not (SOURCE / name).is_file()] == []
