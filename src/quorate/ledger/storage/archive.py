"""Moves settled rows of the ledger from memory to the store, because a day's settled escrows can number millions.

Each job leaves two rows that never change again: the marker that the job has had an escrow, and the settled escrow with
the responses to its transactions. The sequencer saves these rows with their block (`encode_rows`) and then removes them
from the state (`evict_rows`). The state's tables fall back to the archive on lookup, so the ledger's rules behave the
same, and the state depends only on its history:

* A row records the height of the block that wrote it. While a block is applied, only rows of earlier blocks are
visible. So a replay reads the same rows as the first run, although later rows are in the store too.
* A row records its expiry. After that it is ignored, and the sequencer deletes it some days later.
* If a party of a settled escrow is slashed, the escrow returns to the state and stays there until it expires. Its
archived row does not change. This cannot be abused to fill the memory, because it costs a bond each time.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import partial
from typing import Any, Literal, NamedTuple

import msgspec

from quorate.errors import MalformedBytes
from quorate.ledger.state import Escrow, State, Taken, replace
from quorate.ledger.storage.event_log import Tile
from quorate.model.agreement import EscrowOpened
from quorate.model.serialization.codec import Value
from quorate.model.settlement import Settlement
from quorate.model.units import HOUR_MS

LoadRow = Callable[[str, bytes], bytes | None]
"""Loads a saved row by its kind and key."""
TILE_KIND = "log_tile"


class Final(NamedTuple):
    """A row of the state that will never change again."""

    table: Literal["jobs", "escrows"]
    key: bytes
    value: Taken | Escrow


_KINDS = {"jobs": "past_job", "escrows": "past_escrow"}
ROW_KINDS = tuple(_KINDS.values())
_DECODERS: dict[str, msgspec.msgpack.Decoder[Any]] = {
    "jobs": msgspec.msgpack.Decoder(tuple[int, int, Taken]),
    "escrows": msgspec.msgpack.Decoder(tuple[int, int, Escrow]),
}
_DATES = msgspec.msgpack.Decoder(tuple[int, int, msgspec.Raw])  # reads an archived row's expiry, but not its content
_ENCODER = msgspec.msgpack.Encoder()


def find_final_rows(state: State, events: Iterable[Value]) -> Iterator[Final]:
    """Yield the job and escrow rows that became final in the block with these `events`, and so can be moved to disk.
    `state` is the state after that block."""
    for event in events:
        if isinstance(event, EscrowOpened):
            yield Final("jobs", event.job, state.jobs[event.job])
        elif isinstance(event, Settlement) and (escrow := state.escrows[event.agreement]).settlement:
            yield Final("escrows", event.agreement, escrow)


def evict_rows(state: State, rows: Iterable[Final]) -> State:
    """Return the state without the given rows, which must be archived. Keep any row that has changed since."""
    tables = {name: getattr(state, name) for name in _KINDS}
    for name, key, value in rows:
        if tables[name].get(key) is value:
            tables[name] = tables[name].without(key)
    state = replace(state, **tables)
    return state.past.over(state, state.height + 1) if state.past else state


class Archive:
    """The archived rows of one ledger, read through `load`."""

    def __init__(self, load: LoadRow) -> None:
        self._load = load

    def over(self, state: State, below: int) -> State:
        """Return the state with tables that fall back to the archived rows of the blocks below height `below`."""
        oldest_ms = state.swept_hour * HOUR_MS
        tables = {name: getattr(state, name).over(partial(self._find, name, below, oldest_ms)) for name in _KINDS}
        return replace(state, **tables)

    def _find(self, table: str, below: int, oldest_ms: int, key: bytes) -> Any:
        """Return the archived row `key` of `table` ("jobs" or "escrows"), or None. It counts only if it was written
        below block height `below` and had not expired at `oldest_ms` (Unix milliseconds).
        """
        stored = self._load(_KINDS[table], key)
        if stored is None:
            return None
        try:
            height, until_ms, value = _DECODERS[table].decode(stored)
        except msgspec.MsgspecError:
            raise MalformedBytes(
                "an archived row in the ledger's store is damaged", field=_KINDS[table], evidence=stored[:256]
            ) from None
        return value if height < below and until_ms >= oldest_ms else None

    def tile(self, level: int, number: int) -> bytes:
        """Load a tile, a run of 256 hashes of the event log's Merkle tree, by its tree `level` and its `number` from
        the left. Raise MalformedBytes if it is missing.
        """
        nodes = self._load(TILE_KIND, _tile_key(level, number))
        if nodes is None:
            raise MalformedBytes("a part of the event log is missing from the ledger's store", field=TILE_KIND)
        return nodes

    def check(self, finals: Sequence[Final], height: int, tiles: Iterable[Tile]) -> None:
        """Raise MalformedBytes unless the archive has the final rows and the event log tiles of block `height`."""
        for kind, key, row in encode_rows(finals, height, tiles):
            if self._load(kind, key) != row:
                raise MalformedBytes("an archived row in the ledger's store is missing or damaged", field=kind)


def ignored_from_ms(stored: bytes) -> int:
    """Return the Unix time in ms from which an archived row is ignored: the first full hour after its expiry."""
    return (_DATES.decode(stored)[1] // HOUR_MS + 1) * HOUR_MS


def encode_rows(finals: Sequence[Final], height: int, tiles: Iterable[Tile]) -> Iterator[tuple[str, bytes, bytes]]:
    """Yield the kind, key and value to store for each final row and each event log tile of block `height`."""
    for row in finals:
        yield _KINDS[row.table], row.key, _encode_row(row, height)
    for tile in tiles:
        yield TILE_KIND, _tile_key(tile.level, tile.number), tile.nodes


def _encode_row(row: Final, height: int) -> bytes:
    """Encode a finished job or escrow row for the archive, with its expiry and the `height` of its block."""
    return _ENCODER.encode((height, row.value.until_ms, row.value))


def _tile_key(level: int, number: int) -> bytes:
    return level.to_bytes(1, "big") + number.to_bytes(8, "big")
