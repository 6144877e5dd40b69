"""Who runs the calls of a contract is the ledger's to say: no caller, no caller's node and no offer changes it."""

from __future__ import annotations

from typing import Any

import msgspec
import pytest
from tests.support.ledger.ledger_calls import PROGRAM, CallDeal, Calls
from tests.support.ledger.ledger_world import WINDOWS, World, operator_of
from tests.support.values import NO_DEMANDS, TRUST, made, quorum, rerun

from quorate.cohort.selection import panel_order
from quorate.crypto.digests import value_digest
from quorate.ledger import contract_panels
from quorate.ledger.contract_panels import PANEL_MS, describe_panel, is_absent
from quorate.ledger.state import with_account
from quorate.model.agreement import EscrowOpened, Roster, RosterEntry
from quorate.model.contracts.contract import ID_BYTES
from quorate.model.demands import Proof
from quorate.model.history.ledger_events import PanelDrawn, WindowsOpened
from quorate.model.job_parts.resources import PLAIN
from quorate.model.offer import prices_of
from quorate.model.program import Program
from quorate.model.serialization.codec import decode
from quorate.model.transaction import CallRoll, Expire, Present, Settle
from quorate.model.units import HOUR_MS, Digest, Millis, NodeId

CALLED = made(Program, kind="bytecode", digest=PROGRAM, size_bytes=100, profile="contract", entry="run")


def paid_into(calls: Calls, amount_micro: int = 1_000) -> Digest:
    contract = calls.deploy()
    paid_in = calls.open(calls.call(contract, deposit=amount_micro))
    paid_in.settled(paid_in.output(b"\x31" * 32))
    return contract


def members(calls: Calls, contract: Digest) -> tuple[NodeId, ...]:
    state = calls.world.state
    return describe_panel(state, calls.world.now, state.contracts[contract]).members


# Thefts


@pytest.mark.parametrize(("replicas", "threshold"), [(3, 0), (4, 3)])
def test_a_node_cannot_pick_members_by_not_reaching_the_others(replicas: int, threshold: int) -> None:
    """The roster holds every standing offer. The thief's node settles with its friends among the reserves."""
    world = World(providers=6, nodes=3)
    calls = Calls(world)
    contract = paid_into(calls)
    thief, node, friends = world.extra[0], world.extra[1], {who.node_id for who in world.providers[3:]}
    roster, call = world.roster(), calls.call(contract)
    proof = quorum(replicas, threshold)
    job = world.job(program=CALLED, call=call, proof=proof, requester=thief.node_id, node=node.node_id)
    agreement = world.agreement(job, roster, rounds=1, reserves=6 - replicas)
    reply = world.post(node, world.order(job, agreement, roster))
    if reply.answer.status == "ok":
        deal = CallDeal(world, agreement, decode(reply.events[0].event, EscrowOpened), call)
        output = deal.output(b"\x66" * 32, (bytes(thief.node_id[:16]), 1_000))
        mine = [deal.claim_of(member, 1, deal._body(output), output) for member in deal.members if member in friends]
        world.post(node, msgspec.structs.replace(deal.settle(mine), outcome=output))
    assert world.state.contracts[contract].balance_micro == 1_000


def test_nobody_picks_the_members_that_move_anothers_money() -> None:
    """A roster of three friends out of six standing providers, with a quorum of three."""
    world = World(providers=6, nodes=3)
    calls = Calls(world)
    contract = paid_into(calls)
    thief, node = world.extra[0], world.extra[1]
    friends = sorted(world.providers[3:], key=lambda who: who.node_id)
    entries = [
        RosterEntry(
            offer=value_digest(world.offers[who.node_id]),
            provider=who.node_id,
            operator=operator_of(who),
            neighbourhood=operator_of(who),
            weight=100,
        )
        for who in friends
    ]
    roster = Roster(network=world.network, entries=tuple(entries))
    call = calls.call(contract)
    proof = quorum(3)
    job = world.job(program=CALLED, call=call, proof=proof, requester=thief.node_id, node=node.node_id)
    agreement = world.agreement(job, roster, rounds=1)
    reply = world.post(node, world.order(job, agreement, roster))
    if reply.answer.status == "ok":
        deal = CallDeal(world, agreement, decode(reply.events[0].event, EscrowOpened), call)
        world.post(node, deal.settling(deal.output(b"\x66" * 32, (bytes(thief.node_id[:16]), 1_000))))
    assert world.state.contracts[contract].balance_micro == 1_000


def test_a_quorum_of_friends_beside_honest_members_takes_nothing() -> None:
    """The order itself is in order here. Two of the four members are friends; the node leaves the others out."""
    calls = Calls(World(providers=8))
    contract = paid_into(calls)
    deal = calls.open(calls.call(contract))
    output = deal.output(b"\x66" * 32, (bytes(calls.world.requester.node_id[:16]), 1_000))
    friends = [deal.claim_of(member, 1, deal._body(output), output) for member in deal.members[:2]]
    settle = msgspec.structs.replace(deal.settle(friends), outcome=output)
    assert calls.world.status(calls.world.node, settle) == "close_malformed"
    outsider = next(who.node_id for who in calls.world.providers if who.node_id not in deal.members)
    friends.append(deal.claim_of(outsider, 1, deal._body(output), output))
    evidence = [item for claim in friends for item in (claim.assignment, claim.commit)]
    settle = msgspec.structs.replace(settle, evidence=tuple(evidence), openings=tuple(item.opening for item in friends))
    assert calls.world.status(calls.world.node, settle) == "not_drawn"
    assert calls.world.state.contracts[contract].balance_micro == 1_000


def test_dropping_a_call_draws_no_other_members() -> None:
    """With a draw for each call, 4 friends among 12 providers are all three members after 26 tries, which cost
    nothing."""
    world = World(providers=12, nodes=3)
    calls = Calls(world)
    contract = calls.deploy()
    drawn = set()
    for _ in range(5):
        world.now += 10
        deal = calls.open(calls.call(contract))
        drawn.add(frozenset(deal.cohort()))
        world.post(world.node, deal.cancel())
        world.now += 61_000
        world.post(world.node, Expire(network=world.network, agreement=deal.id))
    assert len(drawn) == 1


def test_a_paid_call_buys_no_other_members() -> None:
    calls = Calls(World(providers=12))
    contract = calls.deploy()
    first = members(calls, contract)
    for step in range(1, 4):
        deal = calls.open(calls.call(contract))
        deal.settled(deal.output(bytes([step]) * 32))
    assert members(calls, contract) == first
    assert calls.world.status(calls.world.node, calls.drawing(contract)) == "too_early"


def test_invented_claims_move_nothing_whoever_posts_them() -> None:
    """The caller's node signs a closing and an acknowledgement over openings that no member made. A friend who is no
    provider posts them."""
    calls = Calls(World(nodes=3))
    contract = calls.deploy()
    paid_in = calls.open(calls.call(contract, deposit=1_000))
    paid_in.settled(paid_in.output(b"\x31" * 32))
    world, deal = calls.world, calls.open(calls.call(contract))
    taken = deal.output(b"\x66" * 32, (world.requester.node_id[:ID_BYTES], 1_000))
    claims = deal.claims(taken)
    invented = Settle(
        network=world.network,
        agreement=deal.id,
        evidence=(deal.close(claims), deal.ack(claims[0])),
        openings=tuple(claim.opening for claim in claims),
        outcome=taken,
    )
    for who in (world.extra[0], world.node, world.identities[claims[0].member]):
        assert world.status(who, invented) == "commit_unsigned"
    assert world.state.contracts[contract].balance_micro == 1_000


# Demands


@pytest.mark.slow
@pytest.mark.parametrize(
    "changes",
    [
        {"regions": ("den",)},
        {"resources": msgspec.structs.replace(PLAIN, cpu_cores=2)},
        {"demands": msgspec.structs.replace(NO_DEMANDS, reputation_min=1)},
        {"demands": msgspec.structs.replace(NO_DEMANDS, jail_layers_min=("seccomp",))},
        {"demands": msgspec.structs.replace(NO_DEMANDS, require_post_quantum=True)},
    ],
    ids=lambda changes: next(iter(changes)),
)
def test_a_call_demands_nothing_of_its_members(changes: dict[str, Any]) -> None:
    calls = Calls(World())
    order = calls.opening(calls.call(calls.deploy()), **changes)
    assert calls.world.status(calls.world.node, order) == "call_demands"


@pytest.mark.parametrize("proof", [TRUST, quorum(5, 4)], ids=["less", "more"])
def test_a_call_is_proved_as_its_contract_says(proof: Proof) -> None:
    """More is refused too: another number of members would be other members."""
    calls = Calls(World())
    order = calls.opening(calls.call(calls.deploy()), proof=proof)
    assert calls.world.status(calls.world.node, order) == "call_mismatch"


def test_an_owner_may_trust_one_provider_by_name() -> None:
    calls = Calls(World())
    contract = calls.deploy(proof=TRUST)
    deal = calls.open(calls.call(contract))
    assert (deal.members, len(deal.members)) == (members(calls, contract), 1)


@pytest.mark.parametrize(
    "proof",
    [
        rerun(10),
        quorum(1, 1),
        quorum(2, 2),
        quorum(4),
    ],
    ids=["rerun", "quorum of 1", "quorum of 2", "no number that must agree"],
)
def test_less_than_a_quorum_has_no_other_name(proof: Proof) -> None:
    calls = Calls(World())
    assert calls.world.status(calls.world.node, calls.order(calls.deployment(proof=proof))) == "proof_too_weak"


# The draw


def test_the_panel_is_the_order_that_the_event_says() -> None:
    calls = Calls(World(providers=9))
    contract = calls.deploy()
    calls.world.now += PANEL_MS
    for who in calls.world.providers:
        calls.world.stand(who)
    reply = calls.world.post(calls.world.node, calls.drawing(contract))
    drawn = decode(reply.events[0].event, PanelDrawn)
    assert set(drawn.candidates) == {who.node_id for who in calls.world.providers}
    assert members(calls, contract) == panel_order(drawn.candidates, drawn.beacon)[:4]


def test_of_more_operators_than_the_event_has_room_for_the_beacon_decides(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(contract_panels, "ROSTER_MAX", 6)
    calls = Calls(World(providers=9))
    deployment = calls.deployment()
    calls.world.post(calls.world.node, calls.order(deployment))
    reply = calls.world.post(calls.world.node, calls.drawing(value_digest(deployment)))
    drawn = decode(reply.events[0].event, PanelDrawn)
    everybody = [who.node_id for who in calls.world.providers]
    assert set(drawn.candidates) == set(panel_order(everybody, drawn.beacon)[:6])


def test_after_a_day_other_members_are_drawn() -> None:
    calls = Calls(World(providers=12))
    contract = calls.deploy()
    seen = {members(calls, contract)}
    for _ in range(3):
        calls.world.now += PANEL_MS - 1
        for who in calls.world.providers:
            calls.world.stand(who)
        assert calls.world.status(calls.world.node, calls.drawing(contract)) == "too_early"
        calls.world.now += 1
        assert calls.world.status(calls.world.node, calls.drawing(contract)) == "ok"
        seen.add(members(calls, contract))
    assert len(seen) == 4


@pytest.mark.slow
def test_nodes_and_offers_without_number_are_one_chance() -> None:
    """One operator has 8 of 12 nodes, each with several offers."""
    world = World(providers=12)
    many = {who.node_id for who in world.providers[4:]}
    for who in world.providers[4:]:
        world.state = with_account(world.state, who.node_id, operator="many")
        for cores in (2, 1_000, 4_000):
            world.stand(who, cpu_cores=cores, slots=cores)
    calls = Calls(world)
    drawn = [members(calls, calls.deploy()) for _ in range(25)]
    assert {len(panel) for panel in drawn} == {4}  # of the five operators that there are
    assert {len(many.intersection(panel)) for panel in drawn} == {0, 1}


def test_an_offer_that_comes_after_the_draw_changes_nothing() -> None:
    world = World(providers=12)
    late, world.providers = world.providers[8:], world.providers[:8]
    calls = Calls(world)
    contract = calls.deploy()
    before = members(calls, contract)
    for who in late:
        calls.world.stand(who)
    assert members(calls, contract) == before


def test_one_operator_cannot_price_a_contract_out_of_use() -> None:
    world = World(providers=4)
    calls = Calls(world)
    dear = prices_of(base=10**12, mega_fuel=0, attempt=0)
    calls.world.stand(world.providers[0], prices=dear)
    contract = calls.deploy()
    assert set(members(calls, contract)) == {who.node_id for who in world.providers[1:]}
    calls.world.stand(world.providers[1], prices=dear)
    assert world.status(world.node, calls.opening(calls.call(contract))) == "panel_too_small"


@pytest.mark.parametrize(
    "changes",
    [
        {"capabilities": ("wasm:pure",)},
        {"simulated": ("sim-enclave",)},
        {"memory_bytes_max": 10},
        {"fuel_max": 10},
    ],
    ids=lambda changes: next(iter(changes)),
)
def test_who_does_not_fit_the_contract_is_not_drawn(changes: dict[str, Any]) -> None:
    world = World(providers=5)
    world.stand(world.providers[0], **changes)
    drawn = members(Calls(world), Calls(world).deploy())
    assert world.providers[0].node_id not in drawn
    assert len(drawn) == 4


def test_without_enough_operators_there_is_no_panel_until_they_come() -> None:
    world = World(providers=3)
    third = world.providers.pop()
    calls = Calls(world)
    deployment = calls.deployment()
    assert world.status(world.node, calls.order(deployment)) == "ok"
    contract = value_digest(deployment)
    assert world.status(world.node, calls.drawing(contract)) == "panel_too_small"
    calls.world.stand(third)
    assert world.status(world.node, calls.drawing(contract)) == "ok"


# Members that are not there


def asked(calls: Calls, deal: CallDeal) -> Present:
    """Calls the roll. Returns the answer that its members owe."""
    reply = calls.world.post(calls.world.node, CallRoll(network=calls.world.network, agreement=deal.id))
    opened = decode(reply.events[0].event, WindowsOpened)
    assert (opened.cause, opened.commit_by_ms) == ("roll", calls.world.now + WINDOWS.commit_ms)
    return Present(network=calls.world.network, agreement=deal.id, answer_by_ms=opened.commit_by_ms)


def missing(calls: Calls, deal: CallDeal, absent: set[NodeId]) -> Present:
    """A roll call that all but `absent` answer. Returns the answer."""
    answer = asked(calls, deal)
    for member in deal.members:
        if member not in absent:
            assert calls.world.status(calls.world.identities[member], answer) == "ok"
    return answer


def test_who_leaves_a_roll_call_unanswered_loses_its_place_to_the_next() -> None:
    calls = Calls(World(providers=9))
    contract = calls.deploy()
    order = calls.world.state.contracts[contract].panel.order  # type: ignore[union-attr]
    deal = calls.open(calls.call(contract))
    missing(calls, deal, {order[1]})
    assert members(calls, contract) == order[:4]
    calls.world.now += WINDOWS.commit_ms + 1
    assert members(calls, contract) == (order[0], *order[2:5])
    assert set(calls.open(calls.call(contract)).members) == {order[0], *order[2:5]}


def test_who_stands_again_has_its_place_again() -> None:
    calls = Calls(World(providers=9))
    contract = calls.deploy()
    before = members(calls, contract)
    deal = calls.open(calls.call(contract))
    late = missing(calls, deal, {before[0], before[1]})
    calls.world.now += WINDOWS.commit_ms + 1
    assert not {before[0], before[1]} & set(members(calls, contract))
    calls.world.stand(calls.world.identities[before[0]])
    assert calls.world.status(calls.world.identities[before[1]], late) == "ok"
    assert members(calls, contract) == before


def test_only_the_node_of_an_open_call_has_the_roll_called() -> None:
    calls = Calls(World(providers=6, nodes=2))
    contract = calls.deploy()
    deal = calls.open(calls.call(contract))
    roll = CallRoll(network=calls.world.network, agreement=deal.id)
    assert calls.world.status(calls.world.extra[0], roll) == "not_authorised"
    assert calls.world.status(calls.world.identities[deal.members[0]], roll) == "not_authorised"
    deal.settled(deal.output(b"\x31" * 32))
    assert calls.world.status(calls.world.node, roll) == "already_settled"
    other = calls.world.open()
    roll = CallRoll(network=calls.world.network, agreement=other.id)
    assert calls.world.status(calls.world.node, roll) == "call_mismatch"


def test_nobody_is_present_who_was_not_asked() -> None:
    calls = Calls(World())
    deal = calls.open(calls.call(calls.deploy()))
    answer = Present(network=calls.world.network, agreement=deal.id, answer_by_ms=Millis(calls.world.now))
    assert calls.world.status(calls.world.identities[deal.members[0]], answer) == "no_window"


def test_a_repeated_roll_call_removes_no_member_that_answers() -> None:
    """The ledger forgets answers at full hours. The roll call is from just before one, and its answers from just after
    it: a day later only the answers are remembered, and the same roll call counts again."""
    calls = Calls(World(providers=9))
    world, contract = calls.world, calls.deploy()
    world.now = 2 * HOUR_MS - 100
    deal = calls.open(calls.call(contract), settle_by_ms=world.now + 48 * HOUR_MS)
    first = asked(calls, deal)
    world.now += 200
    for member in deal.members:
        assert world.status(world.identities[member], first) == "ok"
    world.now = 26 * HOUR_MS + 1_000
    missing(calls, deal, set())
    world.now += WINDOWS.commit_ms + 1
    assert not any(is_absent(world.state.accounts[member], world.now) for member in deal.members)


def test_an_answer_to_an_earlier_roll_call_is_none_to_a_later_one() -> None:
    calls = Calls(World(providers=9))
    contract = calls.deploy()
    deal, other = calls.open(calls.call(contract)), calls.open(calls.call(contract))
    first = missing(calls, deal, set())
    calls.world.now += 1
    second = asked(calls, other)
    who = calls.world.identities[deal.members[0]]
    copied = msgspec.structs.replace(first, agreement=other.id)
    assert calls.world.status(who, copied) == "no_window"
    assert calls.world.status(who, second) == "ok"


def test_when_too_few_stand_another_panel_is_drawn() -> None:
    world = World(providers=9)
    late, world.providers = world.providers[6:], world.providers[:6]
    calls = Calls(world)
    contract = calls.deploy()
    for gone in world.providers[:4]:
        assert world.status(world.node, calls.drawing(contract)) == "too_early"
        world.state = with_account(world.state, gone.node_id, answer_by_ms=1)
    assert world.status(world.node, calls.opening(calls.call(contract))) == "panel_too_small"
    assert world.status(world.node, calls.drawing(contract)) == "panel_too_small"
    for who in late:
        calls.world.stand(who)
    assert world.status(world.node, calls.opening(calls.call(contract))) == "panel_too_small"
    assert world.status(world.node, calls.drawing(contract)) == "ok"
    assert set(members(calls, contract)) < {who.node_id for who in (*world.providers[4:], *late)}


# Members that contradict each other


def split(calls: Calls, deal: CallDeal, votes: tuple[int, ...], failed: int = 0) -> None:
    """Members vote for outcomes by number; `failed` of them report that the clock ran out."""
    outputs = [deal.output(bytes([vote]) * 32) for vote in votes]
    claims = [
        deal.claim_of(member, 1, deal._body(output), output)
        for member, output in zip(deal.members, outputs, strict=False)
    ]
    for member in deal.members[len(votes) : len(votes) + failed]:
        claims.append(deal.claim(member, status="wall_clock"))
    assert calls.world.status(calls.world.node, deal.settle(claims, ack=False)) == "ok"


def test_members_that_contradict_each_other_make_room_for_others() -> None:
    calls = Calls(World(providers=9))
    contract = calls.deploy()
    calls.world.now += 10
    split(calls, calls.open(calls.call(contract)), (1, 1, 2, 2))
    assert calls.world.status(calls.world.node, calls.drawing(contract)) == "ok"


def test_failures_that_a_caller_can_cause_make_no_room() -> None:
    """Whoever gives members too little time would have another panel at will."""
    calls = Calls(World(providers=9))
    contract = calls.deploy()
    calls.world.now += 10
    split(calls, calls.open(calls.call(contract)), (1, 2), failed=2)
    assert calls.world.status(calls.world.node, calls.drawing(contract)) == "too_early"


def test_the_past_of_a_panel_does_not_count_against_the_next() -> None:
    calls = Calls(World(providers=9))
    contract = calls.deploy()
    calls.world.now += 10
    old, older = calls.open(calls.call(contract)), calls.open(calls.call(contract))
    split(calls, old, (1, 1, 2, 2))
    calls.world.now += 10
    assert calls.world.status(calls.world.node, calls.drawing(contract)) == "ok"
    split(calls, older, (1, 1, 2, 2))
    assert calls.world.status(calls.world.node, calls.drawing(contract)) == "too_early"
