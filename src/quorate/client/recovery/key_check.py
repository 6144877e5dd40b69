"""Checks that public keys belong to an account, without trusting the node."""

from __future__ import annotations

from quorate.api import endpoints
from quorate.api.endpoints import keys
from quorate.client.transport.api_client import ApiClient
from quorate.crypto.checkpoints import ValidatorHistory
from quorate.crypto.digests import value_digest
from quorate.crypto.signing import node_id
from quorate.errors import BadSignature
from quorate.model.network import Genesis
from quorate.model.signing.identity import KeyBundle
from quorate.model.units import Digest, NodeId
from quorate.model.users.key_recovery import AccountKeys, KeysProof, KeysReplaced
from quorate.receipt.events import verify_event


async def keys_at(api: ApiClient, account: NodeId) -> AccountKeys:
    """Return the account's keys as the node reports them. Verify them with `check_keys_of`."""
    return await api.ask(keys.account_keys, keys.KeysName(account.hex()))


def check_keys_of(account: NodeId, bundle: KeyBundle, proof: KeysProof | None, genesis: Genesis) -> None:
    """Raise a PeerError unless `bundle` (a set of public keys) is the account's original one, whose digest is the
    account's id, or the ledger recorded it as a replacement."""
    if node_id(bundle) == account:
        return
    event = (
        verify_event(proof.replaced, KeysReplaced, ValidatorHistory(genesis, proof.handovers), proof.stamps)
        if proof
        else None
    )
    if event is None or (event.account, event.bundle) != (account, bundle):
        raise BadSignature(
            "the node responded with somebody else's key when asked for the public keys of an account",
            field="keys",
            fix="report this to the operator of your node, which is faulty or dishonest",
        )


async def require_keys_of(api: ApiClient, network: Digest, account: NodeId, bundle: KeyBundle) -> None:
    """Check like `check_keys_of`, but fetch the proof and the genesis from the node if they are needed."""
    if node_id(bundle) != account:
        genesis = await api.ask(endpoints.genesis, None)
        proof = (await keys_at(api, account)).proof if value_digest(genesis) == network else None
        check_keys_of(account, bundle, proof, genesis)
