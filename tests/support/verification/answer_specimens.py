"""What the published receipts of services are made of: good ones, and a forgery for each check.

A ledger and its members sign here whatever a case needs, so that a forgery passes every check but its own.
"""

from __future__ import annotations

import hashlib
from collections.abc import Iterator, Sequence
from typing import Any, NamedTuple

from msgspec.structs import replace
from tests.support.ledger.ledger_world import seeded
from tests.support.values import founding_account, made

from quorate.crypto import merkle
from quorate.crypto.batch import sign_bodies
from quorate.crypto.checkpoints import HANDOVER_DOMAIN
from quorate.crypto.digests import digest, value_digest
from quorate.crypto.signing import Identity, node_id
from quorate.ledger.storage.event_log import event_leaf
from quorate.model.network import Checkpoint, Genesis
from quorate.model.protocols import NEWEST
from quorate.model.serialization.codec import Value, encode, type_tag
from quorate.model.services.service import ServiceChanged, ServiceRecord, ServiceSeat
from quorate.model.services.service_receipt import MemberWord, RecordProof, ServiceReceipt
from quorate.model.services.service_slot import MessageAnswered
from quorate.model.services.web import WebHeader, WebReply, WebRequest, sentence
from quorate.model.signing.identity import Suite
from quorate.model.signing.signature import SALT_BYTES
from quorate.model.signing.signed_statements import Proven
from quorate.model.validators import Endorsement, Handover, SeatKeys, ValidatorSeat, ValidatorSet
from quorate.receipt.service import encode_service_receipt, service_trust

SEQUENCER, STRANGER = seeded("sequencer"), seeded("stranger")
MEMBERS = tuple(seeded(f"member {place}") for place in range(4))
VALIDATORS = tuple(seeded(f"validator {place}") for place in range(4))
OPERATORS = ("delta", "alpha", "charlie", "bravo")
REQUEST, REPLY = WebRequest("POST", "/sign?page=1", (WebHeader("cookie", "a=b"),), b"hello"), sentence(200, "thanks")
ELSEWHERE = digest("another network")


class AnswerSpecimen(NamedTuple):
    """`expected` is an outcome, or the name of the step that must fail for this `reason`. Without a `base` it gets a
    file. The reader knows the network of its base, if it is `pinned`."""

    name: str
    receipt: ServiceReceipt | bytes
    expected: str = "valid"
    reason: str = ""
    base: str = ""
    pinned: bool = True


def word_of(who: Identity, value: Value, network: bytes) -> MemberWord:
    """The second leaf of a batch, so that it has a path."""
    bodies = [(type_tag(each), value_digest(each), encode(each)) for each in (REPLY, value)]
    (_, signed), stamp = sign_bodies(who, network, bodies, [bytes(SALT_BYTES)] * 2)
    return MemberWord(signed, stamp, who.bundle)


class Signers:
    """A network with the service `book`, and the keys of all who sign its receipts."""

    def __init__(
        self,
        members: Sequence[Identity] = MEMBERS,
        ledger: Sequence[Identity] = (SEQUENCER,),
        operators: Sequence[str] = OPERATORS,
        **rules: Any,
    ) -> None:
        usual = {"version": NEWEST, "name": "test", "suites": (Suite.ED25519,)}
        self.genesis = made(Genesis, ledger=tuple(who.bundle for who in ledger), **usual | rules)
        self.network, self.members, self.ledger = value_digest(self.genesis), members, ledger
        seats = tuple(
            made(ServiceSeat, member=who.node_id, operator=name) for who, name in zip(members, operators, strict=False)
        )
        self.record = made(ServiceRecord, service=digest("book"), name="book", seats=seats)
        self.answered = MessageAnswered(
            service=self.record.service,
            number=412,
            message=digest("message"),
            request=value_digest(REQUEST),
            release=digest("release"),
            reply=value_digest(REPLY),
            time_ms=1_790_000_000_000,
            rest=digest("rest"),
        )

    def proof(self, event: Value | None = None, by: Sequence[Identity] = (), **changes: Any) -> RecordProof:
        """The event as the last of three in the log. `changes` are those of the checkpoint."""
        data = encode(event or self.changed())
        tree = merkle.levels([event_leaf(each) for each in (b"first", b"second", data)])
        usual = {"network": self.network, "size": 3, "root": tree[-1][0], "protocol": NEWEST}
        checkpoint = made(Checkpoint, **usual | changes)
        words = [word_of(who, checkpoint, self.network) for who in by or self.ledger]
        proven = Proven(event=data, index=2, path=merkle.path(tree, 2), checkpoints=tuple(w.signed for w in words))
        return RecordProof(proven, (), tuple(word.stamp for word in words))

    def changed(self, **changes: Any) -> ServiceChanged:
        return made(ServiceChanged, network=self.network, record=replace(self.record, **changes))

    def words(self, by: Sequence[Identity] = (), **changes: Any) -> tuple[MemberWord, ...]:
        answered = replace(self.answered, **changes)
        return tuple(word_of(who, answered, self.network) for who in by or self.members[: self.record.needed])

    def receipt(self, seats: RecordProof | None = None, **changes: Any) -> ServiceReceipt:
        seats = seats or self.proof()
        trust = service_trust(self.genesis, seats, self.record)
        return replace(ServiceReceipt(trust, REQUEST, REPLY, self.words(), seats, self.genesis), **changes)

    def handover(self, successors: Sequence[Identity], by: Sequence[Identity], era: int = 1) -> Handover:
        ordered = sorted(successors, key=lambda who: who.node_id)
        after = made(
            ValidatorSet, era=era, seats=tuple(made(ValidatorSeat, account=w.node_id, power=5) for w in ordered)
        )
        signed = [Endorsement(who.node_id, who.sign(HANDOVER_DOMAIN, self.network, value_digest(after))) for who in by]
        return Handover(after, tuple(who.bundle for who in ordered if who not in self.ledger), tuple(signed))


def specimens() -> Iterator[AnswerSpecimen]:
    book = Signers()
    yield from _good(book)
    for step, forgeries in {"form": _form, "seats": _seats, "members": _members}.items():
        yield from (AnswerSpecimen(name, forged, step, reason, "plain") for name, reason, forged in forgeries(book))
    yield from _of_the_other_steps(book)
    yield from _of_validators()
    yield from _of_handover()
    yield from _of_hybrid_keys()


Forgeries = Iterator[tuple[str, str, ServiceReceipt | bytes]]


def _good(book: Signers) -> Iterator[AnswerSpecimen]:
    yield AnswerSpecimen("plain", plain := book.receipt())
    yield AnswerSpecimen("no_network_id", plain, "unauthenticated", base="plain", pinned=False)
    yield AnswerSpecimen("other_white_space", b"\r\n\t " + encode_service_receipt(plain) + b" ", base="plain")
    escaped = encode_service_receipt(plain).replace(b'"POST"', b'"\\u0050OST"')
    yield AnswerSpecimen("a_letter_as_an_escape", escaped, base="plain")
    yield AnswerSpecimen("all_four_sign", book.receipt(words=book.words(MEMBERS)), base="plain")
    yield AnswerSpecimen("no_program", book.receipt(words=book.words(release=None)), base="plain")
    yield AnswerSpecimen("last_number", book.receipt(words=book.words(number=2**63 - 1)), base="plain")
    alone = Signers(MEMBERS[:1]).receipt()
    yield AnswerSpecimen("one_member", alone, "unauthenticated", base="plain")
    yield AnswerSpecimen("one_member_and_no_network_id", alone, "unauthenticated", base="plain", pinned=False)
    yield AnswerSpecimen("two_seats", Signers(MEMBERS[:2]).receipt(), base="plain")
    # JavaScript sorts and counts these letters otherwise, and JSON has several ways to write some of them.
    odd = Signers(operators=("\U0001f600", "\uff5e", "Z", "a"), name="n\U0001f600" * 20)
    request = replace(REQUEST, headers=(WebHeader("x", '"\\/<&>\x00\t\x7f\xff\u2028 1234567890123456789\\'),))
    yield AnswerSpecimen("odd_letters", odd.receipt(request=request, words=odd.words(request=value_digest(request))))


def _form(book: Signers) -> Forgeries:
    data, other = encode_service_receipt(book.receipt()), "not the one form"
    yield "cut_short", "", data[:-20]
    yield "text_after_the_end", "", data + b"{}\n"
    yield "another_format", other, data.replace(b"receipt 1", b"receipt 0")
    yield "an_unknown_field", "", data.replace(b' "receipt": {', b' "reply": "yes",\n "receipt": {')
    yield "a_field_twice", other, data.replace(b'"status": 200', b'"status": 500, "status": 200')
    yield "a_number_as_text", "", data.replace(b'"status": 200', b'"status": "200"')
    yield "a_status_out_of_range", "status", book.receipt(reply=WebReply(600, (), b""))
    yield "no_member_signs", "words", book.receipt(words=())


def _seats(book: Signers) -> Forgeries:
    proof = book.proof()
    (signed,), (stamp,) = proof.proven.checkpoints, proof.stamps
    unsigned = _with_flipped_bit(MemberWord(signed, stamp, SEQUENCER.bundle))

    def proven(**changes: Any) -> RecordProof:
        return replace(proof, proven=replace(proof.proven, **changes))

    fewer = encode(book.changed(seats=book.record.seats[:1]))
    for name, reason, forged in (
        ("fewer_seats_than_in_the_log", "another root", proven(event=fewer)),
        ("a_place_beyond_the_log", "leaf 3 of 3", proven(index=3)),
        ("no_stamp_of_the_ledger", "its stamp", replace(proof, stamps=())),
        ("a_stranger_signs_the_checkpoint", "not signed by a key of the ledger", book.proof(by=[STRANGER])),
        ("a_checkpoint_of_another_network", "of another network", book.proof(network=ELSEWHERE)),
        ("a_checkpoint_of_a_later_era", "era", book.proof(era=1)),
        ("an_event_of_another_kind", "", book.proof(REQUEST)),
        (
            "a_false_signature_of_the_ledger",
            "does not verify",
            replace(proven(checkpoints=(unsigned.signed,)), stamps=(unsigned.stamp,)),
        ),
        (
            "a_stranger_hands_over",
            "not signed by a key of the ledger",
            replace(book.proof(by=[STRANGER], era=1), handovers=(book.handover([STRANGER], [STRANGER]),)),
        ),
    ):
        yield name, reason, replace(book.receipt(), seats=forged)


def _with_flipped_bit(word: MemberWord, at: int = 40) -> MemberWord:
    signature = bytearray(word.stamp.signature)
    signature[at] ^= 1
    return _restamped(word, signature=bytes(signature))


def _restamped(word: MemberWord, **changes: Any) -> MemberWord:
    stamp = replace(word.stamp, **changes)
    return replace(word, stamp=stamp, signed=replace(word.signed, stamp=value_digest(stamp)))


def _members(book: Signers) -> Forgeries:
    (*two, third), (strange,), who = book.words(), book.words([STRANGER]), MEMBERS[2]
    no_seat, no_answer = "a signer has no seat, or is there twice", "no message_answered under this stamp"
    borrowed = replace(strange, bundle=who.bundle, signed=replace(strange.signed, signer=who.node_id))
    for name, reason, last in (
        ("one_member_twice", no_seat, two[0]),
        ("a_stranger_signs", no_seat, strange),
        ("the_keys_of_a_stranger", "not the keys of", replace(borrowed, bundle=STRANGER.bundle)),
        ("the_stamp_of_a_stranger", "another signer", borrowed),
        ("a_stamp_that_is_not_named", no_answer, replace(third, stamp=two[0].stamp)),
        ("a_statement_of_another_kind", no_answer, word_of(who, REQUEST, book.network)),
        ("a_word_for_another_network", "network", word_of(who, book.answered, ELSEWHERE)),
        ("a_stamp_of_another_suite", "suite", _restamped(third, suite=Suite.ED25519_ML_DSA_65)),
        ("a_false_signature_of_a_member", "does not verify", _with_flipped_bit(third)),
        ("words_of_two_messages", "the members have signed different answers", *book.words([who], number=413)),
    ):
        yield name, reason, book.receipt(words=(*two, last))
    yield "two_members", "2 members have signed, and 3 must", book.receipt(words=tuple(two))
    yield "a_stranger_beside_three", no_seat, book.receipt(words=(*two, third, strange))
    copied = book.proof(book.changed(copies=(made(ServiceSeat, member=STRANGER.node_id, operator="echo"),)))
    yield "a_copy_signs", no_seat, book.receipt(copied, words=(*two, strange))
    yield "no_seats", no_seat, book.receipt(book.proof(book.changed(seats=())))
    other = book.receipt(words=book.words(service=digest("other")))
    yield "an_answer_of_another_service", "the answer is of another service", other
    body = encode(replace(book.answered, reply=value_digest(reply := sentence(200, "forged"))))
    changed = tuple(replace(word, signed=replace(word.signed, body=body)) for word in book.words())
    yield "a_changed_statement", "another root", book.receipt(reply=reply, words=changed)
    yield "a_key_of_small_order", "prime-order group", _with_a_key_of_small_order(book)


def _with_a_key_of_small_order(book: Signers) -> ServiceReceipt:
    """Its signature fits every statement."""
    *two, third = book.words()
    neutral = (1).to_bytes(32, "little")
    member = node_id(bundle := replace(third.bundle, ed25519=neutral))
    third = replace(third, bundle=bundle, signed=replace(third.signed, signer=member))
    seats = tuple(replace(s, member=member) if s.member == MEMBERS[2].node_id else s for s in book.record.seats)
    words = (*two, _restamped(third, signer=member, signature=neutral + bytes(32)))
    return book.receipt(book.proof(book.changed(seats=seats)), words=words)


def _of_the_other_steps(book: Signers) -> Iterator[AnswerSpecimen]:
    trust, alone, not_due = (
        book.receipt().trust,
        Signers(MEMBERS[:1]),
        "the trust list is not what the receipt rests on",
    )
    request, reply = "the members have signed another request", "the members have signed another reply"
    for name, step, reason, forged in (
        ("a_ledger_of_the_forger", "network", "not of the one that you mean", Signers(ledger=[STRANGER]).receipt()),
        ("another_request", "answer", request, book.receipt(request=replace(REQUEST, body=b"bye"))),
        ("a_cookie_left_out", "answer", request, book.receipt(request=replace(REQUEST, headers=()))),
        ("another_reply", "answer", reply, book.receipt(reply=sentence(200, "no"))),
        ("another_status", "answer", reply, book.receipt(reply=replace(REPLY, status=500))),
        ("less_trust", "trust", not_due, book.receipt(trust=trust[:-1])),
        ("more_trust", "trust", not_due, book.receipt(trust=(*trust, "All is well."))),
        ("trust_in_another_order", "trust", not_due, book.receipt(trust=trust[::-1])),
        ("one_member_with_the_trust_of_four", "trust", not_due, alone.receipt(trust=trust)),
    ):
        yield AnswerSpecimen(name, forged, step, reason, "plain")


def _of_validators() -> Iterator[AnswerSpecimen]:
    """One founder hands over to four others."""
    founder = founding_account(SEQUENCER.bundle, "validator", "founder", 0, 9_000)
    book = Signers(validators=(made(SeatKeys),), accounts=(founder,))
    handover = book.handover(VALIDATORS, [SEQUENCER])

    def proof(by: Sequence[Identity] = VALIDATORS[:2], handover: Handover = handover) -> RecordProof:
        return replace(book.proof(by=by, era=1), handovers=(handover,))

    yield AnswerSpecimen("validators", receipt := book.receipt(proof()))
    yield AnswerSpecimen("one_validator", first := book.receipt(), base="validators")
    early = replace(first.seats, handovers=(handover,))
    yield AnswerSpecimen("a_checkpoint_before_the_handover", replace(first, seats=early), base="validators")
    later = replace(handover, validators=replace(handover.validators, time_ms=1))
    one, other = proof(VALIDATORS[:1]), book.proof(by=VALIDATORS[1:2], era=1, height=7)
    both = replace(one.proven, checkpoints=one.proven.checkpoints + other.proven.checkpoints)
    no_key = "not signed by a key of the ledger"
    for name, reason, forged in (
        ("one_of_four_validators_signs", "a third of the power", one),
        ("one_validator_signs_twice", "signed twice by one key", proof(VALIDATORS[:1] * 2)),
        ("two_checkpoints", "signatures are", replace(one, proven=both, stamps=one.stamps + other.stamps)),
        ("a_former_validator_signs", no_key, proof([SEQUENCER])),
        ("no_handover", "era", replace(proof(), handovers=())),
        ("validators_seat_themselves", no_key, proof(handover=book.handover(VALIDATORS, VALIDATORS))),
        ("a_changed_handover", "does not verify", proof(handover=later)),
        ("an_era_left_out", "era 2 does not follow", proof(handover=book.handover(VALIDATORS, [SEQUENCER], 2))),
        ("no_keys_of_the_successors", "not the keys of the new", proof(handover=replace(handover, bundles=()))),
    ):
        yield AnswerSpecimen(name, replace(receipt, seats=forged), "seats", reason, "validators")
    old_trust = replace(receipt, trust=first.trust)
    yield AnswerSpecimen("the_trust_of_another_era", old_trust, "trust", "the trust list is not", "validators")


def _of_handover() -> Iterator[AnswerSpecimen]:
    """A sequencer of a network that began with protocol 10 hands over."""
    book = Signers(version=10)
    handovers = (book.handover(VALIDATORS, [SEQUENCER]),)
    receipt = book.receipt(replace(book.proof(by=VALIDATORS[:2], era=1), handovers=handovers))
    yield AnswerSpecimen("handed_over", receipt)
    early = replace(book.proof(by=VALIDATORS[:2], era=1, protocol=10), handovers=handovers)
    yield AnswerSpecimen(
        "a_handover_before_its_protocol", replace(receipt, seats=early), "seats", "protocol", "handed_over"
    )
    surplus = book.receipt(replace(book.proof(), handovers=handovers))
    yield AnswerSpecimen("a_surplus_handover", surplus, "seats", "its checkpoint needs 0 handover(s)", "handed_over")
    silent = replace(receipt, trust=book.receipt().trust)
    yield AnswerSpecimen("the_trust_omits_the_handover", silent, "trust", "the trust list is not", "handed_over")


def _of_hybrid_keys() -> Iterator[AnswerSpecimen]:
    member = Identity.generate(Suite.ED25519_ML_DSA_65, hashlib.shake_256(b"hybrid member").digest)
    members = (*MEMBERS[:2], member, MEMBERS[3])
    yield AnswerSpecimen(
        "hybrid", receipt := Signers(members, suites=(Suite.ED25519, Suite.ED25519_ML_DSA_65)).receipt()
    )
    half = replace(receipt, words=(*receipt.words[:2], _with_flipped_bit(receipt.words[2], 100)))
    yield AnswerSpecimen("only_the_classical_half_holds", half, "members", "does not verify", "hybrid")
    refused = Signers(members).receipt()
    yield AnswerSpecimen("a_suite_that_the_network_refuses", refused, "members", "not the keys of", "plain")
