"""Stores and reads large HTTP request and response bodies as Merkle trees of chunks (see `merkle_dag.py`)."""

from __future__ import annotations

from collections.abc import Iterator

from quorate.hosting.merkle_dag import Branch, Pieces, build_file_branch, put_file, read_file
from quorate.model.services.web import REQUEST_BYTES_MAX, ChunkedBody, WebReply, WebRequest, sentence
from quorate.model.units import MIB


def put_body(pieces: Pieces, body: bytes) -> ChunkedBody:
    """Store a body of more than `REQUEST_BYTES_MAX` bytes as chunks, and return the reference to it."""
    return ChunkedBody(put_file(pieces, body), len(body))


def build_body_branch(body: ChunkedBody) -> Branch:
    """Return the root of the Merkle tree of a body."""
    return build_file_branch(body.root, body.size_bytes)


def read_body_parts(value: WebRequest | WebReply, pieces: Pieces) -> Iterator[bytes]:
    """Yield the body in parts, from the message or the chunk store `pieces`. Raise UnknownBlob or MalformedBytes."""
    return read_file(pieces, build_body_branch(value.chunked)) if value.chunked else iter((value.body,))


def read_body(value: WebRequest | WebReply, pieces: Pieces) -> bytes:
    """Return the whole body, from the message or the chunk store `pieces`. Raise UnknownBlob or MalformedBytes."""
    return b"".join(read_body_parts(value, pieces))


def compute_body_limit(upload_bytes: int) -> int:
    """Return the maximum request body size in bytes for a service whose upload limit is set to `upload_bytes`."""
    return max(REQUEST_BYTES_MAX, upload_bytes)


def refuse_large_body(limit_bytes: int) -> WebReply:
    """Return the HTTP 413 response to a request whose body is larger than the service's limit."""
    return sentence(
        413,
        f"the request body is larger than the {limit_bytes / MIB:g} MiB that this service accepts: send a smaller "
        "one, or ask the owner to raise the limit with quorate serve --upload-mib",
    )
