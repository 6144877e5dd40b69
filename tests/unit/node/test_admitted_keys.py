"""A node has the keys of all members on its disk, and in memory only those that it uses."""

from __future__ import annotations

import gc
import tracemalloc

import pytest
from tests.support.fakes.memory_store import MemoryStore
from tests.support.fakes.node_ports import node_ports
from tests.support.job_town import Town
from tests.support.ledger.admissions import joined

from quorate.crypto.signing import node_id
from quorate.errors import WorldError
from quorate.model.serialization.codec import encode
from quorate.node.loop.loop_turn import Turn
from quorate.node.node import Node
from quorate.node.peers.membership import CHANGE
from quorate.ports import Row

pytestmark = pytest.mark.slow


TOWN = Town(providers=1)
FIRST = joined(TOWN.network, 1)


def started(store: MemoryStore) -> Node:
    return Node(TOWN.genesis, TOWN.network, TOWN.node, node_ports(TOWN.genesis, TOWN.node.node_id, store))


def follow_and_save(node: Node, store: MemoryStore, event: bytes) -> None:
    node.members.follow(event, turn := Turn())
    store.apply(Row(*place, value) for place, value in turn.rows.items())
    for work in turn.after:
        work()


def test_a_member_with_4_kb_of_keys_costs_under_1_kb_of_memory_also_after_a_restart() -> None:
    events = [encode(joined(TOWN.network, number)) for number in range(1, 501)]
    nodes = [started(store := MemoryStore())]
    tracemalloc.start()
    try:
        for event in events:
            follow_and_save(nodes[0], store, event)
        nodes.append(started(store))
        assert all(len(node.members.ids) > len(events) for node in nodes)
        gc.collect(1)
        # Python may enlarge one of its own tables meanwhile.
        kept = sum(trace.size for trace in tracemalloc.take_snapshot().traces if trace.size < 200_000)
    finally:
        tracemalloc.stop()
    assert kept < 1_000 * len(events) * len(nodes)
    for directory in (node.evidence.directory for node in nodes):
        for bundle in (FIRST.bundle, FIRST.user):
            assert directory[node_id(bundle)] == bundle
            assert directory.is_pinned(node_id(bundle))
            assert directory.is_known_to_all(node_id(bundle))


def test_keys_count_before_the_save_and_not_after_an_undo() -> None:
    node = started(MemoryStore())
    before = node.members.ids
    node.members.follow(encode(FIRST), turn := Turn())
    assert node.evidence.directory[FIRST.account] == FIRST.bundle
    assert node.members.ids == before | {FIRST.account}
    turn.undo()
    assert FIRST.account not in node.evidence.directory
    assert node.members.ids is before


def test_replaced_keys_do_not_come_back_from_the_disk() -> None:
    node, later = started(store := MemoryStore()), joined(TOWN.network, 2).bundle
    follow_and_save(node, store, encode(FIRST))
    directory = node.evidence.directory
    assert directory[FIRST.account] == FIRST.bundle
    directory.replace(FIRST.account, FIRST.bundle, later)
    directory.add(FIRST.bundle)
    assert directory[FIRST.account] == later


def test_a_lost_admission_is_a_fault_of_the_disk() -> None:
    node = started(store := MemoryStore())
    follow_and_save(node, store, encode(FIRST))
    store.apply([Row(CHANGE, key, None) for key, _ in store.scan(CHANGE)])
    with pytest.raises(WorldError, match="damaged"):
        node.evidence.directory.get(FIRST.account)
