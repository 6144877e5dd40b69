"""One provider's download of a large input over a long link, beside `scp` on that link.

`--megabytes N` changes the size. It needs root, sshd, and the hosts of the tests. Both sides are limited by the link
only while no process waits for a core, so the method reports the share of the time in which one did.
"""

from __future__ import annotations

import sys
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import NamedTuple

from _hosts import Host, open_lan, run_on, start_network, start_ssh_servers
from _measure import QUORATE, Figure, read_megabytes, report, require_equal, run
from large_files import MEGABYTE, READER, hash_file, write_input

from quorate.model.job_parts.dataset import chunk_count

MEGABYTES = read_megabytes(1000, 70)
SIZE_BYTES = MEGABYTES * len(MEGABYTE)
ROUND_TRIP_MS = 50
LINK_BYTES_PER_S = 125_000_000
START_BYTES = 300_000
"""A download has begun when the host has received this much. Handshakes and the job itself are smaller."""
POLL_S = 0.02
RUN = (QUORATE, "run", "--runtime", "native", "--proof", "trust")
METHOD = (
    f"The link has 1 Gbit/s, a round trip of {ROUND_TRIP_MS} ms and no loss. A relay between two tap devices delays "
    f"its packets, because not every kernel has netem. Each side sends {MEGABYTES:,} MB once. The time runs from the "
    f"first {START_BYTES // 1000} kB that arrive until the provider has checked and synced all chunks of the input, or "
    "until `scp` ends."
)


class Download(NamedTuple):
    mb_per_s: float
    stalled_share: float


def read_received_bytes(host: Host) -> int:
    return int(Path(f"/proc/{host.pid}/net/dev").read_text().partition("eth0:")[2].split()[0])


def read_stalled_s() -> float:
    """Return the total time for which some process of this machine has waited for a core."""
    return int(Path("/proc/pressure/cpu").read_text().split()[4].removeprefix("total=")) / 10**6


def measure(receiver: Host, send: Callable[[], object], has_arrived: Callable[[], bool] = lambda: False) -> Download:
    """Time a download from its first bytes until `has_arrived` is true, or else until `send` returns."""
    start_bytes = read_received_bytes(receiver) + START_BYTES
    with ThreadPoolExecutor(1) as pool:
        sending = pool.submit(send)
        while not sending.done() and read_received_bytes(receiver) < start_bytes:
            time.sleep(POLL_S)
        began, stalled_before_s = time.perf_counter(), read_stalled_s()
        while not sending.done() and not has_arrived():
            time.sleep(POLL_S)
        seconds, stalled_s = time.perf_counter() - began, read_stalled_s() - stalled_before_s
        sending.result()
    print(f"{seconds:.1f} s, {read_received_bytes(receiver) - start_bytes + START_BYTES:,} bytes", file=sys.stderr)
    return Download(MEGABYTES / seconds, stalled_s / seconds)


def measure_job(requester: Host, provider: Host) -> Download:
    def run_job() -> None:
        output = run_on(requester, *RUN, "read.py", "--file", "input.bin")
        require_equal(int(output), SIZE_BYTES)

    def has_all_chunks() -> bool:
        return len(list(provider.home.glob("node/data/*/[0-9]*"))) == chunk_count(SIZE_BYTES)

    start_network(requester, [provider])
    run_on(requester, *RUN, "small.py")
    download = measure(provider, run_job, has_all_chunks)
    require_equal(has_all_chunks(), True)
    return download


def main() -> None:
    run(QUORATE, "runtime", "add", "native")
    with open_lan() as lan:
        Path("read.py").write_text(READER)
        Path("small.py").write_text("print(1)")
        expected = write_input(MEGABYTES)
        requester = lan.host("requester")
        provider = lan.host("provider", delay_ms=ROUND_TRIP_MS // 2, bytes_per_s=LINK_BYTES_PER_S)
        scp = (*start_ssh_servers(lan.folder, [provider]), "input.bin", f"root@{provider.address}:{lan.folder}/copy")
        theirs = measure(provider, lambda: run_on(requester, *scp))
        require_equal(hash_file(Path("copy")), expected)
        Path("copy").unlink()
        ours = measure_job(requester, provider)
    stalls = f"A process waited for a core in {ours.stalled_share:.0%} and {theirs.stalled_share:.0%} of these times."
    name = f"One provider's download at {ROUND_TRIP_MS} ms"
    report(f"{METHOD} {stalls}", [Figure(name, "MB/s", ours.mb_per_s, "scp", theirs.mb_per_s, at_least=0.8)])


if __name__ == "__main__":
    main()
