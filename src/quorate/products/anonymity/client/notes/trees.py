"""Loads the Merkle tree of one kind of notes, anonymously and in full, so the node cannot tell which leaf matters."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from typing import NamedTuple

from quorate.client.transport.api_client import ApiClient
from quorate.crypto.digests import value_digest
from quorate.errors import BadCommitment
from quorate.model.network import Genesis
from quorate.model.payments.note import CROWD_ACCOUNTS_MIN, CROWD_NOTES_MIN, NoteAdded, NoteKind, NotePage, NoteQuestion
from quorate.model.units import DIGEST_BYTES
from quorate.products.anonymity.api import notes as note_endpoints
from quorate.products.anonymity.client.notes.files import NoteFolder
from quorate.receipt.events import verify_recorded_event
from quorate.verify.stark import notes

LAG_TRIES, LAG_WAIT_S = 10, 0.2


class LoadedTree(NamedTuple):
    """A loaded tree. `newest` is proven, but `leaves` is unverified until a leaf's path leads to its root."""

    page: NotePage
    newest: NoteAdded
    leaves: list[bytes]

    @property
    def hides(self) -> bool:
        """Whether the tree has enough notes and accounts to keep a spender anonymous."""
        return self.newest.size >= CROWD_NOTES_MIN and self.newest.accounts >= CROWD_ACCOUNTS_MIN


async def tree_with(named: ApiClient, genesis: Genesis, kind: NoteKind, own: Sequence[NoteFolder]) -> LoadedTree:
    """Load a tree and check that it has all `own` notes that were ever seen in it. Otherwise a node could hide one
    owner's notes, and recognize that owner as the one who pays by ticket. Retry, because a validator may be lagging."""
    for _ in range(LAG_TRIES):
        tree = await loaded_tree(named, genesis, kind)
        leaves = set(tree.leaves)
        seen = (folder.note for folder in own if folder.has("seen"))
        if all(note.leaf in leaves and (note.position or 0) < len(tree.leaves) for note in seen):
            break
        await asyncio.sleep(LAG_WAIT_S)
    else:
        raise false_tree()
    if new := [folder for folder in own if not folder.has("seen") and folder.note.leaf in leaves]:
        note = new[0].note  # one path verifies all leaves; a wrong "seen" would make honest nodes look false
        place = notes.NotePlace(note.secret, note.find_position(tree.leaves), tree.leaves)
        await asyncio.to_thread(proven_nullifier, genesis, tree, place)
        for folder in new:
            folder.mark("seen")
    return tree


def proven_nullifier(genesis: Genesis, tree: LoadedTree, place: notes.NotePlace) -> bytes:
    """Return a note's nullifier, which marks it as spent. Raise BadCommitment if the leaves do not match the root."""
    if not all(map(notes.is_note_digest, place.leaves)):
        raise false_tree()
    root, nullifier = notes.root_and_nullifier(notes.system_of(genesis), place)
    if root != tree.newest.root:
        raise false_tree()
    return nullifier


async def loaded_tree(named: ApiClient, genesis: Genesis, kind: NoteKind) -> LoadedTree:
    async with named.apart() as api:
        page = await api.ask(note_endpoints.note_page, NoteQuestion(kind, 0))
        if page.newest is None:
            return LoadedTree(page, NoteAdded(value_digest(genesis), kind, bytes(DIGEST_BYTES), 0, 0), [])
        newest, data = verify_recorded_event(genesis, page.newest, NoteAdded), bytearray(page.leaves)
        if newest.kind != kind:
            raise false_tree()
        while len(data) < newest.size * DIGEST_BYTES:
            more = await api.ask(note_endpoints.note_page, NoteQuestion(kind, len(data) // DIGEST_BYTES))
            if not more.leaves:
                raise false_tree()
            data += more.leaves
    starts = range(0, newest.size * DIGEST_BYTES, DIGEST_BYTES)
    return LoadedTree(page, newest, [bytes(data[at : at + DIGEST_BYTES]) for at in starts])


def false_tree() -> BadCommitment:
    return BadCommitment(
        "the notes that the node reports differ from those on the ledger", field="note", fix="use another node"
    )
