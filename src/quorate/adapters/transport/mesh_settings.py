"""The settings of a node in the mesh (the network between nodes), and their validation. A *hub* relays for others."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

from cryptography import x509
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat

from quorate.adapters.transport.key_names import KeyNames
from quorate.adapters.transport.limits import check_node
from quorate.crypto.signing import Identity
from quorate.crypto.tls_certificates import TlsKey, certificates_in, check_certificate, issuer_among
from quorate.errors import InvalidField, UnreadableFile, quote_word
from quorate.model.nodes.addresses import LinkKind, parse_endpoint
from quorate.model.units import MIB, Millis, NodeId


@dataclass(frozen=True, slots=True)
class Credentials:
    """The PEM files of the network's certificate authority, this node's certificate, and its key (mode 0600). If a file
    exists at `roots_path`, its authorities replace the one at `authority_path`."""

    authority_path: Path
    certificate_path: Path
    key_path: Path
    roots_path: Path | None = None

    @property
    def trusted_path(self) -> Path:
        return self.roots_path if self.roots_path and self.roots_path.exists() else self.authority_path


@dataclass(frozen=True, slots=True)
class MeshSettings:
    """The settings of one node. `network` is the network id. A node without `listen` only dials out."""

    network: bytes
    identity: Identity
    listen: str
    credentials: Credentials
    connect: tuple[str, ...] = ()  # the addresses to dial
    links: tuple[LinkKind, ...] = ("tls",)
    members: frozenset[NodeId] = frozenset()
    has_hubs: bool = False  # whether the network uses hubs
    hub: bool = False  # whether this node is one
    announced: str = ""
    """The address that a hub announces to its peers, if it differs from `listen`."""
    addresses_path: Path | None = None
    """The file in which the node stores the peer addresses that it learns."""
    wire_log_path: Path | None = None
    """For tests: every payload is also written to this file, prefixed with its length in four bytes."""
    choose_listen: Callable[[], str] | None = None
    """Returns the current listen address of a node without hubs, and may block. It is None if the address is fixed."""

    @property
    def node(self) -> NodeId:
        return self.identity.node_id


def check_settings(settings: MeshSettings, now_ms: Millis) -> None:
    """Validate the addresses and credentials now, since Zenoh would fail later with a less clear error."""
    KeyNames.of(settings.network)
    if settings.listen:
        parse_endpoint(settings.listen, "listen")
    for endpoint in settings.connect:
        parse_endpoint(endpoint, "connect")
    if not settings.links or len(set(settings.links)) < len(settings.links):
        raise InvalidField(
            f"{list(settings.links)} is not a valid list of link types",
            field="links",
            limit="tls, quic or both",
            fix="list each link type once",
        )
    for member in settings.members:
        check_node(member, "members")
    if settings.hub and not settings.has_hubs:
        raise InvalidField(
            "this node is configured as a hub (a relay for other nodes), but this network has no hubs",
            field="hub",
            fix="set hub to false",
        )
    if settings.hub and not settings.listen:
        raise InvalidField(
            "a hub needs an address to listen on, because other nodes connect to the network through it",
            field="listen",
            fix="set an address that all members can reach",
        )
    check_credentials(settings.credentials, settings.node, now_ms)


def check_credentials(credentials: Credentials, node: NodeId, now_ms: Millis) -> None:
    roots = certificates_in(_read_pem(credentials.trusted_path, "authority"))
    certificate = _read_pem(credentials.certificate_path, "certificate")
    key = TlsKey.from_pem(_read_pem(credentials.key_path, "key"))
    if credentials.key_path.stat().st_mode & 0o077:
        fix = f"run chmod 600 {quote_word(credentials.key_path)}"
        raise InvalidField(
            "other users of this machine can access the TLS key file", field="key", limit="mode 0600", fix=fix
        )
    check_certificate(certificate, issuer_among(certificate, roots) or roots[0], node, now_ms)
    certified = x509.load_pem_x509_certificate(certificate).public_key()
    if certified.public_bytes(Encoding.PEM, PublicFormat.SubjectPublicKeyInfo) != key.public_pem:
        raise InvalidField(
            "the TLS key does not match the certificate",
            field="key",
            fix="use the key that the certificate was issued for",
        )


def _read_pem(path: Path, field: str) -> bytes:
    try:
        with path.open("rb") as file:
            return file.read(MIB)
    except OSError as error:
        reason = error.strerror or type(error).__name__
        raise UnreadableFile(
            f"{path} cannot be loaded: {reason}", field=field, fix="specify the path of a PEM file"
        ) from None
