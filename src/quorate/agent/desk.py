"""Answers the verbs for clauses, events and cases."""

from __future__ import annotations

from quorate.agent.tools import AgentTools
from quorate.model.case_views import AgentView


class AgentDesk:
    def __init__(self, tools: AgentTools) -> None:
        self._tools = tools

    def state(self) -> AgentView:
        return AgentView(self._tools.folder.name, self._tools.owner.node_id.hex(), 0, 0, 0, 0, self._tools.journal.size)
