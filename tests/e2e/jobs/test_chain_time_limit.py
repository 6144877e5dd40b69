"""A WebAssembly segment uses up its fuel before its time. That needs a free core, so this file runs alone."""

from __future__ import annotations

import pytest
from tests.e2e.jobs import test_chains
from tests.e2e.jobs.test_chains import CHAIN
from tests.support.programs.scripts import write

from quorate import errors

pytestmark = [pytest.mark.slow, pytest.mark.alone]
network, typed = test_chains.network, test_chains.typed


@pytest.mark.parametrize("place", ["--here", "--proof trust"])
def test_an_unchecked_module_is_stopped_by_its_fuel_before_its_time_limit(typed, place: str) -> None:
    write({"spin.py": "open('state', 'w').write('7')\nblock = bytearray(10**5)\nwhile True:\n    bytes(block)"})
    done = typed(f"run {CHAIN} {place} --run-seconds 3 spin.py", errors.JobFailed)
    notes = " ".join(done.err.split())
    assert "a fifth of the time limit" in notes
    assert "used up its instruction limit of 3,000,000,000" in notes
    late = typed(f"run {CHAIN} {place} --run-seconds 1 --fuel 1e12 spin.py", errors.RunTimeout)
    assert "pass a --fuel that runs out before its time does" in " ".join(late.err.split())
