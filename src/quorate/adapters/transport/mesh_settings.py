"""The settings of a node on the mesh, and their checks: who it is, where it listens, and whom it talks to."""

from __future__ import annotations

from dataclasses import dataclass
from pathlib import Path

from cryptography import x509
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat

from quorate.adapters.transport.key_names import KeyNames
from quorate.adapters.transport.limits import check_node
from quorate.crypto.signing import Identity
from quorate.crypto.tls_certificates import PEM_BYTES_MAX, TlsKey, check_certificate
from quorate.errors import InvalidField, UnreadableFile
from quorate.model.addresses import LinkKind, parse_endpoint
from quorate.model.units import Millis, NodeId


@dataclass(frozen=True, slots=True)
class Credentials:
    """PEM files: the network's authority, this node's certificate, and its key (mode 0600)."""

    authority_path: Path
    certificate_path: Path
    key_path: Path


@dataclass(frozen=True, slots=True)
class MeshSettings:
    """The settings of one node. `network` is the network id. A node without `listen` only dials out."""

    network: bytes
    node: NodeId
    listen: str
    credentials: Credentials
    connect: tuple[str, ...] = ()
    links: tuple[LinkKind, ...] = ("tls",)
    members: frozenset[NodeId] = frozenset()
    identity: Identity | None = None
    """Given in a network with hubs, and only there: it signs the keys that prove the sender of a message."""
    hub: bool = False
    addresses_path: Path | None = None
    """Where the node keeps the addresses that it learns."""
    wire_log_path: Path | None = None
    """For tests: every payload is also written to this file, with its length in four bytes before it."""


def check_settings(settings: MeshSettings, now_ms: Millis) -> None:
    """Refuses settings that would otherwise fail later with a less clear error: unreadable, foreign, mismatched or
    expired credentials, and addresses of another form."""
    check_node(settings.node, "node")
    KeyNames.of(settings.network)
    if settings.listen:
        parse_endpoint(settings.listen, "listen")
    for endpoint in settings.connect:
        parse_endpoint(endpoint, "connect")
    if not settings.links or len(set(settings.links)) < len(settings.links):
        raise InvalidField(str(list(settings.links)), field="links", limit="tls, quic or both", fix="name each once")
    for member in settings.members:
        check_node(member, "members")
    if settings.hub and settings.identity is None:
        raise InvalidField("this network has no hubs", field="hub", fix="set hub to false")
    if settings.hub and not settings.listen:
        raise InvalidField("a hub has to listen", field="listen", fix="give an address that all members can reach")
    check_credentials(settings.credentials, settings.node, now_ms)


def check_credentials(credentials: Credentials, node: NodeId, now_ms: Millis) -> None:
    authority = _read_pem(credentials.authority_path, "authority")
    certificate = _read_pem(credentials.certificate_path, "certificate")
    key = TlsKey.from_pem(_read_pem(credentials.key_path, "key"))
    if credentials.key_path.stat().st_mode & 0o077:
        fix = f"chmod 600 {credentials.key_path}"
        raise InvalidField("can be read by others", field="key", limit="mode 0600", fix=fix)
    check_certificate(certificate, authority, node, now_ms)
    certified = x509.load_pem_x509_certificate(certificate).public_key()
    if certified.public_bytes(Encoding.PEM, PublicFormat.SubjectPublicKeyInfo) != key.public_pem:
        raise InvalidField("does not belong to the certificate", field="key", fix="use the key it was issued for")


def _read_pem(path: Path, field: str) -> bytes:
    try:
        with path.open("rb") as file:
            return file.read(PEM_BYTES_MAX + 1)
    except OSError as fault:
        reason = fault.strerror or type(fault).__name__
        raise UnreadableFile(f"{path}: {reason}", field=field, fix="give the path of a PEM file") from None
