"""Hashes and proofs of notes, by the proof system of the network (docs/spec/notes.md)."""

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
"""It is part of the protocol, and bounds how long a spend can hold up the ledger."""
_PRIME: Final = 2**31 - 2**24 + 1


class GrownTree(NamedTuple):
    """A note tree after an append. `peaks` is all that the next append needs to know about the earlier leaves."""

    root: Digest
    peaks: bytes


class NotePlace(NamedTuple):
    """The `secret` of a note, and where its leaf is among all `leaves` of its tree."""

    secret: bytes
    position: int
    leaves: Sequence[bytes]

    def __repr__(self) -> str:
        """Hide the fields, so that the secret never appears in a log."""
        return "NotePlace()"

    def fields(self) -> list[wire.WireField]:
        """Return the secret, the position and the tree's leaves of a note (an anonymous token), for the prover."""
        return [self.secret, self.position, b"".join(self.leaves)]


def system_of(genesis: Genesis) -> ProofSystem:
    """Return the network's proof system. Raises OtherVersion if this release does not have it."""
    return load_network_system(genesis.verifier)


def is_note_digest(data: bytes) -> bool:
    """Return whether `data` is a valid hash of a note (an anonymous token): all 4-byte parts are below the prime."""
    return all(int.from_bytes(data[at : at + 4], "little") < _PRIME for at in range(0, len(data), 4))


def note_table(system: ProofSystem) -> tuple[str, int]:
    """Return the constraints of the proof that spends a note (an anonymous token), and its soundness in bits."""
    text, bits = system.ask("note", "table")
    return text.decode(), wire.decode_cells(bits)[0]


def compute_leaf(system: ProofSystem, secret: bytes) -> Digest:
    """Return the hash of a note's secret, which represents this anonymous token in the ledger's Merkle tree."""
    return Digest(system.ask("note", "leaf", secret)[0])


def append_leaf(system: ProofSystem, size: int, peaks: bytes, leaf: bytes) -> GrownTree:
    """Append `leaf` to a Merkle tree of notes (anonymous tokens), and return its new root and peaks.

    `size` is the number of leaves so far, and `peaks` has the roots of the complete subtrees that they form.
    """
    root, peaks = system.ask("note", "append", size, peaks, leaf)
    return GrownTree(Digest(root), peaks)


def root_and_nullifier(system: ProofSystem, place: NotePlace) -> tuple[Digest, Digest]:
    """Return the Merkle root and the nullifier that are published when a note (an anonymous token) is spent.

    The nullifier is a hash that prevents a second spend. `place` has the note's secret and its position in the tree.
    """
    root, nullifier = system.ask("note", "statement", *place.fields())
    return Digest(root), Digest(nullifier)


def spend_context(network: Digest, kind: NoteKind, receiver: NodeId) -> Digest:
    """Return the digest that binds the spend of a note (an anonymous token) to its network, its kind and its receiver.

    The proof covers this digest, so nobody who relays the spend can redirect it.
    """
    return digest("note spend", network, value_digest(kind), receiver)


def prove_spend(system: ProofSystem, place: NotePlace, context: Digest, seed: bytes) -> bytes:
    """Return the zero-knowledge proof that spends a note (an anonymous token) without revealing which one.

    `place` has the note's secret and its position in the tree. `context` is the digest from `spend_context`, which
    fixes the receiver. The proof hides the note only if the random `seed` is fresh and secret.
    """
    return system.request_proof("note", "prove", *place.fields(), context, seed)


@lru_cache(maxsize=8)
def is_valid_spend(system: ProofSystem, spend: SpendNote) -> bool:
    """Return whether a transaction that spends a note (an anonymous token) has a valid zero-knowledge proof.

    The result is the same on every machine; one without enough memory raises UnsupportedMachine. It is cached, because
    a validator applies a block more than once.
    """
    context = spend_context(spend.network, spend.kind, spend.receiver)
    try:
        system.request_verification(
            "note", "verify", spend.root, spend.nullifier, context, spend.proof, fuel=CHECK_FUEL
        )
    except wire.WireRefusal:
        return False
    return True
