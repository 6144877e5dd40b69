"""What the ledger keeps of tickets, notes and channels."""

from __future__ import annotations

import msgspec

from quorate.model.channel import ChannelOpened
from quorate.model.note import NOTE_FEE_MICRO, NoteAdded
from quorate.model.ticket import TicketKey, TicketsSold
from quorate.model.units import Digest, NodeId


class TicketFund(msgspec.Struct, frozen=True):
    """The tickets of one key. `sales` is its newest event, at `place` in the log."""

    sales: TicketsSold
    place: int
    redeemed: int = 0

    @property
    def key(self) -> TicketKey:
        return self.sales.key

    @property
    def left_micro(self) -> int:
        return (self.sales.sold - self.redeemed) * self.key.amount_micro


class Purchase(msgspec.Struct, frozen=True):
    """A ticket that is paid. `blinded` is empty once it is signed; until then, its money is not in the fund."""

    key: Digest
    buyer: NodeId
    blinded: bytes


class NoteTree(msgspec.Struct, frozen=True):
    """The notes of one kind. `newest` is at `place` in the log. The next leaf needs only the `peaks` of the others."""

    newest: NoteAdded
    place: int
    peaks: bytes
    spent: int

    @property
    def held_micro(self) -> int:
        """The fees stay with the tree, and nobody can spend them."""
        return (self.newest.size - self.spent) * self.newest.kind.amount_micro + self.newest.size * NOTE_FEE_MICRO


class NoteRow(msgspec.Struct, frozen=True):
    """A leaf, with the root and the crowd of its tree when it was the last one."""

    leaf: bytes
    root: bytes
    accounts: int


class ChannelRecord(msgspec.Struct, frozen=True):
    """An open channel. `opened` is at `place` in the log. `ends_ms` is the end of the payer's window, or 0."""

    opened: ChannelOpened
    place: int
    drawn_micro: int = 0
    ends_ms: int = 0

    @property
    def held_micro(self) -> int:
        return self.opened.amount_micro - self.drawn_micro
