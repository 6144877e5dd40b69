"""Only `execute/sandbox/` knows which program builds the jails, so that another can take its place there."""

from __future__ import annotations

import re

import pytest
from tests.support.repository import SOURCE, name_of, repository_files

SANDBOX = SOURCE / "execute" / "sandbox"
NAMES = re.compile(rb"bubblewrap|(?<!jo)bwrap")
"""They also count as part of a longer name, except in `JobWraps`."""


@pytest.mark.slow
def test_no_source_outside_the_sandbox_names_bubblewrap() -> None:
    sources = [path for path in repository_files() if path.is_relative_to(SOURCE)]
    naming = [path for path in sources if NAMES.search(path.read_bytes().lower())]
    assert SANDBOX / "bubblewrap.py" in naming
    assert [name_of(path) for path in naming if not path.is_relative_to(SANDBOX)] == []
