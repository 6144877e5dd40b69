"""Opens the URL of a package index with the certificates, proxies and passwords that are configured for pip and uv.

The client that locks packages and the provider that fetches them both use this module, so they reach the same indexes.
"""

from __future__ import annotations

import base64
import contextlib
import functools
import http.client
import ipaddress
import netrc
import os
import ssl
import string
import threading
import urllib.request
from collections.abc import Iterable, Mapping, Sequence
from typing import NamedTuple
from urllib.parse import quote, unquote, urljoin, urlsplit

from quorate.execute.packages.pip_settings import list_certificates
from quorate.execute.packages.retries import StatusError

REDIRECTS_MAX = 10
_REDIRECTS = (301, 302, 303, 307, 308)
_CONTEXT_LOCK = threading.Lock()


class UnsupportedProxy(OSError):
    """The proxy uses SOCKS or TLS, which the standard library does not support."""


class UnreadableCertificate(OSError):
    """A certificate file that is named in the settings cannot be loaded."""


class ConnectionSettings(NamedTuple):
    """Settings for connecting to an index. Each of `certificates` is a file or directory; if there are none, the
    system's are used. If `proxy` is empty, the usual environment variables apply."""

    trusted_hosts: tuple[str, ...]
    proxy: str
    certificates: tuple[str, ...]
    client_certificate: str


def connection_settings(pip_options: Mapping[str, str], variables: Mapping[str, str]) -> ConnectionSettings:
    """Merge pip's options with uv's environment `variables`. Anything that either tool trusts is trusted."""
    return ConnectionSettings(
        trusted_hosts=(*pip_options.get("trusted-host", "").split(), *variables.get("UV_INSECURE_HOST", "").split()),
        proxy=pip_options.get("proxy", ""),
        certificates=list_certificates(pip_options, variables),
        client_certificate=variables.get("SSL_CLIENT_CERT") or pip_options.get("client-cert", ""),
    )


def open_address(
    address: str, settings: ConnectionSettings, headers: Mapping[str, str], sources: Sequence[str], silence_s: float
) -> http.client.HTTPResponse:
    """Send a request and follow its redirects. Raises StatusError and the exceptions of `urllib`.

    The URLs in `sources` may contain the password for a host. The password, the proxy and the certificate check are
    chosen again for each redirect, so that none of them carries over to another server.
    """
    target = address
    login = first_login = find_login(address, sources)
    for redirects in range(REDIRECTS_MAX + 1):
        response = _send(target, settings, headers, login, silence_s)
        status = response.status or 200  # a local file has no status
        if redirects and login and status in (400, 401, 403):  # a signed URL may reject an additional password
            response.close()
            response = _send(target, settings, headers, "", silence_s)
            status = response.status if response.status < 300 else status
        if status < 300:
            return response
        response.close()
        if status not in _REDIRECTS or "Location" not in response.headers:
            asks_for_password = status == 403 and "WWW-Authenticate" in response.headers
            raise StatusError(401 if asks_for_password else status, response.headers.get("Retry-After", ""))
        target = urljoin(response.url, quote(response.headers["Location"], string.punctuation, "latin-1"))
        scheme = urlsplit(target).scheme
        if scheme not in ("http", "https"):
            raise ValueError("the server redirects to a URL that is not http or https")
        is_downgrade = (urlsplit(address).scheme, scheme) == ("https", "http")
        login = "" if is_downgrade else find_login(target, [address, *sources], uses_default=False)
        login = login or (first_login if _origin_of(target) == _origin_of(address) else "")
    raise ValueError(f"the server redirects more than {REDIRECTS_MAX} times")


def _send(
    address: str, settings: ConnectionSettings, headers: Mapping[str, str], login: str, silence_s: float
) -> http.client.HTTPResponse:
    parts = urlsplit(address)
    host = parts.netloc.rpartition("@")[2]
    request = urllib.request.Request(parts._replace(netloc=host).geturl(), headers={"User-Agent": "quorate", **headers})
    if login:
        request.add_header("Authorization", f"Basic {base64.b64encode(login.encode()).decode()}")
    proxies = _find_proxies(settings, parts.hostname or "")
    if proxies.get(parts.scheme, "").startswith(("socks", "https:")) and not urllib.request.proxy_bypass(host):
        raise UnsupportedProxy("the proxy is not supported")
    is_trusted = not {host, parts.hostname}.isdisjoint(settings.trusted_hosts)
    with _CONTEXT_LOCK:
        context = _make_context(settings.certificates, settings.client_certificate, is_trusted)
    opener = urllib.request.OpenerDirector()
    opener.add_handler(urllib.request.ProxyHandler(proxies))
    opener.add_handler(urllib.request.HTTPSHandler(context=context))
    for handler in (urllib.request.HTTPHandler, urllib.request.FileHandler, urllib.request.UnknownHandler):
        opener.add_handler(handler())
    response: http.client.HTTPResponse = opener.open(request, timeout=silence_s)
    return response


def _origin_of(address: str) -> tuple[str, str | None, int]:
    parts = urlsplit(address)
    return parts.scheme, parts.hostname, parts.port or (443 if parts.scheme == "https" else 80)


def _find_proxies(settings: ConnectionSettings, host: str) -> dict[str, str]:
    system = urllib.request.getproxies()
    for exception in system.get("no", "").split(","):  # urllib supports names in NO_PROXY, but not IP ranges
        with contextlib.suppress(ValueError):
            if ipaddress.ip_address(host) in ipaddress.ip_network(exception.strip(), strict=False):
                return {}
    chosen = {scheme: settings.proxy or system.get(scheme) or system.get("all") for scheme in ("http", "https")}
    return {scheme: proxy for scheme, proxy in chosen.items() if proxy}


def find_login(address: str, sources: Iterable[str], *, uses_default: bool = True) -> str:
    """Return USER:PASSWORD from the URL, from the best-matching source on the same server, or from .netrc.

    `uses_default` allows the `default` entry of .netrc, which applies to all hosts.
    """
    wanted = urlsplit(address)
    nearest = sorted(sources, key=lambda source: not wanted.path.startswith(urlsplit(source).path.rstrip("/") + "/"))
    for source in (address, *nearest):
        parts = urlsplit(source)
        if parts.username and _origin_of(source) == _origin_of(address):
            return f"{unquote(parts.username)}:{unquote(parts.password or '')}"
    with contextlib.suppress(OSError, netrc.NetrcParseError):
        known = netrc.netrc(os.path.expanduser(os.environ.get("NETRC", "~/.netrc")))
        find_entry = known.authenticators if uses_default else known.hosts.get
        if wanted.hostname and (entry := find_entry(wanted.hostname)):
            return f"{entry[0] or entry[1]}:{entry[2]}"
    return ""


@functools.cache
def _make_context(certificates: tuple[str, ...], client_certificate: str, is_trusted: bool) -> ssl.SSLContext:
    """Return a TLS context. It is cached, because loading certificates is slower than downloading a small wheel."""
    places = [(None, place) if os.path.isdir(place) else (place, None) for place in certificates]
    first_file, first_folder = places[0] if places else (None, None)
    try:
        context = ssl.create_default_context(cafile=first_file, capath=first_folder)
        for file, folder in places[1:]:
            context.load_verify_locations(file, folder)
        if client_certificate:
            context.load_cert_chain(client_certificate)
    except OSError:
        raise UnreadableCertificate("a certificate file in the settings of pip or uv cannot be read") from None
    # Python 3.13 sets this flag, which rejects many company certificates that pip and uv accept.
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT
    if is_trusted:
        context.check_hostname = False
        context.verify_mode = ssl.CERT_NONE
    return context
