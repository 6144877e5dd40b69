"""Made the specimens in this folder, once. It runs under release 0.2.0 only, and nothing runs it again.

    cd CHECKOUT_OF_1ac817fe && PYTHONPATH=. .venv/bin/python make.py OUT

    local.tar.xz       the stopped home of a local network with four providers
    founder.zip        written by `quorate node backup` on the running founder of a network with four more machines
    founder.tar.xz     the stopped homes of those five machines
    said.json          for both networks: commands, and what 0.2.0 has answered with --json

Logs and compiled programs are left out. The keys were made for these homes and guard nothing.
"""

from __future__ import annotations

import json
import os
import shutil
import subprocess
import sys
import tarfile
from pathlib import Path
from typing import Any

from tests.support.apps import COUNTER

SOURCE, OUT, WORK = Path.cwd(), Path(sys.argv[1]).absolute(), Path("/tmp/specimen-home")
FOUNDER = "127.0.20.2:10200"
POLICY = """policy = "house"
version = 1

[[rule]]
name = "all other work"
allow = "true"

[[rule]]
name = "no betting"
deny = 'job.purpose == "betting"'
"""
CLAUSE = """clause = "mirror"
version = 1
region = "TG"
domain = "disaster-risk"
risk = "flood"
authorities = ["office"]
needed = 1

[on]
event = "rain/mono"
from = ["office"]
when = "event.data.mm > 120"
show = "{mm} mm"

[[step]]
name = "there"
run = "reverse.wasm"
input = { stdin = "event.data" }
"""
RAIN = {"specversion": "1.0", "id": "ev-1", "source": "rain/mono", "type": "rain", "region": "TG", "data": {"mm": 143}}


def quorate(home: str, *words: str) -> str:
    line = [sys.executable, "-m", "quorate", "--home", str(WORK / home), *words]
    done = subprocess.run(line, capture_output=True, text=True, cwd=WORK / "files")
    assert done.returncode == 0, done
    return done.stdout


def ask(home: str, *words: str) -> Any:
    return json.loads(quorate(home, *words, "--json"))


def write_files() -> None:
    shutil.rmtree(files := WORK / "files", ignore_errors=True)  # signing writes keys into the clause
    files.mkdir(parents=True)
    for name in ("guests/reverse.wasm", "contracts/counter.mha"):
        shutil.copy(SOURCE / "examples" / name, files)
    texts = {"house.toml": POLICY, "mirror.toml": CLAUSE, "rain.json": json.dumps(RAIN), "count.wat": COUNTER}
    for name, text in {**texts, "open.txt": "cilbup", "word.txt": "terces", "trips.csv": "km,fare\n3,9\n"}.items():
        (files / name).write_text(text)
    quorate("local", "contract", "assemble", "counter.mha")


def fill(home: str, provider: str) -> dict[str, Any]:
    """Uses the network, and returns what it says afterwards."""
    quorate(home, "policy", "publish", "house.toml")
    quorate(home, "run", "reverse.wasm", "--input", "open.txt", "--public")
    quorate(home, "run", "reverse.wasm", "--input", "word.txt")
    jobs = [job["job"] for job in ask(home, "list")["jobs"]]
    quorate(home, "account", "send", "5000", "--to", provider)
    contract = quorate(home, "contract", "deploy", "counter.mhb").split()[-1]
    for amount in (5, 37):
        quorate(home, "contract", "call", contract, "add", "--arg", f"amount={amount}")
    quorate(home, "serve", "count.wat", "--name", "book", "--days", "300", "--spend-day", "100000")
    for word in ("first", "second"):
        quorate(home, "service", "send", "book", word)
    quorate(home, "data", "add", "trips.csv")
    quorate(home, "note", "add", "19")
    quorate(home, "key", "new", "office")
    quorate(home, "clause", "sign", "mirror.toml", "--as", "office")
    quorate(home, "clause", "publish", "mirror.toml")
    quorate(home, "event", "send", "rain.json", "--as", "office")
    case = quorate(home, "event", "send", "rain.json", "--as", "office").split()[-1]
    quorate(home, "case", "show", case, "--watch")
    quorate(home, "case", "export", case, "-o", f"{home}-case.zip")  # this anchors the log
    commands = [
        *(f"{verb} {job}" for job in jobs for verb in ("status", "result")),
        *(f"{group} list" for group in ("key", "data", "note", "policy", "clause", "case")),
        *("list", "account", f"contract state {contract}", "service show book", "service logs book"),
        *(f"case show {case}", "audit key", "audit search", "audit check"),
    ]
    answers = {command: ask(home, *command.split()) for command in commands}
    return {"jobs": jobs, "contract": contract, "case": case, "answers": answers}


def pack(name: str, *homes: str) -> None:
    def plain(entry: tarfile.TarInfo) -> tarfile.TarInfo | None:
        return None if Path(entry.name).name in ("log.txt", "supervisor.log", "artefacts") else entry

    with tarfile.open(OUT / name, "w:xz", preset=9) as archive:
        for home in homes:
            archive.add(WORK / home, home, filter=plain)


def main() -> None:
    os.environ |= {"QUORATE_WARM_SECONDS": "0", "QUORATE_RUNTIMES": os.devnull, "QUORATE_GATEWAY_PORT": "0"}
    write_files()
    said, providers = {}, ("b", "c", "d", "e")
    try:
        quorate("local", "localnet", "up", "--nodes", "4")
        said["local"] = fill("local", "provider-1")
        quorate("local", "localnet", "down")
        write_files()
        quorate("founder", "network", "create", "--listen", FOUNDER)
        for name in providers:
            quorate(name, "node", "join", ask("founder", "network", "invite")["line"], "--name", name)
        said["founder"] = fill("founder", "b")
        quorate("founder", "node", "backup", str(OUT / "founder.zip"))
    finally:
        for home in ("local", *providers, "founder"):
            quorate(home, "node", "stop")
    (OUT / "said.json").write_text(json.dumps(said, indent=1) + "\n")
    pack("local.tar.xz", "local")
    pack("founder.tar.xz", "founder", *providers)


if __name__ == "__main__":
    main()
