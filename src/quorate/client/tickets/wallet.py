"""The files of tickets. Each ticket has a folder, which is also the keyring of its fresh identity.

client/tickets/<name>/order.key     a purchase; on disk before it is sent, and deleted once the ticket is signed
                      ticket.key    the signed ticket, with the seed of the only identity that can redeem it
                      shown         its redemption has begun
                      redeemed      it has ended; the file has the size of the crowd
                      closed        nothing is left in it
                      names/<job>   the jobs that it has paid
"""

from __future__ import annotations

import contextlib
from pathlib import Path
from typing import Literal, TypeVar

import msgspec

from quorate.adapters.keys import read_secret, write_secret
from quorate.client.keyring import Keyring
from quorate.crypto.digests import digest, value_digest
from quorate.crypto.signing import Identity
from quorate.errors import MissingKey, PolicyRefused, WrongKey
from quorate.ledger.tickets import ticket_message
from quorate.model.identity import Suite
from quorate.model.ticket import BuyTicket, TicketKey, valid_until_ms

FOLDER = "tickets"
TicketState = Literal["unsigned", "ready", "redeemed", "used", "expired", "closed"]
Mark = Literal["shown", "redeemed", "closed"]


class Ticket(msgspec.Struct, frozen=True):
    """`signature` is empty until the issuer has answered."""

    key: TicketKey
    suite: Suite
    seed: bytes
    prefix: bytes
    bought_ms: int
    signature: bytes = b""

    def __repr__(self) -> str:
        return f"Ticket({self.key.amount_micro})"

    @property
    def identity(self) -> Identity:
        return Identity.generate(self.suite, lambda size: digest("ticket identity", self.seed))

    @property
    def message(self) -> bytes:
        return ticket_message(value_digest(self.key), self.prefix, self.identity.node_id)


class TicketOrder(msgspec.Struct, frozen=True):
    """`payer` names the used ticket whose change pays. It is empty if the user's own account does."""

    ticket: Ticket
    purchase: BuyTicket
    inverse: bytes
    payer: str


_Saved = TypeVar("_Saved", Ticket, TicketOrder)


class TicketFolder:
    def __init__(self, path: Path) -> None:
        self.name = path.name
        self.keyring = Keyring(path)
        self._path = path

    @property
    def ticket(self) -> Ticket:
        try:
            return self._read("ticket.key", Ticket)
        except MissingKey:
            return self.order.ticket

    @property
    def order(self) -> TicketOrder:
        return self._read("order.key", TicketOrder)

    def _read(self, name: str, kind: type[_Saved]) -> _Saved:
        try:
            return msgspec.msgpack.decode(read_secret(self._path / name), type=kind)
        except (msgspec.MsgspecError, UnicodeDecodeError):
            fix = "restore it from a copy, or move its folder away"
            raise WrongKey(f"{self._path / name} is damaged", field="ticket", fix=fix) from None

    def save_order(self, order: TicketOrder) -> None:
        write_secret(self._path / "order.key", msgspec.msgpack.encode(order))

    def save_ticket(self, ticket: Ticket) -> None:
        self._write_once("ticket.key", msgspec.msgpack.encode(ticket))
        self.drop_order()  # it could prove whose ticket this is

    def drop_order(self) -> None:
        (self._path / "order.key").unlink(missing_ok=True)
        with contextlib.suppress(OSError):
            self._path.rmdir()

    def mark(self, mark: Mark, number: int = 0) -> None:
        self._write_once(mark, b"%d\n" % number)

    def _write_once(self, name: str, content: bytes) -> None:
        with contextlib.suppress(PolicyRefused):  # another process was faster
            write_secret(self._path / name, content)

    def has(self, name: str) -> bool:
        return (self._path / name).exists()

    @property
    def buyers(self) -> int:
        """The crowd at the time of the redemption."""
        return int(text) if (text := read_secret(self._path / "redeemed").strip()).isdigit() else 0

    @property
    def jobs(self) -> list[Path]:
        return sorted((self._path / "names").glob("[0-9a-f]" * 64))

    def state(self, now_ms: int) -> TicketState:
        if self.has("closed"):
            return "closed"
        if self.has("redeemed"):
            return "used" if self.jobs else "redeemed"
        if valid_until_ms(self.ticket.key.epoch) <= now_ms:
            return "expired"
        return "ready" if self.has("ticket.key") else "unsigned"


class Wallet:
    """The tickets of one identity."""

    def __init__(self, keyring: Keyring) -> None:
        self._user = keyring.folder

    def folder(self, name: str) -> TicketFolder:
        return TicketFolder(self._user / FOLDER / name)

    def all(self) -> list[TicketFolder]:
        """The oldest first."""
        found = map(TicketFolder, sorted((self._user / FOLDER).glob("*")))
        whole = (one for one in found if one.has("ticket.key") or one.has("order.key"))
        return sorted(whole, key=lambda one: one.ticket.bought_ms)

    def of_job(self, beginning: str | None) -> TicketFolder | None:
        """The ticket that has paid this job. For None: that of the newest job from this machine, if a ticket paid it.
        Only files are read, because a question to the node would link job and name."""
        jobs = list((self._user / FOLDER).glob("*/names/[0-9a-f]*"))
        if beginning is None:
            named = self._user / "names"
            jobs = [job for job in jobs if not named.exists() or job.stat().st_mtime_ns > named.stat().st_mtime_ns]
        else:
            jobs = [job for job in jobs if beginning.strip() and job.name.startswith(beginning.strip().lower())]
        newest = max(jobs, key=lambda job: job.stat().st_mtime_ns, default=None)
        return TicketFolder(newest.parent.parent) if newest else None
