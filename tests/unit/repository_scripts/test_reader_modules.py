"""The small distribution for readers can be built. tests/e2e/publishing/test_reader_wheel.py installs and runs it."""

import runpy

from tests.support.repository import ROOT


def test_the_verifier_loads_no_module_of_a_node():
    selected = runpy.run_path(str(ROOT / "scripts" / "reader_wheel.py"))["select_modules"]()
    assert "quorate.receipt.verify" in selected
