"""What the ledger keeps of a service, beside the record that it shows."""

from __future__ import annotations

import msgspec

from quorate.model.service import ServiceRecord, ServiceSeat
from quorate.model.units import NodeId


class ServiceRow(msgspec.Struct, frozen=True):
    """`reserve` has the operators that are next for a seat or a copy. Members that have `joined` since the last bill
    get nothing of the next one, and seats that have `parted` by their own wish still get their part.
    `debts` are what the ledger has held back from members. `former_day_micro` is the highest limit of a day under which
    they may have worked without being paid yet. The last event was made at `height` and `time_ms`, and lies at `place`
    in the log; there is none if time alone has changed the record."""

    record: ServiceRecord
    reserve: tuple[str, ...]
    joined: tuple[NodeId, ...] = ()
    parted: tuple[ServiceSeat, ...] = ()
    debts: tuple[tuple[NodeId, int], ...] = ()
    former_day_micro: int = 0
    ended_ms: int = 0
    is_refunded: bool = False
    height: int = 0
    time_ms: int = 0
    place: int | None = None

    @property
    def is_live(self) -> bool:
        return self.record.status != "ended"
