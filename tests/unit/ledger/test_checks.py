"""What the ledger accepts for a job with the proof `confirm`, whatever its requester's node or its members post."""

from __future__ import annotations

import pytest
from msgspec.structs import replace
from tests.support.ledger.ledger_world import Deal, World

from quorate.cohort.check_evidence import order_confirmers
from quorate.ledger.sleepers import is_asleep
from quorate.market.pricing import Usage, cap_padding, place_micro
from quorate.model.agreement import NO_OFFER, EscrowOpened
from quorate.model.checks import SLEEP_MS_MAX, ConfirmersDrawn, DrawConfirmers, ExtendEscrow
from quorate.model.claim import BY_PROCESSOR_TIME, FUEL_PER_CPU_MS
from quorate.model.demands import Proof
from quorate.model.serialization.codec import decode
from quorate.model.transaction import Settle
from quorate.model.units import HOUR_MS

CONFIRM = Proof("confirm", 3, 0, 1)


def make_world(**settings):
    world = World(providers=9, **settings)
    for who in world.providers:
        world.stand(who, expires_ms=world.now + 2 * HOUR_MS)
    return world


def order(world, roster=None, offers=(), proof=CONFIRM, **changes):
    job, roster = world.job(proof=proof, **changes), roster or world.roster()
    return replace(world.order(job, world.agreement(job, roster, rounds=1), roster), offers=offers)


def open_check(world, **changes):
    opening = order(world, **changes)
    reply = world.post(world.node, opening)
    assert reply.answer.status == "ok", reply.answer
    events = reply.events or world.block().drawn[0].events
    return Deal(world, opening.agreement, decode(events[0].event, EscrowOpened))


def post_lead(deal, claim):
    """Return the other members in the order that follows the lead's commitment."""
    world = deal.world
    reply = world.post(world.node, DrawConfirmers(world.network, deal.id, claim.commit))
    drawn = decode((reply.events or world.block().drawn[0].events)[0].event, ConfirmersDrawn)
    check = deal.terms.check
    members = {operator: member for member, operator in check.operators.items()}
    return [members[name] for name in order_confirmers(check.roster, check.operators[drawn.lead], drawn)]


def settle(deal, claims):
    evidence = (*(item for claim in claims for item in (claim.assignment, claim.commit)), deal.ack(claims[0]))
    return Settle(deal.world.network, deal.id, evidence, tuple(claim.opening for claim in claims), b"")


def list_paid(deal):
    settlement = deal.world.state.escrows[deal.id].settlement
    return {paid.account for paid in settlement.payments if paid.reason == "price"} if settlement else set()


@pytest.mark.parametrize(
    ("places", "is_paid"),
    [((0, 1), True), ((1, 2), False), ((1, 2, 3), True), ((4, 5, 6), False), ((4, 5, 6, 7), True)],
)
@pytest.mark.parametrize("draw_blocks", [0, 1])
def test_a_result_is_paid_only_if_the_order_or_a_majority_confirms_it(places, is_paid, draw_blocks):
    deal = open_check(make_world(draw_blocks=draw_blocks))
    lead = deal.claim(deal.members[0])
    others = post_lead(deal, lead)
    claims = [lead, *(deal.claim(others[place]) for place in places)]
    assert deal.world.status(deal.node, settle(deal, claims)) == "ok"
    assert list_paid(deal) == ({claim.member for claim in claims} if is_paid else set())


def test_a_job_has_one_draw_which_counts_only_for_the_commitment_that_it_followed():
    deal = open_check(make_world())
    lead = deal.members[0]
    others = post_lead(deal, deal.claim(lead, tag="first"))
    deal.world.wait(1_000)
    assert post_lead(deal, deal.claim(deal.members[1])) == others
    deal.world.status(deal.node, settle(deal, [deal.claim(one) for one in (lead, *others[:2])]))
    assert not list_paid(deal)


def test_only_the_requester_draws_extends_and_settles_and_nobody_forces():
    world = make_world()
    deal = open_check(world)
    claims = [deal.claim(member) for member in deal.members[:5]]
    wishes = (
        DrawConfirmers(world.network, deal.id, claims[0].commit),
        ExtendEscrow(world.network, deal.id, 4, 0),
        settle(deal, claims),
        deal.force(claims[0]),
        deal.force_commit(claims[0]),
    )
    assert {world.status(world.identities[deal.members[0]], wish) for wish in wishes} == {"not_authorised"}


def test_the_escrow_grows_only_within_the_budget_and_all_of_it_is_accounted_for():
    world = make_world()
    each_micro = place_micro(order(world).agreement)
    before = world.balance(world.requester)
    deal = open_check(world, budget_micro=5 * each_micro)
    statuses = [world.status(world.node, ExtendEscrow(world.network, deal.id, places, 0)) for places in (6, 5, 4)]
    assert statuses == ["budget_too_low", "ok", "ok"]
    assert world.balance(world.requester) == before - 5 * each_micro - deal.agreement.bond_micro
    assert world.status(world.node, settle(deal, [deal.claim(member) for member in deal.members[:5]])) == "ok"
    assert len(list_paid(deal)) == 5
    assert world.balance(world.requester) == before - world.state.escrows[deal.id].settlement.paid_micro


def test_only_a_check_may_have_silent_entries_and_the_last_offers_of_sleepers():
    world = make_world()
    sleeper, awake = world.providers[:2]
    old = {who.node_id: world.signatures.sign(who, world.offers[who.node_id]) for who in (sleeper, awake)}
    stale = world.roster()
    world.wait(3 * HOUR_MS)
    for who in world.providers[1:]:
        world.stand(who)
    roster, vote = world.roster(), Proof("quorum", 3, 0, 1)

    def with_entry(who, **changes):
        entries = (replace(one, **changes) if one.provider == who.node_id else one for one in roster.entries)
        return replace(roster, entries=tuple(entries))

    outdated = with_entry(awake, offer=next(one.offer for one in stale.entries if one.provider == awake.node_id))
    silent = with_entry(sleeper, offer=NO_OFFER)
    orders = (
        order(world, offers=(old[sleeper.node_id],)),
        order(world, silent),
        order(world),
        order(world, outdated, tuple(old.values())),
        order(world, silent, proof=vote),
    )
    assert [world.status(world.node, one) for one in orders] == ["ok", "ok", *["offer_not_standing"] * 3]


@pytest.mark.parametrize(("hours", "counted_ms"), [(2, 42 * HOUR_MS), (8, SLEEP_MS_MAX), (100, SLEEP_MS_MAX)])
def test_a_sleeper_counts_in_proportion_to_the_time_of_its_offers_for_up_to_a_week(hours, counted_ms):
    world = World()
    who = world.providers[0]
    for slots in (1, 2):
        world.stand(who, expires_ms=world.now + hours * HOUR_MS, slots=slots)
    times = (world.now + 1, world.now + counted_ms - 60_000, world.now + counted_ms + 60_000)
    assert [is_asleep(world.state, who.node_id, time_ms) for time_ms in times] == [False, True, False]


def test_no_check_reaches_a_ledger_of_an_earlier_protocol():
    world = make_world(protocol=15)
    check, vote = order(world), order(world, proof=Proof("quorum", 3, 0, 1))
    assert [world.status(world.node, one) for one in (check, replace(vote, job=check.job))] == [
        "not_in_force",
        "malformed",
    ]
    assert not any(account.pool for account in world.state.accounts.values())


@pytest.mark.parametrize(
    ("times_ms", "paid_ms"), [((1_000, 9_000, 9_000), 4_000), ((1, 9_000, 9_000), 2_000), ((900, 1_000, 9_000), 1_000)]
)
def test_padded_processor_time_earns_at_most_four_times_the_lowest_bill(times_ms, paid_ms):
    deal = open_check(make_world())
    body = deal.claim(deal.members[0], fuel=BY_PROCESSOR_TIME).opening.body
    bodies = [replace(body, cpu_bucket_ms=time_ms) for time_ms in times_ms]
    assert cap_padding(Usage(times_ms[1] * FUEL_PER_CPU_MS), bodies).fuel == paid_ms * FUEL_PER_CPU_MS
