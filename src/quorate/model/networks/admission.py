"""The messages between a newcomer and the authority's admission endpoint. None reaches the ledger or the mesh."""

from typing import Annotated, Literal

import msgspec

from quorate.model.network import Genesis
from quorate.model.protocols import Since
from quorate.model.serialization.codec import Value
from quorate.model.signing.identity import KeyBundle
from quorate.model.signing.signature import SignatureBytes
from quorate.model.units import KIB, MIB, Count, Hash, Ms, Word

SECRET_BYTES = 16
DESKS_BYTES_MAX = 96 * KIB
MemberRole = Literal["provider", "requester", "validator"]
Pem = Annotated[bytes, msgspec.Meta(max_length=2 * KIB)]
Sentence = Annotated[str, msgspec.Meta(max_length=512)]


class DeskTerms(Value, frozen=True, tag="desk_terms"):
    """The desk's answer to an empty question. With `puzzle_bits` 0, it admits nobody without an invitation.
    `vote_key_bytes` is the length of a validator's public key, which tells its kind; it is 0 under a sequencer."""

    size_max = KIB

    version: Count
    network: Hash
    now_ms: Ms
    puzzle_bits: Count
    hubs: bool
    vote_key_bytes: Count


class JoinRequest(Value, frozen=True, tag="join_request"):
    """The identity with the keys `bundle` asks to become a member, and for a certificate for `tls_key`. A requester's
    node brings the keys of its `user`. Without the `secret` of an invitation, `solution` must solve the puzzle."""

    size_max = 12 * KIB

    network: Hash
    name: Word
    role: MemberRole
    bundle: KeyBundle
    user: KeyBundle | None
    tls_key: Pem
    secret: Annotated[bytes, msgspec.Meta(max_length=SECRET_BYTES)]
    solution: Count
    now_ms: Ms

    def __repr__(self) -> str:
        return f"JoinRequest({self.name!r})"


class RenewRequest(Value, frozen=True, tag="renew_request"):
    """A member asks for a new certificate for `tls_key`. It needs no old one."""

    size_max = 8 * KIB

    network: Hash
    bundle: KeyBundle
    tls_key: Pem
    now_ms: Ms


class PresenceRequest(Value, frozen=True, tag="presence_request"):
    """A member asks whether a node with its keys is connected to this governor's."""

    size_max = 8 * KIB

    network: Hash
    bundle: KeyBundle
    now_ms: Ms


class PresenceAnswer(Value, frozen=True, tag="presence_answer"):
    """The answer to a PresenceRequest."""

    size_max = KIB

    is_present: bool


class DesksRequest(Value, frozen=True, tag="desks_request"):
    """A member asks for the certificates and addresses of the present governors."""

    first_protocol = 10
    size_max = 8 * KIB

    network: Hash
    bundle: KeyBundle
    now_ms: Ms


AdmissionQuestion = JoinRequest | RenewRequest | PresenceRequest | DesksRequest


class DeskRequest(Value, frozen=True, tag="desk_request"):
    """`body` is a DeskQuestion. The node has signed its digest, and then the user, if it names one."""

    size_max = 32 * KIB

    version: Count
    body: Annotated[bytes, msgspec.Meta(max_length=JoinRequest.size_max)]
    signatures: Annotated[tuple[SignatureBytes, ...], msgspec.Meta(max_length=2)]

    def __repr__(self) -> str:
        return f"DeskRequest({len(self.body)} bytes)"


class Welcome(Value, frozen=True, tag="welcome"):
    """The ledger has registered the newcomer, and this is what it needs to begin. `connect` has the addresses of the
    governor's processes on the mesh. `desks` is the value of that name."""

    size_max = Genesis.size_max + MIB

    genesis: Annotated[bytes, msgspec.Meta(max_length=Genesis.size_max)]
    authority_pem: Pem
    certificate_pem: Pem
    connect: Annotated[tuple[Sentence, ...], msgspec.Meta(max_length=1024)]
    name: Word
    role: MemberRole
    operator: Word
    neighbourhood: Word
    desks: Annotated[bytes, msgspec.Meta(max_length=DESKS_BYTES_MAX), Since(10)] = b""


class Renewed(Value, frozen=True, tag="renewed"):
    """The answer to a RenewRequest."""

    size_max = 4 * KIB

    certificate_pem: Pem


class DeskRefusal(Value, frozen=True, tag="desk_refusal"):
    """Why the desk does not do what it was asked. `error` names a class of errors."""

    size_max = 16 * KIB

    error: Word
    message: Sentence
    field: Word
    limit: Sentence
    fix: Sentence
