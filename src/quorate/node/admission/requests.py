"""Signs and verifies requests to a governor's admission endpoint (`Desk` in type names), and encodes its errors."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import NamedTuple, TypeVar

from quorate import errors
from quorate.crypto.digests import value_digest
from quorate.crypto.signing import Identity, node_id, verify
from quorate.crypto.tls_certificates import TlsKey
from quorate.errors import ClockSkew, InvitationRefused
from quorate.model.networks.admission import (
    AdmissionQuestion,
    DeskRefusal,
    DeskRequest,
    DesksRequest,
    DeskTerms,
    JoinRequest,
    MemberRole,
    PresenceRequest,
    RenewRequest,
)
from quorate.model.protocols import NEWEST, OLDEST
from quorate.model.serialization.codec import Value, decode, encode, entry_in, type_tag, type_tag_in
from quorate.model.signing.identity import KeyBundle
from quorate.model.units import Digest, Millis

V = TypeVar("V", bound=Value)

_PUBLIC_ERRORS: tuple[type[errors.QuorateError], ...] = (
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
"""The errors whose text may be sent to a non-member. Other errors may contain paths on the governor's machine."""
NEWCOMER_SKEW_MS_MAX = 60_000
"""Well below the skew allowed between members: two newcomers may be off in opposite directions, and clocks drift."""
NEW_INVITATION_FIX = "ask a governor for a new invitation: quorate network invite"


class Newcomer(NamedTuple):
    """A machine that wants to join, with the keys that it has generated. A requester also has a `user`, who signs jobs.
    `check_terms` raises if the network's terms are unacceptable, and runs before the invitation is used up."""

    name: str
    role: MemberRole
    identity: Identity
    tls_key: TlsKey
    user: Identity | None = None
    check_terms: Callable[[DeskTerms], None] | None = None

    def question(self, network: Digest, secret: bytes, solution: int, now_ms: Millis) -> bytes:
        """Return the encoded and signed request to join."""
        request = JoinRequest(
            network=network,
            name=self.name,
            role=self.role,
            bundle=self.identity.bundle,
            user=self.user.bundle if self.user else None,
            tls_key=self.tls_key.public_pem,
            secret=secret,
            solution=solution,
            now_ms=now_ms,
        )
        return signed_request(request, [signer for signer in (self.identity, self.user) if signer])


def signed_request(request: AdmissionQuestion, signers: Sequence[Identity]) -> bytes:
    signatures = tuple(signer.sign(type_tag(request), request.network, value_digest(request)) for signer in signers)
    # The format is unchanged since the oldest version. A newcomer reads the current protocol from `DeskTerms`.
    return encode(DeskRequest(version=OLDEST, body=encode(request), signatures=signatures))


def read_request(data: bytes) -> tuple[AdmissionQuestion, tuple[bytes, ...]]:
    if len(data) > DeskRequest.size_max:
        raise errors.MalformedBytes(
            f"the admission request is too large ({len(data)} bytes)",
            field="size",
            limit=f"{DeskRequest.size_max} bytes",
        )
    version = entry_in(data, "version")
    if isinstance(version, int) and not OLDEST <= version <= NEWEST:
        message = (
            f"the governor supports admission protocol versions {OLDEST} to {NEWEST}, but this program uses version "
            f"{version}"
        )
        raise errors.OtherVersion(
            message, field="version", fix=f"install a Quorate release that supports version {NEWEST}"
        )
    signed = decode(data, DeskRequest)
    if type_tag_in(signed.body) == type_tag(RenewRequest):
        return decode(signed.body, RenewRequest), signed.signatures
    if type_tag_in(signed.body) == type_tag(PresenceRequest):
        return decode(signed.body, PresenceRequest), signed.signatures
    if type_tag_in(signed.body) == type_tag(DesksRequest):
        return decode(signed.body, DesksRequest), signed.signatures
    return decode(signed.body, JoinRequest), signed.signatures


def check_signed(request: AdmissionQuestion, signers: Sequence[KeyBundle], signatures: Sequence[bytes]) -> None:
    """Raise BadSignature unless each of `signers` has signed the whole request, including any TLS key in it."""
    if len(signatures) != len(signers):
        raise errors.BadSignature(
            f"the request to the network's admission endpoint has the wrong number of signatures ({len(signatures)})",
            field="signatures",
            limit=f"exactly {len(signers)}",
        )
    for bundle, signature in zip(signers, signatures, strict=True):
        verify(node_id(bundle), bundle, type_tag(request), request.network, value_digest(request), signature)


def refusal_of(error: Exception) -> DeskRefusal:
    if not isinstance(error, _PUBLIC_ERRORS):
        fix = "try again later; the governor can find the cause in its node's log"
        error = errors.WorldError("the governor's node cannot handle the request right now", field="authority", fix=fix)
    return DeskRefusal(
        error=type(error).__name__,
        message=_sanitize(error.message, 512),
        field=_sanitize(error.field, 128),
        limit=_sanitize(error.limit, 512),
        fix=_sanitize(error.fix, 512),
    )


def read_answer(data: bytes, kind: type[V]) -> V:
    """Decode a response of the admission endpoint as `kind`. If the response is a refusal, raise its error."""
    if len(data) > DeskRefusal.size_max or type_tag_in(data) != type_tag(DeskRefusal):
        return decode(data, kind)
    refusal = decode(data, DeskRefusal)
    error_type = next((known for known in _PUBLIC_ERRORS if known.__name__ == refusal.error), errors.WorldError)
    raise error_type(
        _sanitize(refusal.message),
        field=_sanitize(refusal.field),
        limit=_sanitize(refusal.limit),
        fix=_sanitize(refusal.fix),
    )


def _sanitize(text: str, length_max: int | None = None) -> str:
    """Truncate `text`, and replace all but printable ASCII with "?" so that it cannot control a terminal."""
    return "".join(char if " " <= char <= "~" else "?" for char in text[:length_max])


def check_clock(client_ms: int, authority_ms: int, skew_ms_max: int) -> None:
    """Raise ClockSkew if the two clocks differ by more than `skew_ms_max`. Both sides call this function and
    `check_uninvited`, so that a newcomer detects a problem before it sends its secret."""
    if abs(client_ms - authority_ms) > skew_ms_max:
        side = "ahead of" if client_ms > authority_ms else "behind"
        raise ClockSkew(
            f"this machine's clock is {abs(client_ms - authority_ms) // 1000} s {side} the governor's",
            field="clock",
            limit=f"{skew_ms_max // 1000} s",
            fix="set both clocks (timedatectl set-ntp true), then try again",
        )


def check_uninvited(role: str, puzzle_bits: int) -> None:
    """Raises InvitationRefused unless a solved puzzle is enough for this role."""
    if not puzzle_bits or role == "validator":
        message = f"the invitation has no secret, and this network admits no {role} without one"
        raise InvitationRefused(message, field="invitation", fix=f"paste the whole line, or {NEW_INVITATION_FIX}")
