"""What the check of the history compares, for one fixed history. Run this module to write the vector anew."""

from __future__ import annotations

import json
from pathlib import Path

import msgspec
from tests.support.ledger.ledger_calls import Calls
from tests.support.ledger.ledger_world import World

from quorate.crypto.digests import blob_digest
from quorate.ledger.storage.snapshot import pack_snapshot
from quorate.model.protocols import NEWEST
from quorate.model.transaction import CallRoll, Expire

VECTOR = Path(__file__).parents[2] / "vectors" / "ledger" / "snapshot.json"


def busy_ledger(protocol: int = NEWEST) -> World:
    """It has a paid job, an undelivered one, a forced call, a roll call, a refusal, and draws that wait."""
    world = World(archived=True, draw_blocks=1, protocol=protocol)
    paid, deal = world.open(), world.open("trust")
    world.post(world.node, paid.settle([paid.claim(member) for member in paid.cohort()]))
    claim = deal.claim(deal.members[0])
    world.post(world.identities[claim.member], deal.force(claim, deal.close([claim])))
    world.wait(2_001)
    world.post(world.identities[claim.member], deal.reveal(claim, b""))
    world.now = deal.agreement.settle_by_ms + 1
    world.post(world.node, Expire(network=world.network, agreement=deal.id))
    book = Calls(world)
    call = book.open(book.call(book.deploy()))
    claim = call.claim(call.members[0])
    world.post(world.identities[claim.member], call.force(claim))
    world.post(world.node, CallRoll(network=world.network, agreement=call.id))
    assert world.post(world.node, book.opening(call.call, entry="missing")).answer.detail
    job, roster = world.job(), world.roster()
    world.block([world.tx(world.node, world.order(job, world.agreement(job, roster), roster))])
    return world


def digests(world: World) -> dict[str, str]:
    """Each field and row has a digest of its own, so that a difference shows what has changed."""
    content = pack_snapshot(world.state, world.journal.edge())
    fields, _ = msgspec.msgpack.decode(content, type=tuple[dict[str, msgspec.Raw], msgspec.Raw])
    rows = {f"{kind} {key.hex()[:8]}": row for (kind, key), row in world.disk.items()}
    return {name: blob_digest(bytes(data)).hex() for name, data in {"content": content, **fields, **rows}.items()}


if __name__ == "__main__":
    VECTOR.write_text(json.dumps(digests(busy_ledger()), indent=2) + "\n")
