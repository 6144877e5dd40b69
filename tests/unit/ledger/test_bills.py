"""The ledger pays the bills of a service: once, from its balance, and within the limit of the day."""

from __future__ import annotations

import random

import pytest
from msgspec.structs import replace
from tests.support.ledger.ledger_services import (
    FALSE_QUORUMS,
    GIGA_FUEL,
    MEBIBYTE_DAY,
    MINUTE,
    TERMS,
    Hosted,
    host,
    hosts,
)
from tests.support.ledger.ledger_world import BALANCE
from tests.support.long_mode import FRESH, sample

from quorate.hosting.head_chain import build_first_head
from quorate.hosting.money import DAY_USED, GIGA, NO_MONEY, describe_halt, estimate_daily_limit
from quorate.model.units import AMOUNT_MAX, DAY_MS, HOUR_MS, MIB


def earned(book: Hosted) -> list[int]:
    return [book.world.state.accounts[member].earned_micro for member in book.seated]


def test_each_seat_is_paid_once_by_its_own_prices_unless_it_was_missing() -> None:
    world = hosts(4)
    dear = world.providers[0]
    host(world, dear, minute=2 * MINUTE)
    book = Hosted(world)
    host(world, dear, minute=9 * MINUTE)
    away = next(member for member in book.seated if member != dear.node_id)
    world.wait(HOUR_MS)
    bill = book.bill(count=9, fuel=3 * GIGA, minutes=5, stored_bytes=2 * MIB, missing=(away,))
    assert book.status(book.posting(bill, signers=2)) == "bad_signature"
    assert book.status(replace(book.posting(bill), bill=replace(bill, minutes=6))) == "bad_signature"
    assert book.status(book.posting(bill)) == "ok"
    usual = 5 * MINUTE + 3 * GIGA_FUEL + 2 * MEBIBYTE_DAY // 24
    assert sorted(earned(book)) == [0, usual, usual, usual + 5 * MINUTE]
    assert book.status(book.posting(bill, signers=4)) == "bill_old"
    assert book.status(book.posting(book.bill(minutes=4))) == "bill_old"
    book.pay(until_ms=world.now + DAY_MS)
    assert sum(earned(book)) == 3 * usual + 5 * MINUTE == book.order.amount_micro - book.record.balance_micro
    world.crash()


@pytest.mark.parametrize("fault", FALSE_QUORUMS)
def test_a_bill_needs_the_signatures_of_three_different_seats(fault: str) -> None:
    book = Hosted(hosts(5), terms=replace(TERMS, copies_min=1, copies_max=1))  # the outsider keeps a copy
    book.world.wait(HOUR_MS)
    sound = book.posting(book.bill(minutes=5))
    assert book.status(replace(sound, signatures=book.false_quorum(sound.bill, fault))) == "bad_signature"
    assert earned(book) == [0] * 4
    assert book.status(sound) == "ok"


@pytest.mark.slow
def test_a_sleeping_service_costs_only_storage_however_often_it_is_billed() -> None:
    book = Hosted(hosts())
    for _ in range(36):
        book.world.wait(DAY_MS // 36)
        book.pay(stored_bytes=MIB)
    assert earned(book) == [MEBIBYTE_DAY] * 4


def test_a_newcomer_is_not_paid_for_the_time_before_it_came() -> None:
    book = Hosted(hosts())
    assert book.status(book.take_over(without=book.record.leader)) == "ok"
    book.pay(minutes=1)
    book.pay(minutes=2)
    assert sorted(earned(book)) == [MINUTE, *[2 * MINUTE] * 3]


def test_a_member_that_hands_over_is_paid_by_the_next_bill_in_place_of_its_substitute() -> None:
    book = Hosted(hosts(), terms=replace(TERMS, copies_min=1, copies_max=1))
    leaving, substitute = book.record.leader, book.record.copies[0].member
    assert book.status(book.naming(*(book.vow(one, without=leaving) for one in book.seated[:3]))) == "ok"
    book.pay(minutes=1)
    book.pay(minutes=3)
    accounts = book.world.state.accounts
    assert (accounts[leaving].earned_micro, accounts[substitute].earned_micro) == (MINUTE, 2 * MINUTE)


@pytest.mark.slow
def test_no_bills_take_more_than_the_limit_of_a_day_or_the_balance() -> None:
    chance = random.Random(FRESH)
    book = Hosted(hosts(), amount_micro=5_000, terms=replace(TERMS, spend_day_micro=1_000, copies_max=2))
    paid: dict[int, int] = {}
    for _ in range(sample(60, large=100)):
        book.world.wait(chance.randrange(6 * HOUR_MS))
        before, day = book.record, book.world.now // DAY_MS
        fuel = chance.choice([before.meter.fuel] * 9 + [AMOUNT_MAX])
        book.pay(minutes=before.meter.minutes + chance.randrange(20), fuel=fuel, copies=chance.randrange(9))
        paid[day] = paid.get(day, 0) + before.balance_micro - book.record.balance_micro
    assert 990 < max(paid.values()) <= 1_000
    assert 4_990 < sum(paid.values()) <= 5_000


def test_members_halt_before_the_limit_also_without_the_ledger_and_go_on_the_next_day() -> None:
    book = Hosted(hosts(), amount_micro=1_500, terms=replace(TERMS, spend_day_micro=1_000))
    world, head = book.world, build_first_head(book.id)
    for reason in (DAY_USED, NO_MONEY):
        assert not describe_halt(book.record, head, world.now)
        while not describe_halt(book.record, head, world.now):
            world.wait(60_000)
            head = replace(head, minutes=head.minutes + 1)
        book.pay(minutes=head.minutes)
        assert (describe_halt(book.record, head, world.now), book.record.meter.owed_micro) == (reason, 0)
        world.wait(DAY_MS)
    assert head.minutes == 35
    book.set(amount=1_000)
    assert not describe_halt(book.record, head, world.now)
    assert not describe_halt(book.record, replace(head, count=100, fuel=25 * GIGA), world.now)
    assert describe_halt(book.record, replace(head, count=1, fuel=25 * GIGA), world.now)


def test_an_owner_who_lowers_the_limit_before_a_bill_owes_the_rest() -> None:
    book = Hosted(hosts())
    book.set(spend_day_micro=0)
    book.pay(minutes=50)
    assert (earned(book), book.record.meter.owed_micro) == ([0] * 4, 200 * MINUTE)
    book.set(spend_day_micro=10_000)
    book.pay()
    assert (earned(book), book.record.meter.owed_micro) == ([50 * MINUTE] * 4, 0)


def test_the_last_bill_brings_the_refund() -> None:
    book = Hosted(hosts())
    book.set(status="ended")
    book.world.wait(HOUR_MS // 2)
    book.pay(minutes=2, stored_bytes=100 * MIB)
    assert book.world.balance(book.owner) == BALANCE - 8 * MINUTE
    assert book.status(book.posting(book.bill(minutes=3))) == "unknown_service"


@pytest.mark.slow
@pytest.mark.parametrize("bills_between", [0, 2])
def test_an_owner_who_lowers_the_limit_and_ends_the_service_pays_for_the_work_before(bills_between: int) -> None:
    book = Hosted(hosts())
    book.set(spend_day_micro=5)
    book.set(spend_day_micro=0)
    for _ in range(bills_between):
        book.pay(minutes=50)
    book.set(status="ended")
    book.pay(minutes=50)
    assert earned(book) == [50 * MINUTE] * 4


@pytest.mark.parametrize(("is_settled", "most_micro"), [(False, 1_000), (True, 100)])
def test_a_false_last_bill_gets_a_former_limit_only_until_all_was_paid(is_settled: bool, most_micro: int) -> None:
    book = Hosted(hosts(), terms=replace(TERMS, spend_day_micro=1_000))
    book.set(spend_day_micro=100)
    if is_settled:
        book.pay()
    book.set(status="ended")
    book.pay(minutes=10_000)
    assert sum(earned(book)) == most_micro


def test_a_bill_that_a_seat_has_held_back_is_not_the_last_one() -> None:
    book = Hosted(hosts())
    held_back = book.posting(book.bill(minutes=1))
    book.world.wait(HOUR_MS)
    book.set(status="ended")
    assert book.status(held_back) == "ok"
    book.pay(minutes=59)
    assert (earned(book), book.record.balance_micro) == ([59 * MINUTE + MEBIBYTE_DAY // 24] * 4, 0)


def test_the_state_is_kept_thirty_days_after_the_money_has_ended() -> None:
    book = Hosted(hosts(), amount_micro=100)
    book.pay(minutes=2)
    book.world.wait(30 * DAY_MS - HOUR_MS)
    book.pay()
    assert book.record.status == "running"
    book.world.wait(2 * HOUR_MS)
    book.pay()
    assert (book.record.status, "book" in book.world.state.service_names) == ("ended", False)


def test_bills_add_and_remove_copies_within_the_terms_and_pay_their_minutes() -> None:
    world = hosts(8)
    book = Hosted(world, terms=replace(TERMS, copies_min=1, copies_max=3))
    book.pay(copies=8)
    first, second, third = (seat.member for seat in book.record.copies)
    world.wait(HOUR_MS)
    book.pay(copies=3, missing=(second,))
    assert [world.state.accounts[one].earned_micro for one in (first, second, third)] == [601, 0, 601]
    assert (len(book.record.copies), second in book.record.members) == (3, False)
    book.pay(copies=0)
    assert book.record.members[4:] == (first,)
    assert book.status(book.take_over(without=book.record.leader)) == "ok"
    assert first in book.seated
    book.set(status="stopped")
    book.pay(copies=3)
    assert not book.record.copies


@pytest.mark.parametrize(("protocol", "stating", "place"), [(12, 2, -2), (12, 1, 0), (11, 2, 0)])
def test_a_replica_goes_to_a_new_region_of_two_operators_and_gains_no_vote(protocol, stating, place) -> None:
    world = hosts(9, protocol=protocol)
    book = Hosted(world, terms=replace(TERMS, copies_max=2))
    reserve = world.state.services[book.id].reserve
    for who in world.providers:
        if world.state.accounts[who.node_id].operator in reserve[-stating:]:
            host(world, who, region="far")
    book.pay(copies=1)
    assert [seat.operator for seat in book.record.copies] == [reserve[place]]
    assert book.status(book.take_over(without=book.record.leader)) == "ok"
    assert reserve[0] in {seat.operator for seat in book.record.seats}
    world.crash()


def test_the_usual_limit_pays_for_a_message_in_every_minute() -> None:
    world = hosts()
    offers = [offer.hosting for offer in world.offers.values() if offer.hosting]
    most = 2 * estimate_daily_limit(offers, members=4)
    book = Hosted(world, amount_micro=most, terms=replace(TERMS, spend_day_micro=most // 2))
    head = replace(build_first_head(book.id), count=1_440, minutes=1_440, fuel=1_000 * GIGA, state_bytes=100 * MIB)
    assert not describe_halt(book.record, head, world.now + DAY_MS)
