"""The chain of heads, and the proofs that something belongs to it."""

from __future__ import annotations

from collections.abc import Sequence
from functools import lru_cache

from quorate.crypto import merkle
from quorate.crypto.digests import digest, value_digest
from quorate.errors import BadSignature
from quorate.hosting.keys import ServiceKey, has_signed
from quorate.hosting.merkle_dag import EMPTY_FOLDER, FOLDER, RELEASE, Branch
from quorate.model.codec import Value
from quorate.model.service import ServiceRecord
from quorate.model.service_reads import AskRead, ReadMoment, ReadStatement
from quorate.model.service_slot import (
    AgreedSlot,
    LeafProof,
    MessageOutcome,
    MessageSlot,
    Milestone,
    SeatSignature,
    ServiceHead,
    ServiceMessage,
    SignedLead,
    SlotEntry,
)
from quorate.model.units import Digest, Fuel, Millis
from quorate.model.web import WebReply


def first_head(service: Digest) -> ServiceHead:
    """A service before message 0, which brings its first release."""
    never = Millis(0)
    return ServiceHead(
        service=service,
        count=0,
        before=service,
        slot=service,
        leaves=service,
        time_ms=never,
        state=EMPTY_FOLDER,
        state_bytes=0,
        version=0,
        release=None,
        former=None,
        fuel=Fuel(0),
        minutes=0,
        history_bytes=0,
        tick_ms=never,
        paused=False,
    )


@lru_cache(maxsize=64)  # a member asks for it at every step of a slot
def milestone_of(head: ServiceHead) -> Milestone:
    return Milestone(head.count, value_digest(head))


@lru_cache(maxsize=2)  # a member needs it to admit a slot, and again when it has run
def slot_digest(slot: MessageSlot) -> Digest:
    return value_digest(slot)


def roots_of(head: ServiceHead) -> list[Branch]:
    """The pieces that a member needs to go on from this head."""
    return [Branch(head.state, FOLDER), *(Branch(one, RELEASE) for one in (head.release, head.former) if one)]


def message_id(message: ServiceMessage) -> Digest:
    """Two messages with one id are the same message. Headers do not count, because a second try may have others."""
    request = message.request
    texts = (message.origin, request.method, request.target)
    return digest("message id", message.name, *(text.encode() for text in texts), request.body)


def rest_digest(key: ServiceKey, number: int, state: Digest, fuel: int, log: bytes) -> Digest:
    return key.keyed("message rest", number.to_bytes(8, "big"), state, fuel.to_bytes(8, "big"), log)


def leaves_of(outcomes: Sequence[MessageOutcome]) -> list[Value]:
    """The answers come first, so the answer to each message has that message's place in the slot."""
    sent = (leaf for outcome in outcomes for leaves in (outcome.events, outcome.letters) for leaf in leaves)
    return [*(outcome.answered for outcome in outcomes), *sent]


def leaf_tree(outcomes: Sequence[MessageOutcome]) -> list[list[Digest]]:
    return merkle.levels([value_digest(leaf) for leaf in leaves_of(outcomes)])


def leaf_proof(agreed: AgreedSlot, tree: Sequence[Sequence[Digest]], index: int) -> LeafProof:
    return LeafProof(agreed, index, len(tree[0]), merkle.path(tree, index))


def is_leaf(leaf: Value, proof: LeafProof) -> bool:
    """Whether the leaf belongs to the slot of the proof. Ask `is_agreed` about that slot."""
    try:
        merkle.verify(proof.agreed.result.leaves, value_digest(leaf), proof.index, proof.size, proof.path)
    except BadSignature:
        return False
    return True


def enough_signed(record: ServiceRecord, statement: Value, signatures: Sequence[SeatSignature]) -> bool:
    signers = {one.member for one in signatures if has_signed(record.seat_of(one.member), statement, one.signature)}
    return len(signers) >= max(1, record.needed)


def is_agreed(record: ServiceRecord, agreed: AgreedSlot) -> bool:
    """Whether enough of the present seats have signed it, in whichever term."""
    return agreed.result.service == record.service and enough_signed(record, agreed.result, agreed.signatures)


def is_led(record: ServiceRecord, signed: SignedLead) -> bool:
    """Whether the leader has signed it, for the present term."""
    lead = signed.lead
    is_present = (lead.service, lead.term) == (record.service, record.term)
    return is_present and has_signed(record.seat_of(record.leader), lead, signed.signature)


def is_entry_of(key: ServiceKey, entry: SlotEntry, head: Digest) -> bool:
    """Whether every part of the entry but `agreed` follows from the digest of its head."""
    return (
        value_digest(entry.head) == head
        and value_digest(entry.slot) == entry.head.slot
        and len(entry.outcomes) == len(entry.slot.messages)
        and leaf_tree(entry.outcomes)[-1][0] == entry.head.leaves
        and all(_is_whole(key, outcome) for outcome in entry.outcomes)
    )


def _is_whole(key: ServiceKey, outcome: MessageOutcome) -> bool:
    answered = outcome.answered
    return (
        answered.reply == value_digest(outcome.reply)
        and answered.rest == rest_digest(key, answered.number, outcome.state, outcome.fuel, outcome.log)
        and all(leaf.number == answered.number for leaves in (outcome.events, outcome.letters) for leaf in leaves)
    )


def read_statement(ask: AskRead, moment: ReadMoment, reply: WebReply) -> ReadStatement:
    return ReadStatement(ask.service, ask.nonce, moment, value_digest(ask.request), value_digest(reply))
