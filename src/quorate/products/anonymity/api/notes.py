"""The endpoints for notes. An owner calls the public ones without a session, and so stays anonymous."""

from __future__ import annotations

from typing import TYPE_CHECKING

from quorate.api.endpoints.registry import ApiRole, BodyPool, Caller, Scope
from quorate.model.payments.money import MoneyOrder
from quorate.model.payments.note import NotePage, NoteQuestion, NoteSpending
from quorate.model.services.service_receipt import RecordProof
from quorate.model.units import MIB

if TYPE_CHECKING:
    from quorate.products.anonymity.node.note_handler import NoteHandler

NOTES: ApiRole[NoteHandler] = ApiRole("notes")


@NOTES.endpoint("POST", "/v1/note-pages", Scope.PUBLIC, weight=20)
async def note_page(handler: NoteHandler, caller: Caller, request: NoteQuestion) -> NotePage:
    """Return the Merkle root and the anonymity set of one kind of notes, with a page of the tree's leaves. Verify the
    proof before you use them.
    """
    return await handler.page(request, caller)


@NOTES.endpoint("POST", "/v1/notes", Scope.JOBS_SUBMIT, status=204, weight=20)
async def add_note(handler: NoteHandler, caller: Caller, request: MoneyOrder) -> None:
    """Submit an `add_note` or `shield_payouts` transaction to the ledger. Repeating the request adds nothing."""
    await handler.add(request)


@NOTES.endpoint("POST", "/v1/note-spends", Scope.PUBLIC, weight=50, pool=BodyPool("spends", 16 * MIB))
async def spend_note(handler: NoteHandler, caller: Caller, request: NoteSpending) -> RecordProof:
    """Pay a note to the receiver that its proof specifies. The response proves the ledger's `note_spent` event. Check
    its receiver: for a note that was already spent, it is the event of the earlier spend.
    """
    return await handler.spend(request, caller)
