"""The resources that a job requests, in addition to the limits of its run. The machine must have them, and the job gets
no more (docs/adr/market.md). Nothing is reserved."""

from collections.abc import Mapping
from typing import Annotated

import msgspec

from quorate.errors import ContradictoryOptions, InvalidField
from quorate.model.serialization.codec import Part
from quorate.model.units import AMOUNT_MAX, KIB, Count

CPU_CORES_MAX = 4096
GPU_UNITS_MAX = 4096


class Resources(Part, frozen=True):
    """What the machine must have, and the most that the job gets: cores, bytes of storage, bandwidth in bytes per
    second, and whole GPUs. Zero means that the job does not ask for it. Every job needs a core."""

    cpu_cores: Annotated[int, msgspec.Meta(ge=1, le=CPU_CORES_MAX)]
    storage_bytes: Count
    bandwidth_bytes_per_s: Count
    gpu_units: Annotated[int, msgspec.Meta(ge=0, le=GPU_UNITS_MAX)]

    def __post_init__(self) -> None:
        """Each amount is within the bounds of its field."""
        for name, (low, high) in RANGES.items():
            if not low <= getattr(self, name) <= high:
                raise InvalidField(
                    f"the requested amount {getattr(self, name)} is out of range for this resource of a job",
                    field=name,
                    limit=f"{low} to {high}",
                    fix="choose a number in this range",
                )


RANGES = {
    "cpu_cores": (1, CPU_CORES_MAX),
    "storage_bytes": (0, AMOUNT_MAX),
    "bandwidth_bytes_per_s": (0, AMOUNT_MAX),
    "gpu_units": (0, GPU_UNITS_MAX),
}
PLAIN = Resources(cpu_cores=1, storage_bytes=0, bandwidth_bytes_per_s=0, gpu_units=0)
"""The resources of a job that requests none."""


def require_enough_bandwidth(resources: Resources, size_bytes: int, transfer_ms: int) -> None:
    """Raise ContradictoryOptions if the job's bandwidth is too low to transfer `size_bytes` to a member in time."""
    rate_per_s, rate_min = resources.bandwidth_bytes_per_s, -(-1000 * size_bytes // transfer_ms)
    if 0 < rate_per_s < rate_min:
        raise ContradictoryOptions(
            f"{rate_per_s:,} bytes a second is too slow to transfer {size_bytes:,} bytes in {transfer_ms / 1000:g} s",
            field="bandwidth_bytes_per_s",
            limit=f"at least {rate_min:,}",
            fix=f"pass --bandwidth-kib {-(-rate_min // KIB)}, or increase --transfer-seconds",
        )


def build_resources(amounts: Mapping[str, int | None]) -> Resources:
    """Build `Resources` from a user's options, in which None means that a resource is not requested. Raise InvalidField
    for an invalid amount. That includes zero, because a user who does not want a resource omits it."""
    given = {name: amount for name, amount in amounts.items() if amount is not None}
    for name, amount in given.items():
        high = RANGES[name][1]
        if type(amount) is not int or not 1 <= amount <= high:
            raise InvalidField(
                f"{repr(amount)[:40]} is not an integer in the allowed range",
                field=name,
                limit=f"1 to {high}",
                fix="pass an integer, or omit the option",
            )
    return msgspec.structs.replace(PLAIN, **given)
