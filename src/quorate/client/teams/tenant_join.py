"""Joins a tenant at another person's node, so that the user needs no node of their own."""

from __future__ import annotations

import secrets
from pathlib import Path

import msgspec

from quorate.access.invitations import InvitationLine, read_line
from quorate.api import endpoints
from quorate.api.endpoints import access
from quorate.api.endpoints.grants import add_grantee
from quorate.client.keys.job_keys import grantee_of
from quorate.client.keys.keyring import USER, keyring_of
from quorate.client.node_address import ADDRESS_FILE, address_in
from quorate.client.transport.api_client import ApiClient, SignInKey
from quorate.crypto.digests import value_digest
from quorate.crypto.signing import RandomBytes
from quorate.errors import AlreadyJoined, WrongNetwork
from quorate.files.private import replace_file
from quorate.home.config import home_folder, load_genesis
from quorate.home.home_format import write_format
from quorate.home.keys import ensure_user_identity
from quorate.messaging.signed_transactions import own_registration
from quorate.model.responses.access_views import SessionView
from quorate.model.serialization.codec import encode
from quorate.model.users.access import JoinTenant, SignInOrder

ELSEWHERE = "join under an empty QUORATE_HOME"
OTHER_KEY = f"{ELSEWHERE}; or run quorate key new NAME --for-tenant, then join with --as NAME"


async def join_tenant(invitation: str, home: str | Path = "", user: str = USER) -> SessionView:
    """Join a tenant at somebody else's node. Afterwards, `quorate.connect` connects to that node.

    Keys are created under `home` if there are none. If the call is interrupted, repeat it within ten minutes.

    Args:
        invitation: The invitation code, from `Access.invite`.
        home: The Quorate home directory. Default: `QUORATE_HOME`.
        user: The subdirectory of `home` that contains your keys. Default: `client`.
    """
    line = read_line(invitation)
    site = home_folder(str(home))
    folder = keyring_of(site, user).folder
    _require_free(site, folder, line)
    api = ApiClient(line.address)
    try:
        genesis = await api.ask(endpoints.genesis, None)
        if value_digest(genesis) != line.network:
            raise WrongNetwork(
                f"{line.url} serves a different network than the invitation specifies",
                field="invitation",
                fix="ask for a new invitation",
            )
        key = SignInKey(ensure_user_identity(folder), line.network, line.node.hex(), line.url)
        session = await ask_to_join(api, key, line.secret, secrets.token_bytes)
    finally:
        await api.close()
    if not (site / "network.cbor").exists():
        write_format(site)
        replace_file(site / "network.cbor", encode(genesis))
    replace_file(folder / ADDRESS_FILE, msgspec.json.format(msgspec.json.encode(line.address)) + b"\n")
    signed_in = ApiClient(line.address, key)
    try:
        await signed_in.ask(add_grantee, grantee_of(key.identity, line.network))
    finally:
        await signed_in.close()
    return session


async def ask_to_join(api: ApiClient, key: SignInKey, secret: bytes, draw: RandomBytes) -> SessionView:
    registration = own_registration(key.identity, key.network, draw)

    async def send_join(proof: SignInOrder) -> SessionView:
        order = JoinTenant(secret, proof, registration.transaction, registration.stamp)
        return await api.ask(access.join_tenant, order)

    return await api.prove_identity(key, send_join)


def _require_free(site: Path, folder: Path, line: InvitationLine) -> None:
    if (site / "network.cbor").exists() and value_digest(load_genesis(site)) != line.network:
        raise WrongNetwork(f"{site} belongs to another network", field="QUORATE_HOME", fix=ELSEWHERE)
    if folder == site / USER and (site / "node").exists():
        raise AlreadyJoined(
            "this key has a node of its own, and a tenant would see all its jobs, so it may not join one",
            field="key",
            fix=OTHER_KEY,
        )
    # An invitation must not redirect a key that already uses one node to a node of the inviter's choice.
    if (known := address_in(folder)) and known != line.address:
        fix = f"{OTHER_KEY}; if that node has moved, delete {folder / ADDRESS_FILE}"
        raise AlreadyJoined(f"this key has already joined a tenant at {known.url}", field="key", fix=fix)
