"""Grants: one person lets another use a job, result, blob, data set or function at their node (docs/adr/access.md)."""

import re
from typing import Annotated, Literal

import msgspec

from quorate.errors import InvalidField
from quorate.model.serialization.codec import Value
from quorate.model.signing.identity import KeyBundle
from quorate.model.signing.signature import SignatureBytes
from quorate.model.units import KIB, MIB, Bytes32, Hash, KeyBytes, Ms, Node, NodeId, Word

GrantKind = Literal["job", "result", "blob", "function", "data"]
GRANT_DAYS, GRANT_DAYS_MAX = 7, 365
GRANTED_DATA_BYTES_MAX = 4 * MIB
DID = "did:quorate:"
GRANT_DOMAIN, GRANTEE_DOMAIN = "grant", "grantee"


class Grantee(Value, frozen=True, tag="grantee"):
    """The public key for which others wrap the keys that they grant. `signature` is over the digest of `seal_key`, so
    that the node cannot substitute its own key."""

    size_max = 16 * KIB
    bundle: KeyBundle
    seal_key: KeyBytes
    signature: SignatureBytes


class AccessGrant(Value, frozen=True, tag="grant"):
    """`owner` lets `to` use `object` at `node`: the id of a job, the digest of a blob or of a data set, or a contract
    with the name of its `function`. For a private result, `sealed` has its keys, wrapped for `to`. For a data set it
    has the digest of `GrantOrder.data`. The id of a grant is its digest."""

    size_max = 8 * KIB
    network: Hash
    node: Node
    owner: Node
    to: Node
    kind: GrantKind
    object: Hash
    function: Word
    sealed: KeyBytes
    expires_ms: Ms
    nonce: Bytes32


class GrantOrder(Value, frozen=True, tag="grant_order"):
    """A grant with the keys of its owner, and their signature over its digest. `data` has the key, the files and the
    chunks of a granted data set, wrapped for the recipient."""

    size_max = GRANTED_DATA_BYTES_MAX + 24 * KIB
    grant: AccessGrant
    bundle: KeyBundle
    signature: SignatureBytes
    data: Annotated[bytes, msgspec.Meta(max_length=GRANTED_DATA_BYTES_MAX)]


class GrantView(msgspec.Struct, frozen=True):
    """A grant that is currently valid. `owner` and `to` begin with `did:quorate:`."""

    id: str
    owner: str
    to: str
    kind: GrantKind
    object: str
    function: str
    expires_ms: int


def did_of(account: bytes) -> str:
    return DID + account.hex()


def account_of(did: str) -> NodeId:
    if not re.fullmatch("[0-9a-f]{64}", text := did.removeprefix(DID)):
        limit, fix = f"{DID} and 64 hexadecimal digits", "ask the recipient for the DID that quorate key show prints"
        raise InvalidField(f"{did[:90]!r} is not the DID of a key", field="to", limit=limit, fix=fix)
    return NodeId(bytes.fromhex(text))
