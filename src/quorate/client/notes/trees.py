"""Loads the tree of one kind of notes. It asks without a name, and for all leaves, so the node does not learn
which one matters."""

from __future__ import annotations

from typing import NamedTuple

from quorate.client.courier import Courier
from quorate.crypto.digests import value_digest
from quorate.doors import verbs
from quorate.errors import BadCommitment
from quorate.model.network import Genesis
from quorate.model.note import CROWD_ACCOUNTS_MIN, CROWD_NOTES_MIN, NoteAdded, NoteKind, NotePage, NoteQuestion
from quorate.model.units import DIGEST_BYTES
from quorate.receipt.events import recorded


class LoadedTree(NamedTuple):
    """`newest` is proven. The `leaves` are the node's word until a path from one of them leads to its root."""

    page: NotePage
    newest: NoteAdded
    leaves: list[bytes]

    @property
    def hides(self) -> bool:
        return self.newest.size >= CROWD_NOTES_MIN and self.newest.accounts >= CROWD_ACCOUNTS_MIN


async def loaded_tree(named: Courier, genesis: Genesis, kind: NoteKind) -> LoadedTree:
    async with named.apart() as courier:
        page = await courier.ask(verbs.notes.note_page, NoteQuestion(kind, 0))
        if page.newest is None:
            return LoadedTree(page, NoteAdded(value_digest(genesis), kind, bytes(DIGEST_BYTES), 0, 0), [])
        newest, data = recorded(genesis, page.newest, NoteAdded), bytearray(page.leaves)
        if newest.kind != kind:
            raise false_tree()
        while len(data) < newest.size * DIGEST_BYTES:
            more = await courier.ask(verbs.notes.note_page, NoteQuestion(kind, len(data) // DIGEST_BYTES))
            if not more.leaves:
                raise false_tree()
            data += more.leaves
    starts = range(0, newest.size * DIGEST_BYTES, DIGEST_BYTES)
    return LoadedTree(page, newest, [bytes(data[at : at + DIGEST_BYTES]) for at in starts])


def false_tree() -> BadCommitment:
    return BadCommitment("the node shows other notes than the ledger has", field="note", fix="use another node")
