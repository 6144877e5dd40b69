"""The messages with which large bodies of requests and replies travel between gateways and members."""

from __future__ import annotations

from typing import Annotated

import msgspec

from quorate.model.serialization.codec import Value
from quorate.model.services.service_slot import ServiceMessage
from quorate.model.units import KIB, Bytes32, Hash

BODY_CHUNKS_MAX = 16
"""The most chunks in one question or answer."""

_Chunk = Annotated[bytes, msgspec.Meta(max_length=64 * KIB + 1)]


class AskBodyChunks(Value, frozen=True, tag="ask_body_chunks"):
    """Asks for chunks of the body that is offered under `key`: the id of a message, or the nonce of a read. Without
    `digests`, it says that the sender needs no more."""

    first_protocol = 11

    key: Bytes32
    nonce: Bytes32
    digests: Annotated[tuple[Hash, ...], msgspec.Meta(max_length=BODY_CHUNKS_MAX)]


class BodyChunksGiven(Value, frozen=True, tag="body_chunks_given"):
    """Those of the chunks that the sender offers to the node that has asked."""

    first_protocol = 11

    nonce: Bytes32
    chunks: Annotated[tuple[_Chunk, ...], msgspec.Meta(max_length=BODY_CHUNKS_MAX)]


class UploadReport(Value, frozen=True, tag="upload_report"):
    """A seat tells the others that it has stored the body of this message, or else that it is still fetching it."""

    first_protocol = 11

    service: Hash
    message: ServiceMessage
    has_body: bool
