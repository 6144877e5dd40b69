"""Holds the limits that a user has named for a job."""

from __future__ import annotations

import msgspec


class NamedLimits(msgspec.Struct, frozen=True, kw_only=True):
    """The limits that a user named, for each run. None leaves one open."""

    memory_bytes: int | None = None
    fuel: int | None = None
    run_ms: int | None = None
    output_bytes: int | None = None

    @property
    def named(self) -> dict[str, int]:
        return {name: amount for name, amount in msgspec.structs.asdict(self).items() if amount is not None}
