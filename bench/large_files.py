"""The CPU time of a large input and a large result on four providers, beside `scp` to four hosts and back from one.

`--megabytes N` changes the size. It needs root, and the hosts of the tests. The peer is Debian's openssh-server, with
its own keys and settings on each provider's host. `SSHD` names the program if it is not installed.
"""

from __future__ import annotations

import hashlib
import os
import random
import shutil
import sys
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import NamedTuple

from _hosts import Host, measure_cpu_s, open_lan, run_on, start_network, start_ssh_servers
from _measure import QUORATE, Figure, read_megabytes, report, require_equal, run

from quorate.model.runs.large_files import INLINE_TOTAL_BYTES_MAX

MEGABYTES = read_megabytes(2000, 70)
PROVIDERS = 4
MEMORY_GOAL_MIB = 300
MEGABYTE = random.Random(0).randbytes(10**6)
READER = """
with open("input.bin", "rb") as file:
    print(sum(len(part) for part in iter(lambda: file.read(1 << 20), b"")))
"""
WRITER = """
import random, sys
megabyte = random.Random(0).randbytes(10**6)
with open("result.bin", "wb") as file:
    for _ in range(int(sys.argv[1])):
        file.write(megabyte)
"""
WITH_PEAK = """
import resource, subprocess, sys
subprocess.run(sys.argv[1:], check=True)
print(resource.getrusage(resource.RUSAGE_CHILDREN).ru_maxrss)
"""
"""Runs a command, and then prints its peak memory in KiB."""
METHOD = (
    "One script reads a file and another writes one, each with `quorate run --runtime native`, without a size option. "
    "The requester and four providers have their own network namespaces and addresses. `scp` makes four copies of the "
    "same file at once and one back, between the same hosts, without syncing. One run each. CPU time is that of all "
    "processes on all hosts. Memory is the peak resident size of one process."
)


class Measured(NamedTuple):
    """What both jobs took. Memory is the peak of the largest process of each kind."""

    cpu_s: float
    client_mib: float
    node_mib: float
    provider_mib: float


def write_input(megabytes: int) -> bytes:
    """Write input.bin, and return its SHA-256."""
    with Path("input.bin").open("wb") as file:
        for _ in range(megabytes):
            file.write(MEGABYTE)
    return hash_file(Path("input.bin"))


def hash_file(path: Path) -> bytes:
    with path.open("rb") as file:
        return hashlib.file_digest(file, "sha256").digest()


def read_peak_mib(pid: int) -> float:
    return int(Path(f"/proc/{pid}/status").read_text().partition("VmHWM:")[2].split()[0]) / 1024


def is_node(pid: int) -> bool:
    try:
        return b"quorate.api.node_process" in Path(f"/proc/{pid}/cmdline").read_bytes()
    except OSError:  # a worker has just ended
        return False


def read_node_peak_mib(hosts: Sequence[Host]) -> float:
    return max(read_peak_mib(pid) for host in hosts for pid in host.processes() if is_node(pid))


def measure_jobs(requester: Host, providers: Sequence[Host], megabytes: int) -> Measured:
    client_peaks_mib = []

    def run_job(*words: object) -> list[str]:
        command = (sys.executable, "-c", WITH_PEAK, QUORATE, "run", "--runtime", "native", *words)
        *output, peak_kib = run_on(requester, *command).splitlines()
        client_peaks_mib.append(int(peak_kib) / 1024)
        return output

    def run_both() -> None:
        require_equal(run_job("read.py", "--file", "input.bin"), [str(megabytes * len(MEGABYTE))])
        Path("input.bin").unlink()
        run_job("write.py", "--out", "results", "--", megabytes)

    expected = write_input(megabytes)
    cpu_s = measure_cpu_s([requester, *providers], run_both)
    require_equal(hash_file(Path("results/result.bin")), expected)
    shutil.rmtree("results")
    return Measured(cpu_s, max(client_peaks_mib), read_node_peak_mib([requester]), read_node_peak_mib(providers))


def measure_scp(folder: Path, requester: Host, providers: Sequence[Host]) -> float:
    scp = start_ssh_servers(folder, providers)
    copies = [f"root@{host.address}:{folder}/copy-{host.name}.bin" for host in providers]

    def copy_both_ways() -> None:
        with ThreadPoolExecutor(len(copies)) as pool:
            list(pool.map(lambda copy: run_on(requester, *scp, "input.bin", copy), copies))
        run_on(requester, *scp, copies[0], "back.bin")

    expected = write_input(MEGABYTES)
    cpu_s = measure_cpu_s([requester, *providers], copy_both_ways)
    require_equal(hash_file(Path("back.bin")), expected)
    for path in folder.glob("*.bin"):
        path.unlink()
    return cpu_s


def main() -> None:
    run(QUORATE, "runtime", "add", "native")
    with open_lan() as lan:
        for name, text in (("read.py", READER), ("write.py", WRITER), ("small.py", "print(1)")):
            Path(name).write_text(text)
        requester = lan.host("requester")
        providers = [lan.host(f"p{number}") for number in range(PROVIDERS)]
        scp_s = measure_scp(lan.folder, requester, providers)
        start_network(requester, providers)
        run_on(requester, QUORATE, "run", "--runtime", "native", "small.py")  # This starts the providers' workers.
        tenth = None
        if MEGABYTES // 10 * len(MEGABYTE) > INLINE_TOTAL_BYTES_MAX:  # Smaller files travel whole, in memory.
            tenth = measure_jobs(requester, providers, MEGABYTES // 10)  # first, because a peak never falls
        large = measure_jobs(requester, providers, MEGABYTES)
    size, smaller, goal = f"{MEGABYTES:,} MB", f"{MEGABYTES // 10:,} MB", MEMORY_GOAL_MIB
    figures = [
        Figure(f"CPU time of {size} in and {size} out, four providers", "s", large.cpu_s, "scp", scp_s, at_most=2),
        Figure("Peak memory of the client", "MiB", large.client_mib, "the goal", goal, at_most=1),
        Figure("Peak memory of the requester's node", "MiB", large.node_mib, "the goal", goal, at_most=1),
        Figure("Peak memory of a provider's node", "MiB", large.provider_mib, "the goal", goal, at_most=1),
    ]
    if tenth is not None:
        figures += [
            Figure("CPU time at ten times the size", "s", large.cpu_s, smaller, tenth.cpu_s, at_most=10),
            Figure("Largest peak at ten times the size", "MiB", max(large[1:]), smaller, max(tenth[1:]), at_most=10),
        ]
    report(f"{METHOD} The load average was {os.getloadavg()[1]:.0f}.", figures)


if __name__ == "__main__":
    main()
