"""Messages and API types of reservations and *stoppable* jobs, which a provider may interrupt (docs/adr/market.md)."""

from typing import Literal

import msgspec

from quorate.model.offer import Words
from quorate.model.serialization.codec import Value
from quorate.model.units import Count, Hash, Micro, Word

NOTICE_MS = 30_000  # how long before it is stopped a job is warned
StopCause = Literal["draining", "needed", "reservation over"]
CAUSES: dict[StopCause, str] = {
    "draining": "its operator takes it out of service",
    "needed": "firm or reserved work needs the machine",
    "reservation over": "the reservation ends",
}
STOPPED_UNSAVED = "stopped before the program had saved"
"""The refusal with which a member gives up a stopped job. Nothing is paid for it."""


class Stopping(Value, frozen=True, tag="stopping"):
    """A member's notice that it will stop the job when the program next saves, and at the latest after `notice_ms`."""

    agreement: Hash
    cause: StopCause
    notice_ms: Count


class KeepMachines(Value, frozen=True, tag="keep_machines"):
    """The buyer's acceptance of an offer of reserved machines. `channel` is used only to pay for them. The buyer's node
    repeats this message until the reservation ends, and pays only while the provider responds."""

    offer: Hash
    channel: Hash


class MachinesKept(Value, frozen=True, tag="machines_kept"):
    """The provider's confirmation of a reservation, unless `refusal` is set. It has received `paid_micro` so far."""

    offer: Hash
    refusal: Word
    paid_micro: Micro


class ReservationWish(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """A request to reserve `machines` machines of one provider with these `capabilities`. `from_ms` 0 means now."""

    until_ms: Count
    from_ms: Count = 0
    machines: Count = 1
    capabilities: Words = ()
    memory_bytes: Count = 0


class ReservationOrder(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """A request to accept the offer with the id `reservation`. The new `channel` to its provider holds the price."""

    reservation: Word
    channel: Word


class ReservationView(msgspec.Struct, frozen=True):
    """A reservation. `stage` is offered, booking, kept or ended. A machine costs `minute_micro` a minute, even idle."""

    reservation: str
    stage: str
    provider: str
    provider_name: str
    from_ms: int
    until_ms: int
    machines: int
    minute_micro: int
    total_micro: int
    paid_micro: int
    why_ended: str


class ReservationList(msgspec.Struct, frozen=True):
    """The reservations that have not ended, and those of the last 30 days, earliest first."""

    reservations: tuple[ReservationView, ...]
