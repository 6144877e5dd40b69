"""A service on the ledger: who owns it, who runs it, who leads, and its money (docs/adr/services.md)."""

from __future__ import annotations

import re
from typing import Annotated, Literal, TypeAlias

import msgspec

from quorate.model.offer import HostingOffer, Words
from quorate.model.protocols import Since
from quorate.model.serialization.codec import Part, Value
from quorate.model.services.service_slot import SEATS_MAX, Milestone, SignedVow
from quorate.model.signing.identity import KeyBundle
from quorate.model.units import (
    MIB,
    Bytes32,
    Count,
    Fuel,
    FuelAmount,
    Hash,
    KeyBytes,
    Micro,
    MicroCredits,
    Millis,
    Ms,
    Node,
    Word,
)

COPIES_MAX = 8
GATEWAYS_MAX = 16
SERVICES_MAX = 64
"""The most services of one account, and the most seats of one provider."""
ServiceStatus: TypeAlias = Literal["running", "stopped", "ended"]
CopyCount: TypeAlias = Annotated[int, msgspec.Meta(ge=0, le=COPIES_MAX)]
NAME_RULE = "1 to 63 lower-case letters, digits or hyphens; no hyphen first or last"
_LABEL = re.compile(r"[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?")


def is_service_name(text: str) -> bool:
    """The name of a service is a label of its host name."""
    return _LABEL.fullmatch(text) is not None


class ServiceTerms(Part, frozen=True):
    """What the owner may change. The load decides between `copies_min` and `copies_max`. The ledger pays at most
    `spend_day_micro` in a day. A gateway may serve the service under its `domains`. If the terms name `gateways`,
    only these nodes may bring the messages of visitors."""

    copies_min: CopyCount
    copies_max: CopyCount
    spend_day_micro: Micro
    domains: Annotated[tuple[Word, ...], msgspec.Meta(max_length=8)]
    gateways: Annotated[tuple[Node, ...], msgspec.Meta(max_length=GATEWAYS_MAX), Since(10)] = ()


class ServiceSeat(Part, frozen=True):
    """A member, with keys and prices of the offer that it had when it was drawn."""

    member: Node
    operator: Word
    seal_key: KeyBytes
    hosting: HostingOffer


class ServiceMeter(Part, frozen=True):
    """What is billed: the time until `until_ms`, and `count`, `fuel` and `minutes` of a head. The last bill had
    `stored_bytes`. The ledger has paid `day_micro` on `day`, counted in days of UTC since 1970. It has held back
    `owed_micro`, for lack of money or for the limit of a day. From `idle_ms` on, the service was stopped, had no
    money, or was behind with its rent; otherwise that is 0."""

    bills: Count
    until_ms: Ms
    count: Count
    fuel: FuelAmount
    minutes: Count
    stored_bytes: Count
    day: Count
    day_micro: Micro
    owed_micro: Micro
    idle_ms: Ms


NO_BILLS = ServiceMeter(0, Millis(0), 0, Fuel(0), 0, 0, 0, MicroCredits(0), MicroCredits(0), Millis(0))


class ServiceRecord(Part, frozen=True):
    """What the ledger knows of a service. Each change raises `revision`. `key_check` tells the service's key from
    others, and the owner derives that key from `nonce`. Members need the capabilities in `needs`. `seats` vote, and
    `copies` only read. `term` began at `start`; if `first` is set, no other slot may follow there."""

    service: Hash
    revision: Count
    name: Word
    owner: Node
    owner_keys: KeyBundle
    nonce: Bytes32
    key_check: Hash
    needs: Words
    terms: ServiceTerms
    seats: Annotated[tuple[ServiceSeat, ...], msgspec.Meta(max_length=SEATS_MAX)]
    copies: Annotated[tuple[ServiceSeat, ...], msgspec.Meta(max_length=COPIES_MAX)]
    term: Count
    leader: Node
    start: Milestone
    first: Hash | None
    status: ServiceStatus
    balance_micro: Micro
    meter: ServiceMeter

    @property
    def needed(self) -> int:
        """How many seats must sign: three of four, or the only one."""
        return len(self.seats) - self.liars_max

    @property
    def liars_max(self) -> int:
        return max(0, len(self.seats) - 1) // 3

    @property
    def members(self) -> tuple[Node, ...]:
        """Seats and copies."""
        return tuple(seat.member for seat in (*self.seats, *self.copies))

    def seat_of(self, member: bytes) -> ServiceSeat | None:
        """The seat of a member that votes."""
        return next((seat for seat in self.seats if seat.member == member), None)

    def seat_or_copy_of(self, member: bytes) -> ServiceSeat | None:
        return next((seat for seat in (*self.seats, *self.copies) if seat.member == member), None)


class OpenService(Value, frozen=True, tag="open_service"):
    """The signer opens a service, and pays `amount_micro` into it. Its name is unique in the network. The ledger draws
    `members`, 4 or 1, from the offers. It expires like a transfer."""

    network: Hash
    name: Word
    members: Count
    needs: Words
    terms: ServiceTerms
    key_check: Hash
    amount_micro: Micro
    expires_ms: Ms
    nonce: Bytes32


class ChangeService(Value, frozen=True, tag="change_service"):
    """The owner pays `amount_micro` more, and may set other `terms`. A stopped service keeps its state and can run
    again. One that has ended is gone, and its balance comes back. It expires like a transfer."""

    network: Hash
    service: Hash
    amount_micro: Micro
    terms: ServiceTerms | None
    status: ServiceStatus | None
    expires_ms: Ms
    nonce: Bytes32


class NameLeader(Value, frozen=True, tag="name_leader"):
    """Asks the ledger to end the term of these vows, and to name the next leader."""

    network: Hash
    service: Hash
    vows: Annotated[tuple[SignedVow, ...], msgspec.Meta(max_length=SEATS_MAX)]


class ServiceChanged(Value, frozen=True, tag="service_changed"):
    """Ledger event: the record of a service from `time_ms` on. Its members are told, and those that have just left."""

    network: Hash
    record: ServiceRecord
    height: Count
    time_ms: Ms


class AskServices(Value, frozen=True, tag="ask_services"):
    """A node asks the ledger for the service with this id or this name, or for those that an account owns or runs."""

    network: Hash
    service: Hash | None
    name: Word
    account: Node | None
    nonce: Bytes32


class ServiceNews(Value, frozen=True, tag="service_news"):
    """The ledger's answer. If the question named one service, the proof of its last event arrives as `Proven`."""

    size_max = 2 * MIB

    network: Hash
    nonce: Bytes32
    records: Annotated[tuple[ServiceRecord, ...], msgspec.Meta(max_length=SERVICES_MAX)]
