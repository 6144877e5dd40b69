"""A snapshot is the ledger after one block, so that a start needs only the blocks after it (docs/adr/0055).

    state, edge of the log ──packed──▶ content ──signed──▶ head        head, content ──opened──▶ state, log

Equal histories give equal content, byte for byte, in every process. The content has every field of the state that does
not follow from the genesis, so a new field needs no change here. It does not have the rows and tiles of the archive.
A later field of the state is left out at its default, so the snapshots of an earlier release keep their bytes.

The content is MessagePack, like the rows of the archive, because the rows of the state are no values of the protocol.
It is decoded only after its signature was verified.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, get_args, get_origin, get_type_hints

import msgspec

from quorate.crypto.digests import digest, value_digest
from quorate.crypto.signing import Identity, node_id, verify
from quorate.errors import BadSignature, MalformedBytes
from quorate.ledger.archive import Archive
from quorate.ledger.event_log import Journal
from quorate.ledger.genesis import genesis_state
from quorate.ledger.immutable_map import Table
from quorate.ledger.state import Escrow, RosterRecord, State, Undrawn, replace
from quorate.model.identity import KeyBundle
from quorate.model.network import Genesis
from quorate.model.protocols import require_spoken
from quorate.model.units import KIB, Count, Digest, Hash, Node

DOMAIN = "ledger snapshot"
HEAD_BYTES_MAX = 16 * KIB

_OF_GENESIS = ("network", "genesis", "sequencers", "supply_micro", "past")
_FIELDS = {name: kind for name, kind in get_type_hints(State).items() if name not in _OF_GENESIS}
_DEFAULTS = {field.name: field.default for field in msgspec.structs.fields(State) if not field.required}
_encode = msgspec.msgpack.encode


class SnapshotHead(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """What a key of the ledger signs: the ledger after block `height` has the content with the digest `content`.
    `block` is the digest of that block as it is stored. It tells two histories of one network apart."""

    height: Count
    time_ms: Count
    block: Hash
    content: Hash
    content_bytes: Count
    signer: Node
    signature: bytes


def packed(state: State, edge: Sequence[bytes]) -> bytes:
    """The content of a snapshot. The rows of the archive must have left `state` (`archive.put_away`)."""
    left_out = {name for name, default in _DEFAULTS.items() if getattr(state, name) == default}
    return _encode(({name: _packed_field(getattr(state, name)) for name in sorted(_FIELDS.keys() - left_out)}, edge))


def _packed_field(value: object) -> object:
    if not isinstance(value, Table):
        return value
    # Each row is encoded alone, so that other threads can run in between.
    return [msgspec.Raw(row) for row in sorted(_encode((key, _in_order(row))) for key, row in value.items())]


def _in_order(row: object) -> object:
    """The row with its sets as sorted lists. Its maps are in the order of a roster or of a draw already."""
    match row:
        case RosterRecord():
            return _sets_sorted(row)
        case Undrawn():
            return msgspec.structs.replace(row, record=_sets_sorted(row.record))
        case Escrow(pending=pending) if pending:
            windows = msgspec.structs.replace(pending, ballots=_sets_sorted(pending.ballots))
            return msgspec.structs.replace(row, pending=windows)
    return row


def _sets_sorted(row: msgspec.Struct) -> Any:
    fields = msgspec.structs.asdict(row).items()
    lists = {name: sorted(value, key=_encode) for name, value in fields if isinstance(value, frozenset)}
    return msgspec.structs.replace(row, **lists)


def content_digest(content: bytes) -> Digest:
    return digest("ledger snapshot content", content)


def signed_head(state: State, content: bytes, block: Digest, identity: Identity) -> bytes:
    """The encoded head of a snapshot of `state`."""
    head = SnapshotHead(
        state.height, state.time_ms, block, content_digest(content), len(content), identity.node_id, signature=b""
    )
    return _encode(msgspec.structs.replace(head, signature=identity.sign(DOMAIN, state.network, _statement(head))))


def _statement(head: SnapshotHead) -> Digest:
    return digest(DOMAIN, _encode(msgspec.structs.replace(head, signature=b"")))


def read_head(data: bytes, genesis: Genesis, *own: KeyBundle) -> SnapshotHead:
    """Raises MalformedBytes or BadSignature unless a ledger key of the genesis, or `own`, signed for this network."""
    if len(data) > HEAD_BYTES_MAX:
        raise MalformedBytes(f"{len(data)} bytes", field="head", limit=f"{HEAD_BYTES_MAX} bytes")
    head: SnapshotHead = _decoded(data, SnapshotHead, "head")
    bundle = next((bundle for bundle in (*genesis.ledger, *own) if node_id(bundle) == head.signer), None)
    if bundle is None:
        raise BadSignature("not a key of this ledger", field="signer")
    verify(head.signer, bundle, DOMAIN, value_digest(genesis), _statement(head), head.signature)
    return head


def check_content(head: SnapshotHead, content: bytes) -> None:
    if content_digest(content) != head.content:
        raise MalformedBytes("not the bytes that were signed", field="content")


def opened(head: SnapshotHead, content: bytes, genesis: Genesis, archive: Archive) -> tuple[State, Journal]:
    """The state and the log of a snapshot. `head` comes from `read_head`. Raises MalformedBytes."""
    check_content(head, content)
    return unpacked(content, genesis, archive)


def unpacked(content: bytes, genesis: Genesis, archive: Archive) -> tuple[State, Journal]:
    """Like `opened`, for content that the caller has checked."""
    fields, edge = _decoded(content, tuple[dict[str, msgspec.Raw], tuple[bytes, ...]], "content")
    if fields.keys() | _DEFAULTS.keys() != _FIELDS.keys():
        raise MalformedBytes("another version of Quorate wrote it", field="content")
    state = replace(genesis_state(genesis, archive), **{name: _field(name, data) for name, data in fields.items()})
    require_spoken(state.protocol)
    return archive.over(state, state.height + 1), Journal.resumed(archive.tile, state.events, edge)


def _field(name: str, data: bytes) -> object:
    kind = _FIELDS[name]
    if get_origin(kind) is not Table:
        return _decoded(data, kind, name)
    table: Table[Any, Any] = Table()
    for key, row in _decoded(data, list[tuple[get_args(kind)]], name):  # type: ignore[misc]
        table = table.put(key, row)
    return table


def _decoded(data: bytes, kind: Any, field: str) -> Any:
    try:
        return msgspec.msgpack.decode(data, type=kind)
    except (msgspec.MsgspecError, UnicodeDecodeError):
        raise MalformedBytes("cannot be decoded", field=field) from None
