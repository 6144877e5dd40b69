"""The protocol in force is state of the ledger, and each block is replayed by its own."""

from __future__ import annotations

from random import Random

import msgspec
import pytest
from tests.support.ledger.ledger_world import World, seeded
from tests.support.values import made
from tests.world.simulation.genesis import FOUNDER, genesis_of

from quorate.crypto.batch import sign_bodies
from quorate.crypto.digests import value_digest
from quorate.crypto.signing import Identity
from quorate.errors import BadSignature, InvalidField, MalformedBytes, OtherVersion
from quorate.ledger.apply import Applied, apply
from quorate.ledger.blocks import build_checkpoint, build_next_context
from quorate.ledger.consensus_entries import EntryReader, encode_entry
from quorate.ledger.genesis import genesis_state
from quorate.ledger.state import State
from quorate.ledger.storage.snapshot import pack_snapshot
from quorate.ledger.transactions import read_transaction
from quorate.messaging.envelopes import body_of
from quorate.model.contracts.contract import GenesisContract
from quorate.model.networks.upgrade import REPORT_AGE_MS_MAX, ReleaseReport, Upgrade, Upgraded
from quorate.model.protocols import NEWEST, RULES, Rules
from quorate.model.serialization.codec import Value, decode, encode, type_tag
from quorate.model.signing.identity import Suite
from quorate.model.signing.signed_statements import Signed
from quorate.model.transaction import PostOffer, Register, TransferCredits


def offering(world: World, protocol: int, **changes: object) -> str:
    who = world.providers[0]
    world.wait(1)
    offer = world.offer(who, protocol=protocol, **changes)
    return world.status(who, PostOffer(world.network, world.signatures.sign(who, offer)))


@pytest.mark.parametrize(("protocol", "statuses"), [(15, ["ok", "malformed"]), (16, ["ok", "ok"])])
def test_an_offer_has_more_than_48_capabilities_only_from_protocol_16_on(protocol: int, statuses: list[str]) -> None:
    world = World(protocol=protocol)
    offers = ({"capabilities": tuple(f"other:{number}" for number in range(count))} for count in (48, 49))
    assert [offering(world, protocol, **changes) for changes in offers] == statuses


def test_the_rules_of_a_released_protocol_never_change() -> None:
    """A new rule gets a field here, with the value that says what these protocols did."""
    assert RULES[9] == Rules(offers_name_protocol=False, engine_at_tie="")


@pytest.mark.parametrize("archived", [False, True])
def test_blocks_from_both_sides_of_the_height_are_replayed(archived: bool) -> None:
    world = World(protocol=9, archived=archived)
    assert (offering(world, 9), offering(world, 10)) == ("ok", "malformed")
    assert b"protocol" not in encode(build_checkpoint(world.state, world.journal))
    assert b"upgraded_to" not in pack_snapshot(world.state, world.journal.edge())
    (event,) = world.post(world.node, Upgrade(world.network, 10, (), ())).events
    assert decode(event.event, Upgraded) == Upgraded(world.network, 1, 10, 3, world.now)
    assert build_checkpoint(world.state, world.journal).protocol == 10
    assert (offering(world, 9), offering(world, 10)) == ("protocol_too_old", "ok")
    assert len(world.rows) == 5, "the refusals are in blocks too"
    world.crash()
    assert (world.state.protocol, len(world.state.offers)) == (10, 2)


def test_no_block_has_an_upgrade_that_failed_or_was_not_needed() -> None:
    """Release 0.2.0 could not replay it."""
    world = World(protocol=9)
    assert world.status(world.requester, Upgrade(world.network, 10, (), ())) == "not_authorised"
    assert world.status(world.node, Upgrade(bytes(32), 10, (), ())) == "wrong_network"
    assert world.status(world.node, Upgrade(world.network, 10, (made(Signed, noun="offer"),), ())) == "malformed"
    assert world.status(world.node, Upgrade(world.network, NEWEST + 1, (), ())) == "not_ready"
    assert [world.status(world.node, Upgrade(world.network, older, (), ())) for older in (1, 9)] == ["ok", "ok"]
    assert (world.rows, world.state.protocol) == ([], 9)


def test_a_genesis_has_no_field_of_a_later_protocol_than_its_own() -> None:
    genesis = msgspec.structs.replace(World(protocol=9).genesis, contracts=(made(GenesisContract),))
    with pytest.raises(InvalidField, match="need protocol 10"):
        genesis_state(genesis)


FOUR = ("v0", "v1", "v2", "v3")
WHO = {name: Identity.generate(Suite.ED25519, Random(name).randbytes) for name in (FOUNDER, *FOUR)}
GENESIS = genesis_of(WHO, {}, 1, protocol=9)
NETWORK, START = value_digest(GENESIS), genesis_state(GENESIS)


def said(name: str, value: Value) -> Signed:
    return made(Signed, noun=type_tag(value), body=encode(value), signer=WHO[name].node_id)


def report(name: str, protocol: int = 10, age_ms: int = 0, network: bytes = NETWORK) -> Signed:
    return said(name, ReleaseReport(network, "0.3.0", protocol, START.time_ms - age_ms))


def upgraded(*reports: Signed, protocol: int = 10, forger: str = "", state: State = START) -> Applied:
    def verify(signed: Signed) -> None:
        if forger and signed.signer == WHO[forger].node_id:
            raise BadSignature("forged", field="signature")

    tx = read_transaction(said(FOUNDER, Upgrade(NETWORK, protocol, reports, ())))
    return apply(state, tx, build_next_context(START, START.time_ms, bytes(32)), verify)


def test_an_upgrade_needs_fresh_reports_of_more_than_two_thirds_of_the_validators() -> None:
    two = report("v0"), report("v1")
    assert upgraded(*two, report("v2")).state.protocol == 10
    for third, status in (
        (report("v1"), "not_ready"),
        (report(FOUNDER), "not_ready"),
        (report("v2", protocol=9), "not_ready"),
        (report("v2", age_ms=REPORT_AGE_MS_MAX + 1), "not_ready"),
        (report("v2", age_ms=-REPORT_AGE_MS_MAX - 1), "not_ready"),
        (report("v2", network=bytes(32)), "other_network"),
    ):
        refused = upgraded(*two, third)
        assert (refused.status, refused.fresh, refused.state) == (status, False, START)
    assert upgraded(*two, report("v2"), forger="v2").status == "bad_signature"


def test_the_validators_of_the_next_era_must_be_ready_too() -> None:
    sitting, last = START.council.sitting, WHO["v3"].node_id
    chosen = msgspec.structs.replace(sitting, era=1, seats=tuple(one for one in sitting.seats if one.account == last))
    state = msgspec.structs.replace(START, council=msgspec.structs.replace(START.council, chosen=chosen))
    assert upgraded(*map(report, FOUR[:3]), state=state).status == "not_ready"
    assert upgraded(*map(report, FOUR[1:]), state=state).status == "ok"


def test_a_validator_that_is_too_old_does_not_decide_the_block() -> None:
    with pytest.raises(OtherVersion):
        upgraded(*(report(name, NEWEST + 1) for name in FOUR[:3]), protocol=NEWEST + 1)
    assert upgraded(report("v0", NEWEST + 1), protocol=NEWEST + 1).status == "not_ready"


def entry(*values: Value) -> bytes:
    signed, stamp = sign_bodies(WHO[FOUNDER], NETWORK, [body_of(value) for value in values], [bytes(16)] * len(values))
    return encode_entry(WHO[FOUNDER].node_id, signed, [stamp])


def test_validators_drop_whole_the_entries_that_those_of_0_2_0_cannot_read() -> None:
    transfer, upgrade = made(TransferCredits, network=NETWORK), Upgrade(NETWORK, 10, (), ())
    bundle = msgspec.structs.replace(seeded("new").bundle, dateless=True, created_ms=0)
    for readable in (transfer, upgrade):
        assert EntryReader(NETWORK).take(START, entry(readable)).transactions[0].value == readable
    for unreadable in (upgrade, made(Register, network=NETWORK, bundle=bundle)):
        with pytest.raises(MalformedBytes):
            EntryReader(NETWORK).take(START, entry(transfer, unreadable))
