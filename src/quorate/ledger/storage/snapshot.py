"""Snapshots of the ledger's state after a block, so that startup replays only the later blocks (docs/adr/ledger.md).

    state, edge of the log ──pack──▶ content ──sign──▶ head        head, content ──load──▶ state, log

Equal histories give equal content, byte for byte, in every process. The content has every field of the state that is
not derived from the genesis, so a new field needs no change here. It excludes the archived rows and event log hashes. A
field is omitted while it has its default value, so adding a field does not change the bytes of older snapshots.

The content is MessagePack, like the archive, because the state's rows are not protocol values (`Value`). It is decoded
only after its signature has been verified.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, get_args, get_origin, get_type_hints

import msgspec

from quorate.crypto.digests import digest, value_digest
from quorate.crypto.signing import Identity, node_id, verify
from quorate.errors import BadSignature, MalformedBytes
from quorate.ledger.genesis import genesis_state
from quorate.ledger.immutable_map import Table
from quorate.ledger.state import Escrow, RosterRecord, State, Undrawn, replace
from quorate.ledger.storage.archive import Archive
from quorate.ledger.storage.event_log import Journal
from quorate.model.network import Genesis
from quorate.model.protocols import require_supported_protocol
from quorate.model.signing.identity import KeyBundle
from quorate.model.units import KIB, Count, Digest, Hash, Node

DOMAIN = "ledger snapshot"
HEAD_BYTES_MAX = 16 * KIB

_GENESIS_FIELDS = ("network", "genesis", "sequencers", "supply_micro", "past")
_FIELDS = {name: kind for name, kind in get_type_hints(State).items() if name not in _GENESIS_FIELDS}
_DEFAULTS = {field.name: field.default for field in msgspec.structs.fields(State) if not field.required}
_encode = msgspec.msgpack.encode


class SnapshotHead(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """The signed header of a snapshot. `content` is the digest of the ledger's encoded state after block `height`.

    `block` is the digest of that block as it is stored. It distinguishes two histories of the same network.
    """

    height: Count
    time_ms: Count
    block: Hash
    content: Hash
    content_bytes: Count
    signer: Node
    signature: bytes


def pack_snapshot(state: State, edge: Sequence[bytes]) -> bytes:
    """Encode the ledger's state as the content of a snapshot. `edge` has the newest hashes of the event log
    (`Journal.edge`). Archived rows must already be removed from `state` (`archive.evict_rows`)."""
    left_out = {name for name, default in _DEFAULTS.items() if getattr(state, name) == default}
    return _encode(({name: _pack_field(getattr(state, name)) for name in sorted(_FIELDS.keys() - left_out)}, edge))


def _pack_field(value: object) -> object:
    """Return a field of the state in a deterministic form: a table becomes its sorted, encoded rows."""
    if not isinstance(value, Table):
        return value
    # Each row is encoded alone, so that other threads can run in between.
    return [msgspec.Raw(row) for row in sorted(_encode((key, _normalise_row(row))) for key, row in value.items())]


def _normalise_row(row: object) -> object:
    """Return the row with its sets as sorted lists. Its maps already have a fixed order: that of a roster or a draw."""
    match row:
        case RosterRecord():
            return _sort_sets(row)
        case Undrawn():
            return msgspec.structs.replace(row, record=_sort_sets(row.record))
        case Escrow(pending=pending) if pending:
            windows = msgspec.structs.replace(pending, ballots=_sort_sets(pending.ballots))
            return msgspec.structs.replace(row, pending=windows)
    return row


def _sort_sets(row: msgspec.Struct) -> Any:
    """Return the struct with each set replaced by a sorted list."""
    fields = msgspec.structs.asdict(row).items()
    lists = {name: sorted(value, key=_encode) for name, value in fields if isinstance(value, frozenset)}
    return msgspec.structs.replace(row, **lists)


def content_digest(content: bytes) -> Digest:
    """Return the digest of a ledger snapshot's content, which its signed header contains."""
    return digest("ledger snapshot content", content)


def sign_head(state: State, content: bytes, block: Digest, identity: Identity) -> bytes:
    """Return the encoded header for the snapshot `content` of `state`, signed by `identity`. `block` is the digest of
    the last stored block.
    """
    head = SnapshotHead(
        height=state.height,
        time_ms=state.time_ms,
        block=block,
        content=content_digest(content),
        content_bytes=len(content),
        signer=identity.node_id,
        signature=b"",
    )
    return _encode(msgspec.structs.replace(head, signature=identity.sign(DOMAIN, state.network, _digest_head(head))))


def _digest_head(head: SnapshotHead) -> Digest:
    """Return the digest of a ledger snapshot's header that its signature covers."""
    return digest(DOMAIN, _encode(msgspec.structs.replace(head, signature=b"")))


def read_head(data: bytes, genesis: Genesis, *own: KeyBundle) -> SnapshotHead:
    """Decode and verify the header of a snapshot.

    Raise MalformedBytes or BadSignature unless it was signed for this network by a ledger key listed in the genesis, or
    by one of the additional keys in `own`.
    """
    if len(data) > HEAD_BYTES_MAX:
        raise MalformedBytes(
            f"the signed header of the ledger snapshot has {len(data)} bytes, which is too large",
            field="head",
            limit=f"{HEAD_BYTES_MAX} bytes",
        )
    head: SnapshotHead = _decode_as(data, SnapshotHead, "head")
    bundle = next((bundle for bundle in (*genesis.ledger, *own) if node_id(bundle) == head.signer), None)
    if bundle is None:
        raise BadSignature("the signer of the snapshot is not a key of this ledger", field="signer")
    verify(head.signer, bundle, DOMAIN, value_digest(genesis), _digest_head(head), head.signature)
    return head


def check_content(head: SnapshotHead, content: bytes) -> None:
    """Raise MalformedBytes unless a ledger snapshot's `content` has the digest that its signed header specifies."""
    if content_digest(content) != head.content:
        raise MalformedBytes(
            "the content of the ledger snapshot differs from the bytes that were signed", field="content"
        )


def load_snapshot(head: SnapshotHead, content: bytes, genesis: Genesis, archive: Archive) -> tuple[State, Journal]:
    """Restore the ledger's state and event log from a snapshot whose header `read_head` has verified. `archive` has the
    older rows. Raise MalformedBytes if `content` does not match the header or cannot be decoded.
    """
    check_content(head, content)
    return unpack_snapshot(content, genesis, archive)


def unpack_snapshot(content: bytes, genesis: Genesis, archive: Archive) -> tuple[State, Journal]:
    """Restore the ledger's state and event log from snapshot `content` that the caller has verified. `archive` has the
    older rows. Raise MalformedBytes if it cannot be decoded.
    """
    fields, edge = _decode_as(content, tuple[dict[str, msgspec.Raw], tuple[bytes, ...]], "content")
    if fields.keys() | _DEFAULTS.keys() != _FIELDS.keys():
        raise MalformedBytes(
            "another version of Quorate wrote this snapshot of the ledger, so this version cannot load it",
            field="content",
        )
    state = replace(
        genesis_state(genesis, archive), **{name: _decode_field(name, data) for name, data in fields.items()}
    )
    require_supported_protocol(state.protocol)
    return archive.over(state, state.height + 1), Journal.resumed(archive.tile, state.events, edge)


def _decode_field(name: str, data: bytes) -> object:
    """Decode one field of the state, rebuilding a table from its rows."""
    kind = _FIELDS[name]
    if get_origin(kind) is not Table:
        return _decode_as(data, kind, name)
    table: Table[Any, Any] = Table()
    for key, row in _decode_as(data, list[tuple[get_args(kind)]], name):  # type: ignore[misc]
        table = table.put(key, row)
    return table


def _decode_as(data: bytes, kind: Any, field: str) -> Any:
    """Decode MessagePack as type `kind`. Raise MalformedBytes, naming `field`, if that fails."""
    try:
        return msgspec.msgpack.decode(data, type=kind)
    except (msgspec.MsgspecError, UnicodeDecodeError):
        raise MalformedBytes("the ledger snapshot cannot be decoded", field=field) from None
