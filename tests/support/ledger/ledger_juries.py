"""Disputes on the small ledger of `ledger_world`: a settled job, the order that disputes it, and its jury."""

from __future__ import annotations

from typing import Any

import msgspec
from tests.support.ledger.ledger_world import Claim, Deal, World

from quorate.ledger.blocks import Reply
from quorate.ledger.penalties.jury import preview_dispute
from quorate.market.juries import without_demands
from quorate.model.agreement import EscrowOpened
from quorate.model.dispute import Case
from quorate.model.job import Job
from quorate.model.serialization.codec import decode
from quorate.model.transaction import OpenEscrow

CAPABLE = ("bytecode:contract", "wasm:pure", "tier:light")
"""What an offer needs for the jobs of that ledger. Only the members of a jury are checked for it."""


def votes(deal: Deal, *tags: str) -> list[Claim]:
    """One claim for each member of the first round. The last tag is for all further ones."""
    return [deal.claim(member, tag=tags[min(place, len(tags) - 1)]) for place, member in enumerate(deal.cohort())]


def decided(deal: Deal, *tags: str) -> Reply:
    reply = deal.world.post(deal.node, deal.settle(votes(deal, *tags)))
    assert reply.answer.status == "ok", reply.answer
    return reply


def settled(world: World, tag: str = "wrong", k: int = 1) -> Deal:
    """A public job whose `k` members have agreed on `tag`."""
    deal = world.open("quorum" if k > 1 else "trust", k=k)
    decided(deal, tag)
    return deal


def case_of(deal: Deal) -> Case:
    news = preview_dispute(deal.world.state, deal.world.now, deal.agreement.job)
    assert news.case, (news.status, news.detail)
    return news.case


def accusation(world: World, case: Case, terms: dict[str, Any] | None = None, **changes: Any) -> OpenEscrow:
    """The account of the node accuses, and pays. `changes` go to the core of the jury's job."""
    first, fresh = decode(case.job, Job), world.job().core
    own = {"requester": world.node.node_id, "node": world.node.node_id, "nonce": fresh.nonce, "proof": case.proof}
    own |= {"disputes": case.dispute, "expires_ms": fresh.expires_ms}
    job = msgspec.structs.replace(first, core=msgspec.structs.replace(without_demands(first.core), **own | changes))
    usual = {"rounds": 1, "roster": case.dispute.agreement, "engine": case.engine}
    usual |= {"price_max_micro": case.price_max_micro, "attempt_max_micro": case.attempt_max_micro}
    return world.order(job, world.agreement(job, world.roster(), **usual | (terms or {})), None)


def jury_of(deal: Deal) -> Deal:
    world = deal.world
    order = accusation(world, case_of(deal))
    reply = world.post(world.node, order)
    assert reply.answer.status == "ok", reply.answer
    return Deal(world, order.agreement, decode(reply.events[0].event, EscrowOpened))
