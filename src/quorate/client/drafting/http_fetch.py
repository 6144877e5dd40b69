"""Fetches a URL that a job requested. The URL is untrusted, so the request has no credentials, uses no proxy, and
reaches only public addresses unless the user allows others."""

from __future__ import annotations

import contextlib
import http.client
import ipaddress
import re
import socket
import ssl
import threading
from collections.abc import Iterator
from functools import partial
from typing import Any, NamedTuple
from urllib.parse import quote, urljoin, urlsplit

from quorate.client.records.network_attempts import PLAIN_URL, SEND_DOWNLOAD
from quorate.errors import TooLarge, UnsentFiles
from quorate.execute.packages.retries import CutOff, StatusError, call_with_retries
from quorate.files.file_formatting import file_size
from quorate.model.demands import NO_NETWORK
from quorate.model.job import INPUT_BYTES_MAX

REDIRECTS_MAX = 5
REQUEST_SECONDS_MAX = 120.0
CONNECT_SECONDS_MAX = 10.0
_HEADERS = {"User-Agent": "quorate", "Accept": "*/*", "Connection": "close"}
_REDIRECTS = (301, 302, 303, 307, 308)
_DROPPED_HEADERS = ("set-cookie", "set-cookie2", "connection", "keep-alive", "transfer-encoding", "content-length")
_NAT64 = ipaddress.IPv6Network("64:ff9b::/96")
_FIX = f"{SEND_DOWNLOAD}, or accept the result with --allow {NO_NETWORK}"


class Response(NamedTuple):
    """An HTTP response. `head` has the status line and the headers. `location` is the redirect's URL, or empty."""

    url: str
    head: bytes
    body: bytes
    location: str


def fetch(url: str, bytes_max: int, *, allows_private: bool) -> list[Response]:
    """Fetch `url`, follow its redirects, and return all responses. Raises UnsentFiles or TooLarge."""
    responses: list[Response] = []
    target = url
    for _ in range(REDIRECTS_MAX + 1):
        if not PLAIN_URL.fullmatch(target):
            raise UnsentFiles(f"{url} leads to a URL that is not plain http or https", fix=_FIX)
        try:
            responses.append(call_with_retries(partial(_get, target, bytes_max, allows_private)))
        except (OSError, ValueError, http.client.HTTPException) as error:
            raise UnsentFiles(f"{target} could not be fetched: {str(error)[:100]}", fix=_FIX) from None
        target = responses[-1].location
        if not target:
            return responses
    raise UnsentFiles(f"{url} redirects more than {REDIRECTS_MAX} times", fix=_FIX)


def is_public(text: str) -> bool:
    """Return whether an IP address is public. For an IPv6 address that embeds an IPv4 address, check the latter."""
    address = ipaddress.ip_address(text)
    if isinstance(address, ipaddress.IPv6Address):
        translated = ipaddress.IPv4Address(address.packed[-4:]) if address in _NAT64 else None
        if inner := address.ipv4_mapped or address.sixtofour or translated:
            return is_public(str(inner))
        if address.is_site_local:
            return False
    return address.is_global and not (address.is_multicast or address.is_reserved)


def _get(url: str, bytes_max: int, allows_private: bool) -> Response:
    parts = urlsplit(url)
    host, is_secure = parts.hostname or "", parts.scheme == "https"
    port = parts.port or (443 if is_secure else 80)
    with contextlib.ExitStack() as stack:
        sock = stack.enter_context(_connect(url, host, port, allows_private))
        stack.enter_context(_limiting_time(sock))
        if is_secure:
            sock = stack.enter_context(ssl.create_default_context().wrap_socket(sock, server_hostname=host))
        connection = http.client.HTTPConnection(host, port)
        connection.sock = sock  # so the name is not resolved a second time, perhaps to another address
        path = (parts.path or "/") + (f"?{parts.query}" if parts.query else "")
        connection.request("GET", path, headers={"Host": parts.netloc, **_HEADERS})
        return _read_response(url, stack.enter_context(connection.getresponse()), bytes_max)


def _connect(url: str, host: str, port: int, allows_private: bool) -> socket.socket:
    found: list[Any] = socket.getaddrinfo(host, port, type=socket.SOCK_STREAM)
    private = [address[0] for *_, address in found if not is_public(address[0])]
    if private and not allows_private:
        message = f"{url} was not fetched, because {private[0]} is a loopback, private or link-local address"
        raise UnsentFiles(message, fix="add --fetch-private if the job may read that server's response")
    for *_, address in found[:-1][:3]:
        with contextlib.suppress(OSError):
            return socket.create_connection(address[:2], CONNECT_SECONDS_MAX)
    return socket.create_connection(found[-1][-1][:2], CONNECT_SECONDS_MAX)


@contextlib.contextmanager
def _limiting_time(sock: socket.socket) -> Iterator[None]:
    """Shut the socket down after REQUEST_SECONDS_MAX. A socket timeout would restart with each received byte."""
    has_expired = threading.Event()

    def expire() -> None:
        has_expired.set()
        with contextlib.suppress(OSError):
            duplicate.shutdown(socket.SHUT_RDWR)

    sock.settimeout(None)
    with sock.dup() as duplicate:  # TLS detaches the descriptor from the original socket
        timer = threading.Timer(REQUEST_SECONDS_MAX, expire)
        timer.start()
        try:
            yield
        finally:
            timer.cancel()
            timer.join()
            if has_expired.is_set():  # a response without a length would seem complete
                raise OSError(f"timed out after {REQUEST_SECONDS_MAX:g} s")  # a TimeoutError would be retried


def _read_body(response: http.client.HTTPResponse, bytes_max: int) -> bytes:
    """Read the body until it exceeds `bytes_max`. `read` is avoided, as a negative chunk size makes it unbounded."""
    body = bytearray()
    while len(body) <= bytes_max and (block := response.read1(2**16)):
        body += block
    return bytes(body)


def _read_response(url: str, response: http.client.HTTPResponse, bytes_max: int) -> Response:
    location = response.getheader("Location", "") if response.status in _REDIRECTS else ""
    if location:
        location = urljoin(url, quote(location, safe="%/:=&?~#+!$,;'@()*[]", encoding="latin-1")).partition("#")[0]
    elif response.status != http.HTTPStatus.OK:
        # Fail the fetch. The script's own request might have succeeded, so it must not be given this error.
        raise StatusError(response.status, response.getheader("Retry-After", ""))
    body = b"" if location else _read_body(response, bytes_max)
    if len(body) > bytes_max:
        fix = "download it, send it once with `quorate data add PATH`, then use --data NAME"
        raise TooLarge(
            f"the download {url} is too large for the job", field="fetch", limit=file_size(INPUT_BYTES_MAX), fix=fix
        )
    if response.length and not location:
        raise CutOff
    if response.getheader("Content-Encoding", "identity") != "identity" and not location:
        raise ValueError("the server has encoded the response, and libraries differ in whether they decode it")
    headers = [(name, value) for name, value in response.getheaders() if name.lower() not in _DROPPED_HEADERS]
    lines = [f"HTTP/1.1 {response.status} {response.reason}", *map(": ".join, headers), f"Content-Length: {len(body)}"]
    head = "".join(re.sub(r"[\r\n]+", " ", line) + "\r\n" for line in (*lines, ""))
    return Response(url, head.encode("latin-1"), body, location)
