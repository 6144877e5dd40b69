"""Device profiles, with which a node limits itself to the memory and roughly the speed of a small board. The speeds are
shares of one core of the host. They are round estimates, and were not measured on real boards."""

from __future__ import annotations

from typing import NamedTuple

from quorate.errors import ContradictoryOptions, InvalidField
from quorate.model.units import MIB

NO_PROFILE = "none"
NODE_BYTES = 256 * MIB
"""The memory that a profile reserves for the node and the system. Guests share the rest."""


class DeviceProfile(NamedTuple):
    """The limits of one board. The node's process and each guest get `cpu_per_mille` thousandths of a core."""

    name: str
    memory_bytes: int
    cpu_per_mille: int
    cpu_cores: int = 4

    @property
    def described(self) -> str:
        speed = f"{self.cpu_per_mille // 10} % of a core for the node and each guest"
        return f"{self.name}: {self.memory_bytes // MIB:,} MiB, {speed}; a profile, not the board"


PROFILES = {
    profile.name: profile
    for profile in (
        DeviceProfile("pi-zero-2w", 512 * MIB, 100),
        DeviceProfile("pi-4", 4096 * MIB, 250),
        DeviceProfile("pi-5", 8192 * MIB, 500),
    )
}


def profile_named(name: str) -> DeviceProfile | None:
    """Return the named profile, or None for `none` or an empty name. Raise InvalidField for an unknown name."""
    if name not in (*PROFILES, NO_PROFILE, ""):
        limit = ", ".join((*PROFILES, NO_PROFILE))
        raise InvalidField(
            f"there is no profile {name[:40]!r} among the device profiles, which limit a node to the memory and speed "
            "of a small board",
            field="profile",
            limit=limit,
            fix="choose one of the listed profiles",
        )
    return PROFILES.get(name)


def no_profile_on_ray() -> ContradictoryOptions:
    return ContradictoryOptions(
        "a device profile cannot limit programs that run on a Ray cluster",
        field="profile",
        fix="omit --profile or --ray",
    )
