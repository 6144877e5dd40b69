"""The ledger pays a provider's earnings into notes."""

from __future__ import annotations

from itertools import count
from typing import Any

import pytest
from msgspec.structs import replace
from tests.support.ledger.ledger_channels import opened
from tests.support.ledger.ledger_juries import CAPABLE, decided, jury_of, settled
from tests.support.ledger.ledger_notes import AMOUNT, MONEY, Pool, secret_of
from tests.support.ledger.ledger_services import Hosted, host
from tests.support.ledger.ledger_world import BALANCE, World

from quorate.crypto.digests import value_digest
from quorate.ledger import invariants
from quorate.ledger.anonymity import shielded_payouts
from quorate.ledger.anonymity.notes import get_newest_event
from quorate.ledger.state import credit_account
from quorate.ledger.status_codes import Status
from quorate.ledger.storage.snapshot import pack_snapshot
from quorate.model.networks.upgrade import Upgrade
from quorate.model.offer import prices_of
from quorate.model.payments.note import NOTE_FEE_MICRO, ShieldPayouts
from quorate.model.serialization.codec import type_tag_in
from quorate.model.transaction import DepositStake, TransferCredits
from quorate.model.units import HOUR_MS
from quorate.verify.stark import notes
from quorate.verify.stark.system import shipped

PRICE = AMOUNT + NOTE_FEE_MICRO
_NONCES = count()


def build_order(world: World, **changes: Any) -> ShieldPayouts:
    leaf = notes.compute_leaf(shipped(), secret_of(0))
    order = ShieldPayouts(world.network, AMOUNT, leaf, world.now + HOUR_MS, next(_NONCES).to_bytes(32))
    return replace(order, **changes)


def shielding_world(**options: Any) -> World:
    world = World(verifier=shipped().digest, **options)
    for who in world.providers:
        assert world.status(who, build_order(world)) == "ok"
    return world


def count_notes(world: World) -> int:
    invariants.check(world.state)
    return len(world.state.notes)


def earn(world: World, amount_micro: int) -> int:
    """Pay the first provider through a channel, and return the number of notes."""
    world.wait(1)
    pipe = opened(world, amount_micro)
    assert world.status(pipe.payee, pipe.draw(amount_micro, "close")) == "ok"
    return count_notes(world)


def test_the_settlement_itself_adds_the_notes_of_all_members_and_only_once() -> None:
    world = shielding_world(providers=3, archived=True)
    before = [world.balance(who) for who in world.providers]
    for who in world.providers:
        world.stand(who, prices=prices_of(base=PRICE // 4, mega_fuel=0, attempt=20))
    for _ in range(3):
        settled(world, k=3)
    assert count_notes(world) == 0
    world.crash()
    deal = world.open()
    settle = deal.settle([deal.claim(member) for member in deal.cohort()])
    events = world.post(world.node, settle).events
    assert [type_tag_in(logged.event) for logged in events] == ["settlement", *["note_added"] * 3]
    newest = get_newest_event(world.state, MONEY)
    assert (newest.event, newest.place) == events[-1][:2]
    world.crash()
    assert world.status(world.node, settle) == "ok"
    assert count_notes(world) == 3
    assert [world.balance(who) for who in world.providers] == before


def test_only_earnings_after_the_network_fee_become_notes() -> None:
    world = shielding_world(fee_per_mille=500)
    provider = world.providers[0]
    gift = TransferCredits(
        network=world.network, to=provider.node_id, amount_micro=2 * PRICE, expires_ms=world.now + 1, nonce=bytes(32)
    )
    assert world.status(world.requester, gift) == "ok"
    before = world.balance(provider)
    assert [earn(world, 2 * PRICE - 2), earn(world, 2)] == [0, 1]
    assert world.balance(provider) == before
    world.wait(HOUR_MS)
    assert earn(world, 2) == 2, "its reward goes with its next payout"


def test_a_remainder_that_was_staked_is_not_taken() -> None:
    world = shielding_world()
    provider = world.providers[0]
    earn(world, AMOUNT)
    stake = DepositStake(
        network=world.network, amount_micro=world.balance(provider), expires_ms=world.now + 1, nonce=bytes(32)
    )
    assert world.status(provider, stake) == "ok"
    assert [earn(world, PRICE - 1), earn(world, 1)] == [0, 1]


def test_a_repeated_order_keeps_the_remainder_and_a_replayed_one_starts_nothing() -> None:
    world = shielding_world()
    provider = world.providers[0]
    earn(world, PRICE - 1)
    assert world.status(provider, order := build_order(world)) == "ok"
    assert earn(world, 1) == 1
    assert world.status(provider, build_order(world, amount_micro=0)) == "ok"
    assert not world.post(provider, order).fresh
    assert earn(world, PRICE) == 1


def test_a_large_payout_is_continued_by_the_next() -> None:
    world = shielding_world()
    world.state = credit_account(
        credit_account(world.state, world.node.node_id, -BALANCE), world.requester.node_id, BALANCE
    )
    assert [earn(world, 17 * PRICE), earn(world, 1)] == [16, 17]


def test_a_full_tree_leaves_the_earnings_in_the_balance() -> None:
    world = shielding_world()
    before = world.balance(world.providers[0])
    earn(world, PRICE)
    tree = world.state.note_trees[key := value_digest(MONEY)]
    tree = replace(tree, newest=replace(tree.newest, size=shielded_payouts.TREE_LEAVES_MAX - 1), peaks=bytes(31 * 32))
    world.state = replace(world.state, note_trees=world.state.note_trees.put(key, tree))
    pipe = opened(world, 3 * PRICE)
    assert [world.status(pipe.payee, pipe.draw(paid * PRICE)) for paid in (2, 3)] == ["ok", "ok"]
    assert world.balance(pipe.payee) == before + 2 * PRICE


def test_the_bill_of_a_service_pays_into_notes() -> None:
    world = shielding_world(providers=4)
    earn(world, PRICE - 1)
    for who in world.providers:
        host(world, who)
    book = Hosted(world)
    world.wait(HOUR_MS)
    book.pay(minutes=1)
    assert count_notes(world) == 1
    world.crash()


def test_a_liar_whose_pay_is_in_a_note_loses_its_bond() -> None:
    world = shielding_world()
    liar = world.providers[0]
    before = world.stake(liar)
    earn(world, PRICE - 1)
    world.stand(liar, capabilities=CAPABLE)
    deal = settled(world)
    assert count_notes(world) == 1
    for who in world.providers[1:]:
        world.stand(who, capabilities=CAPABLE)
    decided(jury_of(deal), "right")
    assert (world.stake(liar), count_notes(world)) == (before - world.genesis.bond_micro, 1)


@pytest.mark.slow
def test_whoever_copies_the_leaf_first_only_gives_its_owner_a_note() -> None:
    pool = Pool(1)
    world = pool.world
    assert world.status(world.providers[0], build_order(world)) == "ok"
    pool.leaves *= earn(world, PRICE)
    spends = [pool.spend(position, secret=secret_of(0)) for position in (0, 1)]
    assert [world.status(pool.member, spend) for spend in spends] == ["ok", "ok"]
    invariants.check(world.state)


def test_invalid_orders_are_refused() -> None:
    world = World(verifier=shipped().digest)
    provider = world.providers[0]
    assert world.status(world.requester, build_order(world)) == Status.NOT_AUTHORISED
    assert world.status(provider, build_order(world, amount_micro=AMOUNT + 1)) == Status.MALFORMED
    assert world.status(provider, build_order(world, leaf=b"\xff" * 32)) == Status.MALFORMED
    assert world.status(provider, build_order(world, expires_ms=world.now)) == Status.TOO_LATE
    without_proofs = World()
    assert without_proofs.status(provider, build_order(without_proofs)) == Status.MALFORMED


def test_an_order_needs_the_upgrade_to_protocol_12() -> None:
    world = World(verifier=shipped().digest, protocol=11)
    assert world.status(world.providers[0], order := build_order(world)) == Status.NOT_IN_FORCE
    assert earn(world, PRICE) == 0
    assert b"payout" not in pack_snapshot(world.state, world.journal.edge())
    assert world.status(world.node, Upgrade(world.network, 12, (), ())) == "ok"
    assert world.status(world.providers[0], order) == "ok"
    assert earn(world, PRICE) == 1
    world.crash()
