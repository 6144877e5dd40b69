"""The fixture `replica` for pytest: run `pytest -p mhr.fixtures`, or import it in `conftest.py`."""

import pytest
from mhr.testing import replica_of

from quorate.execute.contracts.replica import Replica


@pytest.fixture
def replica(request: pytest.FixtureRequest) -> Replica:
    """A fresh replica of the contract beside the test's file: `naming.py` for `naming_test.py` or `test_naming.py`."""
    return replica_of(request.path.with_stem(request.path.stem.removesuffix("_test").removeprefix("test_")))
