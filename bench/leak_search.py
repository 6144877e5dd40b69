"""Searching the outputs of a bundle for the data of a withheld table, beside `sha256sum`."""

from __future__ import annotations

import array
import gzip
import json
import random
import re
import struct
import sys
from pathlib import Path

from _measure import Figure, report, require_equal, run, seconds_of, sized, workplace

ROWS = sized(1_000_000, 300)
PART_BYTES = sized(10_000_000, 8000)
PARTS = {"draws.bin": 70, "draws.bin.gz": 10, "draws.csv": 20}
METHOD = (
    f"A withheld table of {ROWS:,} rows has an identifier, a date, a category and three numbers. The outputs have "
    f"{sum(PARTS.values()) * PART_BYTES:,} bytes of random numbers: 70 % binary, 10 % in gzip and 20 % in CSV. "
    "The last bytes of the binary file are a leak. One run of each side, which includes reading the table."
)


def write_files() -> None:
    draw = random.Random(1)
    ages = [draw.randint(18, 90) for _ in range(ROWS)]
    with open("people.csv", "w") as file:
        file.write("id,born,ward,age,weight,cost\n")
        for number, age in zip(draw.sample(range(10**7, 10**8), ROWS), ages, strict=True):
            born = f"{2020 - age}-{draw.randint(1, 12):02}-{draw.randint(1, 28):02}"
            numbers = f"{age},{draw.uniform(40, 140):.1f},{draw.uniform(0, 9000):.2f}"
            file.write(f"PT{number},{born},{draw.choice(['north', 'south'])},{numbers}\n")
    draws = array.array("d", (draw.gauss(0, 1) for _ in range(PART_BYTES // 8)))
    text = "".join(f"{one:.6f}{',' if at % 5 else chr(10)}" for at, one in enumerate(draws, 1))
    parts = (draws.tobytes(), gzip.compress(draws, 1), text.encode()[:PART_BYTES])
    for (name, count), part in zip(PARTS.items(), parts, strict=True):
        with open(name, "wb") as output:
            output.writelines([part] * count)
    with open("draws.bin", "ab") as output:
        output.write(struct.pack("<100q", *ages[:100]))


def search() -> None:
    from quorate.publishing.leaks.search import LeakSearch

    withheld = LeakSearch({"people.csv": Path("people.csv").read_bytes()})
    findings = withheld.search([(name, Path(name)) for name in PARTS], PARTS)
    peak_kib = int(re.findall(r"VmHWM:\s*(\d+)", Path("/proc/self/status").read_text())[0])
    print(json.dumps([list(findings.leaks), peak_kib / 1024]))


def main() -> None:
    with workplace():
        write_files()
        peer_s = seconds_of(lambda: run("sha256sum", *PARTS))
        printed, own_s = run(sys.executable, __file__, *sys.argv[1:], "--search")
    leaks, peak_mib = json.loads(printed)
    require_equal(leaks, ["draws.bin"])
    figures = [
        Figure("Search 1 GB for a withheld table", "s", own_s, "`sha256sum`", peer_s, at_most=3),
        Figure("Its memory", "MiB", peak_mib, "limit", 1e9 / 2**20, at_most=1),
    ]
    report(METHOD, figures)


if __name__ == "__main__":
    if "--search" in sys.argv:
        search()
    else:
        main()
