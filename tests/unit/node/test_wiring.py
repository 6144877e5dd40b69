"""A configuration names roles of the registry."""

from __future__ import annotations

from pathlib import Path

import pytest

from quorate.errors import InvalidField
from quorate.home.config import NodeConfig
from quorate.node.wiring import build

pytestmark = pytest.mark.slow


@pytest.mark.parametrize("roles", [(), ("juggler",), ("provider", "provider")])
def test_other_roles_are_refused_before_anything_is_opened(tmp_path: Path, roles: tuple[str, ...]) -> None:
    with pytest.raises(InvalidField, match=r"roles: .*; limit: some of .*provider"):
        build(NodeConfig(roles=roles, name="node", home=str(tmp_path), listen="", connect=()))
    assert not list(tmp_path.iterdir())
