"""A server on the loopback address whose responses a test lists beforehand."""

from __future__ import annotations

import contextlib
import ssl
import threading
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer


def reply(status: int, body: bytes = b"", **headers: object) -> tuple:
    return status, body, {"Content_Length": len(body), "Content_Type": "text/html"} | headers


class _Handler(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        self.server.seen.append((self.path, self.headers))
        replies = self.server.replies.get(self.path) or self.server.replies["*"]
        status, body, headers = replies.pop(0) if replies[1:] else replies[0]
        self.send_response_only(status)
        for name, value in headers.items():
            self.send_header(name.replace("_", "-"), str(value))
        with contextlib.suppress(ConnectionError):
            self.end_headers()
            self.wfile.write(body if self.command == "GET" else b"")

    def do_HEAD(self) -> None:
        self.do_GET()


@contextlib.contextmanager
def scripted_server(*replies: tuple, tls: ssl.SSLContext | None = None) -> Iterator[ThreadingHTTPServer]:
    """Give the replies in their order, and then repeat the last. A path may have its own list in `server.replies`."""
    with ThreadingHTTPServer(("127.0.0.1", 0), _Handler) as server:
        server.replies = {"*": list(replies)}
        server.seen = []
        server.url = f"http://127.0.0.1:{server.server_port}"
        if tls:
            server.socket = tls.wrap_socket(server.socket, server_side=True)
            server.url = server.url.replace("http", "https")
        threading.Thread(target=server.serve_forever, args=(0.005,), daemon=True).start()
        try:
            yield server
        finally:
            server.shutdown()
