"""The ledger's rules of notes, with real proofs."""

from __future__ import annotations

from typing import Any

import pytest
from msgspec.structs import replace
from tests.support.ledger.ledger_juries import CAPABLE, decided, jury_of, settled
from tests.support.ledger.ledger_members import removal
from tests.support.ledger.ledger_notes import AMOUNT, MONEY, Pool, secret_of
from tests.support.ledger.ledger_world import World, seeded
from tests.support.proof_lab import P
from tests.unit.ledger.test_keys import plan

from quorate.crypto.digests import value_digest
from quorate.ledger import invariants
from quorate.ledger.immutable_map import Table
from quorate.ledger.rate_limits import FALSE_NOTES, MOVES
from quorate.ledger.state import RETAIN_MS, credit_account, with_account
from quorate.ledger.status_codes import Status
from quorate.messaging.signed_transactions import nameless_account
from quorate.model.payments.note import NOTE_FEE_MICRO, NoteAdded, NoteKind, NoteSpent
from quorate.model.serialization.codec import decode
from quorate.model.units import DAY_MS, HOUR_MS
from quorate.model.users.key_recovery import NameRecovery


def test_a_note_moves_the_root_and_is_spent_once() -> None:
    pool = Pool(2)
    world, receiver = pool.world, pool.world.node
    before, had = world.balance(world.requester), world.balance(receiver)
    early, order = pool.spend(1), pool.order()
    added = decode(world.post(world.requester, order).events[0].event, NoteAdded)
    pool.add(world.requester, order)  # the same order again
    assert (added.size, added.accounts, before - world.balance(world.requester)) == (3, 1, AMOUNT + NOTE_FEE_MICRO)
    late = pool.spend(1)
    assert early.root != added.root == late.root
    spent = decode(world.post(pool.member, early).events[0].event, NoteSpent)
    assert (spent.receiver, spent.size, spent.accounts, spent.time_ms) == (receiver.node_id, 2, 1, world.now)
    moved = [world.state.accounts[who.node_id].movements[0] for who in (world.requester, receiver)]
    assert [(one.why, one.amount_micro > 0) for one in moved] == [("note", False), ("from a note", True)]
    assert world.status(pool.member, early) == "ok"
    world.wait(3 * DAY_MS)
    world.crash()
    assert world.status(pool.member, early) == world.status(pool.member, late) == Status.NOTE_SPENT
    assert world.balance(receiver) == had + AMOUNT
    invariants.check(world.state)


@pytest.mark.slow
def test_a_proof_holds_for_no_other_root_receiver_nullifier_or_kind() -> None:
    pool = Pool(1)
    world, first = pool.world, pool.spend(0)
    pool.add(world.requester, pool.order())
    assert world.status(world.requester, replace(pool.order_for(settled(world)), leaf=pool.leaves[0])) == "ok"
    pool.kind, other_kind = MONEY, pool.kind  # its tree has the root of the first note too
    second_form = (int.from_bytes(first.nullifier[:4], "little") + P).to_bytes(4, "little") + first.nullifier[4:]
    changes: list[dict[str, Any]] = [
        {"receiver": pool.member.node_id},
        {"size": 2, "root": world.state.note_trees[value_digest(MONEY)].newest.root},
        {"nullifier": bytes(32)},
        {"nullifier": second_form},
        {"kind": other_kind},
        {"proof": first.proof[:-1]},
        {"proof": b""},
    ]
    assert {world.status(pool.member, replace(first, **one)) for one in changes} == {Status.NOTE_FORGED}
    assert world.status(pool.member, pool.spend(0, secret=secret_of(9))) == Status.NOTE_ROOT_UNKNOWN
    assert world.status(pool.member, replace(first, size=0)) == Status.NOTE_ROOT_UNKNOWN
    assert world.status(pool.member, replace(first, receiver=world.stranger.node_id)) == Status.ACCOUNT_UNKNOWN
    assert world.status(pool.member, first) == "ok"


@pytest.mark.slow
def test_false_proofs_cost_the_ledger_only_so_many_checks() -> None:
    pool = Pool(1)
    world, good, stranger = pool.world, pool.spend(0), seeded("nameless")
    world.post(stranger, nameless_account(stranger, world.network))
    assert world.status(stranger, good) == Status.NOT_AUTHORISED
    for number in range(FALSE_NOTES.most):
        assert world.status(pool.member, replace(good, proof=bytes(number))) == Status.NOTE_FORGED
    assert world.status(pool.member, good) == Status.QUOTA_USED
    world.wait(HOUR_MS)
    assert world.status(pool.member, good) == "ok"


@pytest.mark.slow
def test_a_leaf_that_is_paid_twice_is_spent_twice_and_a_fresh_receiver_is_no_crowd() -> None:
    pool = Pool(1)
    world, fresh = pool.world, seeded("fresh")
    pool.add(world.node, pool.order(leaf=pool.leaves[0]))
    world.post(fresh, nameless_account(fresh, world.network))
    for position in (0, 1):
        assert world.status(pool.member, pool.spend(position, fresh.node_id, secret_of(0))) == "ok"
    pool.add(fresh, pool.order())
    assert world.state.note_trees[value_digest(MONEY)].newest.accounts == 2
    assert world.status(fresh, pool.order()) == Status.BALANCE_TOO_LOW
    invariants.check(world.state)


@pytest.mark.slow
def test_a_note_that_nobody_asked_for_takes_no_right_from_an_empty_account() -> None:
    pool = Pool(2)
    world, fresh, machine = pool.world, seeded("fresh"), pool.world.node.node_id
    world.post(fresh, nameless_account(fresh, world.network))
    world.state = with_account(world.state, machine, role="validator", name="", balance_micro=0)
    assert world.status(pool.member, pool.spend(0, fresh.node_id)) == world.status(pool.member, pool.spend(1)) == "ok"
    assert world.state.accounts[machine].role == "validator"
    assert world.status(fresh, NameRecovery(world.network, plan(seeded("recovery")))) == "ok"


def test_a_spend_has_the_crowd_of_its_root_and_its_receiver_still_counts() -> None:
    pool = Pool(1)
    world, early = pool.world, pool.spend(0)
    world.state = credit_account(world.state, pool.member.node_id, AMOUNT + NOTE_FEE_MICRO)
    pool.add(pool.member, pool.order())
    assert decode(world.post(pool.member, early).events[0].event, NoteSpent).accounts == 1
    pool.add(world.node, pool.order())
    assert world.state.note_trees[value_digest(MONEY)].newest.accounts == 3


def test_a_tree_pays_out_no_more_notes_than_it_has() -> None:
    pool = Pool(1)
    world, spend = pool.world, pool.spend(0)
    assert world.status(pool.member, spend) == "ok"
    # So it would look if a broken proof system gave the note a second nullifier.
    world.state = replace(world.state, spent_notes=Table())
    assert world.status(world.node, spend) == Status.NOTE_SPENT


def test_a_removed_member_signs_no_spend() -> None:
    pool = Pool(1)
    assert pool.world.status(pool.world.node, removal(pool.world, pool.member)) == "ok"
    assert pool.world.status(pool.member, pool.spend(0)) == Status.REMOVED


def test_a_note_needs_a_term_its_fee_and_a_place_in_the_quota() -> None:
    pool = Pool(1)
    world, poor = pool.world, pool.world.providers[0]
    assert world.state.used[world.requester.node_id, MOVES.key] == 1
    assert world.status(world.requester, pool.order(expires_ms=world.now)) == Status.TOO_LATE
    assert world.status(world.requester, pool.order(expires_ms=world.now + RETAIN_MS + 1)) == Status.TERM_TOO_LONG
    world.state = credit_account(world.state, poor.node_id, AMOUNT + NOTE_FEE_MICRO - 1 - world.balance(poor))
    assert world.status(poor, pool.order()) == Status.BALANCE_TOO_LOW


def test_a_job_that_failed_is_refuted_or_is_old_gives_no_note() -> None:
    pool = Pool()
    world = pool.world
    for who in world.providers:
        world.stand(who, capabilities=CAPABLE)
    failed = world.open("trust", k=1)
    assert world.status(world.node, failed.settle([failed.claim(failed.cohort()[0], status="nonzero_exit")])) == "ok"
    old, refuted = pool.order_for(settled(world)), settled(world)
    decided(jury_of(refuted), "right")
    assert {world.status(world.requester, pool.order_for(deal)) for deal in (failed, refuted)} == {Status.NO_RESULT}
    world.wait(RETAIN_MS + 2 * HOUR_MS)
    assert world.status(world.requester, pool.order(job=old.job)) == Status.NO_RESULT


@pytest.mark.slow
def test_a_settled_job_gives_its_requester_one_note_of_its_program() -> None:
    pool = Pool()
    world, unsettled = pool.world, pool.world.open("trust", k=1)
    assert world.status(world.requester, pool.order_for(unsettled)) == Status.NO_RESULT
    order = pool.order_for(settled(world))
    assert world.status(world.node, order) == Status.NO_RESULT
    assert world.status(world.requester, replace(order, kind=NoteKind(0, bytes(32)))) == Status.NO_RESULT
    pool.add(world.requester, order)
    assert world.status(world.requester, pool.order(job=order.job)) == Status.RESULT_NOTED
    accounts = world.state.accounts
    assert world.status(pool.member, pool.spend(0, world.stranger.node_id)) == "ok"
    assert world.state.accounts is accounts
    invariants.check(world.state)


@pytest.mark.parametrize(
    "changes",
    [
        {"kind": NoteKind(AMOUNT + 1, None)},
        {"kind": NoteKind(0, None)},
        {"kind": NoteKind(AMOUNT, bytes(32))},
        {"job": b"job"},
        {"leaf": bytes(28) + P.to_bytes(4, "little")},
    ],
)
def test_what_is_no_note_is_refused(changes: dict[str, Any]) -> None:
    pool = Pool()
    assert pool.world.status(pool.world.requester, pool.order(**changes)) == Status.MALFORMED


def test_a_network_without_a_proof_system_has_no_notes() -> None:
    world = World()
    assert world.status(world.requester, Pool().order(network=world.network)) == Status.MALFORMED
