"""The verbs of an agent's log. `/v1/log/` is a log in the format tlog-tiles, so standard tools read it.

Anybody may read the log and its public files. Entries hold only labels and digests, and private files are never served.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Annotated, Protocol, TypeAlias

import msgspec

from quorate.api.body_formats import Parameters
from quorate.api.endpoints.registry import ANCHORS, LOG, Caller, Scope, digest_named, verb
from quorate.model.anchor import AnchorProof
from quorate.model.audit_views import LogView
from quorate.model.money import MoneyOrder
from quorate.model.units import NodeId

if TYPE_CHECKING:
    from quorate.products.clauses.node.anchor_handler import AnchorDesk

HexDigest: TypeAlias = Annotated[str, msgspec.Meta(pattern="^[0-9a-f]{64}$")]


class TileName(Parameters, frozen=True):
    """Such as `0/000`, `1/000.p/3` or `entries/x001/234`."""

    tile: Annotated[str, msgspec.Meta(min_length=1, max_length=64)]


class LogFileName(Parameters, frozen=True):
    """The SHA-256 of a file."""

    digest: HexDigest


class LogName(Parameters, frozen=True):
    """The id of the owner's account, and the SHA-256 of the log's key."""

    account: HexDigest
    log: HexDigest


class LogDesk(Protocol):
    def view(self) -> LogView: ...

    def checkpoint(self) -> bytes: ...

    def tile(self, path: str) -> bytes: ...

    def public_file(self, name: str) -> bytes: ...


@verb("GET", "/v1/log", Scope.PUBLIC, role=LOG)
async def log_state(desk: LogDesk, caller: Caller, ask: None) -> LogView:
    """The key, the owner and the size of the agent's log."""
    return desk.view()


@verb("GET", "/v1/log/checkpoint", Scope.PUBLIC, role=LOG)
async def log_checkpoint(desk: LogDesk, caller: Caller, ask: None) -> str:
    """The newest size and root of the log, as a signed note."""
    return desk.checkpoint().decode()


@verb("GET", "/v1/log/tile/{tile}", Scope.PUBLIC, role=LOG)
async def log_tile(desk: LogDesk, caller: Caller, ask: TileName) -> bytes:
    """A tile of hashes, or a bundle of entries. The name may contain slashes."""
    return desk.tile(f"tile/{ask.tile}")


@verb("GET", "/v1/log/files/{digest}", Scope.PUBLIC, role=LOG)
async def log_file(desk: LogDesk, caller: Caller, ask: LogFileName) -> bytes:
    """A public file that an entry names."""
    return desk.public_file(ask.digest)


@verb("POST", "/v1/anchors", Scope.JOBS_SUBMIT, role=ANCHORS, weight=10)
async def post_anchor(desk: AnchorDesk, caller: Caller, ask: MoneyOrder) -> AnchorProof:
    """Brings a signed `anchor` to the ledger. The ledger refuses one that does not continue the last one."""
    return await desk.post(ask)


@verb("GET", "/v1/anchors/{account}/{log}", Scope.SIGNED_IN, role=ANCHORS, weight=5)
async def last_anchor(desk: AnchorDesk, caller: Caller, ask: LogName) -> AnchorProof:
    """The last anchor of a log, with the ledger's proof."""
    return await desk.last(NodeId(digest_named(ask.account)), digest_named(ask.log))
