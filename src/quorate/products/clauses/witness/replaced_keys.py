"""A did:quorate signs texts with its first keys only. Once the ledger has replaced those, a thief may have them."""

from __future__ import annotations

from collections.abc import Iterable
from contextlib import suppress

from quorate.client.client import Client
from quorate.client.recovery.key_check import keys_at
from quorate.errors import UnknownAccount
from quorate.model.users.grant import DID, account_of


async def replaced_among(client: Client, dids: Iterable[str]) -> list[str]:
    """Raises NoNetwork if the ledger is silent. A signer needs no account, and then has no keys to replace."""
    replaced = []
    for did in (did for did in dids if did.startswith(DID)):
        with suppress(UnknownAccount):
            if (await keys_at(client.api, account_of(did))).record.replaced:
                replaced.append(did)
    return replaced
