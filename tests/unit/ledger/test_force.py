"""Forced rounds: windows in ledger time, withheld openings, pinned closings."""

from __future__ import annotations

import pytest
from msgspec.structs import replace
from tests.support.ledger.ledger_calls import Calls
from tests.support.ledger.ledger_world import BALANCE, BOND, TIMEOUTS, Claim, Deal, World

from quorate.ledger.blocks import Overdue, Reply
from quorate.ledger.invariants import check
from quorate.ledger.rate_limits import REFUSALS
from quorate.market.pricing import term_ms_least
from quorate.model.assignment import Assignment
from quorate.model.demands import Proof
from quorate.model.history.ledger_events import WindowsOpened
from quorate.model.serialization.codec import decode
from quorate.model.settlement import Settlement
from quorate.model.transaction import CloseForced


def close(deal: Deal) -> CloseForced:
    return CloseForced(network=deal.world.network, agreement=deal.id)


def ended(deal: Deal, reply: Reply) -> Settlement:
    assert reply.answer.status == "ok", reply.answer
    check(deal.world.state)
    return decode(reply.events[0].event, Settlement)


def forced(world: World, deal: Deal, claims: list[Claim], closed: bool = True) -> WindowsOpened:
    """The first claim's member forces, the others commit."""
    more = (deal.close(claims, claims[0].round),) if closed else ()
    reply = world.post(world.identities[claims[0].member], deal.force(claims[0], *more))
    assert reply.answer.status == "ok", reply.answer
    for claim in claims[1:]:
        assert world.status(world.identities[claim.member], deal.force_commit(claim)) == "ok"
    return decode(reply.events[0].event, WindowsOpened)


def to_be_opened() -> tuple[World, Deal, list[Claim]]:
    """A forced round of three that agree, whose members may open now."""
    world = World()
    deal = world.open(k=3)
    claims = [deal.claim(member) for member in deal.cohort()]
    forced(world, deal, claims)
    world.wait(2_001)
    return world, deal, claims


def wait_for_the_end(deal: Deal) -> None:
    """Without a result that is certain, the job may go on after the windows, for as long as the agreement says."""
    deal.world.wait(2_001)
    assert deal.world.status(deal.node, close(deal)) == "too_early"
    deal.world.now = deal.agreement.settle_by_ms
    assert deal.world.status(deal.node, close(deal)) == "too_early"
    deal.world.wait(1)


def reveal(world: World, deal: Deal, claims: list[Claim]) -> None:
    for claim in claims:
        assert world.status(world.identities[claim.member], deal.reveal(claim)) == "ok"


def test_a_requester_that_closes_its_eyes_pays_all_the_same() -> None:
    world = World()
    deal = world.open(k=3)
    claims = [deal.claim(member) for member in deal.cohort()]
    window = forced(world, deal, claims)
    assert (window.commit_by_ms, window.reveal_by_ms) == (world.now + 2_000, world.now + 4_000)
    early = world.identities[claims[0].member]
    assert world.status(early, deal.reveal(claims[0])) == "too_early"
    world.wait(2_001)
    reveal(world, deal, claims)
    assert world.status(early, close(deal)) == "too_early"
    world.wait(2_000)
    result = ended(deal, world.post(early, close(deal)))
    assert (result.cause, result.accepted) == ("force", True)
    assert world.balance(world.requester) == BALANCE - 330


def test_without_a_closing_the_window_waits_for_the_clocks_of_the_round() -> None:
    world = World()
    deal = world.open(k=3)
    claims = [deal.claim(member) for member in deal.cohort()]
    window = forced(world, deal, claims, closed=False)
    clocks = TIMEOUTS.transfer_ms + TIMEOUTS.run_ms
    assert window.commit_by_ms == max(world.now + 2_000, deal.opened.time_ms + clocks)
    deal = world.open(k=3, terms={"rounds": 2})
    late = [deal.claim(member, 2) for member in deal.cohort(2)]
    window = forced(world, deal, late, closed=False)
    assert window.commit_by_ms == deal.opened.time_ms + 2 * clocks


def test_a_withheld_opening_costs_the_bond_and_dissent_does_not() -> None:
    world = World()
    deal = world.open(k=3)
    claims = [deal.claim(member, tag=tag) for member, tag in zip(deal.cohort(), "aab", strict=True)]
    forced(world, deal, claims)
    world.wait(2_001)
    reveal(world, deal, [claims[0], claims[2]])
    wait_for_the_end(deal)
    result = ended(deal, world.post(world.node, close(deal)))
    silent = claims[1].member
    assert not result.accepted
    assert [(item.source, item.amount_micro) for item in result.payments if item.reason == "slash"] == [(silent, BOND)]
    assert world.stake(silent) == 20_000 - BOND
    assert world.score(silent) == 250
    assert world.stake(claims[2].member) == 20_000
    assert world.balance(claims[0].member) == world.balance(claims[2].member) == 1_020
    assert world.balance(world.requester) == BALANCE - 40 + BOND


def test_a_member_that_never_came_to_the_ledger_is_not_slashed() -> None:
    world = World()
    deal = world.open(k=3)
    claims = [deal.claim(member) for member in deal.cohort()]
    assert world.status(world.identities[claims[0].member], deal.force(claims[0], deal.close(claims))) == "ok"
    world.wait(2_001)
    reveal(world, deal, claims[:1])
    wait_for_the_end(deal)
    result = ended(deal, world.post(world.node, close(deal)))
    assert {payment.reason for payment in result.payments} == {"attempt", "refund"}
    assert all(world.stake(claim.member) == 20_000 for claim in claims)


def test_an_accepted_round_pays_its_price_only_with_a_posted_result() -> None:
    world, deal, claims = to_be_opened()
    for claim in claims:
        assert world.status(world.identities[claim.member], deal.reveal(claim, b"")) == "ok"
    wait_for_the_end(deal)
    result = ended(deal, world.post(world.node, close(deal)))
    assert (result.accepted, result.note) == (False, "accepted, not delivered")
    assert world.balance(world.requester) == BALANCE - 3 * 20


def test_a_result_may_be_posted_after_the_opening() -> None:
    world, deal, claims = to_be_opened()
    for claim in claims:
        assert world.status(world.identities[claim.member], deal.reveal(claim, b"")) == "ok"
    reveal(world, deal, claims[:1])
    world.wait(2_000)
    assert ended(deal, world.post(world.node, close(deal))).accepted


def test_a_closing_pins_who_counts() -> None:
    """A late committer cannot push out a member that the closing lists."""
    world = World()
    deal = world.open(k=2, terms={"rounds": 1, "reserves": 2})
    listed = [deal.claim(member) for member in deal.members[1:3]]
    lurker = deal.claim(deal.members[0], tag="copied")
    assert world.status(world.identities[lurker.member], deal.force(lurker)) == "ok"
    assert world.status(world.node, deal.pin(deal.close(listed))) == "ok"
    for claim in listed:
        assert world.status(world.identities[claim.member], deal.force_commit(claim)) == "ok"
    world.wait(2_001)
    reveal(world, deal, [lurker, *listed])
    world.wait(2_001)
    result = ended(deal, world.post(world.node, close(deal)))
    assert result.accepted
    assert [(item.account, item.reason) for item in result.payments[:3]] == [
        (listed[0].member, "price"),
        (listed[1].member, "price"),
        (lurker.member, "attempt"),
    ]


def test_two_closings_of_one_round_void_each_other() -> None:
    world = World()
    deal = world.open(k=2, threshold=2, terms={"rounds": 1, "reserves": 2})
    honest = [deal.claim(member) for member in deal.members[:2]]
    own = [deal.claim(member, tag="b") for member in deal.members[2:4]]
    assert world.status(world.node, deal.cancel(deal.close(own))) == "ok"
    first = world.identities[honest[0].member]
    assert world.status(first, deal.force(honest[0], deal.close(honest))) == "ok"
    assert world.status(world.identities[honest[1].member], deal.force_commit(honest[1])) == "ok"
    world.wait(2_001)
    reveal(world, deal, honest)
    world.wait(2_000)
    assert ended(deal, world.post(first, close(deal))).accepted


def test_an_unforced_round_has_no_windows_and_a_strangers_commitment_no_seat() -> None:
    world = World()
    deal = world.open(k=2, terms={"rounds": 2})
    claims = [deal.claim(member) for member in deal.cohort()]
    member = world.identities[claims[0].member]
    assert world.status(member, deal.force_commit(claims[0])) == "no_window"
    assert world.status(member, deal.reveal(claims[0])) == "no_window"
    other = next(who for who in world.providers if who.node_id not in deal.members)
    assert world.status(other, deal.force(deal.claim(other.node_id))) == "not_drawn"
    assert world.status(member, deal.force(claims[1])) == "not_committed"
    unassigned = deal.force(claims[0])
    assert world.status(world.identities[claims[1].member], unassigned) == "not_committed"
    assert world.status(member, deal.force(claims[0])) == "ok"
    world.wait(2_001)
    assert world.status(world.identities[claims[1].member], deal.reveal(claims[0])) == "not_authorised"
    assert world.status(world.identities[claims[1].member], deal.reveal(claims[1])) == "opening_unlisted"


def test_a_copied_vote_does_not_open() -> None:
    world = World()
    deal = world.open(k=2, terms={"rounds": 1})
    claims = [deal.claim(member) for member in deal.cohort()]
    forced(world, deal, claims)
    world.wait(2_001)
    thief = claims[1]
    copied = claims[0].opening.body
    stolen = deal.claim_of(thief.member, 1, copied, claims[0].result)
    assert world.status(world.identities[thief.member], deal.reveal(stolen)) == "opening_mismatch"


def test_without_a_closing_a_rerun_forgoes_its_audit() -> None:
    world = World()
    deal = world.open("rerun", one_in=1, terms={"rounds": 1})
    claim = deal.claim(deal.members[0])
    forced(world, deal, [claim], closed=False)
    world.wait(2_001)
    reveal(world, deal, [claim])
    wait_for_the_end(deal)
    assert ended(deal, world.post(world.node, close(deal))).accepted


def test_a_live_node_settles_in_the_middle_of_a_forced_round() -> None:
    world = World()
    deal = world.open(k=3)
    claims = [deal.claim(member) for member in deal.cohort()]
    forced(world, deal, claims[:1], closed=False)
    result = ended(deal, world.post(world.node, deal.settle(claims)))
    assert (result.cause, result.accepted) == ("settle", True)
    assert world.status(world.node, close(deal)) == "already_settled"


def lost_round(deal: Deal) -> list[Claim]:
    """The first of a round that splits forces it. The windows are over."""
    claims = [deal.claim(member, tag=tag) for member, tag in zip(deal.cohort(), "baa", strict=True)]
    forced(deal.world, deal, claims)
    deal.world.wait(2_001)
    reveal(deal.world, deal, claims)
    deal.world.wait(2_001)
    return claims


def test_a_lost_round_that_is_forced_does_not_end_the_next() -> None:
    world = World()
    deal = world.open(k=3)
    lost = lost_round(deal)
    assert world.status(world.sequencer, close(deal)) == "too_early"
    claims = [deal.claim(member, 2) for member in deal.cohort(2)]
    result = ended(deal, world.post(world.node, deal.settle(lost, claims)))
    assert (result.cause, result.accepted) == ("settle", True)
    assert [item.reason for item in result.payments] == 3 * ["attempt"] + 3 * ["price"] + ["refund"]


def test_members_of_the_next_round_may_force_it_too() -> None:
    """The requester's node died in the second round."""
    world = World()
    deal = world.open(k=3)
    lost = lost_round(deal)
    again = deal.force(lost[0], deal.ack(lost[0]))
    assert world.status(world.identities[lost[0].member], again) == "already_committed"
    claims = [deal.claim(member, 2) for member in deal.cohort(2)]
    late = deal.force_commit(claims[1])
    assert world.status(world.identities[claims[1].member], late) == "too_late"
    assert world.status(world.identities[claims[1].member], deal.reveal(claims[1])) == "too_late"
    window = forced(world, deal, claims)
    assert (window.round, window.commit_by_ms) == (2, world.now + 2_000)
    world.wait(2_001)
    reveal(world, deal, claims)
    world.wait(2_001)
    result = ended(deal, world.post(world.sequencer, close(deal)))
    assert (result.cause, result.accepted) == ("force", True)
    assert [item.reason for item in result.payments] == 3 * ["attempt"] + 3 * ["price"] + ["refund"]


def test_a_round_cannot_be_forced_again_once_its_result_is_certain() -> None:
    world, deal, claims = to_be_opened()
    reveal(world, deal, claims)
    world.wait(2_001)
    other = deal.claim(deal.cohort(2)[0], 2)
    assert world.status(world.identities[other.member], deal.force(other)) == "window_open"
    assert world.status(world.node, deal.cancel()) == "window_open"
    assert ended(deal, world.post(world.node, close(deal))).accepted


def test_no_windows_open_after_the_end_of_the_agreement() -> None:
    """Otherwise members could keep the money of others for ever, one after the other."""
    world = World()
    deal = world.open(k=3)
    lost_round(deal)
    world.now = deal.agreement.settle_by_ms + 1
    other = deal.claim(deal.cohort(2)[0], 2)
    assert world.status(world.identities[other.member], deal.force(other)) == "window_open"
    assert not ended(deal, world.post(world.sequencer, close(deal))).accepted


def test_the_requesters_side_may_end_a_job_after_a_lost_round() -> None:
    """Even if the member that forced the round has told it something else than the ledger."""
    world = World()
    deal = world.open(k=3)
    assert world.status(world.node, deal.cancel()) == "ok"
    deal = world.open(k=3)
    lost = lost_round(deal)
    second = deal.claim(deal.cohort(2)[0], 2)
    twice = deal.claim(lost[0].member, tag="c")
    assert world.status(world.node, deal.cancel(twice.commit, second.commit)) == "ok"
    assert world.status(world.identities[second.member], deal.force_commit(second)) == "ok"
    world.wait(2_001)
    result = ended(deal, world.post(world.node, close(deal)))
    assert (result.cause, result.accepted) == ("cancel", False)
    paid = {item.account for item in result.payments if item.reason == "attempt"}
    assert paid == {second.member, *(claim.member for claim in lost)}


def test_the_sequencer_ends_what_nobody_else_does() -> None:
    world = World()
    deal = world.open(k=3)
    lost_round(deal)
    overdue = Overdue(world.state)
    assert overdue.take(world.state, world.now) == (close(deal),)
    assert world.status(world.sequencer, close(deal)) == "too_early"
    end = deal.agreement.settle_by_ms
    assert (overdue.take(world.state, end), overdue.next_ms()) == ((), end + 1)
    world.now = end + 1
    (expire,) = overdue.take(world.state, end + 1)
    assert ended(deal, world.post(world.sequencer, expire)).cause == "force"


def test_the_term_of_a_rerun_covers_both_runs() -> None:
    """Otherwise the first claim would be paid before the second could contradict it."""
    world = World()
    for who in world.providers:
        world.stand(who)
    job, roster = world.job(proof=Proof(method="rerun", replicas=1, threshold=0, one_in=2)), world.roster()
    least = world.now + term_ms_least(TIMEOUTS, 2, world.genesis.windows)
    for settle_by_ms, status in ((least - 1, "term_too_short"), (least, "ok")):
        agreement = world.agreement(job, roster, rounds=1, settle_by_ms=settle_by_ms)
        assert world.status(world.node, world.order(job, agreement, roster)) == status


@pytest.mark.parametrize("by_node", [True, False])
def test_who_stakes_no_bond_cannot_add_evidence_without_end(by_node: bool) -> None:
    world = World()
    deal = world.open(k=3)
    claim = deal.claim(deal.members[0])
    world.post(world.node, deal.cancel())
    who, before = world.node if by_node else world.identities[claim.member], len(world.rows)
    answers = []
    for number in range(REFUSALS.most + 10):
        fresh = deal.sign(world.node, replace(decode(claim.assignment.body, Assignment), wrap=bytes([number])))
        padded = replace(deal.force_commit(claim), evidence=(claim.assignment, claim.commit, fresh))
        answers.append(world.status(who, padded))
    assert answers[:4] == ["ok", "ok", "ok", "already_committed"]
    assert len(world.rows) - before == 3 + REFUSALS.most
    assert world.status(world.identities[claim.member], deal.force(claim)) == "ok"


def test_a_node_on_the_panel_stakes_its_bond_like_every_member() -> None:
    world = World(providers=4)
    world.node = world.providers[0]
    book = Calls(world)
    deal = book.open(book.call(book.deploy()))
    claims = [deal.claim(who.node_id) for who in reversed(world.providers)]
    forced(world, deal, claims, closed=False)
    assert world.status(world.node, deal.pin(deal.close(claims))) == "ok"
    world.wait(2_001)
    reveal(world, deal, claims[:3])
    world.wait(2_000)
    ended(deal, world.post(world.node, close(deal)))
    assert world.stake(world.node) == 20_000 - BOND


@pytest.mark.parametrize("change", [{"network": bytes(32)}, {"agreement": bytes(32)}, {"round": 2}])
def test_an_opening_of_another_network_agreement_or_round_is_not_revealed(change: dict[str, object]) -> None:
    world, deal, (claim, *_) = to_be_opened()
    member, other = world.identities[claim.member], claim._replace(opening=replace(claim.opening, **change))
    assert world.status(member, deal.reveal(other)) == "wrong_agreement"
    assert world.status(member, deal.reveal(claim)) == "ok"


def test_an_assignment_of_another_network_forces_no_round() -> None:
    world = World(providers=3)
    deal = world.open(k=3)
    claim = deal.claim(deal.members[0])
    foreign = deal.sign(deal.node, replace(decode(claim.assignment.body, Assignment), network=bytes(32)))
    member = world.identities[claim.member]
    assert world.status(member, deal.force(claim, foreign)) == "wrong_agreement"
    assert world.status(member, deal.force(claim)) == "ok"
