"""Juries on the ledger: who is drawn, what a verdict costs, and what changes nothing (S-C47)."""

from __future__ import annotations

from typing import Any

import msgspec
import pytest
from tests.support.ledger.ledger_calls import Calls
from tests.support.ledger.ledger_juries import CAPABLE, accusation, case_of, decided, jury_of, settled, votes
from tests.support.ledger.ledger_world import BOND, LIMITS, Deal, Notes, World
from tests.support.values import NO_DEMANDS, TRUST, made, quorum

from quorate.execute.kinds import agreed_engine
from quorate.ledger.blocks import build_next_context, produce_block
from quorate.ledger.contract_panels import is_redraw_due
from quorate.ledger.invariants import check
from quorate.ledger.penalties.jury import find_jury_obstacle, preview_dispute
from quorate.ledger.reputation import update_scores
from quorate.ledger.state import RETAIN_MS, with_account
from quorate.market.juries import without_demands
from quorate.market.pricing import escrow_micro
from quorate.model.agreement import EscrowOpened
from quorate.model.buying import Buy
from quorate.model.dispute import Refuted
from quorate.model.job_parts.resources import PLAIN
from quorate.model.program import Program
from quorate.model.serialization.codec import decode, encode
from quorate.model.settlement import ReputationEvent, Settlement
from quorate.model.transaction import Equivocation, Expire, WithdrawOffer
from quorate.model.units import HOUR_MS, NodeId


def town(providers: int = 4, **rules: Any) -> World:
    world = World(providers=providers, signatures=Notes, **rules)
    for who in world.providers:
        world.stand(who, capabilities=CAPABLE, expires_ms=world.now + 3 * RETAIN_MS)
    return world


def standing(world: World, members: tuple[NodeId, ...]) -> list[tuple[int, int]]:
    return [(world.stake(member), world.score(member)) for member in members]


def answer(deal: Deal) -> tuple[str, str]:
    news = preview_dispute(deal.world.state, deal.world.now, deal.agreement.job)
    return news.status, news.detail


@pytest.mark.slow
@pytest.mark.parametrize("draw_blocks", [0, 1])
def test_a_refuted_bond_pays_first_the_jury_and_then_the_requester(draw_blocks: int) -> None:
    world = town(gate=200, archived=True, draw_blocks=draw_blocks)
    first = settled(world)
    (liar,) = first.cohort()
    accuser, requester = world.balance(world.node), world.balance(world.requester)
    jury = jury_of(first)
    assert {*jury.members} == {who.node_id for who in world.providers} - {liar}
    settlement, refuted = (one.event for one in decided(jury, "right").events)
    assert decode(settlement, Settlement).paid_micro == 330
    assert decode(refuted, Refuted).members == (liar,)
    assert standing(world, (liar,)) == [(20_000 - BOND, 0)]
    assert (world.balance(world.node), world.balance(world.requester)) == (accuser, requester + BOND - 330)
    assert not world.state.accounts[liar].offers
    moved = world.state.accounts[liar].movements[0]
    assert (moved.amount_micro, moved.why, moved.job, moved.count) == (-BOND, "refuted", first.agreement.job, 3)
    check(world.state)
    world.crash()


@pytest.mark.parametrize("ending", ["same result", "no quorum", "nobody judges", "other fuel"])
def test_without_another_result_nothing_changes(ending: str) -> None:
    world = town()
    first = settled(world, "right")
    before, jury = standing(world, first.cohort()), jury_of(first)
    assert standing(world, first.cohort()) == before, "an accusation alone"
    if ending == "nobody judges":
        world.now = jury.agreement.settle_by_ms + 1
        assert world.status(world.node, Expire(network=world.network, agreement=jury.id)) == "ok"
    elif ending == "other fuel":
        assert world.status(world.node, jury.settle([jury.claim(one, fuel=2048) for one in jury.members])) == "ok"
    else:
        decided(jury, *(("right",) if ending == "same result" else ("wrong", "wrong", "right")))
    assert world.state.escrows[jury.id].settlement
    assert standing(world, first.cohort()) == before
    assert answer(first) == ("ok", "")


def test_a_job_is_refuted_once_and_a_member_loses_one_bond_for_it() -> None:
    world = town()
    first = settled(world)
    (liar,), case = first.cohort(), case_of(first)
    juries = jury_of(first), jury_of(first)
    assert [len(decided(jury, "right").events) for jury in juries] == [2, 1]
    assert world.status(world.node, accusation(world, case)) == "already_refuted"
    twice = Equivocation(world.network, first.claim(liar, tag="a").commit, first.claim(liar, tag="b").commit)
    assert world.status(world.node, twice) == "already_slashed"
    assert world.stake(liar) == 20_000 - BOND


def test_a_jury_has_2k_plus_1_members_of_other_operators() -> None:
    world = town(12)
    first = settled(world, k=3)
    sibling, *_ = (who.node_id for who in world.providers if who.node_id not in first.cohort())
    world.state = with_account(world.state, sibling, operator=world.state.accounts[first.cohort()[0]].operator)
    jury = jury_of(first)
    assert (len(jury.members), jury.agreement.proof.threshold) == (7, 5)
    assert jury.opened.panel
    assert jury.opened.panel.operators == 8
    assert {*jury.members}.isdisjoint({sibling, *first.cohort()})
    decided(jury, "right")
    assert standing(world, (*first.cohort(), sibling)) == [(20_000 - BOND, 0)] * 3 + [(20_000, 0)]


def test_asking_again_gets_the_same_jurors_and_the_next_for_one_that_left() -> None:
    world = town(12)
    first = settled(world)
    drawn = {frozenset(jury_of(first).members) for _ in range(6)}
    (jurors,) = drawn
    gone = min(jurors)
    assert world.status(world.identities[gone], WithdrawOffer(world.network, world.now)) == "ok"
    after = {*jury_of(first).members}
    assert (len(after), jurors - after) == (3, {gone})


@pytest.mark.slow
@pytest.mark.parametrize(
    ("change", "detail"),
    [
        ({"arguments": ("other",)}, "arguments"),
        ({"started_ms": 5}, "started_ms"),
        ({"limits": msgspec.structs.replace(LIMITS, fuel=1)}, "limits"),
        ({"limits": msgspec.structs.replace(LIMITS, run_ms=1)}, "run_ms"),
        ({"program": made(Program, kind="wasm", digest=b"\x09" * 32, size_bytes=100)}, "program"),
        ({"demands": msgspec.structs.replace(NO_DEMANDS, shunned=("honest",))}, "operators"),
        ({"regions": ("ours",)}, "regions"),
        ({"resources": msgspec.structs.replace(PLAIN, storage_bytes=1)}, "resources"),
        ({"proof": quorum(3, 2)}, "proof"),
        ({"proof": TRUST}, "proof"),
    ],
)
def test_the_accuser_chooses_neither_the_work_nor_the_jury(change: dict[str, Any], detail: str) -> None:
    world = town()
    said = world.post(world.node, accusation(world, case_of(settled(world)), **change)).answer
    assert (said.status, said.detail) == ("dispute_mismatch", detail)


def test_the_accuser_cannot_name_others_or_another_result_or_hold_reserves() -> None:
    world = town(8)
    case = case_of(settled(world))
    others = tuple(who.node_id for who in world.providers if who.node_id not in case.dispute.members)[:1]
    for change in ({"members": others}, {"tag": bytes(32)}, {"harmed": others}, {"sender": others[0]}):
        order = accusation(world, case, disputes=msgspec.structs.replace(case.dispute, **change))
        assert world.status(world.node, order) == "dispute_mismatch"
    assert world.status(world.node, accusation(world, case, {"reserves": 1})) == "rounds_out_of_range"
    assert world.status(world.node, accusation(world, case, {"price_max_micro": 1})) == "price_below_offer"


def test_a_dispute_is_in_time_for_exactly_a_day() -> None:
    world = town(archived=True)
    first = settled(world)
    world.wait(RETAIN_MS)
    case, jury = case_of(first), jury_of(first)
    world.wait(1)
    assert world.status(world.node, accusation(world, case)) == "too_late"
    world.wait(2 * HOUR_MS)
    assert len(decided(jury, "right").events) == 2, "the ledger has forgotten the first job, and still takes the bond"


def test_what_no_jury_can_judge_is_named() -> None:
    world = town()
    assert answer(world.open("trust")) == ("never_settled", "open")
    split = world.open(k=3)
    decided(split, "a", "b", "c")
    assert answer(split) == ("never_settled", "no result")
    assert answer(settled(world, k=2))[0] == "jury_too_small"
    container = made(Program, kind="container", profile="repeatable", digest=b"\x02" * 32, size_bytes=100)
    for change, why in (({"program": container}, "inexact"), ({"arguments": ("x" * 4096,) * 5}, "long")):
        job = world.job(**{"proof": TRUST} | change)
        terms = world.agreement(job, world.roster(), engine=agreed_engine(job.core.program.kind, "engine 1"))
        reply = world.post(world.node, world.order(job, terms, world.roster()))
        assert reply.answer.status == "ok"
        deal = Deal(world, terms, decode(reply.events[0].event, EscrowOpened))
        decided(deal, "any")
        assert answer(deal) == ("not_disputable", why)


def test_a_jury_has_the_same_cap_on_storage_and_judges_no_job_that_may_be_stopped() -> None:
    """Both decide how a run ends. Without these rules, a requester could have an honest member refuted."""
    world = town()
    capped = world.job(resources=msgspec.structs.replace(PLAIN, storage_bytes=4_096, cpu_cores=2))
    assert without_demands(capped.core).resources == msgspec.structs.replace(PLAIN, storage_bytes=4_096)
    stoppable = world.job(proof=TRUST, buy=made(Buy, way="stoppable"))
    reserved = world.job(proof=TRUST, buy=made(Buy, way="reserved"))
    assert [find_jury_obstacle(job.core, encode(job)) for job in (capped, stoppable, reserved)] == [
        "",
        *["stoppable"] * 2,
    ]


def test_a_caller_cannot_keep_a_jury_away_by_calling_its_call_stoppable() -> None:
    world = town(13)
    calls = Calls(world)
    order = calls.opening(calls.call(calls.deploy()), buy=made(Buy, way="stoppable"))
    assert world.status(world.node, order) == "call_demands"


def test_a_refuted_call_keeps_its_effect_and_loses_its_panel() -> None:
    world = town(13)
    calls = Calls(world)
    contract = calls.deploy()
    first = calls.open(calls.call(contract, deposit=700))
    first.settled(first.output(b"\x08" * 32))
    before = world.state.contracts[contract]
    assert (before.version, before.balance_micro, is_redraw_due(world.state, world.now, before)) == (1, 700, False)
    jury = jury_of(first)
    assert jury.opened.escrow_micro == len(jury.members) * (jury.agreement.price_max_micro + 20) + BOND
    assert decode(decided(jury, "right").events[0].event, Settlement).call is None
    after = world.state.contracts[contract]
    assert (after.state, after.version, after.balance_micro) == (before.state, 1, 700)
    assert after.panel
    assert after.panel.divided
    check(world.state)


@pytest.mark.slow
@pytest.mark.parametrize("draw_blocks", [0, 1])
def test_a_draw_costs_one_pledge_that_only_a_refutation_brings_back(draw_blocks: int) -> None:
    world = town(8, archived=True, draw_blocks=draw_blocks)
    upheld, refuted = settled(world, "right", k=2), settled(world)
    had = world.balance(world.node)
    for _ in range(2):
        decided(jury_of(upheld), "right")
        had -= 550
    decided(jury_of(refuted), "a", "b", "c")
    had -= 3 * 20
    assert world.balance(world.node) == had - 3 * BOND
    decided(jury_of(refuted), "right")
    assert world.balance(world.node) == had - 2 * BOND
    check(world.state)
    world.crash()
    world.wait(3 * RETAIN_MS)
    assert world.status(world.node, WithdrawOffer(world.network, world.now)) == "ok"
    assert (world.balance(world.node), world.state.council.burnt_micro) == (had - 2 * BOND, 2 * BOND)
    check(world.state)


def test_two_disputes_before_one_draw_cost_one_pledge() -> None:
    world = town(draw_blocks=1)
    case, had = case_of(settled(world)), world.balance(world.node)
    orders = [world.tx(world.node, accusation(world, case)) for _ in range(2)]
    for block in (orders, []):
        context = build_next_context(world.state, world.now, b"\x0c" * 32)
        world.state = produce_block(world.state, world.journal, block, context, world.signatures.verify).state
        check(world.state)
    held = [escrow.balance_micro for escrow in world.state.escrows.values() if escrow.dispute]
    assert (len(held), world.balance(world.node)) == (2, had - sum(held) - BOND)


def test_an_accuser_who_cannot_pledge_gets_no_draw() -> None:
    world = town()
    order = accusation(world, case_of(settled(world)))
    needed = escrow_micro(order.agreement) + BOND
    world.state = with_account(world.state, world.node.node_id, balance_micro=needed - 1)
    said = world.post(world.node, order).answer
    assert (said.status, said.detail) == ("balance_too_low", str(needed))


def of_one_provider(world: World, *tags: str) -> list[Deal]:
    """One settled job for each tag."""
    victim = world.providers[0].node_id
    world.offers = {victim: world.offers[victim]}  # the roster has nobody else
    return [settled(world, tag) for tag in tags]


def refuted_falsely(first: Deal) -> Deal:
    decided(jury := jury_of(first), "agreed among us")
    return jury


@pytest.mark.slow
@pytest.mark.parametrize(("other", "score"), [("", 796), ("withheld", 398), ("equivocated", 0), ("refuted", 0)])
@pytest.mark.parametrize("is_earlier", [False, True])
def test_a_won_appeal_lifts_no_other_penalty(other: str, score: int, is_earlier: bool) -> None:
    world = town(14)
    honest, second = of_one_provider(world, "right", "wrong")
    (victim,) = honest.cohort()

    def punish() -> None:
        if other == "refuted":
            decided(jury_of(second), "right")
        elif other:
            world.state = update_scores(world.state, (ReputationEvent(victim, other),))  # type: ignore[arg-type]

    punish() if is_earlier else None
    jury = refuted_falsely(honest)
    None if is_earlier else punish()
    decided(jury_of(jury), "right")
    assert world.score(victim) == score


@pytest.mark.slow
@pytest.mark.parametrize("order", [1, -1])
def test_two_false_juries_need_two_appeals(order: int) -> None:
    world = town(14)
    jobs = of_one_provider(world, "right", "right")
    scores = []
    for jury in [refuted_falsely(job) for job in jobs][::order]:
        decided(jury_of(jury), "right")
        scores.append(world.score(world.providers[0].node_id))
    assert scores == [0, 796]


def test_an_appeal_neither_clears_nor_pays_a_member_whose_result_was_wrong_too() -> None:
    world = town(11, gate=200)
    (first,) = of_one_provider(world, "wrong")
    (liar,), jury = first.cohort(), refuted_falsely(first)
    had = world.balance(liar), world.balance(world.requester)
    paid = decode(decided(jury_of(jury), "right").events[0].event, Settlement).paid_micro
    assert standing(world, (liar, *jury.members)) == [(20_000 - BOND, 0)] * 4
    assert (world.balance(liar), world.balance(world.requester)) == (had[0], had[1] + 3 * BOND - paid)


# What colluders can do (docs/security/limits.md)


def test_colluders_with_the_threshold_of_a_jury_take_an_honest_bond_and_an_appeal_takes_theirs() -> None:
    world = town(11, gate=200)
    honest = settled(world, "right")
    (victim,), jury = honest.cohort(), jury_of(honest)
    decided(jury, "agreed among us")
    assert standing(world, (victim,)) == [(20_000 - BOND, 0)]
    had = world.balance(victim)
    appeal = jury_of(jury)
    paid = decode(decided(appeal, "right").events[0].event, Settlement).paid_micro
    assert standing(world, jury.members) == [(20_000 - BOND, 0)] * 3
    assert (world.balance(victim), world.score(victim)) == (had + 3 * BOND - paid, 649)
    world.stand(world.identities[victim], capabilities=CAPABLE, issued_ms=world.now + 1)


@pytest.mark.parametrize(("colluders", "gains"), [(3, False), (7, False), (9, True)])
@pytest.mark.slow
def test_drawing_juries_until_one_is_yours_pays_only_if_most_draws_are_yours(colluders: int, gains: bool) -> None:
    """Of ten other operators, 3 have one jury in 120, 7 have 29 % and 9 have 70 %. They order the jobs themselves, see
    each draw before anybody runs, and let a bad one expire."""
    world = town(11)
    victim, *others = (who.node_id for who in world.providers)
    world.state = with_account(world.state, victim, stake_micro=100 * BOND)
    ring, tries, won = (world.requester.node_id, world.node.node_id, *others[:colluders]), 40, 0
    had = sum(map(world.balance, ring))
    for job in of_one_provider(world, *["right"] * tries):
        if {*(jury := jury_of(job)).members} <= {*ring}:
            decided(jury, "agreed among us")
            won += 1
        else:
            world.now = jury.agreement.settle_by_ms + 1
            assert world.status(world.node, Expire(network=world.network, agreement=jury.id)) == "ok"
    gain = sum(map(world.balance, ring)) - had
    assert gain == BOND * (won - (tries - won)) - 110 * tries
    assert (gain > 0) == gains


def test_one_friend_in_a_jury_of_three_shields_a_liar() -> None:
    world = town()
    first = settled(world)
    for _ in range(2):
        jury = jury_of(first)
        assert world.status(world.node, jury.settle(votes(jury, "right", "right", "wrong"))) == "ok"
    assert standing(world, first.cohort()) == [(20_000, 649)]


@pytest.mark.slow
def test_an_operator_buys_its_score_with_jobs_of_its_own() -> None:
    world = town(1)
    (own,) = (who.node_id for who in world.providers)
    together = world.balance(own) + world.balance(world.requester)
    for _ in range(44):
        settled(world, "anything")
    assert world.score(own) > 5_000
    assert world.balance(own) + world.balance(world.requester) == together
