"""Hashes and proofs of notes, by the proof system of the network (docs/spec/notes.md)."""

from __future__ import annotations

from collections.abc import Sequence
from functools import lru_cache
from typing import TYPE_CHECKING, Final, NamedTuple

from quorate.crypto.digests import digest, value_digest
from quorate.model.network import Genesis
from quorate.model.note import NoteKind, SpendNote
from quorate.model.units import Digest, NodeId
from quorate.verify.stark import wire
from quorate.verify.stark.network_system import system_named

if TYPE_CHECKING:
    from quorate.verify.stark.system import ProofSystem

CHECK_FUEL: Final = 1_000_000_000
"""It is part of the protocol, and bounds how long a spend can hold up the ledger."""
_PRIME: Final = 2**31 - 2**24 + 1


class GrownTree(NamedTuple):
    """`peaks` are all that the next leaf needs of the earlier ones."""

    root: Digest
    peaks: bytes


class NotePlace(NamedTuple):
    """The `secret` of a note, and where its leaf is among all `leaves` of its tree."""

    secret: bytes
    position: int
    leaves: Sequence[bytes]

    def __repr__(self) -> str:
        return "NotePlace()"

    def fields(self) -> list[wire.WireField]:
        return [self.secret, self.position, b"".join(self.leaves)]


def system_of(genesis: Genesis) -> ProofSystem:
    """Raises OtherVersion if this program ships another proof system than the network has."""
    return system_named(genesis.verifier)


def is_note_digest(data: bytes) -> bool:
    """A digest is eight elements of the field, and each has one form only."""
    return all(int.from_bytes(data[at : at + 4], "little") < _PRIME for at in range(0, len(data), 4))


def note_table(system: ProofSystem) -> tuple[str, int]:
    """The rules as text, and the proven soundness in bits."""
    text, bits = system.ask("note", "table")
    return text.decode(), wire.cells_in(bits)[0]


def leaf_of(system: ProofSystem, secret: bytes) -> Digest:
    return Digest(system.ask("note", "leaf", secret)[0])


def grown(system: ProofSystem, size: int, peaks: bytes, leaf: bytes) -> GrownTree:
    """A tree of `size` leaves, after one more."""
    root, peaks = system.ask("note", "append", size, peaks, leaf)
    return GrownTree(Digest(root), peaks)


def root_and_nullifier(system: ProofSystem, place: NotePlace) -> tuple[Digest, Digest]:
    root, nullifier = system.ask("note", "statement", *place.fields())
    return Digest(root), Digest(nullifier)


def spend_context(network: Digest, kind: NoteKind, receiver: NodeId) -> Digest:
    """A proof holds only for this. So nobody who carries it can send the note elsewhere."""
    return digest("note spend", network, value_digest(kind), receiver)


def spend_proof(system: ProofSystem, place: NotePlace, context: Digest, seed: bytes) -> bytes:
    """The proof is only as secret as `seed`, which must be fresh."""
    return system.proved("note", "prove", *place.fields(), context, seed)


@lru_cache(maxsize=8)
def holds(system: ProofSystem, spend: SpendNote) -> bool:
    """The answer is the same on every machine; one that lacks the memory raises UnsupportedMachine. It is cached,
    because a validator applies a block more than once."""
    context = spend_context(spend.network, spend.kind, spend.receiver)
    try:
        system.checked("note", "verify", spend.root, spend.nullifier, context, spend.proof, fuel=CHECK_FUEL)
    except wire.WireRefusal:
        return False
    return True
