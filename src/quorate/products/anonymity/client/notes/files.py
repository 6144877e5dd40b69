"""The files in a note's directory, client/notes/<name>/, besides those in `../one_time_identities.py`.

    note.key   the secret, which is saved before the note is sent and never deleted because of a node's response
    refused    the node reported that the ledger refused the note
    seen       a proven root has included the note, so every later tree must include it
    named      a spend to a known account has begun, so the note can no longer pay for an anonymous job
    node       the node that admitted the note's one-time identity

The file client/notes/payouts records that earnings may have gone into notes that have no directory yet.
"""

from __future__ import annotations

import contextlib
from collections.abc import Sequence

import msgspec

from quorate.client.keys.keyring import Keyring
from quorate.crypto.digests import digest
from quorate.crypto.signing import Identity
from quorate.errors import PolicyRefused
from quorate.files.keys import write_secret
from quorate.model.payments.note import NoteKind
from quorate.model.signing.identity import Suite
from quorate.model.units import NodeId
from quorate.products.anonymity.client.one_time_identities import Holder, HolderFolder

FOLDER = "notes"
PAYOUTS_MARK = f"{FOLDER}/payouts"  # a marker file: the keyring may own notes that have no directory


class OwnNote(msgspec.Struct, frozen=True, omit_defaults=True):
    """A stored note. The payouts of a provider share their secret and leaf, so each also has its `position`."""

    kind: NoteKind
    suite: Suite
    secret: bytes
    leaf: bytes
    added_ms: int
    position: int | None = None

    def __repr__(self) -> str:
        return f"OwnNote({self.kind})"

    @property
    def identity(self) -> Identity:
        position = () if self.position is None else (self.position.to_bytes(4),)
        return Identity.generate(self.suite, lambda size: digest("note identity", self.secret, *position))

    def find_position(self, leaves: Sequence[bytes]) -> int:
        """Return the position of this note among `leaves`, which must contain it."""
        return leaves.index(self.leaf) if self.position is None else self.position


class NoteFolder(HolderFolder):
    paper = "note"

    @property
    def note(self) -> OwnNote:
        return self._read("note.key", OwnNote)

    @property
    def holder(self) -> Holder:
        note, node = self.note, self._read("node", NodeId)
        return Holder(note.identity, node, note.kind.amount_micro, note.added_ms)

    def mark_redeemed(self, node: NodeId, accounts: int) -> None:
        self._write_once("node", msgspec.msgpack.encode(node))
        self.mark("redeemed", accounts)

    def save(self, note: OwnNote) -> None:
        self._write_once("note.key", msgspec.msgpack.encode(note))


def mark_payouts(keyring: Keyring) -> None:
    """Record that this keyring may own notes that have no directory, so that a purge asks for confirmation."""
    with contextlib.suppress(PolicyRefused):  # it is marked already
        write_secret(keyring.folder / PAYOUTS_MARK, b"0\n")


def note_folders(keyring: Keyring) -> list[NoteFolder]:
    """Return the directories of the keyring's notes, oldest first."""
    found = (NoteFolder(path.parent) for path in sorted((keyring.folder / FOLDER).glob("*/note.key")))
    return sorted(found, key=lambda folder: folder.note.added_ms)
