"""The messages with which a person signs in at a node and joins one of its tenants."""

from typing import Annotated

import msgspec

from quorate.model.serialization.codec import Value
from quorate.model.signing.identity import KeyBundle
from quorate.model.signing.signature import Stamp
from quorate.model.signing.signed_statements import Signed
from quorate.model.units import KIB, Bytes32, Hash, Ms, Node


class DoorAddress(msgspec.Struct, frozen=True):
    """Where an API is: `http://`, `https://` or `unix:` and a path. `authority` has certificates in PEM that the
    client trusts in place of the system's. `server_name` replaces the host in that check. `node` is hexadecimal."""

    url: str
    node: str = ""
    authority: str = ""
    server_name: str = ""


class SignIn(Value, frozen=True, tag="sign_in"):
    """A challenge of one node. It can be answered once, until `expires_ms`. The node leaves `door` empty. The signer
    writes the address that it has dialled there, so a server at another address cannot pass the answer on."""

    network: Hash
    node: Node
    door: Annotated[str, msgspec.Meta(max_length=KIB)]
    nonce: Bytes32
    expires_ms: Ms


class SignInOrder(Value, frozen=True, tag="sign_in_order"):
    """A challenge with the signature over its digest, in the domain `sign_in`, and the keys that made it."""

    size_max = 64 * KIB
    sign_in: SignIn
    bundle: KeyBundle
    signature: Annotated[bytes, msgspec.Meta(max_length=8 * KIB)]


class JoinTenant(Value, frozen=True, tag="join_tenant"):
    """The secret of an invitation, a sign-in of the key that joins, and the `register` with which this key opens its
    account on the ledger."""

    size_max = 128 * KIB
    secret: Bytes32
    proof: SignInOrder
    registration: Signed
    stamp: Stamp
