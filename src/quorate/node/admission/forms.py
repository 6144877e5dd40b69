"""Signs and checks requests to the desk, and carries its errors to the caller."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TypeVar

from quorate import errors
from quorate.crypto.digests import value_digest
from quorate.crypto.signing import Identity, node_id, verify
from quorate.model.admission import DeskRefusal, DeskRequest, JoinRequest, RenewRequest
from quorate.model.codec import Value, decode, encode, noun, noun_in
from quorate.model.identity import KeyBundle
from quorate.model.network import PROTOCOL_VERSION

V = TypeVar("V", bound=Value)

_TOLD: tuple[type[errors.QuorateError], ...] = (
    errors.InvitationRefused,
    errors.NameTaken,
    errors.AlreadyJoined,
    errors.WrongNetwork,
    errors.NotAMember,
    errors.OtherVersion,
    errors.PolicyRefused,
    errors.InvalidField,
    errors.ClockSkew,
    errors.MalformedBytes,
    errors.BadSignature,
    errors.NoNetwork,
    errors.LedgerHalted,
)
"""The errors whose text a stranger may read. Others may name paths of the founder's machine."""


def signed_request(request: JoinRequest | RenewRequest, signers: Sequence[Identity]) -> bytes:
    signatures = tuple(signer.sign(noun(request), request.network, value_digest(request)) for signer in signers)
    return encode(DeskRequest(version=PROTOCOL_VERSION, body=encode(request), signatures=signatures))


def check_signed(
    request: JoinRequest | RenewRequest, signers: Sequence[KeyBundle], signatures: Sequence[bytes]
) -> None:
    """Raises BadSignature unless each of `signers` has signed the whole request, and so its TLS key."""
    if len(signatures) != len(signers):
        raise errors.BadSignature(str(len(signatures)), field="signatures", limit=f"exactly {len(signers)}")
    for bundle, signature in zip(signers, signatures, strict=True):
        verify(node_id(bundle), bundle, noun(request), request.network, value_digest(request), signature)


def refusal_of(fault: Exception) -> DeskRefusal:
    if not isinstance(fault, _TOLD):
        fix = "try again later; the founder finds the reason in the log of the node"
        fault = errors.WorldError("cannot answer now", field="authority", fix=fix)
    return DeskRefusal(
        error=type(fault).__name__,
        message=_plain(fault.message, 512),
        field=_plain(fault.field, 128),
        limit=_plain(fault.limit, 512),
        fix=_plain(fault.fix, 512),
    )


def read_answer(data: bytes, kind: type[V]) -> V:
    """The answer of the desk. Raises its error, if it is a refusal."""
    if len(data) > DeskRefusal.size_max or noun_in(data) != noun(DeskRefusal):
        return decode(data, kind)
    told = decode(data, DeskRefusal)
    error = next((known for known in _TOLD if known.__name__ == told.error), errors.WorldError)
    raise error(_plain(told.message), field=_plain(told.field), limit=_plain(told.limit), fix=_plain(told.fix))


def _plain(text: str, length_max: int | None = None) -> str:
    """Without characters that give orders to a terminal."""
    return "".join(letter if " " <= letter <= "~" else "?" for letter in text[:length_max])
