"""`quorate gateway`: serves the network's services over HTTP to visitors who have not installed Quorate."""

from __future__ import annotations

import ipaddress
import re
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import TYPE_CHECKING

from cyclopts import App

from quorate import errors
from quorate.cli.options.global_options import PLAIN, OutputOptions
from quorate.cli.options.help_pages import SYSTEM_ERRORS, epilogue
from quorate.cli.terminal import foreground, render
from quorate.home.config import GATEWAY_SOCKET, home_folder
from quorate.products.services.api.gateway_endpoints import open_gateway

if TYPE_CHECKING:
    from ssl import SSLContext

_HOST = re.compile(r"[a-z0-9-]{1,63}(\.[a-z0-9-]{1,63})*")

app = App(
    name="gateway",
    help_epilogue=epilogue(
        "quorate gateway\nquorate gateway --listen :443 --domain apps.example --cert chain.pem --key key.pem",
        errors.InvalidField,
        errors.ContradictoryOptions,
        errors.PortTaken,
        *SYSTEM_ERRORS,
    ),
)


@app.default
def gateway(
    *,
    listen: str = "",
    domain: str = "",
    cert: tuple[Path, ...] = (),
    key: tuple[Path, ...] = (),
    allow: tuple[str, ...] = (),
    proxy: str = "",
    output: OutputOptions = PLAIN,
) -> int:
    """Serve the network's services to browsers. Without options, your node serves them to this machine only.

    With --listen, this process serves other people. It can read all their requests and responses.

    Parameters
    ----------
    listen
        The address to listen on: HOST:PORT, or :PORT for all IPv4 addresses. Without --cert, it must be loopback.
    domain
        The service NAME is at NAME.DOMAIN (default: localhost). Use a domain that serves nothing else.
    cert
        A TLS certificate with its chain, in PEM. Repeat it with --key for more names. It is reloaded when it changes.
    key
        The private key of that certificate, in PEM.
    allow
        HOST=NAME also serves the service NAME at HOST, as long as its owner lists that domain on the ledger.
    proxy
        The IP address of a reverse proxy. It must append each visitor's address to X-Forwarded-For.
    """
    if listen:
        return _serve(listen, domain.lower() or "localhost", _allowed(allow), _pairs(cert, key), _proxy(proxy), output)
    if domain or cert or key or allow or proxy:
        raise errors.ContradictoryOptions(
            "--domain, --cert, --key, --allow and --proxy apply only to a public gateway",
            field="listen",
            fix="add --listen HOST:PORT, or omit those options",
        )
    address = foreground.ask(open_gateway, None)
    return output.answer(
        {"url": address.url_of("NAME"), "port": address.port, "note": address.note},
        "; ".join(filter(None, (f"the service NAME is at {address.url_of('NAME')}", address.note))),
    )


def _pairs(chains: Sequence[Path], keys: Sequence[Path]) -> list[tuple[Path, Path]]:
    if len(chains) != len(keys):
        raise errors.ContradictoryOptions(
            "the number of certificates differs from the number of keys",
            field="cert",
            fix="pass one --key for each --cert",
        )
    return list(zip(chains, keys, strict=True))


def _allowed(allow: Sequence[str]) -> dict[str, str]:
    allowed = {host: name for host, _, name in (one.lower().partition("=") for one in allow)}
    if not all(_HOST.fullmatch(text) for pair in allowed.items() for text in pair):
        raise errors.InvalidField(
            "the value of --allow is not of the form HOST=SERVICE",
            field="allow",
            fix="pass a host and a service, such as --allow shop.example=shop",
        )
    return allowed


def _proxy(address: str) -> str:
    """Validate the proxy's IP address, and normalize it so that it compares equal to a socket's peer address."""
    try:
        return address and str(ipaddress.ip_address(address))
    except ValueError:
        raise errors.InvalidField(
            f"{address[:80]!a} is not an IP address",
            field="proxy",
            limit="one IP address",
            fix="pass an address such as --proxy 127.0.0.1",
        ) from None


def _tls(address: str, domain: str, hosts: Sequence[str], pairs: Sequence[tuple[Path, Path]]) -> SSLContext | None:
    from quorate.node.listen_addresses import is_loopback
    from quorate.products.services.api.gateway.domains import Certificates

    if not _HOST.fullmatch(domain):
        raise errors.InvalidField(
            f"{domain[:80]!a} is not a valid domain name",
            field="domain",
            fix="pass a domain such as --domain apps.example",
        )
    if not pairs:
        if is_loopback(address.rpartition(":")[0] + ":1"):
            return None
        message, fix = (
            "without a certificate, visitors' requests would cross the network unencrypted",
            "add --cert FILE --key FILE",
        )
        raise errors.ContradictoryOptions(message, field="listen", limit="a loopback address, or TLS", fix=fix)
    certificates = Certificates(pairs)
    for host in (f"*.{domain}", *hosts):
        certificates.require(host)
    return certificates.context


def _serve(
    listen: str,
    domain: str,
    allowed: Mapping[str, str],
    pairs: Sequence[tuple[Path, Path]],
    proxy: str,
    output: OutputOptions,
) -> int:
    from quorate.node.deployment.tcp_listener import listen_tcp
    from quorate.products.services.api.gateway.app import serve_gateway
    from quorate.products.services.api.gateway.domains import OwnDomains
    from quorate.products.services.api.gateway.relay import RelayedBackend

    address = f"0.0.0.0{listen}" if listen.startswith(":") else listen
    tls, front = _tls(address, domain, list(allowed), pairs), RelayedBackend(home_folder() / "node" / GATEWAY_SOCKET)
    with listen_tcp(address, "listen") as listener:
        foreground.ask(open_gateway, None)
        port = listener.getsockname()[1]
        url = f"{'https' if tls else 'http'}://NAME.{domain}{'' if port == (443 if tls else 80) else f':{port}'}/"
        foreground.on_interruption("the gateway has stopped; the services keep running")
        if output.json:
            render.say_json_line({"url": url, "port": port})
        else:
            render.say(f"the service NAME is at {url}; this process can read what it forwards; Ctrl-C stops it")
        foreground.run(lambda: serve_gateway(listener, front, domain, tls, OwnDomains(front, allowed), proxy))
    return 0
