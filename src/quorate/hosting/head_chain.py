"""The history of a service as a hash chain, and the proofs that something belongs to it.

One of its members (hosts), the leader for the current *term*, orders requests into blocks (`MessageSlot`). A head
(`ServiceHead`) summarises the service after a block. The responses (`answered`), events and outgoing messages
(`letters`) of a block are the leaves of a Merkle tree, whose root the members sign.
"""

from __future__ import annotations

from collections.abc import Sequence
from functools import lru_cache

from quorate.crypto import merkle
from quorate.crypto.digests import digest, value_digest
from quorate.errors import BadSignature
from quorate.hosting.keys import ServiceKey, has_signed
from quorate.hosting.merkle_dag import EMPTY_FOLDER, FOLDER, RELEASE, Branch
from quorate.model.serialization.codec import Value
from quorate.model.services.service import ServiceRecord
from quorate.model.services.service_reads import AskRead, ReadMoment, ReadStatement
from quorate.model.services.service_slot import (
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
from quorate.model.services.web import WebReply
from quorate.model.units import Digest, Fuel, Millis


def build_first_head(service: Digest) -> ServiceHead:
    """Return the head of a new, empty service with the id `service`, before its first code is deployed."""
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


@lru_cache(maxsize=64)  # a member calls this repeatedly for each block
def compute_milestone(head: ServiceHead) -> Milestone:
    """Return the message count and the digest that identify `head` as a point in the service's history."""
    return Milestone(head.count, value_digest(head))


@lru_cache(maxsize=2)  # a member calls this when it accepts a block, and again after executing it
def slot_digest(slot: MessageSlot) -> Digest:
    """Return the digest of a block of requests."""
    return value_digest(slot)


def list_roots(head: ServiceHead) -> list[Branch]:
    """Return the Merkle roots of the files that a host needs to continue a web service from `head`: its state, and its
    current and previous code releases.
    """
    return [
        Branch(head.state, FOLDER),
        *(Branch(release, RELEASE) for release in (head.release, head.former) if release),
    ]


def message_id(message: ServiceMessage) -> Digest:
    """Return the id by which a repeated message is recognised. It omits the headers, which a retry may change."""
    request = message.request
    texts = (message.origin, request.method, request.target)
    chunked = (request.chunked.root, request.chunked.size_bytes.to_bytes(8, "big")) if request.chunked else ()
    return digest("message id", message.name, *(text.encode() for text in texts), request.body, *chunked)


def compute_private_digest(key: ServiceKey, number: int, state: Digest, fuel: int, log: bytes) -> Digest:
    """Return a keyed digest of the state, fuel and log after message `number`.

    Members agree on these values through it, without disclosing them to anyone who does not have the service key.
    """
    return key.keyed("message rest", number.to_bytes(8, "big"), state, fuel.to_bytes(8, "big"), log)


def list_leaves(outcomes: Sequence[MessageOutcome]) -> list[Value]:
    """Return the Merkle leaves for a block of a web service's requests: the responses, events and outgoing messages in
    their `outcomes`.

    The responses come first, so each has the index of its request in the block.
    """
    sent = (leaf for outcome in outcomes for leaves in (outcome.events, outcome.letters) for leaf in leaves)
    return [*(outcome.answered for outcome in outcomes), *sent]


def build_leaf_tree(outcomes: Sequence[MessageOutcome]) -> list[list[Digest]]:
    """Return the levels of the Merkle tree over a block's `outcomes`, from the leaves to the root."""
    return merkle.levels([value_digest(leaf) for leaf in list_leaves(outcomes)])


def build_leaf_proof(agreed: AgreedSlot, tree: Sequence[Sequence[Digest]], index: int) -> LeafProof:
    """Return the proof that a web service's response, event or outgoing message belongs to the block that its hosts
    signed (`agreed`). `tree` has the levels of the block's Merkle tree, and `index` is the leaf's position.
    """
    return LeafProof(agreed=agreed, index=index, size=len(tree[0]), path=merkle.path(tree, index))


def is_leaf(leaf: Value, proof: LeafProof) -> bool:
    """Return whether a web service's response, event or outgoing message (`leaf`) belongs to the block in the Merkle
    `proof`. This checks no signatures: call `is_agreed` for that block too.
    """
    try:
        merkle.verify(proof.agreed.result.leaves, value_digest(leaf), proof.index, proof.size, proof.path)
    except BadSignature:
        return False
    return True


def has_signature_quorum(record: ServiceRecord, statement: Value, signatures: Sequence[SeatSignature]) -> bool:
    """Return whether enough distinct voting members of the service have validly signed `statement`."""
    # Use a set, so that a repeated signature counts once. `seat_of` finds only voting members, so the signature of a
    # read replica does not count.
    signers = {one.member for one in signatures if has_signed(record.seat_of(one.member), statement, one.signature)}
    return len(signers) >= max(1, record.needed)


def is_agreed(record: ServiceRecord, agreed: AgreedSlot) -> bool:
    """Return whether a quorum of the web service's current voting hosts has signed the result of this block of
    requests, under any leader.
    """
    return agreed.result.service == record.service and has_signature_quorum(record, agreed.result, agreed.signatures)


def is_signed_by_leader(record: ServiceRecord, signed: SignedLead) -> bool:
    """Return whether the current leader has signed this proposal of a block, for the current term."""
    lead = signed.lead
    is_current = (lead.service, lead.term) == (record.service, record.term)
    return is_current and has_signed(record.seat_of(record.leader), lead, signed.signature)


def is_entry_of(key: ServiceKey, entry: SlotEntry, head: Digest) -> bool:
    """Return whether a block from a web service's history (`entry`) matches the trusted digest `head` in every part
    except its signatures. `key` is the service's secret key, which some of the digests need.
    """
    return (
        value_digest(entry.head) == head
        and value_digest(entry.slot) == entry.head.slot
        and len(entry.outcomes) == len(entry.slot.messages)
        and build_leaf_tree(entry.outcomes)[-1][0] == entry.head.leaves
        and all(_is_outcome_consistent(key, outcome) for outcome in entry.outcomes)
    )


def _is_outcome_consistent(key: ServiceKey, outcome: MessageOutcome) -> bool:
    """Return whether the stored response, state, fuel, log and outgoing messages of one request to a web service match
    the digests in its Merkle leaf.
    """
    answered = outcome.answered
    return (
        answered.reply == value_digest(outcome.reply)
        and answered.rest == compute_private_digest(key, answered.number, outcome.state, outcome.fuel, outcome.log)
        and all(leaf.number == answered.number for leaves in (outcome.events, outcome.letters) for leaf in leaves)
    )


def build_read_statement(request: AskRead, moment: ReadMoment, reply: WebReply) -> ReadStatement:
    """Return the statement that a service's host signs for a read-only request. It binds `reply` to the request and its
    nonce, and to the version of the state that was read (`moment`)."""
    return ReadStatement(
        service=request.service,
        nonce=request.nonce,
        moment=moment,
        request=value_digest(request.request),
        reply=value_digest(reply),
    )
