"""Whether a service may work, by its money."""

from __future__ import annotations

from quorate.model.service import ServiceRecord
from quorate.model.slot import ServiceHead


def why_halted(record: ServiceRecord, head: ServiceHead, now_ms: int) -> str:
    """The sentence with which the service refuses visitors, or an empty text."""
    if record.status != "running":
        return "the owner has stopped this service"
    return "" if record.balance_micro else "the money of this service is used up"
