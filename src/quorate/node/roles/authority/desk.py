"""Answers the bytes of a stranger with bytes. Only a signed request with a good invitation reaches the node's loop."""

from __future__ import annotations

from quorate.crypto.credentials import CERTIFICATE_MS, Lifetime
from quorate.crypto.signing import node_id
from quorate.errors import MalformedBytes, OtherVersion, WrongNetwork
from quorate.model.admission import DeskRequest, DeskTerms, JoinRequest, Renewed, RenewRequest, Welcome
from quorate.model.codec import Value, decode, encode, entry_in, noun, noun_in
from quorate.model.network import PROTOCOL_VERSION
from quorate.model.units import CLOCK_SKEW_MS_MAX
from quorate.node.admission.checks import check_clock
from quorate.node.admission.forms import check_signed, refusal_of
from quorate.node.roles.authority.role import AuthorityRole

STRANGER = bytes(4)
"""Who the log blames. All strangers share one name, and so one line a minute for each kind of fault."""


async def answer(authority: AuthorityRole, question: bytes) -> bytes:
    """Never raises. The empty question means the same in every version of the protocol."""
    try:
        return encode(await _answer(authority, question))
    except Exception as fault:
        authority.node.complaints.note(STRANGER, fault)
        return encode(refusal_of(fault))


async def _answer(authority: AuthorityRole, question: bytes) -> Value:
    node = authority.node
    now_ms = node.ports.clock.now_ms()
    if not question:
        genesis = node.genesis
        return DeskTerms(
            version=PROTOCOL_VERSION,
            network=node.network,
            now_ms=now_ms,
            puzzle_bits=genesis.joining.puzzle_bits,
            hubs=genesis.hubs,
            vote_key_bytes=len(genesis.validators[0].vote) if genesis.validators else 0,
        )
    request, signatures = _read(question)
    if request.network != node.network:
        fix = "correct desk in config.json, or join this network with an invitation"
        raise WrongNetwork("this desk serves another network", field="network", fix=fix)
    check_clock(request.now_ms, now_ms, CLOCK_SKEW_MS_MAX)
    if isinstance(request, JoinRequest):
        return await _welcome(authority, request, signatures)
    authority.member(node_id(request.bundle))
    check_signed(request, [request.bundle], signatures)
    return Renewed(certificate_pem=_certificate(authority, request))


def _read(question: bytes) -> tuple[JoinRequest | RenewRequest, tuple[bytes, ...]]:
    if len(question) > DeskRequest.size_max:
        raise MalformedBytes(f"{len(question)} bytes", field="size", limit=f"{DeskRequest.size_max} bytes")
    version = entry_in(question, "version")
    if isinstance(version, int) and version != PROTOCOL_VERSION:
        message = f"this network speaks version {PROTOCOL_VERSION}, this program version {version}"
        raise OtherVersion(message, field="version", fix=f"install a Quorate that speaks version {PROTOCOL_VERSION}")
    signed = decode(question, DeskRequest)
    if noun_in(signed.body) == noun(RenewRequest):
        return decode(signed.body, RenewRequest), signed.signatures
    return decode(signed.body, JoinRequest), signed.signatures


async def _welcome(authority: AuthorityRole, request: JoinRequest, signatures: tuple[bytes, ...]) -> Welcome:
    if not authority.knows(node_id(request.bundle)):
        authority.entitlement(request)  # before the signatures, which cost more and fill a cache of keys
        authority.node.require_room()
    check_signed(request, [bundle for bundle in (request.bundle, request.user) if bundle], signatures)
    certificate_pem = _certificate(authority, request)  # now, so that a bad TLS key spends nothing
    member = await authority.admit(request)
    return Welcome(
        genesis=encode(authority.node.genesis),
        authority_pem=authority.office.certifier.certificate_pem,
        certificate_pem=certificate_pem,
        connect=authority.office.connect,
        name=member.name,
        role=request.role,
        operator=member.operator,
        neighbourhood=member.neighbourhood,
    )


def _certificate(authority: AuthorityRole, request: JoinRequest | RenewRequest) -> bytes:
    ports = authority.node.ports
    lifetime = Lifetime(ports.clock.now_ms(), CERTIFICATE_MS)
    return authority.office.certifier.issue(node_id(request.bundle), request.tls_key, lifetime, ports.entropy.draw)
