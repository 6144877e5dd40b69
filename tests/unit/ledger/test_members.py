"""Members come and go, and stake comes back late enough."""

from __future__ import annotations

from collections import Counter
from random import Random

import pytest
from tests.support.ledger.ledger_members import admission, deposit, removal, take
from tests.support.ledger.ledger_world import BALANCE, BOND, GIFT, LENT, POCKET, Deal, Notes, World, seeded

from quorate.cohort.selection import operators
from quorate.ledger.accounts import get_holdings
from quorate.ledger.blocks import replay_blocks
from quorate.ledger.invariants import check
from quorate.ledger.signature_checks import Signers
from quorate.ledger.stakes import stake_due_ms
from quorate.ledger.state import RETAIN_MS
from quorate.model.network_membership import UNINVITED, Joined
from quorate.model.serialization.codec import decode
from quorate.model.transaction import Equivocation, TransferCredits, WithdrawOffer
from quorate.model.units import DAY_MS, HOUR_MS, NodeId


def wait_until(world: World, time_ms: int) -> None:
    """Makes a block at this time, which moves no money."""
    world.now = time_ms
    assert world.status(world.requester, WithdrawOffer(network=world.network, issued_ms=time_ms)) == "ok"
    check(world.state)


def contradiction(world: World, deal: Deal, liar: NodeId) -> Equivocation:
    return Equivocation(network=world.network, first=deal.claim(liar).commit, second=deal.claim(liar, tag="b").commit)


def test_one_transaction_makes_a_provider_that_can_offer() -> None:
    world = World()
    wish = admission(world, world.stranger, operator="acme", neighbourhood="north")
    event = decode(world.post(world.node, wish).events[0].event, Joined)
    assert world.status(world.node, wish) == "ok"
    assert (event.number, event.operator, event.neighbourhood, event.stake_micro) == (1, "acme", "north", LENT)
    assert (world.stake(world.stranger), world.balance(world.node)) == (LENT, BALANCE - LENT - POCKET)
    assert world.balance(world.stranger) == event.credits_micro == POCKET
    world.stand(world.stranger)


def test_a_node_joins_with_its_user_or_not_at_all() -> None:
    world, user = World(), seeded("user")
    known = admission(world, world.stranger, role="node", user=world.requester.bundle)
    assert world.status(world.node, known) == "already_registered"
    assert world.stranger.node_id not in world.state.accounts
    assert world.status(world.node, admission(world, world.stranger, role="node", user=user.bundle)) == "ok"
    assert (world.balance(user), world.stake(world.stranger), world.balance(world.node)) == (GIFT, 0, BALANCE - GIFT)


def test_a_key_of_the_ledger_neither_admits_nor_removes() -> None:
    world = World()
    assert world.status(world.sequencer, admission(world, world.stranger)) == "bundle_mismatch"
    assert world.status(world.sequencer, removal(world, world.providers[0])) == "signer_unregistered"
    assert world.status(world.providers[1], removal(world, world.providers[0])) == "not_authorised"


def test_all_who_solved_a_puzzle_are_one_operator_and_bring_their_own_stake() -> None:
    world = World(providers=0)
    for who in map(seeded, "abc"):
        assert world.status(world.node, admission(world, who, operator=UNINVITED)) == "ok"
        gift = TransferCredits(world.network, who.node_id, BOND, world.now + HOUR_MS, who.node_id)
        assert world.status(world.requester, gift) == world.status(who, deposit(world, BOND)) == "ok"
        world.stand(who)
    node = admission(world, seeded("d"), operator=UNINVITED, role="node", user=seeded("e").bundle)
    assert world.status(world.node, node) == "ok"
    assert (operators(world.roster()), world.balance(world.node)) == (1, BALANCE)
    validator = admission(world, seeded("f"), operator=UNINVITED, role="validator")
    assert world.status(world.node, validator) == "not_admitted"


def test_joining_taking_and_leaving_gains_only_the_gift_of_each_invitation() -> None:
    world = World()
    farmers = [seeded(f"farmer {number}") for number in range(3)]
    for who in farmers:
        assert world.status(world.node, admission(world, who, name="farm")) == "ok"
        assert world.status(who, take(world, 1)) == "stake_lent"
        assert world.status(who, removal(world, who)) == "ok"
        assert world.status(world.node, admission(world, who, name="again")) == "already_registered"
    wait_until(world, stake_due_ms(world.genesis, world.now))
    assert [world.balance(who) for who in (*farmers, world.node)] == [POCKET] * 3 + [BALANCE - 3 * POCKET]


def test_taken_stake_answers_for_the_longest_job_until_its_dispute_is_over() -> None:
    world = World()
    deal = world.open()
    liar = world.identities[deal.cohort()[0]]
    assert world.status(liar, take(world, 20_000)) == "stake_in_use"
    assert world.status(liar, WithdrawOffer(network=world.network, issued_ms=world.now)) == "ok"
    assert world.status(liar, take(world, 20_000)) == "ok"
    (leaving,) = world.state.accounts[liar.node_id].leaving
    assert 0 < leaving.due_ms - world.now - world.genesis.term_ms_max - RETAIN_MS < 2 * HOUR_MS
    wait_until(world, leaving.due_ms - 1)
    assert world.status(world.node, contradiction(world, deal, liar.node_id)) == "ok"
    assert world.balance(liar) == 1_000
    foreseen = get_holdings(world.state, liar.node_id, leaving.due_ms)
    wait_until(world, leaving.due_ms)
    assert world.balance(liar) == foreseen.balance_micro == 21_000 - BOND


def test_a_removed_member_is_paid_for_its_open_job_and_a_replica_agrees() -> None:
    world = World(archived=True)
    deal = world.open()
    gone, liar, _ = (world.identities[member] for member in deal.cohort())
    assert world.status(world.node, admission(world, world.stranger)) == "ok"
    assert world.status(world.node, removal(world, gone)) == "ok"
    job, roster = world.job(), world.roster()
    assert world.status(world.node, world.order(job, world.agreement(job, roster), roster)) == "offer_not_standing"
    assert world.status(world.node, deal.settle([deal.claim(member) for member in deal.cohort()])) == "ok"
    assert world.balance(gone) > 1_000
    for wish in (deposit(world, 5), take(world, 7), contradiction(world, deal, liar.node_id)):
        assert world.status(liar, wish) == "ok"
    assert replay_blocks(world.genesis, world.rows, signers=Signers(world.network))[0].digest == world.state.digest
    world.crash()


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(4))
def test_after_random_steps_everybody_gets_back_its_own_less_its_bonds(seed: int) -> None:
    world, dice = World(providers=0, signatures=Notes), Random(seed)
    world.providers = [seeded(f"late {number}") for number in range(4)]
    for who in world.providers:
        world.identities[who.node_id] = who
        world.post(world.node, admission(world, who))
        world.post(world.requester, TransferCredits(world.network, who.node_id, 30_000, world.now + 9, who.node_id))
    deal, lost, seen = world.open(), Counter[NodeId](), Counter[str]()
    for step in range(150):
        wait_until(world, world.now + dice.choice((1, HOUR_MS, DAY_MS)))
        who, amount = dice.choice(world.providers), dice.randrange(12_000)
        wishes = [deposit(world, amount), take(world, amount), removal(world, who)]
        seen[world.status(who, dice.choices(wishes, (40, 40, 1))[0])] += 1
        if step % 30 == 29 and who.node_id in deal.cohort():
            before = world.state.accounts[who.node_id]
            if world.status(world.node, contradiction(world, deal, who.node_id)) == "ok":
                lost[who.node_id] = min(BOND, before.stake_micro + before.leaving_micro)
    for who in world.providers:
        assert world.status(who, removal(world, who)) == "ok"
    wait_until(world, stake_due_ms(world.genesis, world.now))
    unpaid = {who.node_id: world.state.accounts[who.node_id].lent_micro for who in world.providers}
    for key, owed in unpaid.items():
        assert owed <= lost[key]
        assert world.balance(key) - owed == 30_000 + POCKET - lost[key]
    assert world.balance(world.node) == BALANCE - 4 * POCKET - sum(unpaid.values())
    assert seen["stake_lent"]
    assert lost
