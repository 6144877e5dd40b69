"""Encrypts a data set's key and file list for the recipient of a grant, and decrypts them for that recipient."""

from __future__ import annotations

import msgspec

from quorate.api.endpoints.registry import HEX
from quorate.client.keys.sealing import Parties
from quorate.crypto.data_sealing import DataCipher, chunk_list, use_of
from quorate.crypto.digests import KEY_BYTES, blob_digest, value_digest
from quorate.crypto.signing import Identity, RandomBytes, verify
from quorate.crypto.vault import grant_key
from quorate.crypto.wrapping import WRAP_OVERHEAD, WrapInfo, seal_key_digest, unwrap, wrap, wrap_info
from quorate.errors import BadCommitment, InvalidField, TooLarge
from quorate.model.job_parts.dataset import DataSet
from quorate.model.units import MIB, Digest, NodeId
from quorate.model.users.grant import GRANT_DOMAIN, GRANTED_DATA_BYTES_MAX, GrantOrder

_WRAP_BYTES = WRAP_OVERHEAD + KEY_BYTES


def require_grant_id(grant: str) -> None:
    if not HEX.fullmatch(grant):
        raise InvalidField(
            f"{grant[:80]!r} is not a grant id", field="grant", limit="0-9a-f", fix="look it up with quorate grant list"
        )


def wrapped_data(data: DataSet, parties: Parties, recipient: NodeId, public: bytes, draw: RandomBytes) -> bytes:
    """Return a fresh key wrapped for `recipient`, followed by the set's description sealed with that key."""
    info = _info(parties.network, use_of(chunk_list(data)).digest, parties.requester, recipient, public)
    fresh = draw(KEY_BYTES)
    wrapped = wrap(public, fresh, info) + DataCipher(fresh, 0).seal_chunk(0, msgspec.msgpack.encode(data))
    if len(wrapped) > GRANTED_DATA_BYTES_MAX:
        limit = f"{GRANTED_DATA_BYTES_MAX // MIB} MiB"
        raise TooLarge(
            "the data set's list of files is too long for a grant", field="data", limit=limit, fix="split the data set"
        )
    return wrapped


def opened_data(order: GrantOrder, name: str, identity: Identity) -> DataSet:
    """Return a grant's data set. Raises unless its owner signed exactly this set, in a grant with id prefix `name`."""
    grant = order.grant
    key = grant_key(identity)
    named = value_digest(order.grant)
    verify(grant.owner, order.bundle, GRANT_DOMAIN, grant.network, named, order.signature)
    if not named.hex().startswith(name) or blob_digest(order.data) != grant.sealed:
        raise BadCommitment(
            "the node responded with a different grant than the one requested",
            field="grant",
            fix="report this to the operator of your node, which is faulty or dishonest",
        )
    if grant.to != identity.node_id:
        raise InvalidField(
            "the grant was issued to another key", field="grant", fix="select that key's pseudonym with --as"
        )
    fresh = unwrap(key, order.data[:_WRAP_BYTES], _info(grant.network, grant.object, grant.owner, grant.to, key.public))
    plain = b"".join(DataCipher(fresh, 0).blocks_of(0, order.data[_WRAP_BYTES:])) if len(fresh) == KEY_BYTES else b""
    try:
        data = msgspec.msgpack.decode(plain, type=DataSet)
    except (msgspec.MsgspecError, UnicodeDecodeError):
        data = None
    if data is None or use_of(chunk_list(data)).digest != grant.object:
        raise BadCommitment(
            "the grant contains a different data set than it specifies",
            field="grant",
            fix="ask the owner for a new grant",
        )
    return data


def _info(network: Digest, data: Digest, owner: NodeId, recipient: NodeId, public: bytes) -> bytes:
    return wrap_info(WrapInfo(network, data, data, owner, recipient, seal_key_digest(public), "grant"))
