"""The public endpoints of an agent's log and of its *anchors*, the ledger's records of its size and root. `/v1/log/`
has the standard format tlog-tiles. Entries hold only labels and digests, and private files are never served."""

from __future__ import annotations

from typing import TYPE_CHECKING, Annotated, Protocol, TypeAlias

import msgspec

from quorate.api.endpoints.registry import ApiRole, Caller, Scope, digest_named
from quorate.api.http_forms import Parameters
from quorate.model.history.anchor import AnchorProof
from quorate.model.payments.money import MoneyOrder
from quorate.model.responses.audit_views import LogView
from quorate.model.units import NodeId
from quorate.products.clauses.api.agent_relay import RELAY

if TYPE_CHECKING:
    from quorate.products.clauses.node.anchor_handler import AnchorHandler

HexDigest: TypeAlias = Annotated[str, msgspec.Meta(pattern="^[0-9a-f]{64}$")]


class TileName(Parameters, frozen=True):
    """The path of a tile, such as `0/000`, `1/000.p/3` or `entries/x001/234`."""

    tile: Annotated[str, msgspec.Meta(min_length=1, max_length=64)]


class LogFileName(Parameters, frozen=True):
    """The SHA-256 of a file."""

    digest: HexDigest


class LogName(Parameters, frozen=True):
    """The id of the owner's account, and the SHA-256 of the log's key."""

    account: HexDigest
    log: HexDigest


class LogHandler(Protocol):
    def view(self) -> LogView: ...

    def checkpoint(self) -> bytes: ...

    def tile(self, path: str) -> bytes: ...

    def public_file(self, name: str) -> bytes: ...


LOG: ApiRole[LogHandler] = ApiRole("agent log", RELAY)
ANCHORS: ApiRole[AnchorHandler] = ApiRole("anchors")


@LOG.endpoint("GET", "/v1/log", Scope.PUBLIC)
async def log_state(handler: LogHandler, caller: Caller, request: None) -> LogView:
    """Return the public key, the owner and the size of the agent's audit log."""
    return handler.view()


@LOG.endpoint("GET", "/v1/log/checkpoint", Scope.PUBLIC)
async def log_checkpoint(handler: LogHandler, caller: Caller, request: None) -> str:
    """Return the log's current size and root hash, as a signed note."""
    return handler.checkpoint().decode()


@LOG.endpoint("GET", "/v1/log/tile/{tile:path}", Scope.PUBLIC)
async def log_tile(handler: LogHandler, caller: Caller, request: TileName) -> bytes:
    """Return a tile of hashes or a bundle of entries, in the tlog-tiles format. The name may contain slashes."""
    return handler.tile(f"tile/{request.tile}")


@LOG.endpoint("GET", "/v1/log/files/{digest}", Scope.PUBLIC)
async def log_file(handler: LogHandler, caller: Caller, request: LogFileName) -> bytes:
    """Return a public file that a log entry refers to."""
    return handler.public_file(request.digest)


@ANCHORS.endpoint("POST", "/v1/anchors", Scope.JOBS_SUBMIT, weight=10)
async def post_anchor(handler: AnchorHandler, caller: Caller, request: MoneyOrder) -> AnchorProof:
    """Submit a signed `anchor` to the ledger. The ledger rejects an anchor that does not continue the previous one."""
    return await handler.post(request)


@ANCHORS.endpoint("GET", "/v1/anchors/{account}/{log}", Scope.SIGNED_IN, weight=5)
async def last_anchor(handler: AnchorHandler, caller: Caller, request: LogName) -> AnchorProof:
    """Return the latest anchor of a log, with the ledger's proof."""
    return await handler.last(NodeId(digest_named(request.account)), digest_named(request.log))
