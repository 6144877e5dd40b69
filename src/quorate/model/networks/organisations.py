"""Whose share of seats, compiling and storage an account uses (docs/adr/services.md)."""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from quorate.model.network_membership import UNINVITED
from quorate.model.networks.governance import FOUNDER
from quorate.model.units import NodeId


class Organisations:
    """Made from each account that was admitted, with the operator of its admission. All other accounts cost nothing,
    so together they are one organisation. Accounts of the genesis without an operator are the founder's."""

    def __init__(self, admitted: Iterable[tuple[NodeId, str]]) -> None:
        self._operators: Mapping[NodeId, str] = dict(admitted)

    def of(self, account: NodeId) -> str:
        return self._operators.get(account, UNINVITED) or FOUNDER
