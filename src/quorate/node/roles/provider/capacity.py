"""Measures cores, storage and bandwidth for an offer, in a few milliseconds. An operator may offer less, never more.

The bandwidth is the rate at which this machine can receive and hash bytes from a local socket, capped by its network
card's speed. The connection to peers is not measured, so an operator with a slow one should state a lower number.
"""

from __future__ import annotations

import contextlib
import os
import socket
import time
from pathlib import Path
from typing import NamedTuple

import msgspec

from quorate.crypto.digests import blob_digest
from quorate.errors import AboveCap
from quorate.execute.limits.machine_memory import CGROUPS, PROC, power_of_two_in
from quorate.files.free_space import measure_free_bytes
from quorate.home.config import NodeConfig
from quorate.model.nodes.device_profiles import profile_named
from quorate.model.units import KIB, MIB

CARDS = Path("/sys/class/net")  # the network interfaces
PIECE_BYTES, PIECES, TRIES = 32 * KIB, 8, 4
NOISE = 3
"""Two measurements of one machine may differ by this factor, if it is busy during one of them."""
REMEMBERED = "measured.json"  # the file with the figures of earlier starts


class MachineFigures(NamedTuple):
    """A machine's capacity, as measured or as stated by its operator. Zero means that a figure was not stated."""

    cpu_cores: int = 0
    storage_bytes: int = 0
    bandwidth_bytes_per_s: int = 0


_OPTIONS = (("cpu-cores", 1, "cores"), ("storage-mib", MIB, "MiB"), ("bandwidth-kib", KIB, "KiB a second"))


def measured_machine(folder: Path) -> MachineFigures:
    """Measure this machine. Storage is the free space on the disk of `folder`, which need not exist yet."""
    return MachineFigures(cores_usable(), measure_free_bytes(folder), min([_intake_per_s(), *card_speeds()]))


def require_measured(stated: MachineFigures, measured: MachineFigures) -> None:
    """Raise AboveCap for the first stated figure that is higher than the measured one."""
    for (option, unit, word), value, limit_value in zip(_OPTIONS, stated, measured, strict=True):
        if value > limit_value:
            limit, fix = (
                f"{limit_value // unit:,} {word}, as measured",
                "pass a smaller value, or 0 to offer everything that was measured",
            )
            raise AboveCap(
                f"{value // unit:,} {word} is more than this machine has", field=option, limit=limit, fix=fix
            )


def offered_machine(config: NodeConfig) -> MachineFigures:
    """Return the capacity to offer. Raise AboveCap if the configuration states a figure that the machine can never
    reach. If the disk has merely filled up or the machine is busy, offer less than was stated."""
    found, disk = measured_machine(config.folder), os.statvfs(config.folder)
    stated = MachineFigures(config.stated_cpu_cores, config.stated_storage_bytes, config.stated_bandwidth_bytes_per_s)
    require_measured(stated, MachineFigures(found[0], disk.f_blocks * disk.f_frsize, NOISE * found[2]))
    # Storage is rounded, because an offer is long-lived and must not change with every blob.
    storage = stated.storage_bytes if 0 < stated.storage_bytes <= found.storage_bytes else 0
    own_share = found.storage_bytes // config.providers_here + _data_set_bytes(config.folder)
    bandwidth = stabilize_figure(config.folder, "bandwidth_bytes_per_s", found.bandwidth_bytes_per_s)
    profile = profile_named(config.device_profile)
    cores = stated.cpu_cores or found.cpu_cores
    return MachineFigures(
        min(cores, profile.cpu_cores) if profile else cores,
        min(storage or power_of_two_in(own_share), stated.storage_bytes or own_share, config.data_bytes_max),
        min(stated.bandwidth_bytes_per_s or bandwidth, max(bandwidth, found.bandwidth_bytes_per_s)),
    )


def _data_set_bytes(folder: Path) -> int:
    """Return the size of cached data sets. They count as available storage, because they are evicted for new ones."""
    with contextlib.suppress(OSError):
        return sum(chunk.stat().st_size for chunk in folder.glob("data/*/*"))
    return 0


def stabilize_figure(folder: Path, name: str, figure: int) -> int:
    """Return the saved figure of an earlier start if `figure` is within `NOISE` of it, or else round and save `figure`.
    Each new figure needs a new offer, and the ledger accepts only a few."""
    path, known = folder / REMEMBERED, dict[str, int]()
    with contextlib.suppress(OSError, msgspec.MsgspecError):
        known = msgspec.json.decode(path.read_bytes(), type=dict[str, int])
    if name in known and figure // NOISE <= known[name] <= figure * NOISE:
        return known[name]
    known[name] = figure - figure % 10 ** max(0, len(str(figure)) - 2)
    with contextlib.suppress(OSError):  # a partly written file only causes a new offer
        path.write_bytes(msgspec.json.encode(known))
    return known[name]


def cores_usable(proc: Path = PROC, cgroups: Path = CGROUPS) -> int:
    """Return the number of cores that this process may use, considering its affinity and any cgroup v2 CPU quota."""
    found = [len(os.sched_getaffinity(0))]
    with contextlib.suppress(OSError):
        inner = Path((proc / "self" / "cgroup").read_text().partition("0::")[2].strip().lstrip("/"))
        for group in (inner, *inner.parents):
            with contextlib.suppress(OSError, ValueError):
                quota, period = map(int, (cgroups / group / "cpu.max").read_text().split())
                found.append(max(1, quota // period))
    return min(found)


def card_speeds(proc: Path = PROC, cards: Path = CARDS) -> list[int]:
    """Return the default route's card speed in bytes per second, or [] if unknown, as for wireless and virtual
    cards."""
    with contextlib.suppress(OSError, ValueError):
        for card, target, *_ in map(str.split, (proc / "net" / "route").read_text().splitlines()):
            if target == "00000000" and (megabits := int((cards / card / "speed").read_text())) > 0:
                return [megabits * 125_000]
    return []


def _intake_per_s() -> int:
    """Measure how many bytes per second can be received and hashed. The best of several tries filters out noise."""
    piece, took_ns = bytes(PIECE_BYTES), []
    ours, theirs = socket.socketpair()
    with ours, theirs:
        for _ in range(TRIES):
            began_ns = time.perf_counter_ns()
            for _ in range(PIECES):
                theirs.sendall(piece)
                blob_digest(ours.recv(PIECE_BYTES, socket.MSG_WAITALL))
            took_ns.append(time.perf_counter_ns() - began_ns)
    return PIECES * PIECE_BYTES * 10**9 // min(took_ns)
