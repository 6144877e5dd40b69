"""An S3 server on loopback (moto's). It checks no signatures."""

from __future__ import annotations

import contextlib
import secrets
import threading
from collections.abc import Iterator

import httpx2
import pytest

from quorate.adapters.copies.s3 import Bucket

KEY = {"AWS_ACCESS_KEY_ID": "an-id", "AWS_SECRET_ACCESS_KEY": "a-secret-of-the-tests"}


class S3Server:
    """While `is_away`, it closes each connection without an answer."""

    def __init__(self) -> None:
        from moto.server import create_backend_app
        from werkzeug.serving import make_server

        self.is_away = False
        self.http = make_server("127.0.0.1", 0, create_backend_app("s3"), threaded=True)
        self.http.verify_request = lambda *_: not self.is_away
        self.address = f"http://127.0.0.1:{self.http.server_port}/b{secrets.token_hex(8)}"

    def bucket(self, folder: str) -> Bucket:
        return Bucket(self.address, "us-east-1", "\n".join(KEY.values()).encode(), folder)


@contextlib.contextmanager
def s3_server() -> Iterator[S3Server]:
    for package in ("obstore", "moto"):
        pytest.importorskip(package, reason=f"{package} is not installed: sh scripts/setup guests")
    server = S3Server()
    thread = threading.Thread(target=server.http.serve_forever, args=(0.02,))
    thread.start()
    try:
        httpx2.put(server.address, trust_env=False, timeout=120).raise_for_status()
        yield server
    finally:
        server.http.shutdown()
        thread.join()
