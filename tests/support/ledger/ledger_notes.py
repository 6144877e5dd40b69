"""Notes in the `World` of the ledger: a pool of one kind, and a member that signs spends."""

from __future__ import annotations

from functools import cache
from typing import Any

from msgspec.structs import replace
from tests.support.ledger.ledger_members import admission
from tests.support.ledger.ledger_world import Deal, World, seeded

from quorate.crypto.digests import digest
from quorate.crypto.signing import Identity
from quorate.model.job import Job
from quorate.model.payments.note import AddNote, NoteKind, SpendNote
from quorate.model.payments.ticket import AMOUNTS_MICRO
from quorate.model.serialization.codec import decode
from quorate.model.units import HOUR_MS, NodeId
from quorate.verify.stark import notes
from quorate.verify.stark.system import shipped

AMOUNT = AMOUNTS_MICRO[0]
MONEY = NoteKind(AMOUNT, None)


def secret_of(number: int) -> bytes:
    return digest("test note", bytes([number]))


@cache
def _proof(place: notes.NotePlace, context: bytes) -> bytes:
    return notes.prove_spend(shipped(), place, context, digest("test seed", context))


class Pool:
    """Note number n has `secret_of(n)`."""

    def __init__(self, count: int = 0) -> None:
        self.world, self.member = World(verifier=shipped().digest), seeded("carrier")
        self.kind, self.leaves = MONEY, list[bytes]()
        assert self.world.status(self.world.node, admission(self.world, self.member, role="node")) == "ok"
        for _ in range(count):
            self.add(self.world.requester, self.order())

    def order(self, **changes: Any) -> AddNote:
        leaf = notes.compute_leaf(shipped(), secret_of(len(self.leaves)))
        return replace(AddNote(self.world.network, self.kind, leaf, b"", self.world.now + HOUR_MS), **changes)

    def order_for(self, deal: Deal) -> AddNote:
        """From now on, the pool is that of the results of this job's program."""
        job = self.world.state.escrows[deal.terms.agreement_id].job
        self.kind = NoteKind(0, decode(job, Job).core.program.digest)
        return self.order(job=job)

    def add(self, who: Identity, order: AddNote) -> None:
        assert self.world.status(who, order) == "ok"
        self.leaves.append(order.leaf)

    def spend(self, position: int, receiver: NodeId | None = None, secret: bytes = b"") -> SpendNote:
        receiver, network = receiver or self.world.node.node_id, self.world.network
        place = notes.NotePlace(secret or secret_of(position), position, tuple(self.leaves))
        proof = _proof(place, notes.spend_context(network, self.kind, receiver))
        return SpendNote(
            network, self.kind, len(self.leaves), *notes.root_and_nullifier(shipped(), place), receiver, proof
        )
