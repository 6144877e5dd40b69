"""The tabs of the dashboard, and which of them the roles of the node and the rights of the user allow."""

from __future__ import annotations

import time
from typing import NamedTuple

from quorate.access.caller import Scope
from quorate.client.client import Client
from quorate.dashboard.page import if_allowed
from quorate.dashboard.products import SECTIONS
from quorate.errors import NotAllowed, QuorateError

RIGHTS_VALID_S = 30


class Tab(NamedTuple):
    """A tab that links to `/name`. It needs a node with the `role`, unless that is empty, and a user with `scope`."""

    name: str
    role: str = "requester"
    scope: Scope = Scope.JOBS_READ


TABS = [
    Tab("network", "", Scope.SIGNED_IN),
    Tab("earnings", "provider", Scope.OWNER),
    Tab("jobs"),
    Tab("submit", scope=Scope.JOBS_SUBMIT),
    Tab("providers"),
    Tab("prices"),
    Tab("ledger"),
    Tab("verify", "", Scope.SIGNED_IN),
    Tab("access"),
]
for added in SECTIONS:
    TABS.insert([tab.name for tab in TABS].index(added.before), Tab(added.name, scope=added.scope))
MENU = [tab.name for tab in TABS]


def find_tab(section: str) -> str:
    """Return the name of the tab for the first part of a path."""
    return "jobs" if section == "batches" else section


class Menu:
    """The tabs that one client can use. This only spares the user a refusal: the node checks every request itself."""

    def __init__(self, client: Client) -> None:
        self._client = client
        self._roles: tuple[str, ...] | None = None
        self._scopes: tuple[str, ...] = tuple(Scope)
        self._valid_until_s = 0.0

    def list_tabs(self) -> list[str]:
        if self._roles is None:
            return [tab.name for tab in TABS if not tab.role]
        return [tab.name for tab in TABS if self._find_refusal(tab) is None]

    async def admit(self, section: str) -> None:
        """Raise NotAllowed if the pages whose paths begin with `section` cannot be served."""
        if time.monotonic() >= self._valid_until_s:
            await self._read_rights()
        for tab in TABS:
            if tab.name == find_tab(section) and (refusal := self._find_refusal(tab)):
                raise refusal

    async def _read_rights(self) -> None:
        try:
            node = await self._client.node_state()
            caller = await if_allowed(self._client.access.caller())  # A node without tenants has only its owner.
        except QuorateError:  # The menu stays as it was. A page that needs the node reports the error itself.
            return
        self._roles = tuple(node.roles)
        self._scopes = (Scope.SIGNED_IN, *caller.scopes) if caller and caller.via != "socket" else tuple(Scope)
        self._valid_until_s = time.monotonic() + RIGHTS_VALID_S

    def _find_refusal(self, tab: Tab) -> NotAllowed | None:
        page = f"the page {tab.name.capitalize()}"
        if tab.role and self._roles is not None and tab.role not in self._roles:
            work = "runs jobs for others" if tab.role == "provider" else "submits jobs"
            fix = f"start the dashboard on a machine that has joined as a {tab.role}"
            return NotAllowed(f"{page} is for a node that {work}, and this node does not", fix=fix)
        if tab.scope is Scope.OWNER and tab.scope not in self._scopes:
            return NotAllowed(f"{page} is only for the owner of the node", fix="start the dashboard on its machine")
        if tab.scope not in self._scopes:
            fix = "ask the owner of the node for a role that has it"
            return NotAllowed(f"{page} needs the right {tab.scope}, which you do not have", fix=fix)
        return None
