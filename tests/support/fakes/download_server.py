"""A web server on the loopback address, with the answers that tests of downloads need."""

from __future__ import annotations

import contextlib
import threading
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

RATES = b"rate\n1.25\n"


class DownloadServer(ThreadingHTTPServer):
    """`seen` has the path and the headers of each request."""

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), _Handler)
        self.url = f"http://127.0.0.1:{self.server_port}"
        self.seen: list[tuple[str, dict[str, str]]] = []


class _Handler(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        self.server.seen.append((self.path, dict(self.headers)))
        path, _, query = self.path.partition("?")
        location = {"/moved": query or "/rates.csv", "/circle": "/circle"}.get(path)
        self.send_response(302 if location else 404 if path == "/absent" else 200)
        self.send_header("Set-Cookie", "session=secret")
        self.send_header("Content-Type", "text/csv")
        if location:
            self.send_header("Location", location)
        if path == "/short":
            self.send_header("Content-Length", "1000")
        if path == "/encoded":
            self.send_header("Content-Encoding", "gzip")
        if path == "/negative":
            self.send_header("Transfer-Encoding", "chunked")
        self.end_headers()
        if path == "/negative":
            self.wfile.write(b"-1\r\n")
        self.wfile.write(RATES)
        if path == "/stalled":
            self.rfile.read()  # until the client gives up

    def log_message(self, *_: object) -> None:
        pass


@contextlib.contextmanager
def serving() -> Iterator[DownloadServer]:
    with DownloadServer() as server:
        thread = threading.Thread(target=server.serve_forever, args=[0.01])
        thread.start()
        try:
            yield server
        finally:
            server.shutdown()
            thread.join()
