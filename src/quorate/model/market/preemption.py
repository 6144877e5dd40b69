"""The messages of stoppable jobs and of reservations, and what users see of them (docs/adr/market.md)."""

from typing import Literal

import msgspec

from quorate.model.offer import Words
from quorate.model.serialization.codec import Value
from quorate.model.units import Count, Hash, Micro, Word

NOTICE_MS = 30_000
StopCause = Literal["draining", "needed", "reservation over"]
CAUSES: dict[StopCause, str] = {
    "draining": "its operator takes it out of service",
    "needed": "firm or reserved work needs the machine",
    "reservation over": "the reservation ends",
}
STOPPED_UNSAVED = "stopped before the program had saved"
"""The refusal with which a member gives up a stopped job. Nothing is paid for it."""


class Stopping(Value, frozen=True, tag="stopping"):
    """A member gives notice: it stops the job at the program's next save, and at the latest after `notice_ms`."""

    agreement: Hash
    cause: StopCause
    notice_ms: Count


class KeepMachines(Value, frozen=True, tag="keep_machines"):
    """The buyer's node takes an offer of reserved machines, and names the channel that pays for nothing else. It
    repeats this letter until the end, and pays only while the provider answers."""

    offer: Hash
    channel: Hash


class MachinesKept(Value, frozen=True, tag="machines_kept"):
    """The provider keeps the machines, unless it gives a `refusal`. It has got `paid_micro` for them."""

    offer: Hash
    refusal: Word
    paid_micro: Micro


class ReservationWish(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """So many `machines` of one provider that has these `capabilities`. A `from_ms` of 0 is now."""

    until_ms: Count
    from_ms: Count = 0
    machines: Count = 1
    capabilities: Words = ()
    memory_bytes: Count = 0


class ReservationOrder(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """Takes the offer with the id `reservation`. The new `channel` to its provider holds its whole price."""

    reservation: Word
    channel: Word


class ReservationView(msgspec.Struct, frozen=True):
    """`stage` is offered, booking, kept or ended. One machine costs `minute_micro` a minute, used or not."""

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
    """Those that have not ended, and those of the last 30 days. The earliest comes first."""

    reservations: tuple[ReservationView, ...]
