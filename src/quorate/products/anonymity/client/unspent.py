"""Counts the notes and tickets that would be lost if some key directories were deleted. It works offline."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path

from quorate.client.formatting.units import plural
from quorate.client.wall_clock import now_ms
from quorate.errors import QuorateError
from quorate.market.amount_formatting import in_credits
from quorate.products.anonymity.client.notes.files import PAYOUTS_MARK, NoteFolder
from quorate.products.anonymity.client.tickets.wallet import TicketFolder


def unspent_in(users: Sequence[Path]) -> list[str]:
    """Return a description of each kind of unspent notes, tickets and change in these users' directories."""
    phrases = []
    for kind in (NoteFolder, TicketFolder):
        paths = {key.parent for user in users for key in user.glob(f"{kind.paper}s/*/*.key")}
        if amounts := [amount for path in paths if (amount := _unspent_micro(kind(path))) is not None]:
            worth = f" of {in_credits(sum(amounts))} (`quorate {kind.paper} refund` takes them back)"
            phrases.append(plural(len(amounts), f"unspent {kind.paper}") + (worth if any(amounts) else ""))
        if used := sum(folder.is_used and not folder.has("closed") for folder in (kind(path) for path in paths)):
            phrases.append(f"the change of {plural(used, f'used {kind.paper}')}")
    for user in users:
        if (user / PAYOUTS_MARK).exists():
            phrases.append(f"any earnings that were paid into notes (`quorate note list --of {user.name}` finds them)")
    return phrases


def _unspent_micro(folder: NoteFolder | TicketFolder) -> int | None:
    """Return the value, or None if it is spent or was never paid. A damaged file may be repaired, so it counts as
    unspent, with the value 0."""
    if folder.is_used or folder.has("closed") or (folder.has("refused") and not folder.has("seen")):
        return None
    try:
        if isinstance(folder, NoteFolder):
            return folder.note.kind.amount_micro
        is_over = folder.state(now_ms()) == "expired" and not folder.has("shown")
        return None if is_over else folder.ticket.key.amount_micro
    except QuorateError:
        return 0
