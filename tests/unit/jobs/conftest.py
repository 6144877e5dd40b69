"""The tests of this folder move the clock of a town and replace its offers, so each gets its own."""

from __future__ import annotations

import pytest
from tests.support.job_town import Town


@pytest.fixture
def town() -> Town:
    return Town()
