"""The description of a note that its owner sees. In the state "named", a spend to a known account has begun."""

from __future__ import annotations

from typing import Literal

import msgspec

from quorate.client.payments.money import VALID_MS
from quorate.client.wall_clock import now_ms
from quorate.model.units import CLOCK_SKEW_MS_MAX
from quorate.products.anonymity.client.notes.files import NoteFolder
from quorate.products.anonymity.client.notes.trees import LoadedTree

NoteState = Literal["waiting", "unpaid", "ready", "named", "redeemed", "used", "spent"]


class OwnNoteView(msgspec.Struct, frozen=True):
    """A note of money, or of a result of `program`. Its anonymity set has `notes` notes from `accounts` accounts, and
    `hides` is whether that is large enough."""

    name: str
    state: NoteState
    amount_micro: int
    program: str
    added_ms: int
    notes: int
    accounts: int
    hides: bool
    jobs: tuple[str, ...]


def view_of(folder: NoteFolder, tree: LoadedTree) -> OwnNoteView:
    note = folder.note
    newest = tree.newest
    jobs = tuple(path.name for path in folder.jobs)
    facts = note.kind.amount_micro, (note.kind.program or b"").hex(), note.added_ms, newest.size, newest.accounts
    return OwnNoteView(folder.name, _state(folder, tree), *facts, tree.hides, jobs)


def _state(folder: NoteFolder, tree: LoadedTree) -> NoteState:
    if folder.is_used:
        return "used"
    if folder.has("closed") or folder.has("redeemed"):
        return "spent" if folder.has("closed") else "redeemed"
    if folder.note.leaf in tree.leaves:
        return "named" if folder.has("named") else "ready"
    is_over = folder.has("refused") or folder.note.added_ms + VALID_MS + CLOCK_SKEW_MS_MAX < now_ms()
    return "unpaid" if is_over else "waiting"
