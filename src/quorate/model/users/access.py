"""The messages with which a person signs in at a node and joins one of its tenants."""

from typing import Annotated

import msgspec

from quorate.model.serialization.codec import Value
from quorate.model.signing.identity import KeyBundle
from quorate.model.signing.signature import Stamp
from quorate.model.signing.signed_statements import Signed
from quorate.model.units import KIB, Bytes32, Hash, Ms, Node


class DoorAddress(msgspec.Struct, frozen=True):
    """The address of an API: `http://`, `https://`, or `unix:` and a path. `authority` has PEM certificates that the
    client trusts instead of the system's. `server_name` replaces the host in that check. `node` is a hexadecimal id."""

    url: str
    node: str = ""
    authority: str = ""
    server_name: str = ""


class SignIn(Value, frozen=True, tag="sign_in"):
    """A node's challenge, which can be answered once, until `expires_ms`. The node leaves `door` empty. The signer
    fills in the API address that it connected to, so that a server at another address cannot relay the response."""

    network: Hash
    node: Node
    door: Annotated[str, msgspec.Meta(max_length=KIB)]
    nonce: Bytes32
    expires_ms: Ms


class SignInOrder(Value, frozen=True, tag="sign_in_order"):
    """A challenge with the signature over its digest, in the domain `sign_in`, and the signer's public keys."""

    size_max = 64 * KIB
    sign_in: SignIn
    bundle: KeyBundle
    signature: Annotated[bytes, msgspec.Meta(max_length=8 * KIB)]


class JoinTenant(Value, frozen=True, tag="join_tenant"):
    """A request to join a tenant: the secret of an invitation, a sign-in by the joining key, and the `register`
    transaction that opens this key's account on the ledger."""

    size_max = 128 * KIB
    secret: Bytes32
    proof: SignInOrder
    registration: Signed
    stamp: Stamp
