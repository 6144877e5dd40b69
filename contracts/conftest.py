"""Runs the tests beside the contracts on the fast engine. `mhr.fixtures` would use the reference."""

from __future__ import annotations

import pytest
from mhr.testing import compiled_file

from quorate.execute.contracts.engines import CallEngine, machine_engine
from quorate.execute.contracts.replica import Replica


def pytest_configure(config: pytest.Config) -> None:
    """A run of these tests alone does not load tests/conftest.py, which declares the markers."""
    config.addinivalue_line("markers", "slow: is costly, so only `make test-slow` runs it")


@pytest.fixture(scope="session")
def engine() -> CallEngine:
    return machine_engine()


@pytest.fixture
def replica(request: pytest.FixtureRequest, engine: CallEngine) -> Replica:
    """The contract beside the test's file: `naming.py` for `naming_test.py`."""
    source = request.path.with_name(request.path.name.replace("_test.py", ".py"))
    return Replica(compiled_file(source), engine)
