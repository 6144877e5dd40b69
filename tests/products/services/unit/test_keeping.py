"""What a member may sign, and which slots it admits."""

from __future__ import annotations

import pytest
from msgspec.structs import replace
from tests.support.values import made

from quorate.crypto.digests import digest
from quorate.hosting.head_chain import build_first_head, compute_milestone
from quorate.model.serialization.codec import encode
from quorate.model.services.service import ServiceRecord, ServiceSeat
from quorate.model.services.service_release import Release
from quorate.model.services.service_slot import (
    AgreedSlot,
    MessageSlot,
    Milestone,
    ServiceMessage,
    SignedLead,
    SlotLead,
    SlotResult,
)
from quorate.model.services.web import WebHeader, WebRequest
from quorate.products.services.rules import voting_rules
from quorate.products.services.rules.admission import is_visitors_request, may_follow, message_bytes
from quorate.products.services.rules.failure_detector import ends_term
from quorate.products.services.rules.slot_execution import tick_after

SERVICE, ONE, OTHER = digest("service"), digest("one"), digest("other")
HEAD = replace(build_first_head(SERVICE), time_ms=1_000, tick_ms=1_000)
START, NEXT = compute_milestone(HEAD), Milestone(3, digest("next"))
A, B, C, D = (digest(name) for name in "abcd")
SEATS = tuple(made(ServiceSeat, member=member) for member in (A, B, C, D))
RECORD = made(ServiceRecord, service=SERVICE, term=2, start=START, seats=SEATS, leader=A)
HELLO = ServiceMessage(ONE, "visitor", WebRequest("POST", "/", (), b"hello"), b"")


def led(slot: bytes, before: Milestone = START, term: int = 2) -> SignedLead:
    return SignedLead(SlotLead(SERVICE, term, before, slot), bytes(64))


def agreed(term: int) -> AgreedSlot:
    return AgreedSlot(SlotResult(SERVICE, term, ONE, NEXT, ONE), ())


def test_a_member_holds_one_slot_at_each_place_of_its_term() -> None:
    state = voting_rules.entered(RECORD)
    assert voting_rules.may_hold(state, RECORD, led(ONE).lead)
    assert not voting_rules.may_hold(state, RECORD, led(ONE, term=1).lead)
    assert not voting_rules.may_hold(state, RECORD, led(ONE, NEXT).lead)
    state = voting_rules.held(state, led(ONE))
    assert not voting_rules.may_hold(state, RECORD, led(OTHER).lead)
    assert (voting_rules.may_sign(state, ONE), voting_rules.may_sign(state, OTHER)) == (True, False)
    assert voting_rules.advanced(state, agreed(1)) == state
    assert voting_rules.may_hold(voting_rules.advanced(state, agreed(2)), RECORD, led(OTHER, NEXT).lead)


def test_a_term_begins_with_the_slot_that_the_ledger_names() -> None:
    record = replace(RECORD, first=ONE)
    state = voting_rules.entered(record)
    assert [voting_rules.may_hold(state, record, led(slot).lead) for slot in (ONE, OTHER)] == [True, False]
    assert voting_rules.may_hold(voting_rules.advanced(state, agreed(2)), record, led(OTHER, NEXT).lead)


def test_after_its_vow_a_member_shows_slots_but_signs_none() -> None:
    state = voting_rules.held(voting_rules.vowed(voting_rules.entered(RECORD)), led(ONE))
    assert not voting_rules.may_sign(state, ONE)
    assert voting_rules.vow_of(state, SERVICE, None).open == led(ONE)


def test_only_two_slots_for_one_place_contradict_each_other() -> None:
    state = voting_rules.entered(RECORD)
    assert voting_rules.compared(state, led(ONE), led(OTHER)).twice == (led(ONE), led(OTHER))
    assert [voting_rules.compared(state, led(ONE), other) for other in (led(ONE), led(OTHER, NEXT))] == [state, state]


def test_one_member_ends_a_term_only_if_it_leads() -> None:
    assert not ends_term(RECORD, {B: None}, {B})
    assert not ends_term(RECORD, {B: D, C: D}, set())
    assert ends_term(RECORD, {B: None}, {C})
    assert ends_term(RECORD, {}, {A})
    assert ends_term(RECORD, {A: D, B: D, C: D}, set())


@pytest.mark.parametrize(
    ("change", "is_admitted"),
    [
        ({}, True),
        ({"time_ms": 1_050}, False),
        ({"messages": (tick_after(START.head), HELLO), "time_ms": 1_050}, True),
        ({"messages": (tick_after(START.head),), "time_ms": 1_049}, False),
        ({"messages": (HELLO, tick_after(START.head)), "time_ms": 1_050}, False),
        ({"messages": (HELLO, HELLO)}, False),
        ({"messages": (replace(HELLO, name=OTHER),)}, False),
        ({"time_ms": 999}, False),
        ({"number": 1}, False),
        ({"service": OTHER}, False),
    ],
)
def test_a_slot_has_new_messages_once_and_a_tick_just_when_it_is_due(change: dict, is_admitted: bool) -> None:
    slot = replace(MessageSlot(SERVICE, 0, START.head, 1_049, (HELLO,)), **change)
    assert may_follow(HEAD, made(Release, every_ms=50), slot, lambda key, message: message == HELLO) is is_admitted


@pytest.mark.parametrize(
    "change",
    [
        {"target": "/_quorate/tick"},
        {"target": "/./%5fquorate"},
        {"target": "/a/%2e%2e/_quorate/tick"},
        {"target": "/%5c_quorate/tick"},
        {"target": "/a\\..\\b"},
        {"target": "/a%00"},
        {"method": "CONNECT"},
        {"target": "http://other/"},
        {"target": "/a b"},
        {"method": "post\n"},
        {"headers": (WebHeader("a", "b\r\nc: d"),)},
        {"headers": (WebHeader("a", "b" * 8_000),) * 5},
    ],
)
def test_a_member_refuses_what_no_gateway_should_have_sent(change: dict) -> None:
    assert is_visitors_request(HELLO.request)
    assert not is_visitors_request(replace(HELLO.request, **change))


def test_the_size_of_a_message_is_never_underrated() -> None:
    request = WebRequest("M" * 32, "/" + "\xff" * 8_000, (WebHeader("a", "\xff" * 400),) * 64, b"body")
    for message in (HELLO, ServiceMessage(ONE, "service", request, bytes(8_000))):
        assert message_bytes(message) >= len(encode(message))
