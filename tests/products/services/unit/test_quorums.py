"""Wherever a gateway, an owner or another service counts the members of a service, each seat counts once, and only
with its own signature. `tests/unit/ledger` has the same cases for bills and vows."""

from __future__ import annotations

from typing import Any

import pytest
from msgspec.structs import replace
from tests.support.ledger.ledger_services import FALSE_QUORUMS, TERMS, Hosted, hosts, signatures
from tests.support.values import made
from tests.support.verification.answer_specimens import MEMBERS, STRANGER, Signers

from quorate.crypto import merkle
from quorate.crypto.batch import sign_bodies
from quorate.crypto.digests import digest, value_digest
from quorate.crypto.signing import Identity
from quorate.errors import NotServing
from quorate.hosting.head_chain import build_first_head, build_leaf_proof
from quorate.model.serialization.codec import Value, encode, type_tag
from quorate.model.services.service import ServiceSeat
from quorate.model.services.service_reads import OutlookShown
from quorate.model.services.service_receipt import AnswerAttested, MemberWord
from quorate.model.services.service_replication import MessageRefused, MessageServed, NamedLetter
from quorate.model.services.service_slot import AgreedSlot, MessageAnswered, ServiceLetter
from quorate.model.services.web import sentence
from quorate.model.signing.signature import SALT_BYTES
from quorate.model.units import NodeId
from quorate.products.services.client.member_calls import CallingTools, ServiceMembers
from quorate.products.services.node.proxy.writes import _verify_reply
from quorate.products.services.rules.inter_service_messages import is_letter_for, letter_message
from quorate.products.services.rules.member_selection import MemberGauges, confirmed_halt, confirmed_version

REPLY = sentence(200, "hello")


@pytest.fixture(scope="module")
def book() -> Hosted:
    """Four seats and one copy. The copy has the key of the service, but no vote."""
    return Hosted(hosts(5), terms=replace(TERMS, copies_min=1, copies_max=1))


@pytest.mark.parametrize("fault", FALSE_QUORUMS)
def test_a_gateway_believes_a_proof_only_if_three_different_seats_have_signed_it(book: Hosted, fault: str) -> None:
    answered = made(MessageAnswered, service=book.id, reply=value_digest(REPLY))
    leaves = [value_digest(answered)]
    result = replace(book.agreed(1).result, leaves=merkle.root(leaves))

    def is_believed(agreed: AgreedSlot) -> bool:
        answer = MessageServed(answered, REPLY, build_leaf_proof(agreed, merkle.levels(leaves), 0))
        return _verify_reply(book.record, {}, book.record.leader, answer) is not None

    assert not is_believed(AgreedSlot(result, book.false_quorum(result, fault)))
    assert is_believed(AgreedSlot(result, signatures(result, book.seated[:3])))


@pytest.mark.parametrize("kind", ["reply", "refusal"])
def test_without_a_proof_a_gateway_believes_only_two_different_seats(book: Hosted, kind: str) -> None:
    answered = made(MessageAnswered, service=book.id, reply=value_digest(REPLY))
    answer = MessageServed(answered, REPLY, None) if kind == "reply" else MessageRefused(book.id, digest("id"), REPLY)
    first, second = book.seated[:2]
    said: dict[NodeId, Value] = {}
    for sender in (first, first, book.record.copies[0].member, book.world.stranger.node_id):
        assert _verify_reply(book.record, said, sender, answer) is None
    assert _verify_reply(book.record, said, second, answer) is not None


def test_a_gateway_takes_a_version_or_a_halt_only_from_two_different_seats(book: Hosted) -> None:
    record, gauges = book.record, MemberGauges()

    def confirmed_after(member: NodeId) -> tuple[int | None, str]:
        gauges[member].shown = made(OutlookShown, version=7, halted="no money")
        outlooks = gauges.outlooks(record, now=0)
        version = confirmed_version(outlooks, record.liars_max)
        return version.version if version else None, confirmed_halt(outlooks, record.liars_max)

    first, second = book.seated[:2]
    for member in (first, first, record.copies[0].member):
        assert confirmed_after(member) == (None, "")
    assert confirmed_after(second) == (7, "no money")


@pytest.mark.parametrize("fault", FALSE_QUORUMS)
def test_a_letter_needs_the_signatures_of_three_different_seats_of_its_sender(book: Hosted, fault: str) -> None:
    receiver = replace(book.record, name="shop")
    named = NamedLetter(ServiceLetter(book.id, 7, receiver.name, b"an order"), digest("name"))
    false = letter_message(book.record, named, book.false_quorum(named, fault))
    sound = letter_message(book.record, named, signatures(named, book.seated[:3]))
    assert not is_letter_for(receiver, false, {book.id: book.record}.get)
    assert is_letter_for(receiver, sound, {book.id: book.record}.get)


class ScriptedMembers(ServiceMembers):
    """The owner's view of a service whose first seats give these answers. The other seats decline."""

    def __init__(self, service: Signers, *answers: AnswerAttested) -> None:
        unused: Any = None
        super().__init__(service.record, unused, CallingTools(unused, service.genesis, unused, unused))
        self._answers = dict(zip(service.record.seats, answers, strict=False))

    async def insist(self, seat: ServiceSeat, *question: Any) -> Any:
        if seat not in self._answers:
            raise NotServing("the member declines")
        return self._answers[seat]


def attested_by(who: Identity, service: Signers) -> AnswerAttested:
    values = (service.answered, build_first_head(service.record.service))
    bodies = [(type_tag(value), value_digest(value), encode(value)) for value in values]
    (answered, head), stamp = sign_bodies(who, service.network, bodies, [bytes(SALT_BYTES)] * 2)
    return AnswerAttested(MemberWord(answered, stamp, who.bundle), head)


@pytest.mark.parametrize("fault", ["a repeated signer", "a forged signature", "an outsider"])
async def test_an_owner_believes_an_answer_only_if_two_different_seats_have_signed_it(fault: str) -> None:
    service = Signers()
    first, second = (attested_by(who, service) for who in MEMBERS[:2])
    other_salt = replace(second.answered.signed, salt=b"x" * SALT_BYTES)
    false = {
        "a repeated signer": first,
        "a forged signature": replace(second, answered=replace(second.answered, signed=other_salt)),
        "an outsider": attested_by(STRANGER, service),
    }[fault]
    number = service.answered.number
    with pytest.raises(NotServing, match="1 of the 4 members"):
        await ScriptedMembers(service, first, false).confirmed(number)
    assert (await ScriptedMembers(service, first, second).confirmed(number)).answered == service.answered
