"""The verbs of blobs."""

from __future__ import annotations

import os
from typing import TYPE_CHECKING, Annotated

from msgspec import Meta

from quorate.api.body_formats import Parameters, Upload
from quorate.api.endpoints.registry import Caller, Scope, digest_named, verb
from quorate.crypto.digests import EMPTY_BLOB, blob_digest
from quorate.errors import InvalidField, TooLarge, UnknownBlob
from quorate.model.units import DIGEST_BYTES, Digest
from quorate.model.views import (
    Ids,
)

if TYPE_CHECKING:
    from quorate.node.roles.requester.job_handler import JobDesk

DIGESTS_MAX = 4_096


class BlobName(Parameters, frozen=True):
    digest: Annotated[str, Meta(pattern="^[0-9a-f]{64}$", description="The BLAKE3-256 digest of the bytes.")]


class NamedBlob(BlobName, frozen=True):
    body: bytes | Upload


def digests_named(ask: Ids) -> list[Digest]:
    if len(ask.digests) > DIGESTS_MAX:
        raise TooLarge(f"{len(ask.digests)} digests", field="digests", limit=str(DIGESTS_MAX), fix="ask in parts")
    return list(dict.fromkeys(digest_named(text, "digests") for text in ask.digests))


@verb("POST", "/v1/blobs/missing", Scope.JOBS_SUBMIT, weight=5)
async def missing_blobs(desk: JobDesk, caller: Caller, ask: Ids) -> Ids:
    """Which of these blobs the caller has to send. A tenant also has to send those that only others have sent."""
    digests = digests_named(ask)
    # Read each blob, so that a damaged one counts as missing.
    return Ids(tuple([item.hex() for item in digests if await desk.blobs.get(item) is None]))


@verb("GET", "/v1/blobs/{digest}", Scope.RESULTS_READ, weight=2)
async def get_blob(desk: JobDesk, caller: Caller, ask: BlobName) -> bytes:
    """The bytes with this digest. A tenant gets what it has sent, and what its results and contracts have named."""
    digest = digest_named(ask.digest)
    if digest == EMPTY_BLOB:
        return b""
    data = await desk.blobs.get(digest)
    if data is None:
        raise UnknownBlob(f"no bytes with digest {digest.hex()}", field="digest")
    return data


@verb("HEAD", "/v1/blobs/{digest}", Scope.RESULTS_READ)
async def has_blob(desk: JobDesk, caller: Caller, ask: BlobName) -> bool:
    """Whether the bytes with this digest are here."""
    return await desk.blobs.has(digest_named(ask.digest))


@verb("PUT", "/v1/blobs/{digest}", Scope.JOBS_SUBMIT, status=204, weight=10)
async def put_blob(desk: JobDesk, caller: Caller, ask: NamedBlob) -> None:
    """Stores bytes under their digest. They are on disk when the answer comes. More than 1 MiB need
    `Content-Length`."""
    digest = digest_named(ask.digest)
    desk.require_room()
    if isinstance(ask.body, Upload):
        is_right = await _store_pieces(desk, digest, ask.body)
    elif is_right := digest == blob_digest(ask.body):
        await desk.blobs.put(ask.body)
    if not is_right:
        raise InvalidField(
            "the bytes have another digest", field="digest", fix="name the BLAKE3-256 digest of the body"
        )


async def _store_pieces(desk: JobDesk, digest: Digest, upload: Upload) -> bool:
    """Each upload has a name of its own. So nobody can spoil another's upload of the same blob, or finish it."""
    name, offset = Digest(os.urandom(DIGEST_BYTES)), 0
    try:
        async for piece in upload.pieces:
            desk.require_room()
            offset = await desk.blobs.append(name, offset, piece)
        return await desk.blobs.finish(digest, name)
    finally:
        await desk.blobs.discard(name)
