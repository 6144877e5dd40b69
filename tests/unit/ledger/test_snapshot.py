"""The form of a snapshot. Every `crash()` of a ledger with an archive goes through one too (`ledger_world`)."""

from __future__ import annotations

import json
from collections.abc import Iterator
from typing import Any, get_args, get_origin, get_type_hints

import msgspec
import pytest
from msgspec.structs import replace
from tests.support.ledger.ledger_world import World
from tests.support.ledger.snapshot_vector import VECTOR, busy_ledger, digests

from quorate.crypto.signing import Identity
from quorate.errors import BadSignature, MalformedBytes, PeerError
from quorate.ledger import accounts, status_codes
from quorate.ledger.ballots import Ballots
from quorate.ledger.immutable_map import Table
from quorate.ledger.state import OpenWindows, State, Undrawn
from quorate.ledger.storage.event_log import TILE_NODES, Journal
from quorate.ledger.storage.snapshot import HEAD_BYTES_MAX, load_snapshot, pack_snapshot, read_head, sign_head


@pytest.fixture(scope="module")
def world() -> World:
    world = World(archived=True)
    world.open(k=3)
    return world


def taken(world: World, who: Identity, content: bytes = b"") -> tuple[bytes, bytes]:
    content = content or pack_snapshot(world.state, world.journal.edge())
    return sign_head(world.state, content, world.network, who), content


def state_of(world: World, head: bytes, content: bytes) -> State:
    assert world.archive is not None
    return load_snapshot(read_head(head, world.genesis), content, world.genesis, world.archive)[0]


def flipped(data: bytes, place: int) -> bytes:
    return data[:place] + bytes([data[place] ^ 1]) + data[place + 1 :]


def test_a_changed_bit_is_noticed(world: World) -> None:
    head, content = taken(world, world.sequencer)
    assert state_of(world, head, content).digest == world.state.digest
    for place in range(len(head)):
        with pytest.raises(PeerError):
            state_of(world, flipped(head, place), content)
    for place in range(0, len(content), 499):
        with pytest.raises(MalformedBytes, match="differs from the bytes that were signed"):
            state_of(world, head, flipped(content, place))


def test_a_snapshot_of_another_signer_network_or_version_is_refused(world: World) -> None:
    with pytest.raises(BadSignature, match="not a key of this ledger"):
        state_of(world, *taken(world, world.node))
    with pytest.raises(BadSignature):
        state_of(world, *taken(World(providers=5), world.sequencer))
    with pytest.raises(MalformedBytes, match="another version"):
        state_of(world, *taken(world, world.sequencer, msgspec.msgpack.encode(({"height": 1}, []))))
    with pytest.raises(MalformedBytes, match=str(HEAD_BYTES_MAX)):
        state_of(world, bytes(HEAD_BYTES_MAX + 1), b"")


def test_the_order_of_tables_and_sets_does_not_change_the_bytes(world: World) -> None:
    """These numbers share a bucket, so their order in a table or a set is the order in which they were added."""
    ((key, escrow),), (roster,) = world.state.escrows.items(), world.state.rosters.values()

    def content(*numbers: int) -> bytes:
        record = replace(roster, engines=frozenset(numbers))
        pending = OpenWindows("force", True, 0, 0, Ballots(excused=frozenset(numbers)))
        state = replace(
            world.state,
            used=Table().put(numbers[0], 1).put(numbers[1], 1),
            rosters=Table().put(key, record),
            escrows=Table().put(key, replace(escrow, pending=pending)),
            undrawn=Table().put(key, Undrawn(escrow.agreement, key, record, None, None, 0, 0, key)),
        )
        return pack_snapshot(state, ())

    assert [*frozenset((0, 4096))] != [*frozenset((4096, 0))]
    assert content(0, 4096) == content(4096, 0)


def owners_of_sets(kind: Any, path: tuple[str, ...] = ()) -> Iterator[str]:
    if get_origin(kind) in (set, frozenset):
        yield ".".join(path[:-1])
    if isinstance(kind, type) and issubclass(kind, msgspec.Struct):
        for name, inner in get_type_hints(kind).items():
            yield from owners_of_sets(inner, (*path, name))
    for inner in get_args(kind):
        yield from owners_of_sets(inner, path)


def test_the_state_has_sets_only_where_a_snapshot_sorts_them() -> None:
    """For a set in another place, add a case to `snapshot._normalise_row`."""
    fields = {name: kind for name, kind in get_type_hints(State).items() if name != "sequencers"}
    found = {owner for name, kind in fields.items() for owner in owners_of_sets(kind, (name,))}
    assert found == {"rosters", "undrawn.record", "escrows.pending.ballots"}


@pytest.mark.parametrize("size", [0, 1, TILE_NODES, 2 * TILE_NODES, 3 * TILE_NODES + 5])
def test_a_log_goes_on_from_its_edge_and_still_proves_old_events(size: int) -> None:
    events = [number.to_bytes(4, "big") for number in range(size + 300)]
    whole = Journal()
    whole.extend(events)
    whole.truncate(size)
    tiles = {(tile.level, tile.number): tile.nodes for tile in whole.full_tiles()}
    resumed = Journal.resumed(lambda level, number: tiles[level, number], size, whole.edge())
    assert resumed.root() == whole.root()
    for log in (whole, resumed):
        log.extend(events[size:])
    assert (resumed.root(), resumed.path(0), resumed.edge()) == (whole.root(), whole.path(0), whole.edge())


def test_snapshot_and_archive_keep_their_form() -> None:
    """If this fails, an upgrade stops every ledger at its next check, unless it converts the store
    (docs/adr/ledger.md)."""
    world = busy_ledger()
    assert any(b"accepted, not delivered" in row for row in world.disk.values())
    assert digests(world) == json.loads(VECTOR.read_text())


def test_a_ledger_of_protocol_9_stores_the_bytes_of_its_release() -> None:
    """The file is the vector of release 1ac817fe. Never write it anew."""
    assert digests(busy_ledger(9)) == json.loads(VECTOR.with_stem("snapshot_9").read_text())


def test_other_words_in_messages_change_no_stored_byte(monkeypatch: pytest.MonkeyPatch) -> None:
    before = digests(busy_ledger())
    monkeypatch.setattr(accounts, "OFFERS", accounts.OFFERS._replace(what="other words"))
    monkeypatch.setattr(status_codes, "DETAIL_CHARS_MAX", 3)
    assert digests(busy_ledger()) == before
