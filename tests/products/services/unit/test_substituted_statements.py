"""A member refuses a genuine result, proposal, key or history entry that belongs to another draft, term or service."""

from __future__ import annotations

from types import SimpleNamespace
from typing import Any

import pytest
from msgspec.structs import replace
from tests.support.ledger.ledger_services import Hosted, hosts, signatures, slot_key
from tests.support.values import made

from quorate.crypto.digests import digest, value_digest
from quorate.crypto.wrapping import SealKey
from quorate.errors import BadSeal
from quorate.hosting import head_chain
from quorate.hosting.keys import ServiceKey
from quorate.model.services.service_replication import DraftRan, SlotDrafted, SlotOpened
from quorate.model.services.service_slot import (
    AgreedSlot,
    DraftResult,
    MessageAnswered,
    MessageOutcome,
    MessageSlot,
    ServiceHead,
    ServiceMessage,
    SignedDraftResult,
    SignedLead,
    SlotEntry,
)
from quorate.model.services.web import sentence
from quorate.model.units import NodeId
from quorate.products.services.node.host.drafts import SlotDrafts
from quorate.products.services.rules import draft_rules

OTHER = digest("other")
ENDS = (digest("end"),)
KEY = ServiceKey(b"k" * 32)
UNUSED: Any = None


@pytest.fixture(scope="module")
def book() -> Hosted:
    return Hosted(hosts(4))


@pytest.fixture
def slot(book: Hosted) -> MessageSlot:
    return made(MessageSlot, service=book.id, messages=(made(ServiceMessage),))


def build_result(book: Hosted, slot: MessageSlot, **changes: Any) -> DraftResult:
    return replace(draft_rules.describe_draft(book.record.term, slot), **{"ends": ENDS, **changes})


def sign_result(result: DraftResult, member: NodeId) -> SignedDraftResult:
    return SignedDraftResult(result, *signatures(result, [member]))


def build_drafts(book: Hosted, leads: bool = False) -> SlotDrafts:
    """Return the drafts of a member whose clock stands still."""
    node = SimpleNamespace(now=int, ports=SimpleNamespace(clock=SimpleNamespace(now_ms=int)))
    place: Any = SimpleNamespace(node=node, record=book.record, leads=leads)
    return SlotDrafts(place, UNUSED)


@pytest.mark.parametrize(
    "change", [{"service": OTHER}, {"term": 7}, {"before": OTHER}, {"time_ms": 7}, {"messages": (OTHER,)}]
)
def test_results_of_another_draft_do_not_prove_a_block(book: Hosted, slot: MessageSlot, change: dict[str, Any]) -> None:
    def judge(result: DraftResult) -> str:
        draft = draft_rules.describe_draft(book.record.term, slot)
        signed = [sign_result(result, member) for member in book.seated]
        return draft_rules.judge_block(book.record, draft_rules.build_block(slot, ENDS, [b""]), draft, signed)

    assert judge(build_result(book, slot)) == "proven"
    assert judge(build_result(book, slot, **change)) == "false"


@pytest.mark.parametrize("fault", ["another member's result", "another result's signature"])
def test_a_leader_keeps_only_what_the_sender_has_signed(book: Hosted, slot: MessageSlot, fault: str) -> None:
    _, first, second, third = book.seated
    result = build_result(book, slot)
    false = {
        "another member's result": replace(
            sign_result(result, second), by=replace(*signatures(result, [second]), member=third)
        ),
        "another result's signature": replace(sign_result(replace(result, ends=(OTHER,)), second), result=result),
    }[fault]
    drafts, said = build_drafts(book, leads=True), SlotDrafted(book.id, book.record.term, slot, None)
    drafts.draft_ran(first, DraftRan(sign_result(result, first), (b"",)), UNUSED)
    drafts.draft_ran(second, DraftRan(false, (b"",)), UNUSED)
    assert not drafts.is_vouched_for(said)
    drafts.draft_ran(second, DraftRan(sign_result(result, second), (b"",)), UNUSED)
    assert drafts.is_vouched_for(said)


def test_a_result_that_a_member_has_sent_does_not_vouch_for_another_in_its_name(
    book: Hosted, slot: MessageSlot
) -> None:
    result, drafts = build_result(book, slot), build_drafts(book)
    sent = [sign_result(result, member) for member in book.seated[:3]]
    for signed in sent:
        drafts.draft_ran(signed.by.member, DraftRan(signed, (b"",)), UNUSED)

    def is_accepted(shown: DraftResult) -> bool:
        results = tuple(replace(signed, result=shown) for signed in sent)
        opened = SlotOpened(book.lead("slot"), draft_rules.build_block(slot, shown.ends, [b""]), None, results)
        return drafts.is_justified(opened, has_vowed=False)

    assert is_accepted(result)
    assert not is_accepted(replace(result, ends=(OTHER,)))


def test_the_admission_of_a_draft_does_not_cover_other_messages(book: Hosted, slot: MessageSlot) -> None:
    drafts = build_drafts(book)
    drafts.take(SlotDrafted(book.id, book.record.term, slot, None))
    drafts.admit()
    block = draft_rules.build_block(slot, ENDS, [b""])
    assert drafts.has_admitted(block)
    assert not drafts.has_admitted(replace(block, messages=(made(ServiceMessage, name=OTHER),)))
    assert not drafts.has_admitted(replace(block, before=OTHER))


@pytest.mark.parametrize("change", [{"service": OTHER}, {"term": 7}])
def test_a_proposal_for_another_service_or_term_is_not_the_leaders(book: Hosted, change: dict[str, Any]) -> None:
    assert head_chain.is_signed_by_leader(book.record, book.lead("slot"))
    lead = replace(book.lead("slot").lead, **change)
    assert not head_chain.is_signed_by_leader(book.record, SignedLead(lead, slot_key(book.record.leader).sign(lead)))


def test_a_quorum_for_another_service_agrees_on_nothing(book: Hosted) -> None:
    assert head_chain.is_agreed(book.record, book.agreed(1))
    result = replace(book.agreed(1).result, service=OTHER)
    assert not head_chain.is_agreed(book.record, AgreedSlot(result, signatures(result, book.seated)))


def test_a_member_takes_only_the_key_that_the_owner_has_registered(book: Hosted) -> None:
    own, record = SealKey.generate(lambda size: b"s" * size), replace(book.record, key_check=KEY.check)
    seat: Any = SimpleNamespace(seal_key=own.public)
    assert ServiceKey.unwrap_given(KEY.wrap_for_member(book.id, seat), record, own).check == KEY.check
    for key, service in ((ServiceKey(OTHER), book.id), (KEY, OTHER)):
        with pytest.raises(BadSeal):
            ServiceKey.unwrap_given(key.wrap_for_member(service, seat), record, own)


def build_entry(slot: MessageSlot, text: str) -> SlotEntry:
    """Return a consistent entry of the history, in which the app has replied and logged `text`."""
    reply, log = sentence(200, text), text.encode()
    rest = head_chain.compute_private_digest(KEY, 1, OTHER, 0, log)
    answered = made(MessageAnswered, number=1, reply=value_digest(reply), rest=rest)
    outcomes = (MessageOutcome(answered, reply, OTHER, 0, log, (), ()),)
    head = made(ServiceHead, slot=value_digest(slot), leaves=head_chain.build_leaf_tree(outcomes)[-1][0])
    return SlotEntry(slot, outcomes, head, None)


@pytest.mark.parametrize("part", ["all", "slot", "outcomes", "reply", "log"])
def test_no_part_of_another_entry_fits_a_trusted_head(slot: MessageSlot, part: str) -> None:
    entry, other = build_entry(slot, "yes"), build_entry(replace(slot, before=OTHER), "no")
    mixed = {
        "all": other,
        "slot": replace(entry, slot=other.slot),
        "outcomes": replace(entry, outcomes=other.outcomes),
        "reply": replace(entry, outcomes=(replace(entry.outcomes[0], reply=other.outcomes[0].reply),)),
        "log": replace(entry, outcomes=(replace(entry.outcomes[0], log=other.outcomes[0].log),)),
    }[part]
    assert head_chain.is_entry_of(KEY, entry, value_digest(entry.head))
    assert not head_chain.is_entry_of(KEY, mixed, value_digest(entry.head))
