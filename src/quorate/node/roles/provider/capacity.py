"""Measures cores, storage and bandwidth for an offer, in a few milliseconds. An operator may offer less, never more.

The bandwidth is what this machine can take in: bytes through a socket and the digest, and no more than its network card
reports. Nothing here measures the line to a peer. An operator with a slow line should state a lower number.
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

CARDS = Path("/sys/class/net")
PIECE_BYTES, PIECES, TRIES = 32 * KIB, 8, 4
NOISE = 3
"""Two measurements of one machine may differ by this factor, if it is busy during one of them."""
REMEMBERED = "measured.json"


class MachineFigures(NamedTuple):
    """Measured figures, or those that an operator has stated. Zero stands for one that was not stated."""

    cpu_cores: int = 0
    storage_bytes: int = 0
    bandwidth_bytes_per_s: int = 0


_OPTIONS = (("cpu-cores", 1, "cores"), ("storage-mib", MIB, "MiB"), ("bandwidth-kib", KIB, "KiB a second"))


def measured_machine(folder: Path) -> MachineFigures:
    """`folder` need not exist yet."""
    return MachineFigures(cores_usable(), measure_free_bytes(folder), min([_intake_per_s(), *card_speeds()]))


def require_measured(stated: MachineFigures, measured: MachineFigures) -> None:
    """Raises AboveCap for the first figure that is higher than the measured one."""
    for (option, unit, word), said, most in zip(_OPTIONS, stated, measured, strict=True):
        if said > most:
            limit, fix = (
                f"{most // unit:,} {word}, as measured",
                "pass a smaller value, or 0 to offer everything that was measured",
            )
            raise AboveCap(f"{said // unit:,} {word} is more than this machine has", field=option, limit=limit, fix=fix)


def offered_machine(config: NodeConfig) -> MachineFigures:
    """Raises AboveCap for a figure in the configuration that the machine cannot have. A node still starts if its disk
    has filled or if it is busy, and then offers less than was stated."""
    found, disk = measured_machine(config.folder), os.statvfs(config.folder)
    stated = MachineFigures(config.stated_cpu_cores, config.stated_storage_bytes, config.stated_bandwidth_bytes_per_s)
    require_measured(stated, MachineFigures(found[0], disk.f_blocks * disk.f_frsize, NOISE * found[2]))
    # An offer is valid for long, and must not change with every blob.
    storage = stated.storage_bytes if 0 < stated.storage_bytes <= found.storage_bytes else 0
    own_share = found.storage_bytes // config.providers_here + _data_set_bytes(config.folder)
    bandwidth = steady(config.folder, "bandwidth_bytes_per_s", found.bandwidth_bytes_per_s)
    profile = profile_named(config.device_profile)
    cores = stated.cpu_cores or found.cpu_cores
    return MachineFigures(
        min(cores, profile.cpu_cores) if profile else cores,
        min(storage or power_of_two_in(own_share), stated.storage_bytes or own_share, config.data_bytes_max),
        min(stated.bandwidth_bytes_per_s or bandwidth, max(bandwidth, found.bandwidth_bytes_per_s)),
    )


def _data_set_bytes(folder: Path) -> int:
    """The data sets that a provider has fetched earlier count as storage, because they make room for new ones."""
    with contextlib.suppress(OSError):
        return sum(chunk.stat().st_size for chunk in folder.glob("data/*/*"))
    return 0


def steady(folder: Path, name: str, figure: int) -> int:
    """The figure of an earlier start, unless this one differs by more than noise. Each new figure makes a new offer,
    and the ledger takes only a few."""
    path, known = folder / REMEMBERED, dict[str, int]()
    with contextlib.suppress(OSError, msgspec.MsgspecError):
        known = msgspec.json.decode(path.read_bytes(), type=dict[str, int])
    if name in known and figure // NOISE <= known[name] <= figure * NOISE:
        return known[name]
    known[name] = figure - figure % 10 ** max(0, len(str(figure)) - 2)
    with contextlib.suppress(OSError):  # a torn file only costs a new offer
        path.write_bytes(msgspec.json.encode(known))
    return known[name]


def cores_usable(proc: Path = PROC, cgroups: Path = CGROUPS) -> int:
    """The cores that this process may run on, or fewer if a control group of version 2 gives it less time."""
    found = [len(os.sched_getaffinity(0))]
    with contextlib.suppress(OSError):
        inner = Path((proc / "self" / "cgroup").read_text().partition("0::")[2].strip().lstrip("/"))
        for group in (inner, *inner.parents):
            with contextlib.suppress(OSError, ValueError):
                quota, period = map(int, (cgroups / group / "cpu.max").read_text().split())
                found.append(max(1, quota // period))
    return min(found)


def card_speeds(proc: Path = PROC, cards: Path = CARDS) -> list[int]:
    """In bytes a second, of the card with the default route. Wireless and virtual cards report nothing."""
    with contextlib.suppress(OSError, ValueError):
        for card, target, *_ in map(str.split, (proc / "net" / "route").read_text().splitlines()):
            if target == "00000000" and (megabits := int((cards / card / "speed").read_text())) > 0:
                return [megabits * 125_000]
    return []


def _intake_per_s() -> int:
    """The best of a few tries, so that other programs hardly change it."""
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
