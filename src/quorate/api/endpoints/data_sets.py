"""The verbs of data sets."""

from __future__ import annotations

from typing import TYPE_CHECKING, Annotated

from msgspec import Meta

from quorate.api.body_formats import Parameters
from quorate.api.endpoints.registry import Caller, Scope, digest_named, verb
from quorate.model.dataset import DataOrder
from quorate.model.views import (
    ChunkCheck,
    HeldData,
)

if TYPE_CHECKING:
    from quorate.node.roles.requester.job_handler import JobDesk


class DataLabel(Parameters, frozen=True):
    label: Annotated[str, Meta(pattern="^[0-9a-f]{64}$", description="The label under which the set was added.")]


class DataPiece(Parameters, frozen=True):
    digest: Annotated[str, Meta(pattern="^[0-9a-f]{64}$", description="The digest by which jobs name the set.")]
    number: Annotated[int, Meta(ge=0, description="The number of the chunk or block, from 0.")]


class NamedChunk(DataPiece, frozen=True):
    body: bytes


@verb("POST", "/v1/data", Scope.JOBS_SUBMIT, status=204, weight=10)
async def hold_data(desk: JobDesk, caller: Caller, ask: DataOrder) -> None:
    """Announces a data set, which the node then keeps for the caller. Refused if there is no room for it."""
    await desk.data.hold(caller.space, ask)


@verb("POST", "/v1/data/{digest}/chunks/{number}/check", Scope.JOBS_SUBMIT, weight=10)
async def check_chunk(desk: JobDesk, caller: Caller, ask: DataPiece) -> ChunkCheck:
    """Whether a chunk is here. The node reads it, and removes it if it is damaged."""
    return ChunkCheck(await desk.data.check(caller.space, digest_named(ask.digest), ask.number))


@verb("PUT", "/v1/data/{digest}/chunks/{number}", Scope.JOBS_SUBMIT, status=204, weight=10)
async def put_chunk(desk: JobDesk, caller: Caller, ask: NamedChunk) -> None:
    """Stores a sealed chunk of an announced set. It is on disk when the answer comes."""
    await desk.data.put(caller.space, digest_named(ask.digest), ask.number, ask.body)


@verb("GET", "/v1/data/{digest}/blocks/{number}", Scope.RESULTS_READ)
async def get_block(desk: JobDesk, caller: Caller, ask: DataPiece) -> bytes:
    """One sealed block of a data set."""
    return desk.data.block(caller, digest_named(ask.digest), ask.number)


@verb("GET", "/v1/data", Scope.JOBS_READ)
async def held_data(desk: JobDesk, caller: Caller, ask: None) -> list[HeldData]:
    """The data sets that the node keeps for the caller, also granted ones, and how many chunks each lacks."""
    return desk.data.listing(caller)


@verb("POST", "/v1/data/{label}/release", Scope.JOBS_SUBMIT, status=204)
async def release_data(desk: JobDesk, caller: Caller, ask: DataLabel) -> None:
    """Removes the set that the caller has added under this label. Its chunks stay while a job needs them."""
    await desk.data.release(caller.space, digest_named(ask.label, "label"))
