"""Finds signers whose keys were replaced. A did:quorate signs texts only with its first keys, which may be stolen."""

from __future__ import annotations

from collections.abc import Iterable
from contextlib import suppress

from quorate.client.client import Client
from quorate.client.recovery.key_check import keys_at
from quorate.errors import UnknownAccount
from quorate.model.users.grant import DID, account_of


async def replaced_among(client: Client, dids: Iterable[str]) -> list[str]:
    """Return the DIDs whose keys the ledger has replaced. Raise NoNetwork if the ledger does not respond."""
    replaced = []
    for did in (did for did in dids if did.startswith(DID)):
        with suppress(UnknownAccount):
            if (await keys_at(client.api, account_of(did))).record.replaced:
                replaced.append(did)
    return replaced
