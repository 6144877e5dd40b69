"""Registry, transfers, stakes, offers."""

from __future__ import annotations

import msgspec
import pytest
from tests.support.ledger.ledger_world import BOND, World
from tests.support.ledger.seal_keys import SOME_SEAL_KEY
from tests.support.values import made

from quorate.crypto.digests import value_digest
from quorate.errors import InvalidField
from quorate.ledger.genesis import genesis_state
from quorate.ledger.invariants import check
from quorate.ledger.reputation import compute_next_score
from quorate.ledger.state import RETAIN_MS
from quorate.model.history.ledger_events import Registered
from quorate.model.network import SCORE_AT_START
from quorate.model.serialization.codec import decode
from quorate.model.transaction import DepositStake, PostOffer, Register, TransferCredits, WithdrawOffer
from quorate.model.units import HOUR_MS


def transfer(world: World, to: bytes, amount: int, nonce: int = 0) -> TransferCredits:
    return TransferCredits(
        network=world.network,
        to=to,
        amount_micro=amount,
        expires_ms=world.now + 3_600_000,
        nonce=nonce.to_bytes(32, "big"),
    )  # type: ignore[arg-type]


def test_a_registration_proves_itself() -> None:
    world = World()
    reply = world.post(world.stranger, made(Register, network=world.network, bundle=world.stranger.bundle, role="node"))
    event = decode(reply.events[0].event, Registered)
    assert event.account == world.stranger.node_id
    assert world.balance(world.stranger) == 0
    assert world.state.bundle(world.stranger.node_id) == world.stranger.bundle


def test_a_transfer_moves_money_once_however_often_it_is_posted() -> None:
    """Its answer is kept for longer than it is valid: a copy gets the answer, or is too late."""
    world = World()
    value = transfer(world, world.providers[0].node_id, 500)
    before = world.balance(world.requester), world.balance(world.providers[0])
    assert world.status(world.requester, value) == "ok"
    digest = world.state.digest
    for wait in (0, RETAIN_MS // 2, RETAIN_MS // 2 - 1):
        world.wait(wait)
        assert world.status(world.requester, value) == "ok"
    assert world.state.digest == digest
    world.wait(2 * HOUR_MS)
    assert world.status(world.requester, value) == "too_late"
    assert (world.balance(world.requester), world.balance(world.providers[0])) == (before[0] - 500, before[1] + 500)
    assert world.status(world.requester, transfer(world, world.providers[0].node_id, 500, nonce=1)) == "ok"
    assert world.balance(world.requester) == before[0] - 1000


def test_a_refused_transfer_stays_refused_when_money_comes_later() -> None:
    world = World()
    value = transfer(world, world.requester.node_id, 1_500)
    assert world.status(world.providers[0], value) == "balance_too_low"
    assert world.status(world.requester, transfer(world, world.providers[0].node_id, 5_000)) == "ok"
    world.wait(RETAIN_MS + 2 * HOUR_MS)
    assert world.status(world.requester, transfer(world, world.providers[1].node_id, 1)) == "ok"
    assert world.status(world.providers[0], value) == "too_late"


@pytest.mark.slow
@pytest.mark.parametrize("term_ms", [1, RETAIN_MS // 3, RETAIN_MS - 1, RETAIN_MS])
def test_a_copy_of_a_transfer_moves_nothing_at_any_time(term_ms: int) -> None:
    world = World()
    value = msgspec.structs.replace(transfer(world, world.providers[0].node_id, 500), expires_ms=world.now + term_ms)
    assert world.status(world.requester, value) == "ok"
    before = world.balance(world.requester)
    for _ in range(60):
        world.wait(HOUR_MS // 2)
        assert world.status(world.requester, value) in ("ok", "too_late")
        assert world.balance(world.requester) == before
    world.wait(RETAIN_MS + 2 * HOUR_MS)
    assert world.status(world.node, transfer(world, world.requester.node_id, 1)) == "ok"
    assert len(world.state.answered) == 1, "nothing of it is kept"


@pytest.mark.parametrize(("term_ms", "status"), [(0, "too_late"), (RETAIN_MS + 1, "term_too_long")])
def test_a_transfer_and_a_deposit_have_a_term(term_ms: int, status: str) -> None:
    world = World()
    value = transfer(world, world.providers[0].node_id, 500)
    assert world.status(world.requester, msgspec.structs.replace(value, expires_ms=world.now + term_ms)) == status
    stake = DepositStake(network=world.network, amount_micro=1, expires_ms=world.now + term_ms, nonce=b"\0" * 32)  # type: ignore[arg-type]
    assert world.status(world.requester, stake) == status


def test_another_signer_of_the_same_bytes_is_another_transaction() -> None:
    world = World()
    value = transfer(world, world.node.node_id, 10)
    assert world.status(world.stranger, value) == "signer_unregistered"
    assert world.status(world.requester, value) == "ok"
    assert world.status(world.providers[0], value) == "ok"


def test_a_deposit_becomes_stake() -> None:
    world = World()
    value = DepositStake(network=world.network, amount_micro=300, expires_ms=world.now + 3_600_000, nonce=b"\0" * 32)  # type: ignore[arg-type]
    assert world.status(world.node, value) == "ok"
    assert (world.balance(world.node), world.stake(world.node)) == (10_000_000 - 300, 20_300)


def test_an_offer_stands_until_it_expires_and_its_place_becomes_free() -> None:
    world = World()
    offer = world.stand(world.providers[0], expires_ms=world.now + 1_000)
    key = value_digest(offer)
    assert key in world.state.offers
    world.wait(2 * HOUR_MS)
    world.stand(world.providers[0])
    assert key not in world.state.offers
    assert len(world.state.accounts[world.providers[0].node_id].offers) == 1
    check(world.state)


def test_an_offer_with_a_key_that_nobody_can_seal_to_does_not_stand() -> None:
    """Every private job that drew its provider would fail at the client."""
    world = World()
    provider = world.providers[1]
    spoilt = world.offer(provider, seal_key=SOME_SEAL_KEY[:-32] + bytes(32))
    value = PostOffer(network=world.network, offer=world.signatures.sign(provider, spoilt))
    reply = world.post(provider, value)
    assert (reply.answer.status, reply.answer.detail) == ("malformed", "offer: seal key")
    assert value_digest(spoilt) not in world.state.offers


@pytest.mark.parametrize(("gate", "status"), [(SCORE_AT_START, "ok"), (SCORE_AT_START + 1, "reputation_too_low")])
def test_each_network_has_its_own_gate_and_it_is_exact(gate: int, status: str) -> None:
    world = World(gate=gate)
    provider = world.providers[0]
    value = PostOffer(network=world.network, offer=world.signatures.sign(provider, world.offer(provider)))
    assert world.status(provider, value) == status


def test_scores_move_as_documented() -> None:
    kinds = {
        "agreed": 649,
        "absent": 468,
        "refuted": 0,
        "withheld": SCORE_AT_START // 2,
        "equivocated": 0,
        "attempted": SCORE_AT_START,
        "dissented": SCORE_AT_START,
    }
    for kind, after in kinds.items():
        assert compute_next_score(SCORE_AT_START, kind, 200) == after
    assert (compute_next_score(205, "absent", 200), compute_next_score(150, "absent", 200)) == (200, 150)
    score = SCORE_AT_START
    for _ in range(2_000):
        score = compute_next_score(score, "agreed", 200)
    assert score == 10_000


def test_a_genesis_whose_accounts_have_keys_of_a_refused_suite_is_refused() -> None:
    genesis = msgspec.structs.replace(World().genesis, suites=("ml-dsa-65",))
    with pytest.raises(InvalidField) as caught:
        genesis_state(genesis)
    assert caught.value.field == "accounts"


def test_a_genesis_with_one_key_twice_is_refused() -> None:
    genesis = World().genesis
    with pytest.raises(InvalidField):
        genesis_state(msgspec.structs.replace(genesis, accounts=(*genesis.accounts, genesis.accounts[0])))
    rich = msgspec.structs.replace(genesis.accounts[0], balance_micro=2**63 - 1)
    with pytest.raises(InvalidField):
        genesis_state(msgspec.structs.replace(genesis, accounts=(rich, *genesis.accounts[1:])))


def test_the_stake_backs_offers() -> None:
    world = World()
    assert world.stake(world.providers[0]) >= BOND


def withdrawal(world: World, issued_ms: int) -> WithdrawOffer:
    return WithdrawOffer(network=world.network, issued_ms=issued_ms)  # type: ignore[arg-type]


def test_a_withdrawn_offer_is_drawn_no_more_and_its_leases_go_on() -> None:
    world = World(providers=4)
    deal = world.open(k=3)
    claims = [deal.claim(member) for member in deal.cohort()]
    gone, roster = world.identities[claims[0].member], world.roster()
    assert world.status(gone, withdrawal(world, world.now)) == "ok"
    assert not world.state.accounts[gone.node_id].offers
    job = world.job()
    assert world.status(world.node, world.order(job, world.agreement(job, roster), roster)) == "offer_not_standing"
    before = world.balance(gone)
    assert world.status(world.node, deal.settle(claims)) == "ok"
    assert world.balance(gone) > before, "it ran what it had agreed to, and is paid"


def test_only_the_offers_of_the_signer_up_to_that_time_are_withdrawn() -> None:
    world = World(providers=2)
    one, other = world.providers
    old, foreign = world.stand(one), world.stand(other)
    world.wait(10)
    new = world.stand(one, region="elsewhere")
    assert world.status(one, withdrawal(world, old.issued_ms)) == "ok"
    assert {key for key, _ in world.state.offers.items()} == {value_digest(new), value_digest(foreign)}


def test_a_copy_of_an_old_offer_never_stands_again() -> None:
    """Transactions stand for themselves: whoever kept the PostOffer can bring it at any time."""
    world = World()
    who = world.providers[0]
    offer = world.offer(who, expires_ms=world.now + 10 * RETAIN_MS)
    posting = PostOffer(network=world.network, offer=world.signatures.sign(who, offer))
    assert world.status(who, posting) == "ok"
    assert world.status(who, withdrawal(world, world.now)) == "ok"
    for _ in range(3):
        world.wait(RETAIN_MS + 2 * HOUR_MS)
        assert world.status(who, posting) in ("ok", "offer_withdrawn")
        assert not world.state.accounts[who.node_id].offers
    assert world.status(who, posting) == "offer_withdrawn"
    world.stand(who)
