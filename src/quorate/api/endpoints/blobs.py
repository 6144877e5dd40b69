"""The endpoints of blobs."""

from __future__ import annotations

import os
from typing import TYPE_CHECKING, Annotated

from msgspec import Meta

from quorate.api.endpoints.registry import REQUESTER, Caller, Scope, digest_named
from quorate.api.http_forms import Parameters, Upload
from quorate.crypto.digests import EMPTY_BLOB, blob_digest
from quorate.errors import InvalidField, TooLarge, UnknownBlob
from quorate.model.responses.views import Ids
from quorate.model.units import DIGEST_BYTES, Digest

if TYPE_CHECKING:
    from quorate.node.roles.requester.job_handler import JobHandler

DIGESTS_MAX = 4_096


class BlobName(Parameters, frozen=True):
    digest: Annotated[str, Meta(pattern="^[0-9a-f]{64}$", description="The BLAKE3-256 digest of the bytes.")]


class NamedBlob(BlobName, frozen=True):
    body: bytes | Upload


def digests_named(request: Ids) -> list[Digest]:
    if len(request.digests) > DIGESTS_MAX:
        raise TooLarge(
            f"the request lists too many digests ({len(request.digests)})",
            field="digests",
            limit=str(DIGESTS_MAX),
            fix="split them over several requests",
        )
    return list(dict.fromkeys(digest_named(text, "digests") for text in request.digests))


@REQUESTER.endpoint("POST", "/v1/blobs/missing", Scope.JOBS_SUBMIT, weight=5)
async def missing_blobs(handler: JobHandler, caller: Caller, request: Ids) -> Ids:
    """Returns which of these blobs the caller must upload. For a tenant, that includes those that only others sent."""
    digests = digests_named(request)
    # Read each blob, so that a damaged one counts as missing.
    return Ids(tuple([item.hex() for item in digests if await handler.blobs.get(item) is None]))


@REQUESTER.endpoint("GET", "/v1/blobs/{digest}", Scope.RESULTS_READ, weight=2)
async def get_blob(handler: JobHandler, caller: Caller, request: BlobName) -> bytes:
    """Downloads a blob. A tenant can read its own uploads, and blobs that its results and contracts refer to."""
    digest = digest_named(request.digest)
    if digest == EMPTY_BLOB:
        return b""
    data = await handler.blobs.get(digest)
    if data is None:
        raise UnknownBlob(f"this node has no blob with digest {digest.hex()}", field="digest")
    return data


@REQUESTER.endpoint("HEAD", "/v1/blobs/{digest}", Scope.RESULTS_READ)
async def has_blob(handler: JobHandler, caller: Caller, request: BlobName) -> bool:
    """Checks whether this node has the blob with this digest."""
    return await handler.blobs.has(digest_named(request.digest))


@REQUESTER.endpoint("PUT", "/v1/blobs/{digest}", Scope.JOBS_SUBMIT, status=204, weight=10)
async def put_blob(handler: JobHandler, caller: Caller, request: NamedBlob) -> None:
    """Uploads a blob under its digest, and responds once it is on disk. A body over 1 MiB needs `Content-Length`."""
    digest = digest_named(request.digest)
    handler.require_room()
    if isinstance(request.body, Upload):
        is_right = await _store_pieces(handler, digest, request.body)
    elif is_right := digest == blob_digest(request.body):
        await handler.blobs.put(request.body)
    if not is_right:
        raise InvalidField(
            "the uploaded bytes do not match the digest in the URL",
            field="digest",
            fix="use the BLAKE3-256 digest of the body",
        )


async def _store_pieces(handler: JobHandler, digest: Digest, upload: Upload) -> bool:
    """Stream an upload to disk under a random name, so that it cannot corrupt or complete another of the same blob."""
    name, offset = Digest(os.urandom(DIGEST_BYTES)), 0
    try:
        async for piece in upload.pieces:
            handler.require_room()
            offset = await handler.blobs.append(name, offset, piece)
        return await handler.blobs.finish(digest, name)
    finally:
        await handler.blobs.discard(name)
