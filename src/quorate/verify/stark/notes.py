"""Computes hashes and proofs of notes with the network's proof system (docs/spec/notes.md).

A note is an anonymous token: its hash is a leaf in a Merkle tree on the ledger, and its owner can spend it without
revealing which leaf it is.
"""

from __future__ import annotations

from collections.abc import Sequence
from functools import lru_cache
from typing import TYPE_CHECKING, Final, NamedTuple

from quorate.crypto.digests import digest, value_digest
from quorate.model.network import Genesis
from quorate.model.payments.note import NoteKind, SpendNote
from quorate.model.units import Digest, NodeId
from quorate.verify.stark import wire
from quorate.verify.stark.network_system import load_network_system

if TYPE_CHECKING:
    from quorate.verify.stark.system import ProofSystem

CHECK_FUEL: Final = 1_000_000_000
"""The fuel for verifying a spend. It is part of the protocol, and limits how long a spend can delay the ledger."""
_PRIME: Final = 2**31 - 2**24 + 1


class GrownTree(NamedTuple):
    """A Merkle tree of notes after an append. `peaks` has the roots of its complete subtrees, for the next append."""

    root: Digest
    peaks: bytes


class NotePlace(NamedTuple):
    """The `secret` of a note, and the `position` of its leaf among all `leaves` of its tree."""

    secret: bytes
    position: int
    leaves: Sequence[bytes]

    def __repr__(self) -> str:
        """Hide the fields, so that the secret never appears in a log."""
        return "NotePlace()"

    def fields(self) -> list[wire.WireField]:
        """Return the secret, the position and the leaves as fields of a request to the prover."""
        return [self.secret, self.position, b"".join(self.leaves)]


def system_of(genesis: Genesis) -> ProofSystem:
    """Return the network's proof system. Raises OtherVersion if this release does not have it."""
    return load_network_system(genesis.verifier)


def is_note_digest(data: bytes) -> bool:
    """Return whether `data` is a valid hash of a note: all 4-byte parts are below the prime."""
    return all(int.from_bytes(data[at : at + 4], "little") < _PRIME for at in range(0, len(data), 4))


def note_table(system: ProofSystem) -> tuple[str, int]:
    """Return the constraints of the proof that spends a note, and its soundness in bits."""
    text, bits = system.ask("note", "table")
    return text.decode(), wire.decode_cells(bits)[0]


def compute_leaf(system: ProofSystem, secret: bytes) -> Digest:
    """Return the hash of a note's secret, which represents the note in the ledger's Merkle tree."""
    return Digest(system.ask("note", "leaf", secret)[0])


def append_leaf(system: ProofSystem, size: int, peaks: bytes, leaf: bytes) -> GrownTree:
    """Append `leaf` to a Merkle tree that has `size` leaves and these `peaks`, and return its new root and peaks."""
    root, peaks = system.ask("note", "append", size, peaks, leaf)
    return GrownTree(Digest(root), peaks)


def root_and_nullifier(system: ProofSystem, place: NotePlace) -> tuple[Digest, Digest]:
    """Return the Merkle root and the nullifier that a spend publishes. The nullifier prevents a second spend."""
    root, nullifier = system.ask("note", "statement", *place.fields())
    return Digest(root), Digest(nullifier)


def spend_context(network: Digest, kind: NoteKind, receiver: NodeId) -> Digest:
    """Return the digest that binds the spend of a note to its network, its kind and its receiver.

    The proof covers this digest, so nobody who relays the spend can redirect it.
    """
    return digest("note spend", network, value_digest(kind), receiver)


def prove_spend(system: ProofSystem, place: NotePlace, context: Digest, seed: bytes) -> bytes:
    """Return the zero-knowledge proof that spends a note without revealing which one.

    `context` is the digest from `spend_context`. The proof hides the note only if the random `seed` is fresh and
    secret.
    """
    return system.request_proof("note", "prove", *place.fields(), context, seed)


@lru_cache(maxsize=8)
def is_valid_spend(system: ProofSystem, spend: SpendNote) -> bool:
    """Return whether a transaction that spends a note has a valid zero-knowledge proof.

    The result is the same on every machine, except that too little memory raises UnsupportedMachine. The result is
    cached, because a validator applies a block more than once.
    """
    context = spend_context(spend.network, spend.kind, spend.receiver)
    try:
        system.request_verification(
            "note", "verify", spend.root, spend.nullifier, context, spend.proof, fuel=CHECK_FUEL
        )
    except wire.WireRefusal:
        return False
    return True
