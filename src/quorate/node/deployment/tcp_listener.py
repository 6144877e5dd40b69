"""Validates the settings of the API's TCP listener (the *door*) and opens it. Commands also use this as a check."""

from __future__ import annotations

import contextlib
import errno
import re
import socket
import ssl
from pathlib import Path
from typing import NamedTuple

from cryptography import x509
from cryptography.hazmat.primitives.serialization import Encoding

from quorate.errors import ContradictoryOptions, InvalidField, PortTaken
from quorate.files.private import replace_file
from quorate.home.config import API_URL, TcpListener, api_url
from quorate.model.nodes.addresses import NodeAddress, parse_endpoint
from quorate.node.listen_addresses import bound, is_loopback

BACKLOG = 4_096
TLS_OPTIONS = "--door-certificate FILE and --door-key FILE"
_ORIGIN = re.compile(r"https?://([a-z0-9.-]+|\[[0-9a-f:]+\])(:[0-9]{1,5})?")


class OpenListener(NamedTuple):
    """A listening socket of the API. `endpoint` is the address for clients, and `names` are all of its host names.
    `authority` is the root certificate in PEM, if the certificate file includes it."""

    listener: socket.socket
    endpoint: NodeAddress
    tls: ssl.SSLContext | None
    authority: str
    names: tuple[str, ...]

    @property
    def url(self) -> str:
        return self._url_of(self.endpoint.host)

    @property
    def aliases(self) -> list[str]:
        return [self._url_of(name) for name in self.names]

    def _url_of(self, host: str) -> str:
        return f"{'https' if self.tls else 'http'}://{self.endpoint._replace(host=host)}"

    def note_in(self, folder: Path) -> None:
        if self.url != api_url(folder):  # write only on change, so that a node starts on a full disk
            replace_file(folder / API_URL, f"{self.url}\n".encode())


def open_tcp_listener(settings: TcpListener, last_url: str = "") -> OpenListener:
    """Open the listener, or raise PortTaken or a UserError. Port 0 prefers the port of `last_url`, because existing
    invitations contain it."""
    host, port = _endpoint(settings.address, "door")
    for origin in settings.origins:
        if not _ORIGIN.fullmatch(origin):
            limit, fix = "scheme, host and port in lower case", "write the origin like https://app.example.org"
            raise InvalidField(f"{origin[:80]!a} is not a valid origin", field="door-origin", limit=limit, fix=fix)
    tls, names, authority = (
        _load_tls(settings, host) if settings.certificate or settings.key else (None, (host, "localhost"), "")
    )
    if not tls and not is_loopback(str(NodeAddress(host, 1))):
        message = f"tokens would be sent to {host} unencrypted"
        raise ContradictoryOptions(message, field="door", limit="loopback, or TLS", fix=f"add {TLS_OPTIONS}")
    listener = None
    if not port and last_url:
        with contextlib.suppress(PortTaken, InvalidField):
            listener = listen_tcp(settings.address[:-1] + last_url.rpartition(":")[2], "door")
    listener = listener or listen_tcp(settings.address, "door")
    return OpenListener(listener, NodeAddress(names[0], listener.getsockname()[1]), tls, authority, names)


def listen_tcp(address: str, field: str) -> socket.socket:
    """Listen on `address`, where port 0 means any free port. Raise PortTaken or InvalidField on failure."""
    try:
        listener = bound(_endpoint(address, field))
    except OSError as error:
        if error.errno == errno.EADDRINUSE:
            fix = "stop the program that listens there, or choose another port"
            raise PortTaken(f"{address} is already in use", field=field, fix=fix) from None
        limit = "an address of this machine, and a port that you may use"
        raise InvalidField(
            f"the node cannot listen on {address}: {error.strerror}",
            field=field,
            limit=limit,
            fix="choose another address",
        ) from None
    listener.listen(BACKLOG)
    return listener


def listen_near(preferred: int, last: int, field: str) -> socket.socket:
    """Listen on 127.0.0.1. Try the preferred port, then the last used one, which users may have saved, then any."""
    for port in filter(None, (preferred, last)):
        with contextlib.suppress(PortTaken):
            return listen_tcp(f"127.0.0.1:{port}", field)
    return listen_tcp("127.0.0.1:0", field)


def note_port(path: Path, port: int) -> None:
    replace_file(path, f"{port}\n".encode())


def _endpoint(address: str, field: str) -> NodeAddress:
    if address.endswith(":0"):
        return parse_endpoint(address[:-1] + "1", field)._replace(port=0)
    return parse_endpoint(address, field)


def _load_tls(settings: TcpListener, host: str) -> tuple[ssl.SSLContext, tuple[str, ...], str]:
    """Return the TLS context, the certificate's host names with the best match first, and its root in PEM."""
    if not (settings.certificate and settings.key):
        raise ContradictoryOptions(
            "TLS needs both a certificate file and a key file", field="door", fix=f"pass {TLS_OPTIONS}"
        )
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.minimum_version = ssl.TLSVersion.TLSv1_3
    try:
        if Path(settings.key).stat().st_mode & 0o007:
            raise InvalidField(
                "every user of this machine can access the TLS key file",
                field="door-key",
                fix=f"run chmod 600 {settings.key}",
            )
        chain = x509.load_pem_x509_certificates(Path(settings.certificate).read_bytes())
        context.load_cert_chain(settings.certificate, settings.key, password=b"")
        named = chain[0].extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    except (OSError, ValueError, x509.ExtensionNotFound) as error:
        limit = "a certificate with subjectAltName, and its key without a password, both in PEM"
        raise InvalidField(
            f"the TLS certificate or key cannot be loaded: {str(error)[:160]}",
            field="door-certificate",
            limit=limit,
            fix="check the certificate file and the key file",
        ) from None
    names = [*named.get_values_for_type(x509.DNSName), *map(str, named.get_values_for_type(x509.IPAddress))]
    fits = host in names or f"*.{host.partition('.')[2]}" in names
    name = host if fits else next((name for name in names if "*" not in name), host)
    root = chain[-1]
    return context, (name, *names), root.public_bytes(Encoding.PEM).decode() if root.issuer == root.subject else ""
