"""The pause between the segments of a chain with a large state, beside one copy of that state by `scp`.

`--megabytes N` changes the size. It needs root and `sshd`, like `large_files.py`.
"""

from __future__ import annotations

import json
import os
import statistics
from collections.abc import Sequence
from itertools import pairwise
from pathlib import Path

from _hosts import Host, open_lan, run_on, start_network, start_ssh_servers
from _measure import QUORATE, Figure, read_megabytes, report, require_equal, run, seconds_of, sized
from large_files import MEGABYTE, hash_file, write_input

MEGABYTES = read_megabytes(1000, 70)
PAUSES = sized(3, 1)
SEGMENTS = PAUSES + 2
"""The first segment writes the whole state, and the last has no successor, so neither is measured."""
CHECKPOINT_CODE = 85
SEGMENT = f"""
import os, random, sys
if not os.path.exists("state.bin"):
    megabyte = random.Random(0).randbytes(10**6)
    with open("state.bin", "wb") as file:
        for _ in range({MEGABYTES}):
            file.write(megabyte)
with open("state.bin", "ab") as file:
    file.write(b".")
    done = file.tell() - {MEGABYTES * len(MEGABYTE)}
sys.exit(0 if done == {SEGMENTS} else {CHECKPOINT_CODE})
"""
METHOD = (
    "Each segment of a native script appends one byte to its state, so the time between the submissions of two "
    "segments is all pause: decrypting, copying, hashing and encrypting the state, the vote, and the node's download. "
    f"The figure is the median of {PAUSES} pauses. Every provider is a member of every segment, and all hosts share "
    "the same cores and disk. `scp` copies the state once between two of these hosts, without syncing."
)


def measure_scp_s(folder: Path, requester: Host, provider: Host) -> float:
    scp = start_ssh_servers(folder, [provider])
    write_input(MEGABYTES)
    copy_s = seconds_of(lambda: run_on(requester, *scp, "input.bin", f"root@{provider.address}:{folder}/copy.bin"))
    Path("copy.bin").unlink()
    return copy_s


def count_received_bytes(hosts: Sequence[Host]) -> int:
    """Return the bytes that these hosts have received from others."""
    lines = (line.split() for host in hosts for line in run_on(host, "cat", "/proc/net/dev").splitlines()[2:])
    return sum(int(words[1]) for words in lines if words[0] != "lo:")


def measure_pause_s(requester: Host, providers: Sequence[Host]) -> float:
    """Run the chain on all providers, and check its final state and that no provider has fetched a state."""
    Path("segment.py").write_text(SEGMENT)
    received_bytes = count_received_bytes(providers)
    options = ("--runtime", "native", "--checkpoint-exit-code", CHECKPOINT_CODE, "--out", "results")
    proof = ("--proof", "trust") if len(providers) == 1 else ()
    run_on(requester, QUORATE, "run", *options, *proof, "segment.py")
    if count_received_bytes(providers) - received_bytes >= MEGABYTES * len(MEGABYTE):
        raise SystemExit("a provider has fetched a state that it had written itself")
    with Path("input.bin").open("ab") as file:
        file.write(b"." * SEGMENTS)
    require_equal(hash_file(Path("results/state.bin")), hash_file(Path("input.bin")))
    jobs = json.loads(run_on(requester, QUORATE, "list", "--json"))["jobs"]
    require_equal(len(jobs), SEGMENTS)
    times_ms = sorted(job["submitted_ms"] for job in jobs)[1:]
    return statistics.median(after - before for before, after in pairwise(times_ms)) / 1000


def measure(members: int, name: str) -> Figure:
    with open_lan() as lan:
        requester = lan.host("requester")
        providers = [lan.host(f"p{number}") for number in range(members)]
        scp_s = measure_scp_s(lan.folder, requester, providers[0])
        start_network(requester, providers)
        pause_s = measure_pause_s(requester, providers)
    return Figure(f"Pause with a state of {MEGABYTES:,} MB, {name}", "s", pause_s, "one scp", scp_s, at_most=2)


def main() -> None:
    run(QUORATE, "runtime", "add", "native")
    figures = [measure(4, "a vote of four members"), measure(1, "one member")]
    report(f"{METHOD} The load average was {os.getloadavg()[1]:.0f}.", figures)


if __name__ == "__main__":
    main()
