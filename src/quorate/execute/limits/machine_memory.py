"""Measures the memory of this machine, within the limits of its control groups (cgroups(7))."""

from __future__ import annotations

import contextlib
import os
import sys
from pathlib import Path

from quorate.model.units import MIB

SYSTEM_SHARE = 8
"""One part in this many of the memory is reserved for the system and the nodes themselves."""


STEP_BYTES = 512 * MIB


PROC = Path("/proc")


CGROUPS = Path("/sys/fs/cgroup")


V1_UNLIMITED = 1 << 60
"""Larger limits mean "no limit". Version 1 of control groups writes a huge, page-size-dependent number for `max`."""


def memory_for_a_guest(slots: int, providers: int, loaded_bytes: int = 0) -> int:
    """Return the bytes that each guest may have if `slots` guests run at each of `providers` providers. Each provider
    keeps `loaded_bytes` for its models."""
    total = memory_total()
    return round_memory(max(0, total - total // SYSTEM_SHARE - providers * loaded_bytes) // (slots * providers))


def round_memory(amount: int) -> int:
    """Round down to a multiple of 512 MiB, or below that to a power of two, so that similar machines offer the same."""
    return amount - amount % STEP_BYTES or power_of_two_in(amount)


def power_of_two_in(amount: int) -> int:
    """Return the largest power of two that is not above `amount`, or 0 for 0."""
    return 1 << amount.bit_length() >> 1


def memory_available(proc: Path = PROC, cgroups: Path = CGROUPS) -> int:
    """Return the bytes that processes can use without swapping, or 0 if unknown."""
    free = [_read_meminfo(proc, "MemAvailable:"), *(limit - used for limit, used in _read_cgroups(proc, cgroups))]
    return max(0, min(free))


def memory_total(proc: Path = PROC, cgroups: Path = CGROUPS) -> int:
    """Return the bytes that processes could use if nothing else ran, or 0 if unknown."""
    return min([_read_meminfo(proc, "MemTotal:"), *(limit for limit, _ in _read_cgroups(proc, cgroups))])


def _read_meminfo(proc: Path, label: str) -> int:
    if sys.platform == "darwin":  # macOS does not report free memory, so use the total
        return os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE")
    with contextlib.suppress(OSError):
        for line in (proc / "meminfo").read_text().splitlines():
            if line.startswith(label):
                return int(line.split()[1]) << 10
    return 0


def _read_cgroups(proc: Path, cgroups: Path) -> list[tuple[int, int]]:
    """Return the memory limit and usage of each control group that contains this process."""
    with contextlib.suppress(OSError):
        for line in (proc / "self" / "cgroup").read_text().splitlines():
            _, kinds, path = line.split(":", 2)
            if not kinds:
                return _limits_and_uses(cgroups, path, ("memory.max", "memory.current", "inactive_file"))
            if "memory" in kinds.split(","):
                names = ("memory.limit_in_bytes", "memory.usage_in_bytes", "total_inactive_file")
                return _limits_and_uses(cgroups / "memory", path, names)
    return []


def _limits_and_uses(top: Path, path: str, names: tuple[str, str, str]) -> list[tuple[int, int]]:
    """Return the limit and usage of the group at `path` and its ancestors. Cached files count as free, as in
    MemAvailable. Inside a container, the container's own ancestors are not visible."""
    limit, used, cached = names
    inner = top / path.strip("/")
    found = []
    for folder in (inner, *inner.parents):
        with contextlib.suppress(OSError, ValueError):
            limit_bytes = int((folder / limit).read_text())
            if limit_bytes < V1_UNLIMITED:
                stat = dict(line.split() for line in (folder / "memory.stat").read_text().splitlines())
                found.append((limit_bytes, int((folder / used).read_text()) - int(stat.get(cached, 0))))
        if folder == top:
            break
    return found
