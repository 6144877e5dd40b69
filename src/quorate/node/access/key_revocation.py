"""Revokes whatever the former keys of an account have begun: sessions, tokens, invitations and grants."""

from __future__ import annotations

from quorate.model.recovery import KeysReplaced
from quorate.node.access.grants import GrantBook
from quorate.node.access.tenant_registry import Registry
from quorate.node.node import Node

_DONE = "keys_ended", b"number"
"""The row with the number of the last replacement that was handled. It is saved together with what that has ended."""


def follow_replacements(node: Node, registry: Registry, grants: GrantBook | None) -> None:
    """The node hears the ledger before it has an API, so this catches up first."""
    rows = node.expiry_index.rows

    def end(event: KeysReplaced) -> None:
        registry.end_all_of(event.account)
        if grants:
            grants.end_all_of(event.account)
        rows.put(*_DONE, event.number.to_bytes(8))

    done = int.from_bytes(rows.load(*_DONE) or b"")
    missed = (event for events in node.members.replaced.values() for event in events if event.number > done)
    for event in sorted(missed, key=lambda event: event.number):
        end(event)
    node.members.on_replaced.append(end)
