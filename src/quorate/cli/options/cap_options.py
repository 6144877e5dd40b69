"""The options with which an operator limits how much of the machine's resources a node offers."""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING

from quorate.errors import InvalidField
from quorate.model.units import KIB, MIB

if TYPE_CHECKING:
    from quorate.node.deployment.resource_caps import NodeCaps


@dataclass(frozen=True, kw_only=True)
class CapOptions:
    """The options that limit the resources that a node offers. Later starts remember them."""

    profile: str | None = None
    """Limit memory and speed to those of a small board: pi-zero-2w, pi-4, pi-5 or none. Separate one per provider with
    commas."""
    cpu_cores: int | None = None
    """Let all jobs together use only this many cores, at most those measured; 0 offers all."""
    storage_mib: int | None = None
    """Keep only this many MiB of data sets and large results, at most what is free; 0 offers all."""
    bandwidth_kib: int | None = None
    """Limit downloads from other nodes to this many KiB per second, at most the measured rate; 0 offers all."""

    def caps(self) -> NodeCaps:
        from quorate.node.deployment.resource_caps import NodeCaps

        return NodeCaps(
            () if self.profile is None else tuple(self.profile.split(",")),
            _amount("cpu-cores", self.cpu_cores, 1),
            _amount("storage-mib", self.storage_mib, MIB),
            _amount("bandwidth-kib", self.bandwidth_kib, KIB),
        )


def _amount(option: str, count: int | None, unit: int) -> int | None:
    if count is not None and count < 0:
        raise InvalidField(
            f"--{option} cannot be negative, but is {count}",
            field=option,
            limit="at least 0",
            fix="pass a positive number, or 0 to offer everything that was measured",
        )
    return count and count * unit
