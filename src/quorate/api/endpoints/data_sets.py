"""The endpoints of data sets, which are uploaded in *chunks* and read in smaller *blocks*. `space` is a tenant's id."""

from __future__ import annotations

from typing import TYPE_CHECKING, Annotated

from msgspec import Meta

from quorate.api.endpoints.registry import REQUESTER, Caller, Scope, digest_named
from quorate.api.http_forms import Parameters
from quorate.model.job_parts.dataset import DataOrder
from quorate.model.responses.views import ChunkCheck, HeldData

if TYPE_CHECKING:
    from quorate.node.roles.requester.job_handler import JobHandler


class DataLabel(Parameters, frozen=True):
    label: Annotated[str, Meta(pattern="^[0-9a-f]{64}$", description="The label under which the set was added.")]


class DataPiece(Parameters, frozen=True):
    digest: Annotated[str, Meta(pattern="^[0-9a-f]{64}$", description="The digest by which jobs name the set.")]
    number: Annotated[int, Meta(ge=0, description="The number of the chunk or block, from 0.")]


class NamedChunk(DataPiece, frozen=True):
    body: bytes


@REQUESTER.endpoint("POST", "/v1/data", Scope.JOBS_SUBMIT, status=204, weight=10)
async def hold_data(handler: JobHandler, caller: Caller, request: DataOrder) -> None:
    """Announces a data set, which the node then stores for the caller. Fails if there is not enough disk space."""
    await handler.data.hold(caller.space, request)


@REQUESTER.endpoint("POST", "/v1/data/{digest}/chunks/{number}/check", Scope.JOBS_SUBMIT, weight=10)
async def check_chunk(handler: JobHandler, caller: Caller, request: DataPiece) -> ChunkCheck:
    """Checks whether the node has a chunk. The node reads it, and deletes it if it is damaged."""
    return ChunkCheck(await handler.data.check(caller.space, digest_named(request.digest), request.number))


@REQUESTER.endpoint("PUT", "/v1/data/{digest}/chunks/{number}", Scope.JOBS_SUBMIT, status=204, weight=10)
async def put_chunk(handler: JobHandler, caller: Caller, request: NamedChunk) -> None:
    """Uploads a sealed chunk of an announced data set. It is on disk when the response arrives."""
    await handler.data.put(caller.space, digest_named(request.digest), request.number, request.body)


@REQUESTER.endpoint("GET", "/v1/data/{digest}/blocks/{number}", Scope.RESULTS_READ)
async def get_block(handler: JobHandler, caller: Caller, request: DataPiece) -> bytes:
    """Downloads one sealed block of a data set."""
    return handler.data.block(caller, digest_named(request.digest), request.number)


@REQUESTER.endpoint("GET", "/v1/data", Scope.JOBS_READ)
async def held_data(handler: JobHandler, caller: Caller, request: None) -> list[HeldData]:
    """Lists the caller's data sets on this node, including granted ones, and how many chunks of each are missing."""
    return handler.data.listing(caller)


@REQUESTER.endpoint("POST", "/v1/data/{label}/release", Scope.JOBS_SUBMIT, status=204)
async def release_data(handler: JobHandler, caller: Caller, request: DataLabel) -> None:
    """Removes the data set that the caller added under this label. Its chunks stay while a job needs them."""
    await handler.data.release(caller.space, digest_named(request.label, "label"))
