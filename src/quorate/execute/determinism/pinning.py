"""Makes a command deterministic by adding a preloaded shim and a loader (`make shim` builds both from `c/`)."""

from __future__ import annotations

import hashlib
import struct
from functools import cache
from pathlib import Path

import msgspec

from quorate.execute.sandbox.command import JailCommand
from quorate.model.units import KIB

FOLDER = Path(__file__).parent
GLIBC_MIN = "2.17"
SHIM = "/dev/job/shim.so"
SETTINGS = "/dev/job/pins"
LOADER = "/usr/lib64/ld-linux-x86-64.so.2"
STATE_BYTES = 1600 * KIB
"""Extra disk quota for the shim's state (`struct job` in `c/shim.h`), which is stored with the job's files."""
ENVIRONMENT = ("PYTHONHASHSEED=0", "TQDM_MAXINTERVAL=inf")
"""Without TQDM_MAXINTERVAL, a thread of tqdm redraws progress bars depending on real time."""
ONE_CORE_ENVIRONMENT = (
    "POLARS_ROW_GROUP_PREFETCH_SIZE=1",
    "POLARS_RECORD_BATCH_PREFETCH_SIZE=1",
    "POLARS_MAX_CONCURRENT_SCANS=1",
)
"""Even with one core, polars would read several parts of a file at once, and sum them in order of arrival."""
IMAGE_ENVIRONMENT = ("GLIBC_TUNABLES=glibc.cpu.hwcaps=-AVX512F,-AVX512CD,-AVX512BW,-AVX512DQ,-AVX512VL,-FMA4",)
"""Hides processor features from glibc in a container, which keeps its own loader and so sees the real `cpuid`."""
PROCESSOR = (
    "processor\t: {core}\nvendor_id\t: GenuineIntel\ncpu family\t: 6\nmodel\t\t: 60\nmodel name\t: x86-64-v3\n"
    "cpu MHz\t\t: 2000.000\nphysical id\t: 0\nsiblings\t: {cores}\ncore id\t\t: {core}\ncpu cores\t: {cores}\n"
    "flags\t\t: fpu tsc cx8 cmov mmx fxsr sse sse2 lm pni pclmulqdq ssse3 fma cx16 sse4_1 sse4_2 movbe popcnt aes "
    "xsave avx f16c lahf_lm abm bmi1 avx2 bmi2\n\n"
)
"""The simulated /proc/cpuinfo entry of one core. It must match `c/processor.c`."""


def locate_shim(edition: int) -> Path:
    return FOLDER / f"shim-{edition}.bin"


def pinned(command: JailCommand, seed: bytes, edition: int = 1) -> JailCommand:
    """Return the command with the shim, the loader and the settings that make it deterministic.

    The same command with the same seed draws the same random numbers. Each edition has its own shim.
    """
    shim = _read_binary(locate_shim(edition).name)
    files = {SHIM: shim, "/etc/ld.so.preload": f"{SHIM}\n".encode(), SETTINGS: _settings(command, seed)}
    environment: tuple[str, ...] = ENVIRONMENT + (ONE_CORE_ENVIRONMENT if command.limits.cpu_cores == 1 else ())
    if command.image:
        environment += IMAGE_ENVIRONMENT
    else:
        files[LOADER] = _read_binary("loader.bin")
    disk_bytes = command.limits.disk_bytes and command.limits.disk_bytes + STATE_BYTES
    return msgspec.structs.replace(
        command,
        limits=msgspec.structs.replace(command.limits, disk_bytes=disk_bytes),
        environment=environment + command.environment,
        system_files=command.system_files | files,
        is_pinned=True,
    )


@cache
def pins_digest(edition: int = 1) -> bytes:
    """Return the digest of shim, loader and settings. It is in the runtime's name, since results depend on them."""
    environment = ENVIRONMENT + ONE_CORE_ENVIRONMENT + IMAGE_ENVIRONMENT
    parts = [_read_binary(locate_shim(edition).name), _read_binary("loader.bin"), environment, _proc_files(1, KIB)]
    return hashlib.sha256(msgspec.msgpack.encode(parts)).digest()


@cache
def _read_binary(name: str) -> bytes:
    return (FOLDER / name).read_bytes()


def _settings(command: JailCommand, seed: bytes) -> bytes:
    """Encode the `struct settings` of `c/shim.h`."""
    cores = command.limits.cpu_cores
    memory_bytes = command.limits.memory_bytes
    numbers = struct.pack("<qqii", command.started_ms * 10**6, memory_bytes, cores, bool(command.image))
    files = "".join(f"/proc/{name}\0{content}\0" for name, content in _proc_files(cores, memory_bytes).items())
    return hashlib.sha256(seed).digest() + numbers + files.encode() + b"\0"


def _proc_files(cores: int, memory_bytes: int) -> dict[str, str]:
    """Return the simulated /proc files that libraries read to size their pools and buffers (proc(5))."""
    memory = dict.fromkeys(("MemTotal", "MemFree", "MemAvailable"), memory_bytes // KIB)
    memory |= dict.fromkeys(("Buffers", "Cached", "Active", "Inactive", "SwapTotal", "SwapFree", "Shmem"), 0)
    return {
        "cpuinfo": "".join(PROCESSOR.format(core=core, cores=cores) for core in range(cores)),
        "meminfo": "".join(f"{name}: {size} kB\n" for name, size in memory.items()),
        "stat": "".join(f"cpu{core}{' 0' * 10}\n" for core in (" ", *range(cores))) + "btime 0\n",
        "loadavg": "0.00 0.00 0.00 1/1 1\n",
        "uptime": "1000000.00 0.00\n",
        "version": "Linux version 5.14.0\n",
        "self/cgroup": "0::/\n",
        "sys/vm/overcommit_memory": "0\n",
    }
