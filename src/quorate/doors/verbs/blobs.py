"""The verbs of blobs."""

from __future__ import annotations

from typing import TYPE_CHECKING, Annotated

from msgspec import Meta

from quorate.crypto.digests import EMPTY_BLOB, blob_digest
from quorate.doors.forms import Parameters
from quorate.doors.verbs.jobs import blobs_of
from quorate.doors.verbs.table import OWNER, Caller, Who, digest_named, verb
from quorate.errors import InvalidField, TooLarge, UnknownBlob
from quorate.model.views import (
    Ids,
)

if TYPE_CHECKING:
    from quorate.node.roles.requester.desk import JobDesk

DIGESTS_MAX = 4_096


class BlobName(Parameters, frozen=True):
    digest: Annotated[str, Meta(pattern="^[0-9a-f]{64}$", description="The BLAKE3-256 digest of the bytes.")]


class NamedBlob(BlobName, frozen=True):
    body: bytes


@verb("POST", "/v1/blobs/missing", Who.OWN)
async def missing_blobs(desk: JobDesk, caller: Caller, ask: Ids) -> Ids:
    """Which of these blobs the caller has to send. A caller that is limited to one account has to send all, so that
    the answer says nothing about the blobs of others."""
    if len(ask.digests) > DIGESTS_MAX:
        raise TooLarge(f"{len(ask.digests)} digests", field="digests", limit=str(DIGESTS_MAX), fix="ask in parts")
    digests = dict.fromkeys(digest_named(text, "digests") for text in ask.digests)
    # Read each blob, so that a damaged one counts as missing.
    return Ids(tuple([item.hex() for item in digests if caller != OWNER or await desk.blobs.get(item) is None]))


@verb("GET", "/v1/blobs/{digest}", Who.OWN)
async def get_blob(desk: JobDesk, caller: Caller, ask: BlobName) -> bytes:
    """The bytes with this digest. The blobs of an account are the results and logs of its jobs."""
    digest = digest_named(ask.digest)
    if digest == EMPTY_BLOB:
        return b""
    data = await desk.blobs.get(digest) if caller == OWNER or digest in blobs_of(desk, caller) else None
    if data is None:
        raise UnknownBlob(f"no bytes with digest {digest.hex()}", field="digest")
    return data


@verb("HEAD", "/v1/blobs/{digest}", Who.OWNER_ONLY)
async def has_blob(desk: JobDesk, caller: Caller, ask: BlobName) -> bool:
    """Whether the bytes with this digest are here."""
    return await desk.blobs.has(digest_named(ask.digest))


@verb("PUT", "/v1/blobs/{digest}", Who.ANYBODY, status=204)
async def put_blob(desk: JobDesk, caller: Caller, ask: NamedBlob) -> None:
    """Stores bytes under their digest. They are on disk when the answer comes."""
    if digest_named(ask.digest) != blob_digest(ask.body):
        raise InvalidField(
            "the bytes have another digest", field="digest", fix="name the BLAKE3-256 digest of the body"
        )
    desk.require_room()
    await desk.blobs.put(ask.body)
