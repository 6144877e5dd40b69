"""Recovery keys on the ledger, and what a thief of the present keys can try."""

from __future__ import annotations

import pytest
from msgspec.structs import replace
from tests.support.ledger.ledger_channels import opened
from tests.support.ledger.ledger_members import removal
from tests.support.ledger.ledger_services import Hosted, hosts
from tests.support.ledger.ledger_world import World, seeded

from quorate.client.recovery.secret_shares import replacing_order
from quorate.crypto.signing import Identity
from quorate.errors import BadSignature
from quorate.ledger.consensus_entries import EntryReader, encode_entry
from quorate.ledger.hosting.services import build_service_event
from quorate.ledger.invariants import check
from quorate.ledger.state import RETAIN_MS, with_account
from quorate.messaging.signed_transactions import nameless_account, signed_order
from quorate.model.serialization.codec import encode
from quorate.model.transaction import TransferCredits
from quorate.model.users.key_recovery import (
    REPLACEMENTS_MAX,
    HeldShare,
    HoldShares,
    NameRecovery,
    RecoveryPlan,
    ReplaceKeys,
)
from quorate.products.services.rules.owner_signatures import is_owners_permit, permit_for

FIRST, SECOND, THIEFS = seeded("first recovery key"), seeded("second recovery key"), seeded("recovery key of a thief")


def plan(key: Identity, needed: int = 2, holders: bytes = b"abc") -> RecoveryPlan:
    shares = tuple(HeldShare(bytes([holder]) * 32, bytes(32), b"") for holder in holders)
    return RecoveryPlan(key.node_id, needed, shares, b"")


def shared() -> World:
    world = World(archived=True)
    assert world.status(world.requester, NameRecovery(world.network, plan(FIRST))) == "ok"
    return world


def later(world: World, name: str = "new keys") -> Identity:
    return seeded(name).for_account(world.requester.node_id)


def order(world: World, key: Identity = FIRST, new: str = "new keys", successor: Identity = SECOND) -> ReplaceKeys:
    return replacing_order(world.network, key, later(world, new), plan(successor))


def test_the_keys_change_the_money_stays_and_channels_close() -> None:
    world, hold = shared(), HoldShares(World().network, b"key", b"signature", World().now + 1_000)
    pipe, account = opened(world), world.requester.node_id
    assert world.status(world.requester, hold) == "ok"
    money = world.balance(account)
    assert world.status(world.providers[1], order(world)) == "ok"
    world.crash()
    after = world.state.accounts[account]
    assert (after.bundle, after.balance_micro) == (later(world).bundle, money)
    assert (after.key_record.plan, after.key_record.holding) == (plan(SECOND), None)
    assert world.state.channels[pipe.id].ends_ms == world.now + world.genesis.channel_window_ms
    assert world.status(pipe.payee, pipe.draw(300, "close")) == "ok", "what was earned is still paid"
    check(world.state)


def test_a_service_obeys_only_the_new_keys_of_its_owner() -> None:
    world = hosts()
    service, network = Hosted(world), world.network
    assert world.status(world.requester, NameRecovery(network, plan(FIRST))) == "ok"
    told = world.post(world.node, order(world)).events[1]
    row = world.state.services[service.record.service]
    assert (told.event, told.place) == (encode(build_service_event(world.state, row)), row.place)
    permits = [permit_for(keys, network, row.record.service, bytes(32), 1) for keys in (world.requester, later(world))]
    assert [is_owners_permit(row.record, network, permit) for permit in permits] == [False, True]


def test_a_thief_of_the_present_keys_cannot_keep_the_account() -> None:
    world = shared()
    thief, good = world.requester, order(world)
    assert world.status(thief, NameRecovery(world.network, plan(THIEFS))) == "already_registered"
    assert world.status(thief, removal(world, thief)) == "not_authorised"
    for key in (thief, THIEFS):
        assert world.status(thief, order(world, key, "keys of a thief")) == "not_authorised"
    theirs = order(world, THIEFS, "keys of a thief")
    assert world.status(thief, replace(theirs, recovery_key=FIRST.bundle)) == "bad_signature"
    assert world.status(thief, replace(good, replacement=theirs.replacement)) == "bad_signature"
    assert world.status(thief, replace(good, by_new_keys=theirs.by_new_keys)) == "bad_signature"
    assert world.status(world.node, good) == "ok"


def test_no_order_and_no_key_is_used_twice() -> None:
    world = shared()
    first = order(world)
    assert world.status(world.node, order(world, successor=FIRST)) == "not_authorised"
    assert world.status(world.node, first) == "ok"
    assert world.status(world.node, order(world, FIRST, "third keys", THIEFS)) == "not_authorised"
    assert world.status(world.node, order(world, SECOND, "requester", FIRST)) == "key_shared"
    assert world.status(world.node, order(world, SECOND, "third keys", FIRST)) == "ok"
    world.wait(2 * RETAIN_MS)
    assert world.status(world.node, first) == "key_shared", "although its recovery key holds again"
    assert world.status(seeded("new keys"), nameless_account(seeded("new keys"), world.network)) == "key_shared"


def test_only_a_person_names_a_plan_that_no_holder_can_use_alone() -> None:
    world = World()
    assert world.status(world.node, order(world)) == "not_authorised"
    for machine in (world.providers[0], world.node):
        assert world.status(machine, NameRecovery(world.network, plan(FIRST))) == "not_authorised"
    for weak in (plan(FIRST, 1), plan(FIRST, 4), plan(FIRST, 2, b"aab")):
        assert world.status(world.requester, NameRecovery(world.network, weak)) == "malformed"


def test_the_replacements_of_an_account_have_an_end() -> None:
    world = shared()
    account = world.requester.node_id
    record = replace(world.state.accounts[account].key_record, replaced=REPLACEMENTS_MAX)
    world.state = with_account(world.state, account, key_record=record)
    assert world.status(world.node, order(world)) == "above_cap"


def test_a_validator_checks_a_remembered_entry_again_after_its_keys_have_ended() -> None:
    """Otherwise it would accept what another validator, which did not see the entry earlier, leaves out."""
    world = shared()
    reader, move = EntryReader(world.network), TransferCredits(world.network, world.node.node_id, 1, 1, bytes(32))
    stolen, own = (signed_order(keys, world.network, move, bytes) for keys in (world.requester, later(world)))
    entries = [encode_entry(world.node.node_id, [one.transaction], [one.stamp]) for one in (stolen, own)]
    reader.check(world.state, entries[0])
    assert world.status(world.node, order(world)) == "ok"
    with pytest.raises(BadSignature):
        reader.take(world.state, entries[0])
    assert reader.take(world.state, entries[1]).transactions[0].value == move
