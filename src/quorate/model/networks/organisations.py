"""Maps accounts to the organisations whose replica, compile and storage quotas they use (docs/adr/services.md)."""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from quorate.model.network_membership import UNINVITED
from quorate.model.networks.governance import FOUNDER
from quorate.model.units import NodeId


class Organisations:
    """Built from the admitted accounts and their operators. Anyone can create other accounts for free, so those all
    count as one organisation. Genesis accounts without an operator belong to the founder."""

    def __init__(self, admitted: Iterable[tuple[NodeId, str]]) -> None:
        self._operators: Mapping[NodeId, str] = dict(admitted)

    def of(self, account: NodeId) -> str:
        return self._operators.get(account, UNINVITED) or FOUNDER
