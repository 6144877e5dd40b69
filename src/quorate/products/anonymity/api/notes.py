"""The endpoints of notes. Their owner asks the public ones without a session, so that nothing names the owner."""

from __future__ import annotations

from typing import TYPE_CHECKING

from quorate.api.endpoints.registry import ApiRole, BodyPool, Caller, Scope
from quorate.model.money import MoneyOrder
from quorate.model.note import NotePage, NoteQuestion, NoteSpending
from quorate.model.service_receipt import RecordProof
from quorate.model.units import MIB

if TYPE_CHECKING:
    from quorate.products.anonymity.node.note_handler import NoteHandler

NOTES: ApiRole[NoteHandler] = ApiRole("notes")


@NOTES.endpoint("POST", "/v1/note-pages", Scope.PUBLIC, weight=20)
async def note_page(handler: NoteHandler, caller: Caller, request: NoteQuestion) -> NotePage:
    """The root and the crowd of one kind of notes, and a page of its leaves. Check the proof first."""
    return await handler.page(request, caller)


@NOTES.endpoint("POST", "/v1/notes", Scope.JOBS_SUBMIT, status=204, weight=20)
async def add_note(handler: NoteHandler, caller: Caller, request: MoneyOrder) -> None:
    """Brings an `add_note` to the ledger. The same order again adds nothing."""
    await handler.add(request)


@NOTES.endpoint("POST", "/v1/note-spends", Scope.PUBLIC, weight=50, pool=BodyPool("spends", 16 * MIB))
async def spend_note(handler: NoteHandler, caller: Caller, request: NoteSpending) -> RecordProof:
    """Gives a note to the receiver that its proof names. The answer proves the ledger's `note_spent`. Check its
    receiver: a note that was spent before has the event of that spend."""
    return await handler.spend(request, caller)
