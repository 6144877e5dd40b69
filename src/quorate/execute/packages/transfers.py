"""Reads whole pages and files from a server, with retries, and resumes a file whose transfer was interrupted."""

from __future__ import annotations

import asyncio
import concurrent.futures
import gzip
import io
import threading
from collections.abc import Callable, Mapping
from http import HTTPStatus
from http.client import HTTPResponse
from typing import IO

from quorate.execute.packages.retries import CutOff, StatusError, call_with_retries
from quorate.model.units import MIB

Opener = Callable[[Mapping[str, str]], HTTPResponse]
"""A function that sends one request with the given headers."""


class Oversized(OSError):
    """The response is larger than the caller allows."""


def read_page(send: Opener, media_types: str, bytes_max: int) -> tuple[str, bytes]:
    """Return a page's final URL and content. A truncated page would hide versions, so it is an error."""

    def read() -> tuple[str, bytes]:
        body = io.BytesIO()
        with send({"Accept": media_types, "Accept-Encoding": "gzip"}) as response:
            _copy_body(response, body, bytes_max)
        body.seek(0)
        is_compressed = response.headers.get("Content-Encoding") == "gzip"
        content = (gzip.GzipFile(fileobj=body) if is_compressed else body).read(bytes_max + 1)
        if len(content) > bytes_max:
            raise Oversized(f"the page is larger than {bytes_max:,} bytes")
        return response.url, content

    return call_with_retries(read)


def write_file(send: Opener, file: IO[bytes], bytes_max: int) -> None:
    """Replace the content of `file` with the response. If another thread closes the file, this raises ValueError."""
    transfer = _Transfer(send, file, bytes_max)
    call_with_retries(transfer.receive, transfer.count_kept_bytes)


async def run_detached(download: Callable[[], str]) -> str:
    """Run a download in a thread that a cancelled caller does not wait for. It stops once its file is closed."""
    outcome: concurrent.futures.Future[str] = concurrent.futures.Future()
    outcome.set_running_or_notify_cancel()

    def work() -> None:
        try:
            outcome.set_result(download())
        except Exception as error:
            outcome.set_exception(error)

    threading.Thread(target=work, daemon=True).start()
    return await asyncio.wrap_future(outcome)


class _Transfer:
    def __init__(self, send: Opener, file: IO[bytes], bytes_max: int) -> None:
        self._send = send
        self._file = file
        self._bytes_max = bytes_max
        self._validator = ""
        self._size_bytes = 0

    def count_kept_bytes(self) -> int:
        written_bytes = self._file.tell()
        return written_bytes if self._validator and written_bytes < self._size_bytes else 0

    def receive(self) -> None:
        with self._request_rest() or self._send({}) as response:
            if response.status != HTTPStatus.PARTIAL_CONTENT:
                self._file.seek(0)
                self._file.truncate()
                self._validator = _read_validator(response)
                self._size_bytes = getattr(response, "length", 0) or 0  # a local file has no such attribute
            elif not self._validator:
                raise StatusError(response.status)
            _copy_body(response, self._file, self._bytes_max)
        if self._file.tell() < self._size_bytes:
            raise CutOff

    def _request_rest(self) -> HTTPResponse | None:
        """Request the rest of the file. Return None unless the response is exactly that rest, or the whole file."""
        if start := self.count_kept_bytes():
            try:
                response = self._send({"Range": f"bytes={start}-", "If-Range": self._validator})
            except StatusError as error:
                if error.is_temporary:
                    raise
            else:
                # Some servers ignore If-Range, and parts of two versions must never be joined.
                actual = (response.headers.get("Content-Range"), _read_validator(response))
                expected = (f"bytes {start}-{self._size_bytes - 1}/{self._size_bytes}", self._validator)
                if response.status == HTTPStatus.OK or actual == expected:
                    return response
                response.close()
        self._validator = ""
        return None


def _read_validator(response: HTTPResponse) -> str:
    validator = response.headers.get("ETag") or response.headers.get("Last-Modified") or ""
    return "" if validator.startswith("W/") else validator


def _copy_body(response: HTTPResponse, file: IO[bytes], bytes_max: int) -> None:
    while piece := response.read1(MIB // 4):  # `read` is unbounded if a chunk declares a negative size
        if file.tell() + len(piece) > bytes_max:
            raise Oversized(f"the response is larger than {bytes_max:,} bytes")
        file.write(piece)
    if getattr(response, "length", 0):
        raise CutOff
