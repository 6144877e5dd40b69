"""pandas over a large data set, beside plain Python; and what a second job over it sends.

One provider runs the jobs, so that it has a core to itself as plain Python has.
"""

from __future__ import annotations

import shutil
import sys
from pathlib import Path

from _measure import (
    QUORATE,
    ROOT,
    Figure,
    report,
    require_equal,
    run,
    sized,
    versioned,
    workplace,
)
from _network import Network, network

MEGABYTES = sized(200, 2)
MEMORY_MIB = 300
METHOD = (
    f"`examples/everyday/month.py` reads a CSV file in parts, in the runtime `python` with {MEMORY_MIB} MiB, at one "
    "provider. One run each. Traffic is what the kernel counts on loopback."
)


def loopback_bytes() -> int:
    lines = Path("/proc/net/dev").read_text().replace(":", " ").splitlines()
    return next(int(words[1]) for words in map(str.split, lines) if words[0] == "lo")


def job(net: Network, expected: bytes) -> tuple[float, float]:
    """Seconds, and megabytes between the nodes."""
    options = ("--runtime", "python", "--proof", "trust", "--memory-mib", str(MEMORY_MIB), "--data", "trips")
    before = loopback_bytes()
    output, seconds = run(QUORATE, "run", *options, "month.py", "3", QUORATE_HOME=str(net.home))
    require_equal(output, expected)
    return seconds, (loopback_bytes() - before) / 1e6


def main() -> None:
    run(QUORATE, "runtime", "add", "python")
    with workplace() as folder, network(1) as net:
        shutil.copy(ROOT / "examples" / "everyday" / "month.py", folder)
        run(sys.executable, "month.py", "make", str(MEGABYTES))
        expected, plain_s = run(sys.executable, "month.py", "3")
        run(QUORATE, "data", "add", "trips.csv", QUORATE_HOME=str(net.home))
        first_s, first_mb = job(net, expected)
        second_s, second_mb = job(net, expected)
    peer = f"plain {versioned('pandas')}"
    figures = [
        Figure(f"The first job over a sealed data set of {MEGABYTES} MB", "s", first_s, peer, plain_s),
        Figure("The second job", "s", second_s, peer, plain_s, at_most=4),
        Figure("Traffic of the second job", "MB", second_mb, "the first job", first_mb, at_most=0.01),
    ]
    report(METHOD, figures)


if __name__ == "__main__":
    main()
