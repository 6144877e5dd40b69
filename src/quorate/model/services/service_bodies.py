"""The messages that transfer large bodies of requests and replies between gateways and members."""

from __future__ import annotations

from typing import Annotated

import msgspec

from quorate.model.serialization.codec import Value
from quorate.model.services.service_slot import ServiceMessage
from quorate.model.units import KIB, Bytes32, Hash

BODY_CHUNKS_MAX = 16
"""The maximum number of chunks in one request or response."""

_Chunk = Annotated[bytes, msgspec.Meta(max_length=64 * KIB + 1)]


class AskBodyChunks(Value, frozen=True, tag="ask_body_chunks"):
    """Asks for chunks of the body that is offered under `key`: the id of a message, or the nonce of a read. Empty
    `digests` mean that the sender needs no more chunks."""

    first_protocol = 11

    key: Bytes32
    nonce: Bytes32
    digests: Annotated[tuple[Hash, ...], msgspec.Meta(max_length=BODY_CHUNKS_MAX)]


class BodyChunksGiven(Value, frozen=True, tag="body_chunks_given"):
    """The response to `AskBodyChunks`, with those requested chunks that the sender offers to the requesting node."""

    first_protocol = 11

    nonce: Bytes32
    chunks: Annotated[tuple[_Chunk, ...], msgspec.Meta(max_length=BODY_CHUNKS_MAX)]


class UploadReport(Value, frozen=True, tag="upload_report"):
    """A voting replica's report to the others: it has stored this message's body, or is still fetching it."""

    first_protocol = 11

    service: Hash
    message: ServiceMessage
    has_body: bool
