"""What the ledger believes of a member's word about an unfinished run."""

from __future__ import annotations

import pytest
from msgspec.structs import replace
from tests.support.ledger.ledger_world import LIMITS, TIMEOUTS, Deal, World, quorum
from tests.unit.ledger.test_cancel import close, ended

from quorate.ledger.escrows import use_reports
from quorate.market.unfinished_runs import within_others
from quorate.model.agreement import EscrowOpened
from quorate.model.runs.run_use import ReportUse, RunUse
from quorate.model.serialization.codec import decode, encode

A_MINUTE = replace(LIMITS, fuel=10**11, run_ms=60_000)


def reported(world: World, use: RunUse) -> tuple[Deal, ReportUse]:
    """A job of up to a minute, and the report of its first member."""
    for who in world.providers:
        world.stand(who, prices=replace(world.offer(who).prices, per_mega_fuel_micro=1), fuel_max=10**11)
    job = world.job(limits=A_MINUTE, timeouts=replace(TIMEOUTS, run_ms=60_000))
    terms = world.agreement(job, world.roster())
    reply = world.post(world.node, world.order(job, terms, world.roster()))
    assert reply.answer.status == "ok", reply.answer
    deal = Deal(world, terms, decode(reply.events[0].event, EscrowOpened))
    return deal, ReportUse(world.network, deal.id, deal.assignment(deal.members[0]), encode(job), use)


def test_false_reports_are_refused_by_name() -> None:
    world = World(caps=A_MINUTE)
    deal, report = reported(world, RunUse(10**6, 1_000))
    member, other = (world.identities[one] for one in deal.members[:2])
    before = world.state.escrows[deal.id]
    assert world.status(other, report) == "not_started"
    assert world.status(member, replace(report, job=encode(world.job()))) == "wrong_agreement"
    for use in (RunUse(10**11, 1_000), RunUse(10**11 + 1, 60_000), RunUse(1, 60_001)):
        assert world.status(member, replace(report, use=use)) == "use_impossible"
    assert world.state.escrows[deal.id] == before
    assert world.status(member, report) == "ok"
    assert world.status(member, replace(report, use=RunUse(10**7, 1_000))) == "use_reported"


def test_a_lone_word_counts_only_for_the_time_until_the_cancellation() -> None:
    world = World(caps=A_MINUTE)
    deal, report = reported(world, RunUse(10**11, 60_000))
    assert world.status(world.node, deal.cancel()) == "ok"
    world.wait(1_900)
    assert world.status(world.identities[deal.members[0]], report) == "ok"
    world.wait(200)
    assert 30_000 < ended(deal, world.post(world.node, close(deal))).paid_micro < 33_000  # one second of 60


def test_members_that_were_stopped_early_do_not_lower_the_pay_but_those_that_ended_do() -> None:
    short, long = RunUse(10, 1), RunUse(1_000, 100)
    uses = {b"a": short, b"b": short, b"c": long}
    assert within_others(uses, (), 10, quorum(3)) == uses
    assert within_others(uses, (b"a", b"b"), 10, quorum(3))[b"c"] == short
    assert within_others({b"c": long}, (b"a", b"b"), 10, quorum(3))[b"c"] == RunUse(0, 0)


@pytest.mark.parametrize("places", [1, 2, 3])
def test_replaced_members_do_not_lower_the_pay_of_those_in_their_places(places: int) -> None:
    uses = {bytes([number]): RunUse(700 * (number % 2), 90) for number in range(2 * places)}
    assert within_others(uses, (), 10, replace(quorum(3), replicas=places, threshold=places)) == uses


def test_answers_from_before_the_assignment_do_not_make_a_run_free() -> None:
    world = World(caps=A_MINUTE)
    deal, report = reported(world, RunUse(10**9, 3_000))
    early = [deal.cancel_ack(member, started=False) for member in deal.members]
    world.wait(3_000)
    assert world.status(world.node, deal.cancel(*early)) == "ok"
    assert world.status(world.identities[deal.members[0]], report) == "ok"
    world.wait(2_100)
    assert ended(deal, world.post(world.node, close(deal))).paid_micro >= 1_000


def test_a_job_that_is_not_paid_by_use_takes_no_report(monkeypatch: pytest.MonkeyPatch) -> None:
    world = World(caps=A_MINUTE)
    deal, report = reported(world, RunUse(10**6, 1_000))
    monkeypatch.setattr(use_reports, "is_paid_by_use", lambda core: False)
    assert world.status(world.identities[deal.members[0]], report) == "use_not_paid"


def test_a_member_that_withholds_its_opening_earns_nothing_by_a_report() -> None:
    world = World(caps=A_MINUTE)
    deal, report = reported(world, RunUse(10**9, 3_000))
    world.wait(3_000)
    for value in (report, deal.force(deal.claim(deal.members[0]))):
        assert world.status(world.identities[deal.members[0]], value) == "ok"
    world.now = deal.agreement.settle_by_ms + 1
    assert {paid.reason for paid in ended(deal, world.post(world.node, close(deal))).payments} == {"refund", "slash"}
