"""The directories of the running maker, and the functions with which it runs commands and writes specimens."""

from __future__ import annotations

import contextlib
import io
import json
import os
import shlex
import shutil
import sys
import tarfile
import time
from collections.abc import Callable
from fnmatch import fnmatch
from itertools import chain
from pathlib import Path
from typing import Any

from tests.support.repository import ROOT

from quorate.cli.main import main as command

PART = sys.argv[1]
OUT = Path(sys.argv[2]).absolute()
WORK = Path(f"/tmp/specimen-{PART}")
"""Specimens name this directory, and the tests replace it. It has the homes, and the working directory `files`."""
VERIFIED = OUT / "verified"
ATTEMPTS = 3
FILE_TIME_S = 1_790_000_000
LEFT_OUT = ("log.txt", "supervisor.log", "cometbft.log", "artefacts", "__pycache__")
LOCAL_ARCHIVES = {
    "first_providers": ("local/provider-[12]",),
    "last_providers": ("local/provider-[3-9]",),
    "inputs": ("local/node/blobs", "*/client/batches"),
    "ledger": ("local/sequencer",),
}


def attempt(home: str, line: str) -> tuple[int, str]:
    printed = io.TextIOWrapper(io.BytesIO(), write_through=True)
    os.environ["QUORATE_HOME"] = str(WORK / home)
    print(f"{home}: {line[:100]}", file=sys.stderr)
    with contextlib.redirect_stdout(printed):
        code = command(shlex.split(line))
    os.environ.pop("QUORATE_AS", None)
    printed.seek(0)
    return code, printed.read().strip()


def quorate(home: str, line: str) -> str:
    """Return the output of a command that must succeed. On a busy machine, its worker may not start in time."""
    for _ in range(ATTEMPTS):
        code, printed = attempt(home, line)
        if code == 0 or "the run ended with worker death" not in printed:
            break
    assert code == 0, (line, printed)
    return printed


def ask(home: str, line: str) -> Any:
    return json.loads(quorate(home, f"{line} --json"))


def until(holds: Callable[[], object]) -> None:
    deadline = time.monotonic() + 600
    while not holds():
        assert time.monotonic() < deadline
        time.sleep(2)


def settled(home: str) -> list[str]:
    jobs = [job["job"] for job in ask(home, "list")["jobs"]]
    for job in jobs:
        attempt(home, f"status {job} --watch")
    return jobs


def answers(home: str, *lines: str) -> dict[str, Any]:
    return {f"{home}: {line}": ask(home, line) for line in lines}


def judge(name: str, *options: str) -> None:
    """Note what `quorate verify` says about a file in a home that knows no network."""
    with contextlib.chdir(VERIFIED):
        code, printed = attempt("nowhere", shlex.join(["verify", name, *options, "--json"]))
    cases = json.loads(path.read_text()) if (path := VERIFIED / "cases.json").exists() else []
    case = {"file": name, "options": options, "exit_code": code, "outcome": json.loads(printed)["outcome"]}
    path.write_text(json.dumps([*(one for one in cases if one["file"] != name), case], indent=1) + "\n")


def keep_receipt(home: str, line: str, name: str) -> None:
    quorate(home, f"{line} --out {output_path(f'verified/{name}')}")
    judge(name, "--network-id", ask(home, "node status")["network"])


def output_path(name: str) -> Path:
    """Return the place of a specimen, whose directory then exists."""
    (OUT / name).parent.mkdir(parents=True, exist_ok=True)
    return OUT / name


def write_json(name: str, document: object) -> None:
    output_path(name).write_text(json.dumps(document, indent=1) + "\n")


def write_files(files: dict[str, str]) -> None:
    for name, text in files.items():
        Path(name).parent.mkdir(parents=True, exist_ok=True)
        Path(name).write_text(text)
        os.utime(name, (FILE_TIME_S, FILE_TIME_S))


def write_archive(name: str, top: Path, *patterns: str, without: tuple[str, ...] = ()) -> None:
    """Archive what the patterns match below `top`, without logs, compiled programs and the user's name."""

    def clean(entry: tarfile.TarInfo) -> tarfile.TarInfo | None:
        entry.uname = ""
        entry.gname = ""
        is_left_out = Path(entry.name).name in LEFT_OUT or any(fnmatch(entry.name, pattern) for pattern in without)
        return None if is_left_out else entry

    with tarfile.open(output_path(name), "w:xz", preset=9) as archive:
        for pattern in patterns:
            paths = sorted(top.glob(pattern))
            assert paths, pattern
            for path in paths:
                archive.add(path, path.relative_to(top), filter=clean)


def freeze_network(fill: Callable[[], dict[str, Any]], running: tuple[str, ...], kept: tuple[str, ...]) -> None:
    """Call `fill`, stop the `running` homes in their order, and save its answers and the `kept` directories."""
    write_files({"open.txt": "cilbup", "word.txt": "terces"})
    shutil.copy(ROOT / "examples/guests/reverse.wasm", ".")
    try:
        said = fill()
    finally:
        for home in running:
            attempt(home, "node stop")
    write_json(f"home/{PART}.json", {"stopped_s": int(time.time()), **said})
    archive_homes(WORK, kept)


def archive_homes(top: Path, kept: tuple[str, ...]) -> None:
    """Archive the homes. The local network takes several files, because one would be too large."""
    if PART == "local":
        for name, patterns in LOCAL_ARCHIVES.items():
            write_archive(f"home/local.{name}.tar.xz", top, *patterns)
        write_archive("home/local.tar.xz", top, *kept, without=tuple(chain(*LOCAL_ARCHIVES.values())))
    else:
        write_archive(f"home/{PART}.tar.xz", top, *kept)


def buy_job(home: str) -> str:
    """Run a private job as soon as a provider offers it, and return its id when it is settled."""
    line = "reverse.wasm --input word.txt --proof trust"
    until(lambda: attempt(home, f"quote {line}")[0] == 0)
    job = ask(home, f"run {line}")["job"]
    settled(home)
    return str(job)
