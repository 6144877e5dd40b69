"""Made the specimens in this folder and in `../requests`, once, under release 0.4.0 on x86-64.

    cd CHECKOUT_OF_0d0b96f75 && PYTHONPATH=. .venv/bin/python make.py OUT [bundles] [requests]

    NAME.zip                  a bundle; `cases.json` has the options that it needs, and what 0.4.0 said about it
    beside.tar.xz             the withheld files, their openings, and the directories of large files
    ../requests/owner.tar.xz  the home of an owner of data, and the folder with its table and all exchanged files
    ../requests/cases.json    commands that read these, and what 0.4.0 answered

The keys were made for these specimens and guard nothing. The patients are invented.
"""

from __future__ import annotations

import contextlib
import json
import os
import shlex
import shutil
import subprocess
import sys
import tarfile
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from quorate.execute.runtimes.store import RuntimeStore

SOURCE, OUT, WORK = Path.cwd(), Path(sys.argv[1]).absolute(), Path("/tmp/specimen-bundles")
STUDY = """\
import csv, gzip, os, random, sys, time
fares = [float(row["fare"]) for row in csv.DictReader(open("data/trips.csv"))]
print(sum(fares), sys.argv[1:], os.environ.get("UNIT"), sys.stdin.read(), time.strftime("%c %Z"))
with gzip.open("draw.gz", "wt") as file:
    file.write(f"{random.choices(fares, k=9)} {time.time()} {os.getcwd()} {os.stat('data/trips.csv').st_mtime}")
"""
FIT = """\
trips <- read.csv("data/trips.csv")
print(coef(lm(fare ~ km, trips)), digits = 12)
cat(runif(1), format(Sys.time(), usetz = TRUE), commandArgs(TRUE), R.version.string, fill = TRUE)
saveRDS(sample(trips$fare), "draw.rds")
png("fares.png", 240, 240); plot(trips); invisible(dev.off())
"""
CELLS = ("import random\nfares = open('data/trips.csv').read().split()[1:]\nprint(fares)", "random.choice(fares)")
NOTEBOOK = {
    "nbformat": 4,
    "nbformat_minor": 2,
    "metadata": {"kernelspec": {"name": "python3", "display_name": "Python 3", "language": "python"}},
    "cells": [
        {"cell_type": "code", "source": code, "metadata": {}, "outputs": [], "execution_count": None} for code in CELLS
    ],
}
FILES = {
    "data/trips.csv": "km,fare\n3,9.5\n12,31.25\n7,18.0\n",
    "tables/zones.csv": "zone,rate\nnorth,2.5\n",
    "note.txt": "June",
    "study.py": STUDY,
    "fit.R": FIT,
    "large.py": 'open("large.csv", "wb").write(b"0,0\\n" * 17 * 2**20 + open("tables/zones.csv", "rb").read())\n',
    "large.R": 'cat(readLines("data/trips.csv")[2], runif(1), readLines("tables/zones.csv")[2], fill = TRUE)\n',
    "notes.ipynb": json.dumps(NOTEBOOK),
    "build/Makefile": "sorted.txt: words.txt order.sh\n\tbash order.sh words.txt > sorted.txt\n",
    "build/order.sh": 'set -e\nsort "$1"\necho "$RANDOM $(date -r "$1")"\n',
    "build/words.txt": "river\ngarden\n",
}


def quorate(home: str, line: str) -> Any:
    """Returns the JSON of a command that must succeed."""
    print(f"{home}: {line}", file=sys.stderr)
    command = [sys.executable, "-m", "quorate", "--home", WORK / home, *shlex.split(line), "--json"]
    done = subprocess.run(command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, text=True, check=False)
    assert done.returncode == 0, (line, done.stdout)
    return json.loads(done.stdout)


@contextlib.contextmanager
def working_folder(files: dict[str, str]) -> Iterator[None]:
    shutil.rmtree(WORK / "files", ignore_errors=True)
    for name, text in files.items():
        (path := WORK / "files" / name).parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text)
        os.utime(path, (1_790_000_000, 1_790_000_000))
    with contextlib.chdir(WORK / "files"):
        yield


def make_signed() -> None:
    for name, line in {
        "python": "study.py --dir data --env UNIT=km --input note.txt --arg 7",
        "python-withheld": "study.py --withhold data/trips.csv",
        "webassembly": "study.py --dir data --runtime python-small --env UNIT=km --input note.txt",
        "notebook": "notes.ipynb --dir data",
        "r": "fit.R --dir data --seed 7 --arg June",
        "r-withheld-large": "large.R --withhold data/trips.csv --data tables",
    }.items():
        quorate("author", f"run {line} --bundle {name}.zip --out ../results")
    with contextlib.chdir("build"):
        quorate("author", "run make --file words.txt --file order.sh --bundle ../make.zip --out ../../results")
    for name in ("python", "r", "webassembly"):
        quorate("reader", f"rerun {name}.zip --sign")


def make_voted() -> str:
    """Returns the id of the network."""
    quorate("local", "localnet up --nodes 3")
    try:
        for name in ("python", "r"):
            quorate("local", f"rerun {name}.zip --network")
        for name, line in {
            "python-voted-large": "large.py --data tables --runtime native",
            "webassembly-voted": "study.py --dir data --runtime python-small --public",
        }.items():
            job = quorate("local", f"run {line} --out ../results")["job"]
            quorate("local", f"receipt {job} --bundle {name}.zip")
        return str(quorate("local", "localnet status")["network"])
    finally:
        quorate("local", "localnet down --purge")


def bundles() -> None:
    with working_folder(FILES):
        make_signed()
        network, cases = make_voted(), {}
        author = quorate("author", "key signer")["did"]
        for path in sorted(Path().glob("*.zip")):
            shutil.copy(path, OUT)
            is_voted = path.stem in ("python", "r") or "voted" in path.stem
            verify = f"verify {path}" + ("" if "voted" in path.stem else f" --signer {author}")
            verify += f" --network-id {network}" if is_voted else ""
            supplied = f" --file data/trips.csv --opening {path.stem}.opening" if "withheld" in path.stem else ""
            cases[path.stem] = {line: quorate("nowhere", line) for line in (verify, f"rerun {path}{supplied}")}
        (OUT / "cases.json").write_text(json.dumps(cases, indent=1) + "\n")
        with tarfile.open(OUT / "beside.tar.xz", "w:xz") as archive:
            for path in sorted([Path("data"), *Path().glob("*.opening"), *Path().glob("*.large")]):
                archive.add(path)


def hold(purpose: str, name: str) -> str:
    """Makes a request, runs it at the owner, and returns the id of the held run."""
    before = set((WORK / "owner").glob("requests/held/*"))
    quorate("analyst", f"request new clinic study.py --purpose '{purpose}' --days 3650 --out {name}")
    quorate("owner", f"request run {name} --yes --memory-mib 1024")
    (held,) = set((WORK / "owner").glob("requests/held/*")) - before
    return held.name


def requests() -> None:
    examples, out = SOURCE / "examples" / "requests", OUT.parent / "requests"
    out.mkdir(exist_ok=True)
    for home in ("owner", "analyst"):
        shutil.rmtree(WORK / home, ignore_errors=True)
    names = ("study.py", "visits.toml", "north/visits.csv")
    with working_folder({Path(name).name: (examples / name).read_text() for name in names}):
        quorate("owner", "data publish visits.toml --out clinic")
        released = hold("sugar by age", "request.zip")
        quorate("owner", f"request release {released} stdout --out answer.zip")
        (opening,) = (WORK / "owner").glob(f"requests/held/{released}/*opening*")
        shutil.copy(opening, "answer.opening")
        confirm = "rerun answer.zip --file visits.csv --opening answer.opening"
        quorate("reader", f"{confirm} --sign")
        quorate("owner", f"request refuse {hold('small groups', 'refused.zip')} 'Too few.' --out refusal.zip")
        waiting = hold("a second look", "waiting.zip")
        quorate("owner", "request list --out record.zip")
        lines = {
            "nowhere": (
                *(f"verify {name}.zip --signer clinic" for name in ("answer", "refusal")),
                "request audit record.zip answer.zip refusal.zip --signer clinic",
                "rerun request.zip",
                confirm,
            ),
            "owner": ("key signer", "request list", "request show request.zip", f"request show {waiting}"),
        }
        answers = {f"{home}: {line}": quorate(home, line) for home in lines for line in lines[home]}
    (out / "cases.json").write_text(json.dumps({"waiting": waiting, "answers": answers}, indent=1) + "\n")
    with tarfile.open(out / "owner.tar.xz", "w:xz") as archive:
        for name in ("owner", "files"):
            archive.add(WORK / name, name)


def main() -> None:
    os.environ |= {"QUORATE_WARM_SECONDS": "0", "QUORATE_GATEWAY_PORT": "0", "TZ": "Europe/Oslo"}
    os.environ |= {"QUORATE_RUNTIMES": str(RuntimeStore().folder), "HOME": str(WORK)}
    for make in (requests, bundles):
        if make.__name__ in (sys.argv[2:] or [make.__name__]):
            make()


if __name__ == "__main__":
    main()
