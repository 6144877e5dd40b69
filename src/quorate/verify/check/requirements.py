"""What a job must be like to be checked."""

from __future__ import annotations

from quorate.model.job import JobCore

COPIES_MIN = 2
FURTHER_READERS = "in a dispute, or if some are away or slow"
"""When a check asks more operators than its copies, which then read the input too."""


def find_obstacle(core: JobCore) -> str:
    """Return which part of the job a check cannot serve, or ""."""
    obstacles = (
        (core.privacy, f"privacy {','.join(core.privacy)}"),
        (core.buy, "another way to buy than at the listed prices"),
        (core.demands.bond_micro, "a higher bond"),
        (core.is_drawn_by_ledger, "providers that the ledger chooses"),
    )
    return next((what for is_given, what in obstacles if is_given), "")
