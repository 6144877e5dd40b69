"""Some transactions cost their signer nothing: refusals, offers and registrations. So the ledger keeps only so many of
them, in memory and in blocks."""

from __future__ import annotations

import msgspec
from tests.support.ledger.ledger_calls import Calls
from tests.support.ledger.ledger_members import admission
from tests.support.ledger.ledger_world import Notes, World, seeded
from tests.support.values import made
from tests.unit.ledger.test_cancel import close

from quorate.crypto.signing import Identity
from quorate.ledger.blocks import replay_blocks
from quorate.ledger.invariants import check
from quorate.ledger.rate_limits import (
    MOVES,
    OFFERS,
    REFUSALS,
    REGISTRATIONS,
    UNRUN_JOBS,
    consume_quota,
    is_quota_exhausted,
)
from quorate.model.contracts.contract import FunctionSignature
from quorate.model.serialization.codec import encode
from quorate.model.transaction import PostOffer, Register, TransferCredits, WithdrawOffer
from quorate.model.units import HOUR_MS, Digest, Millis


def nothing(world: World, number: int) -> TransferCredits:
    """A transfer of no amount: refused for good."""
    return TransferCredits(
        network=world.network,
        to=world.node.node_id,
        amount_micro=0,  # type: ignore[arg-type]
        expires_ms=world.now + 3_600_000,  # type: ignore[arg-type]
        nonce=Digest(number.to_bytes(32, "big")),
    )


def test_a_flood_of_refused_transactions_leaves_little() -> None:
    world = World()
    for number in range(REFUSALS.most + 200):
        assert world.status(world.requester, nothing(world, number)) == "amount_zero"
    assert len(world.state.answered) == len(world.rows) == REFUSALS.most
    assert world.status(world.node, nothing(world, 0)) == "amount_zero"
    assert len(world.rows) == REFUSALS.most + 1, "another account has a quota of its own"


def test_the_quota_is_new_each_hour_and_a_replay_counts_the_same() -> None:
    world = World()
    for hour in range(2):
        for number in range(REFUSALS.most + 5):
            world.status(world.requester, nothing(world, 1_000 * hour + number))
        world.wait(HOUR_MS)
    assert len(world.rows) == 2 * REFUSALS.most
    again, _ = replay_blocks(world.genesis, world.rows)
    assert again.digest == world.state.digest
    assert is_quota_exhausted(again, REFUSALS, world.requester.node_id)


def test_an_account_above_its_quota_is_served_all_the_same() -> None:
    world = World()
    for number in range(REFUSALS.most + 1):
        world.status(world.requester, nothing(world, number))
    value = TransferCredits(
        network=world.network,
        to=world.node.node_id,
        amount_micro=5,  # type: ignore[arg-type]
        expires_ms=world.now + 3_600_000,  # type: ignore[arg-type]
        nonce=Digest(bytes(32)),
    )
    assert world.status(world.requester, value) == "ok"


def test_nothing_is_kept_for_a_stranger() -> None:
    world = World()
    value = made(Register, network=world.network, bundle=world.stranger.bundle, role="emperor")
    assert world.status(world.stranger, value) == "role_unknown"
    assert (len(world.rows), len(world.state.answered)) == (0, 0)


def test_an_offer_that_stands_already_is_posted_again_for_nothing() -> None:
    """Signed anew it has other bytes each time: each would be an answer to keep."""
    world = World()
    offer = world.stand(world.providers[0])
    blocks = len(world.rows)
    for number in range(3):
        signed = world.signatures.sign(world.providers[0], offer)
        signed = msgspec.structs.replace(signed, salt=number.to_bytes(16, "big"))
        assert world.status(world.providers[0], PostOffer(network=world.network, offer=signed)) == "ok"
    assert len(world.rows) == blocks


def withdrawal(world: World, issued_ms: int) -> WithdrawOffer:
    return WithdrawOffer(network=world.network, issued_ms=Millis(issued_ms))


def newcomer(world: World, name: str) -> tuple[Identity, Register]:
    """Somebody who registers itself."""
    who = seeded(name)
    world.identities[who.node_id] = who
    return who, made(Register, network=world.network, bundle=who.bundle, role="requester")


def test_who_can_have_no_offers_withdraws_none() -> None:
    """An account without an operator and without money filled 13.7 MB of blocks with its withdrawals."""
    world = World()
    who, registration = newcomer(world, "penniless")
    assert world.status(who, registration) == "ok"
    blocks = len(world.rows)
    for issued_ms in range(1, 6):
        assert world.status(who, withdrawal(world, issued_ms)) == "ok"
    assert len(world.rows) == blocks


def test_a_provider_changes_its_offers_only_so_often_in_an_hour() -> None:
    world = World()
    who = world.providers[0]
    for issued_ms in range(1, OFFERS.most + 1):
        assert world.status(who, withdrawal(world, issued_ms)) == "ok"
    blocks, one_more = len(world.rows), withdrawal(world, OFFERS.most + 1)
    assert world.status(who, one_more) == "quota_used"
    assert len(world.rows) == blocks
    world.stand(world.providers[1])
    world.wait(HOUR_MS)
    assert world.status(who, one_more) == "ok", "the quota is new each hour"
    again, _ = replay_blocks(world.genesis, world.rows)
    assert again.digest == world.state.digest


def test_a_withdrawal_of_what_is_withdrawn_is_not_kept() -> None:
    world = World()
    assert world.status(world.providers[0], withdrawal(world, 10)) == "ok"
    blocks = len(world.rows)
    assert world.status(world.providers[0], withdrawal(world, 9)) == "ok"
    assert len(world.rows) == blocks


def test_only_so_many_register_themselves_in_an_hour() -> None:
    """Accounts are kept for ever. A key of the ledger may still admit more."""
    world = World(signatures=Notes)
    for number in range(REGISTRATIONS.most):
        who, registration = newcomer(world, f"newcomer {number}")
        assert world.status(who, registration) == "ok"
    who, registration = newcomer(world, "one more")
    assert world.status(who, registration) == "quota_used"
    assert world.status(world.node, admission(world, newcomer(world, "admitted")[0])) == "ok"
    world.wait(HOUR_MS)
    assert world.status(who, registration) == "ok"


def transfer(world: World, number: int, to: Identity) -> TransferCredits:
    """One micro-credit."""
    value = nothing(world, number)
    return msgspec.structs.replace(value, to=to.node_id, amount_micro=1, expires_ms=value.expires_ms + HOUR_MS)


def test_nobody_pays_itself() -> None:
    """10,000 such transfers cost nothing and stayed in memory for a day."""
    world = World()
    assert world.status(world.requester, transfer(world, 0, world.requester)) == "to_itself"


def test_an_account_moves_money_only_so_often_in_an_hour() -> None:
    """Two accounts could send the same credit to and fro for ever."""
    world = World(signatures=Notes)
    for number in range(MOVES.most):
        assert world.status(world.requester, transfer(world, number, world.node)) == "ok"
    blocks, one_more = len(world.rows), transfer(world, MOVES.most, world.node)
    answer = world.post(world.requester, one_more).answer
    assert (answer.status, answer.detail) == (
        "quota_used",
        "1000 transfers and deposits an hour; try again after 01:00 UTC",
    )
    assert len(world.rows) == blocks
    assert world.status(world.node, transfer(world, 0, world.requester)) == "ok"
    world.wait(HOUR_MS)
    assert world.status(world.requester, one_more) == "ok"


def test_a_roster_that_nobody_reads_is_refused() -> None:
    """The ledger knows the roster of the agreement. The other one would fill its blocks: 20 such jobs took 18 MB."""
    world = World()
    world.open()
    job, roster = world.job(), world.roster()
    entries = tuple(msgspec.structs.replace(entry, weight=7) for entry in roster.entries)
    junk = msgspec.structs.replace(roster, entries=entries)
    agreement = world.agreement(job, roster)
    assert world.status(world.node, world.order(job, agreement, junk)) == "roster_mismatch"
    assert world.status(world.node, world.order(job, agreement, None)) == "ok"


def test_rosters_are_forgotten_after_an_hour() -> None:
    """An agreement may weigh the same offers in a new way each time."""
    world = World()
    world.open()
    job, roster = world.job(), world.roster()
    world.wait(HOUR_MS)
    assert world.status(world.node, world.order(job, world.agreement(job, roster), None)) == "roster_unknown"
    assert world.status(world.node, world.order(job, world.agreement(job, roster), roster)) == "ok"


def test_only_so_many_jobs_of_an_account_are_never_run_in_an_hour() -> None:
    """A job that is cancelled before anybody ran it costs nothing. Its transactions stay in the blocks."""
    world = World()
    for who in world.providers:
        world.stand(who)
    for _ in range(UNRUN_JOBS.most - 2):
        world.state = consume_quota(world.state, UNRUN_JOBS, world.requester.node_id)
    paid, cancelled = world.open(), world.open()
    job, roster = world.job(), world.roster()
    one_more = world.order(job, world.agreement(job, roster), roster)
    assert world.status(world.node, one_more) == "quota_used"
    assert world.status(world.node, cancelled.cancel()) == "ok"
    world.wait(2_100)
    assert world.status(world.node, close(cancelled)) == "ok"
    assert world.status(world.node, one_more) == "quota_used", "it paid nobody"
    assert world.status(world.node, paid.settle([paid.claim(member) for member in paid.members[:3]])) == "ok"
    assert world.status(world.node, one_more) == "ok"


def test_ordinary_use_meets_no_quota() -> None:
    """A batch of 1,000 jobs that is cancelled five times, and 50 contracts."""
    world = World(signatures=Notes)
    for _ in range(20):
        assert world.status(world.node, world.open().cancel()) == "ok"
    counted = world.state.used[world.requester.node_id, UNRUN_JOBS.key]
    assert counted / 20 * 5 * 1_000 < UNRUN_JOBS.most
    calls = Calls(world)
    for _ in range(50):
        assert world.status(world.node, calls.order(calls.deployment())) == "ok"


def test_a_place_on_the_ledger_for_ever_has_a_price() -> None:
    """An account without money took 235 MiB of memory for ever with its contracts."""
    world, poor = World(), seeded("penniless")
    calls = Calls(world)
    assert world.status(poor, newcomer(world, "penniless")[1]) == "ok"
    of_poor = calls.deployment(deployer=poor.node_id)
    answer = world.post(poor, calls.order(of_poor, poor)).answer
    assert (answer.status, answer.detail) == ("balance_too_low", "10 micro-credits for its place")
    before = world.balance(world.requester)
    small, large = calls.deployment(), calls.deployment()
    functions = tuple(FunctionSignature(name=f"f{number:030}", parameters=()) for number in range(64))
    large = msgspec.structs.replace(large, contract=msgspec.structs.replace(large.contract, functions=functions))
    assert world.status(world.node, calls.order(small)) == "ok"
    assert before - world.balance(world.requester) == world.genesis.kibibyte_micro
    assert world.status(world.node, calls.order(large)) == "ok"
    kibibytes = -(-len(encode(large)) // 1024)
    assert kibibytes > 2
    assert before - world.balance(world.requester) == (1 + kibibytes) * world.genesis.kibibyte_micro
    check(world.state)
