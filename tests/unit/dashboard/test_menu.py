"""The menu offers only the tabs that the user's rights allow."""

from __future__ import annotations

from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest

from quorate.access.caller import GIVEN
from quorate.dashboard.menu import Menu
from quorate.errors import NotAllowed


def make_menu(via: str) -> Menu:
    """Return the menu of a provider's node, for a user who has every right that can be granted."""
    node = SimpleNamespace(roles=("provider", "requester"))
    access = SimpleNamespace(caller=AsyncMock(return_value=SimpleNamespace(via=via, scopes=GIVEN)))
    return Menu(SimpleNamespace(node_state=AsyncMock(return_value=node), access=access))


async def test_only_the_owner_of_the_node_gets_the_earnings_tab() -> None:
    owner, tenant = make_menu("socket"), make_menu("token")
    await owner.admit("earnings")
    with pytest.raises(NotAllowed, match="only for the owner of the node"):
        await tenant.admit("earnings")
    assert set(owner.list_tabs()) - set(tenant.list_tabs()) == {"earnings"}
