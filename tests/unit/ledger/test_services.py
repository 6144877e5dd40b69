"""The ledger opens services, draws their members, and names their leaders."""

from __future__ import annotations

from typing import Any

import pytest
from msgspec.structs import replace
from tests.support.ledger.ledger_members import removal, take
from tests.support.ledger.ledger_services import FALSE_QUORUMS, MINUTE, TERMS, Hosted, host, hosts, opening, slot_named
from tests.support.ledger.ledger_world import BALANCE, BOND, World, seeded
from tests.support.values import made

from quorate.execute.engine import RELEASED_ENGINE
from quorate.hosting.head_chain import build_first_head, compute_milestone
from quorate.hosting.money import has_lapsed
from quorate.ledger import invariants
from quorate.ledger.hosting import service_hosts
from quorate.ledger.hosting.services import build_service_event, find_services
from quorate.ledger.obligations import list_obligations
from quorate.ledger.state import with_account
from quorate.model.networks.node_departure import AskObligations
from quorate.model.serialization.codec import encode
from quorate.model.services.service import AskServices
from quorate.model.transaction import Register, TransferCredits, WithdrawOffer
from quorate.model.units import DAY_MS, HOUR_MS, MIB


def asked(world: World, service: Any = None, name: str = "", account: Any = None) -> list[str]:
    rows = find_services(world.state, AskServices(world.network, service, name, account, bytes(32)))
    return [row.record.status for row in rows]


def pass_time(world: World, ms: int) -> None:
    world.wait(ms)
    world.stand(world.node, hosting=None)  # a quiet ledger makes no block
    invariants.check(world.state)


@pytest.mark.parametrize("draw_blocks", [0, 1])
def test_a_service_opens_with_four_operators_and_a_provable_event(draw_blocks: int) -> None:
    world = hosts(draw_blocks=draw_blocks, archived=True)
    height = world.state.height
    book = Hosted(world)
    record, row = book.record, world.state.services[book.id]
    assert len({seat.operator for seat in record.seats}) == 4
    assert (record.term, record.start, record.first) == (1, compute_milestone(build_first_head(book.id)), None)
    assert world.balance(book.owner) == BALANCE - record.balance_micro
    assert row.height == height + 1 + draw_blocks
    [again] = world.post(book.owner, book.order).events
    assert (again.event, again.place) == (encode(build_service_event(world.state, row)), row.place)
    assert asked(world, name="book") == asked(world, account=record.leader) == asked(world, book.id) == ["running"]
    assert asked(world, account=world.node.node_id) == asked(world, name="other") == []
    world.crash()


def test_of_two_that_want_one_name_in_one_block_the_second_keeps_its_money() -> None:
    world = hosts(draw_blocks=1)
    wishes = [(who, opening(world)) for who in (world.requester, world.node)]
    world.block([world.tx(*wish) for wish in wishes])
    world.crash()
    assert len(world.block().drawn) == 1
    assert sorted(world.status(*wish) for wish in wishes) == ["name_taken", "ok"]
    assert BALANCE in (world.balance(world.requester), world.balance(world.node))


@pytest.mark.slow
@pytest.mark.parametrize(
    "unfit",
    [{"hosting": None}, {"minute": 11 * MINUTE}, {"engine": "other"}, {"capabilities": ()}, {"simulated": ("jail",)}],
    ids=str,
)
def test_an_unfit_offer_is_not_drawn(unfit: dict[str, Any]) -> None:
    world = hosts(4)
    host(world, world.providers[0], **unfit)
    assert world.status(world.requester, opening(world, needs=("bytecode:contract",))) == "too_few_hosts"


@pytest.mark.slow
@pytest.mark.parametrize(("version", "status"), [(9, "too_few_hosts"), (10, "ok")])
def test_from_protocol_10_the_released_engine_wins_a_tie(version: int, status: str) -> None:
    world = hosts(8, protocol=version)
    for who, engine in zip(world.providers, [RELEASED_ENGINE, "unreleased-1"] * 4, strict=True):
        host(world, who, engine=engine)
    assert world.status(world.requester, opening(world)) == status


def test_an_operator_with_two_nodes_gets_one_seat() -> None:
    world = hosts(4)
    first, second = (who.node_id for who in world.providers[:2])
    world.state = with_account(world.state, second, operator=world.state.accounts[first].operator)
    assert world.status(world.requester, opening(world)) == "too_few_hosts"


@pytest.mark.slow
@pytest.mark.parametrize(
    ("changes", "status"),
    [
        *(({"name": name}, "name_invalid") for name in ("", "Book", "a.b", "-a", "a-", "a\n", "a" * 64)),
        ({"members": 3}, "malformed"),
        ({"terms": replace(TERMS, copies_min=1)}, "malformed"),
        ({"terms": replace(TERMS, domains=("a b",))}, "malformed"),
        ({"amount_micro": 0}, "amount_zero"),
        ({"amount_micro": BALANCE + 1}, "balance_too_low"),
        ({"expires_ms": 1}, "too_late"),
    ],
    ids=str,
)
def test_a_wrong_opening_is_refused(changes: dict[str, Any], status: str) -> None:
    world = hosts(4)
    assert world.status(world.requester, opening(world, **changes)) == status


def test_only_the_owner_changes_a_service_and_an_end_frees_name_and_money() -> None:
    world = hosts()
    book = Hosted(world)
    assert book.status(book.change(status="ended")) == "not_authorised"
    book.set(amount=5, copies_min=1, copies_max=2)
    assert (book.record.balance_micro, len(book.record.copies), book.record.revision) == (1_000_005, 1, 2)
    book.set(status="ended")
    assert book.status(book.change(status="running"), book.owner) == "unknown_service"
    assert (asked(world, name="book"), asked(world, book.id)) == ([], ["ended"])
    pass_time(world, 2 * HOUR_MS)
    assert (world.balance(book.owner), asked(world, book.id)) == (BALANCE, ["ended"])
    pass_time(world, DAY_MS)
    assert asked(world, book.id) == []
    Hosted(world)


def test_a_stopped_service_ends_after_thirty_days() -> None:
    world = hosts()
    book, shop = Hosted(world), Hosted(world, name="shop")
    book.set(status="stopped")
    shop.set(status="stopped")
    pass_time(world, 30 * DAY_MS - HOUR_MS)
    shop.set(status="running")
    assert book.record.status == "stopped"
    pass_time(world, 2 * HOUR_MS)
    assert (book.record.status, shop.record.status) == ("ended", "running")
    world.crash()


def test_three_vows_name_the_next_leader_once() -> None:
    book = Hosted(hosts())
    _, second, third, fourth = book.seated
    agreed = book.agreed(7)
    ahead = book.vow(third, agreed=agreed, open=book.lead("x", agreed.result.after))
    vows = [book.vow(second, agreed=book.agreed(5)), ahead, book.vow(fourth)]
    assert book.status(book.naming(*vows[:2])) == "undecided"
    assert book.status(book.naming(*vows[:2], vows[0])) == "malformed"
    assert book.status(book.naming(*vows)) == "ok"
    record = book.record
    assert (record.term, record.leader, record.start, record.first) == (2, second, agreed.result.after, slot_named("x"))
    assert book.status(book.naming(*reversed(vows))) == "term_over"
    assert book.status(book.take_over()) == "ok"
    assert (book.record.leader, book.record.first) == (third, slot_named("x"))


def test_a_vow_must_prove_what_it_shows() -> None:
    world = hosts()
    book = Hosted(world)
    assert book.status(book.take_over(agreed=book.agreed(3))) == "ok"
    _, second, third, fourth = book.seated
    stranger = next(who.node_id for who in world.providers if who.node_id not in book.seated)
    for unsound in (
        book.vow(stranger),
        replace(book.vow(second), vow=book.vow(second, without=third).vow),
        book.vow(second, service=bytes(32)),
        book.vow(second, agreed=book.agreed(5, signers=2)),
        book.vow(second, agreed=book.agreed(5, term=1)),
        book.vow(second, agreed=book.agreed(2)),
        book.vow(second, open=book.lead("x", by=second)),
        book.vow(second, agreed=book.agreed(5), open=book.lead("x")),
        book.vow(second, twice=(book.lead("x"), book.lead("y", by=second))),
    ):
        assert book.status(book.naming(unsound, book.vow(third), book.vow(fourth))) == "bad_signature"


@pytest.mark.parametrize("fault", FALSE_QUORUMS)
def test_a_slot_in_a_vow_needs_the_signatures_of_three_different_seats(fault: str) -> None:
    book = Hosted(hosts(5))
    sound = book.agreed(5)
    false = replace(sound, signatures=book.false_quorum(sound.result, fault))
    assert book.status(book.take_over(agreed=false)) == "bad_signature"
    assert book.status(book.take_over(agreed=sound)) == "ok"


def test_a_slot_that_only_the_leader_shows_does_not_count() -> None:
    book = Hosted(hosts())
    leader, second, third, fourth = book.seated
    vows = [book.vow(leader, open=book.lead("x")), book.vow(second), book.vow(third)]
    assert book.status(book.naming(*vows)) == "undecided"
    assert book.status(book.naming(*vows, book.vow(fourth))) == "ok"
    assert book.record.first is None


@pytest.mark.parametrize("providers", [4, 5])
def test_a_leader_with_two_slots_loses_its_bond_and_its_seat_if_there_is_a_substitute(providers: int) -> None:
    world = hosts(providers)
    book = Hosted(world)
    leader, *others = book.seated
    stake, balance = world.stake(leader), world.balance(book.owner)
    vows = [book.vow(member, open=book.lead(slot)) for member, slot in zip(others, "xyy", strict=True)]
    assert book.status(book.naming(book.vow(leader), *vows[:2])) == "undecided"
    assert book.status(book.naming(*vows)) == "ok"
    assert book.status(book.naming(*reversed(vows))) == "term_over"
    assert (world.stake(leader), world.balance(book.owner), world.score(leader)) == (stake - BOND, balance + BOND, 0)
    assert (book.record.first, book.record.leader) == (slot_named("y"), others[0])
    assert (leader in book.seated) == (providers == 4)


def test_a_member_goes_if_two_say_so_or_itself_or_the_authority() -> None:
    world = hosts(8)
    book = Hosted(world)
    first, second, third, fourth = book.seated
    one = [book.vow(second, without=first), book.vow(third), book.vow(fourth)]
    assert book.status(book.naming(*one)) == "ok"
    assert book.seated == [second, third, fourth, first]
    reserve = world.state.services[book.id].reserve
    two = [book.vow(third, without=second), book.vow(fourth, without=second), book.vow(second)]
    assert book.status(book.naming(*two)) == "ok"
    assert second not in book.seated
    assert reserve[0] in {seat.operator for seat in book.record.seats}
    assert book.status(book.naming(book.vow(third), book.vow(fourth, without=fourth), book.vow(first))) == "ok"
    assert (fourth in book.seated, book.record.leader) == (False, first)
    assert book.status(removal(world, world.identities[third])) == "ok"
    assert book.status(book.take_over()) == "ok"
    assert third not in book.seated


def test_the_only_member_names_itself_again_with_its_open_slot() -> None:
    book = Hosted(hosts(), members=1)
    [only] = book.seated
    assert book.status(book.naming(book.vow(only, open=book.lead("x"), without=only))) == "ok"
    assert (book.seated, book.record.term, book.record.first) == ([only], 2, slot_named("x"))


def test_a_member_keeps_its_bond_while_it_has_a_seat() -> None:
    world = hosts()
    book = Hosted(world)
    member = world.identities[book.record.leader]
    assert book.status(WithdrawOffer(world.network, world.now), member) == "ok"
    assert list_obligations(world.state, member.node_id, AskObligations(world.network, bytes(32))).seats == ("book",)
    assert book.status(take(world, world.stake(member)), member) == "stake_in_use"
    assert book.status(removal(world, member), member) == "irremovable"
    assert book.status(book.take_over(without=member.node_id)) == "ok"
    assert book.status(removal(world, member), member) == "ok"


@pytest.mark.slow
@pytest.mark.parametrize(("order", "seats"), [("oab", [32, 0, 0]), ("abo", [16, 0, 16])])
def test_accounts_that_register_themselves_give_an_organisation_no_more_seats(order: str, seats: list[int]) -> None:
    world = hosts(1)
    owners = {"o": world.requester, "a": seeded("one more"), "b": seeded("yet another")}
    for who in (owners["a"], owners["b"]):
        assert world.status(who, made(Register, network=world.network, bundle=who.bundle, role="requester")) == "ok"
        gift = made(
            TransferCredits, network=world.network, to=who.node_id, amount_micro=99, expires_ms=world.now + HOUR_MS
        )
        assert world.status(world.requester, gift) == "ok"
    for name, count in zip(order, seats, strict=True):
        before = world.balance(owners[name])
        wishes = (opening(world, name=f"{name}{at}", members=1, amount_micro=1) for at in range(count + 1))
        assert [world.status(owners[name], wish) for wish in wishes] == ["ok"] * count + ["seat_share_used"]
        assert world.balance(owners[name]) == before - count


def test_a_service_behind_with_its_rent_ends_is_refunded_and_is_shown_for_a_month() -> None:
    book = Hosted(world := hosts())
    book.set(spend_day_micro=0)
    book.pay(minutes=1)
    before = world.balance(book.owner) + book.record.balance_micro
    pass_time(world, 30 * DAY_MS - HOUR_MS)
    assert book.record.status == "running"
    pass_time(world, 3 * HOUR_MS)
    pass_time(world, 29 * DAY_MS)
    assert (has_lapsed(book.record, world.now), world.balance(book.owner)) == (True, before)
    pass_time(world, 2 * DAY_MS)
    assert book.id not in world.state.services


def test_protocol_9_forgets_a_lapsed_service_after_a_day() -> None:
    book = Hosted(world := hosts(protocol=9))
    book.set(status="stopped")
    for days in (31, 2):
        pass_time(world, days * DAY_MS)
    assert book.id not in world.state.services


@pytest.mark.slow
@pytest.mark.parametrize(("protocol", "limit", "paid"), [(9, 10**6, 0), (10, 400, 400), (10, 10**6, 3840)])
def test_only_a_payment_ends_the_last_days(protocol: int, limit: int, paid: int) -> None:
    book = Hosted(world := hosts(protocol=protocol), terms=replace(TERMS, spend_day_micro=0))
    pass_time(world, 21 * DAY_MS)
    book.pay(stored_bytes=2 * MIB, until_ms=book.record.meter.until_ms + 20 * DAY_MS)
    before = book.record
    pass_time(world, HOUR_MS)
    book.set(status="stopped")
    book.set(status="running", spend_day_micro=limit)
    book.set(spend_day_micro=0)
    assert (before.balance_micro - book.record.balance_micro, book.record.meter.owed_micro) == (paid, 3840 - paid)
    assert book.record.meter.idle_ms == (0 if paid == 3840 else before.meter.idle_ms)


def test_a_service_whose_limit_covers_its_storage_may_pay_off_a_dear_slot() -> None:
    book = Hosted(world := hosts(), terms=replace(TERMS, spend_day_micro=1000))
    book.pay(fuel=5 * 10**12)
    pass_time(world, 31 * DAY_MS)
    book.pay()
    assert (book.record.status, book.record.meter.owed_micro > 100_000) == ("running", True)


def test_an_owner_at_its_share_gets_a_substitute_but_no_copy(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(service_hosts, "SERVICES_MAX", 2)
    book = Hosted(world := hosts(5))
    Hosted(world, name="fifth", members=1)
    book.set(copies_min=1, copies_max=1)
    assert not book.record.copies
    assert book.status(book.take_over(without=(liar := book.record.leader))) == "ok"
    assert liar not in book.seated


def test_of_an_operator_the_node_with_room_is_drawn(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(service_hosts, "SERVICES_MAX", 2)
    world = hosts(8)
    for who in world.providers:
        world.state = with_account(world.state, who.node_id, operator="one")
    assert len({Hosted(world, name=name, members=1).record.leader for name in "abcdefgh"}) == 8


def test_a_gateway_must_be_a_member() -> None:
    book = Hosted(hosts())
    assert book.status(book.change(gateways=(bytes(32),)), book.owner) == "malformed"
