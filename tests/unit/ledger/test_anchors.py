"""Anchors: the ledger dates a log, and takes no second history of it. `test_statuses.py` has the limit of logs."""

from __future__ import annotations

import pytest
from tests.support.ledger.ledger_world import World, seeded

from quorate.crypto.digests import digest
from quorate.ledger.anchors import get_last_anchor
from quorate.ledger.invariants import check
from quorate.ledger.rate_limits import FREE_ANCHORS
from quorate.model.history.anchor import Anchor
from quorate.model.transaction import Register
from quorate.products.clauses.audit.tiles import new_tree

LOG = digest("log")
ENTRIES = [b"entry %d" % index for index in range(9)]


def anchor_of(world: World, entries: list[bytes], old_size: int) -> Anchor:
    tree = new_tree()
    tree.extend(entries)
    return Anchor(world.network, LOG, len(tree), tree.root(), tree.growth(old_size))


def test_only_a_log_that_continues_its_last_anchor_is_anchored_and_it_gets_the_time_of_its_block() -> None:
    world = World(archived=True)
    office, before_ms = world.requester, world.now
    assert world.status(office, anchor_of(world, ENTRIES[:3], 0)) == "ok"
    assert world.status(office, anchor_of(world, ENTRIES[:5], 3)) == "ok"
    first = get_last_anchor(world.state, office.node_id, LOG)
    assert first is not None
    assert (first.anchored.height, before_ms <= first.anchored.time_ms <= world.now) == (world.state.height, True)

    world.wait(5_000)
    world.crash()
    forged = [b"forged", *ENTRIES[1:]]
    for entries, old_size in ((ENTRIES[:4], 3), (forged[:5], 5), (forged, 5), (forged, 0), (ENTRIES, 3)):
        assert world.status(office, anchor_of(world, entries, old_size)) == "log_forked"
    assert world.status(office, anchor_of(world, ENTRIES[:5], 5)) == "ok"
    assert get_last_anchor(world.state, office.node_id, LOG) == first, "the same anchor keeps its first time"

    assert world.status(world.providers[0], anchor_of(world, forged, 0)) == "ok", "that is another account's log"
    assert world.status(office, anchor_of(world, ENTRIES, 5)) == "ok"
    assert world.status(office, anchor_of(world, [], 0)) == "malformed"
    check(world.state)


@pytest.mark.slow
def test_an_account_that_costs_nothing_cannot_fill_the_ledger_with_anchors() -> None:
    world, stranger = World(), seeded("stranger")
    world.signatures.know(stranger)
    unnamed = {"name": "", "operator": "", "neighbourhood": "", "user": None}
    joining = Register(network=world.network, bundle=stranger.bundle, role="requester", **unnamed)
    assert world.status(stranger, joining) == "ok"
    entries = [b"%d" % index for index in range(FREE_ANCHORS.most + 1)]
    anchors = [anchor_of(world, entries[: size + 1], size) for size in range(len(entries))]
    assert [world.status(stranger, one) for one in anchors] == ["ok"] * FREE_ANCHORS.most + ["quota_used"]
    assert {world.status(world.requester, one) for one in anchors} == {"ok"}
