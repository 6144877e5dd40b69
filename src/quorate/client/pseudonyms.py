"""Pseudonyms: single-purpose identities that are derived from the vault, each with its own directory and account."""

from __future__ import annotations

import secrets
from pathlib import Path

import msgspec

from quorate.api import endpoints
from quorate.client.client import aconnect
from quorate.client.keys.keyring import PSEUDONYMS, USER, Keyring, pseudonym_folder, pseudonym_keyring
from quorate.client.node_address import address_in
from quorate.client.transport.api_client import ApiClient
from quorate.crypto.digests import value_digest
from quorate.crypto.signing import Identity
from quorate.errors import NameTaken, PolicyRefused, TooFewCredits
from quorate.home.config import home_folder, load_genesis
from quorate.home.paths import API_SOCKET
from quorate.market.amount_formatting import in_credits
from quorate.messaging.signed_transactions import own_registration
from quorate.model.users.grant import did_of

ALLOWANCE_MICRO = 200_000_000
"""Every payment to a pseudonym has this amount, so that the amount cannot link a pseudonym to its owner."""


class IdentityView(msgspec.Struct, frozen=True):
    """A description of one identity. `name` is empty for the main identity. `user` is the argument for
    `quorate.connect`. The first of `vaults` seals new jobs. `door` is the node's API URL if the identity has joined a
    tenant, or else empty."""

    name: str
    user: str
    did: str
    vaults: tuple[str, ...]
    door: str


def identities(home: str | Path = "") -> list[IdentityView]:
    root = home_folder(str(home))
    purposes = sorted(path.parent.name for path in (root / USER / PSEUDONYMS).glob("*/identity.key"))
    return [_view(root, name) for name in ("", *purposes)]


def _view(root: Path, name: str) -> IdentityView:
    user = pseudonym_folder(name) if name else USER
    keyring, address = Keyring(root / user), address_in(root / user)
    vaults = tuple(map(str, keyring.vault_files().values()))
    return IdentityView(name, user, did_of(keyring.identity().node_id), vaults, address.url if address else "")


def new_pseudonym(purpose: str, home: str | Path = "") -> IdentityView:
    """Derive and store a pseudonym's keys offline. The same vault, network and purpose always give the same keys."""
    root = home_folder(str(home))
    folder = root / pseudonym_folder(purpose)
    first = Keyring(root / USER)
    network = value_digest(load_genesis(root))
    first.identity()  # fails on a provider's machine, which has no user and must not get one here
    if (folder / "identity.key").exists():
        raise NameTaken(f"you already have a pseudonym {purpose}", field="name", fix=f"use it with --as {purpose}")
    Keyring(folder).begin(*first.vault(secrets.token_bytes).pseudonym(network, purpose))
    return _view(root, purpose)


async def open_pseudonym(purpose: str, home: str | Path = "") -> Identity:
    """Open the pseudonym's account on the ledger, so that it can receive payments."""
    root = home_folder(str(home))
    keyring = pseudonym_keyring(root, purpose)
    if address_in(keyring.folder) or not (root / "node").is_dir():
        message, fix = (
            "this works only for a pseudonym at your own node",
            f"run quorate tenant join INVITATION --as {purpose}",
        )
        raise PolicyRefused(message, field="name", fix=fix)
    identity, api = keyring.identity(), ApiClient(root / API_SOCKET)
    async with await aconnect(root, pseudonym_folder(purpose)) as pseudonym:
        try:
            network = pseudonym.parties.network
            await api.ask(endpoints.open_account, own_registration(identity, network, secrets.token_bytes))
        finally:
            await api.close()
        await pseudonym.grants.address()
    return identity


async def fund_pseudonym(purpose: str, home: str | Path = "") -> None:
    """Open the pseudonym's account, and pay it one allowance from the account of the user's own node. Every job names
    that node anyway, so the payment reveals nothing new. Raises TooFewCredits."""
    identity = await open_pseudonym(purpose, home)
    async with await aconnect(home_folder(str(home)), "node") as node:
        try:
            await node.send(ALLOWANCE_MICRO, identity.node_id.hex())
        except TooFewCredits:
            fix = (
                f"run quorate account send AMOUNT --to {node.parties.requester.hex()}; later: quorate key fund "
                f"{purpose}"
            )
            limit = f"{in_credits(ALLOWANCE_MICRO)}"
            raise TooFewCredits(
                "your node's account has too few credits to pay the pseudonym's allowance",
                field="node",
                limit=limit,
                fix=fix,
            ) from None
