"""The facts that Python writes into `verify.html`. The tests of the page itself need Node and Chromium."""

import runpy

import pytest
from tests.support.repository import ROOT

pytestmark = pytest.mark.slow


def test_the_page_knows_the_starters_runtimes_and_rules_of_this_release():
    build = runpy.run_path(str(ROOT / "scripts/verify_page.py"))
    page = build["PAGE"].read_text("utf-8")
    assert len(build["FACTS_BLOCK"].findall(page)) == 1
    is_current = build["replace_facts"](page) == page
    assert is_current, "run make vectors"
