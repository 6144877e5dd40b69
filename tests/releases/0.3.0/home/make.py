"""Made the specimens in this folder, in `../verified` and in `../evm`, once. It runs under release 0.3.0 only.

    cd CHECKOUT_OF_4d21432c && PYTHONPATH=. .venv/bin/python make.py OUT [NETWORK...]

    local.tar.xz      the stopped home of a local network, the home of a tenant, and the user's working folder
    migrated.tar.xz   the local network of release 0.2.0, which 0.3.0 has migrated, upgraded to protocol 10 and used
    founders.tar.xz   the stopped homes of four organisations, each with a governor and a validator, and of a provider
    north.zip         written by `quorate node backup` at one of those organisations
    NETWORK.json      when the network was stopped, and what 0.3.0 answered to commands with --json before that

Logs and compiled programs are left out. The keys were made for these homes and guard nothing.
"""

from __future__ import annotations

import contextlib
import io
import json
import os
import shlex
import shutil
import subprocess
import sys
import tarfile
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

from tests.support.apps import COUNTER

from quorate.adapters.consensus.cometbft.process import find_engine
from quorate.cli.main import main as command
from quorate.execute.runtimes.store import RuntimeStore

SOURCE, OUT, WORK = Path.cwd(), Path(sys.argv[1]).absolute(), Path("/tmp/specimen-home")
VERIFIED = OUT.parent / "verified"
FOUNDERS = ("north", "east", "south", "west")
LEFT_OUT = ("log.txt", "supervisor.log", "cometbft.log", "artefacts", "__pycache__")
POLICY = """policy = "house"
version = 1

[[rule]]
name = "all other work"
allow = "true"

[[rule]]
name = "no betting"
deny = 'job.purpose == "betting"'
"""
CLAUSE = """clause = "flood"
version = 1
region = "TG"
domain = "disaster-risk"
risk = "flood"
authorities = ["office"]
needed = 1

[on]
event = "rain/mono"
from = ["office"]
when = "event.data.mm > 120.5"
keep = "10y"

[[step]]
name = "mirror"
run = "reverse.wasm"
input = { stdin = "event.data" }
operators = ["operator-1", "operator-2", "operator-3", "operator-4"]

[[step]]
name = "pay"
pay = "cover"
to = "farmers"
amount = "event.data.mm"
at_most = 500
once_for = ["event.data.place"]
"""
APP = """import sqlite3


def app(environ, start_response):
    with sqlite3.connect("notes.db") as notes:
        notes.execute("CREATE TABLE IF NOT EXISTS notes (text)")
        if environ["REQUEST_METHOD"] == "POST":
            text = environ["wsgi.input"].read(int(environ["CONTENT_LENGTH"])).decode()
            notes.execute("INSERT INTO notes VALUES (?)", (text,))
            with open("initials.txt", "a") as file:
                file.write(text[0])
        texts = [text for (text,) in notes.execute("SELECT text FROM notes")]
    notes.close()
    start_response("200 OK", [("Content-Type", "text/plain")])
    with open("initials.txt") as file:
        return [" ".join([file.read(), *texts]).encode()]
"""
MAP = """import json, os, signal, sys

import quorate


# The job of a public map does not name the working folder, so the map can go on under another path.
@quorate.job(runtime="python-small", parts=5, public=True)
def square(number):
    return number * number


calls = square.submit_map(range(10))
for _ in calls.as_completed():
    if sys.argv[1:] == ["kill"]:
        print(json.dumps(calls.jobs), flush=True)
        os.kill(os.getpid(), signal.SIGKILL)
print(json.dumps({"results": calls.results(), "jobs": calls.jobs}))
"""
FILES = {
    "house.toml": POLICY,
    "flood.toml": CLAUSE,
    "notes/app.py": APP,
    "notes/initials.txt": ">",
    "site/index.html": "<h1>Notes</h1>",
    "squares.py": MAP,
    "count.wat": COUNTER,
    "endless.wat": '(module (memory (export "memory") 1) (func (export "_start") (loop (br 0))))',
    "fares.py": "print(open('trips.csv').read().split()[1:])\nopen('count.txt', 'w').write('2')\n",
    "open.txt": "cilbup",
    "word.txt": "terces",
    "trips.csv": "km,fare\n3,9\n5,14\n",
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
    code, printed = attempt(home, line)
    assert code == 0, (line, printed)
    return printed


def ask(home: str, line: str) -> Any:
    return json.loads(quorate(home, f"{line} --json"))


def until(holds: Callable[[], object]) -> None:
    deadline = time.monotonic() + 240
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
    """Notes what `quorate verify` says about a file in a home that knows no network."""
    with contextlib.chdir(VERIFIED):
        code, printed = attempt("nowhere", shlex.join(["verify", name, *options, "--json"]))
    cases = json.loads(path.read_text()) if (path := VERIFIED / "cases.json").exists() else []
    case = {"file": name, "options": options, "exit_code": code, "outcome": json.loads(printed)["outcome"]}
    path.write_text(json.dumps([*(one for one in cases if one["file"] != name), case], indent=1) + "\n")


def keep_receipt(home: str, line: str, name: str) -> None:
    quorate(home, f"{line} --out {VERIFIED / name}")
    judge(name, "--network-id", ask(home, "node status")["network"])


def work_in_a_team() -> dict[str, Any]:
    quorate("local", "tenant add research --spend-day 5000000")
    for name in ("ann", "ben"):
        quorate(name, f"tenant join {ask('local', 'tenant invite research --role submitter')['invitation']}")
    job = ask("ann", "run reverse.wasm --input word.txt")["job"]
    quorate("ann", f"team share {job} --to {quorate('ben', 'key show')} --days 365")
    quorate("ben", f"team comment {job} 'June is missing'")
    quorate("ben", f"team copy {job} --input open.txt")
    quorate("local", "token new reports --scope jobs:read --tenant research")
    return answers("ben", f"team show {job}", f"result {job}", "grant list")


def pay_from_a_cover() -> str:
    for name in ("office", "auditor", "farmers"):
        quorate("local", f"key new {name}")
    terms = "--most 500 --fund 900 --once-for event.data.place --period 30d --period-most 800 --until +1y"
    quorate("local", f"cover new cover --witness auditor --needed 1 {terms}")
    quorate("local", "clause sign flood.toml --as office")
    quorate("local", "clause publish flood.toml")
    event = {"specversion": "1.0", "id": "1", "source": "rain/mono", "type": "rain", "region": "TG"}
    event |= {"time": time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime()), "data": {"mm": 143, "place": "Kara"}}
    Path("rain.json").write_text(json.dumps(event))
    follow = [sys.executable, "-m", "quorate", "witness", "follow", "--clause", "flood.toml", "--as", "auditor"]
    with subprocess.Popen(follow) as witness:
        try:
            case = ask("local", "event send rain.json --as office")["effects"][0]["case"]
            until(lambda: ask("local", f"case show {case}")["state"] == "paid")
            quorate("local", f"case export {case} --out {VERIFIED / 'case_of_keyed_cover.zip'}")
        finally:
            witness.terminate()
    log = ask("local", "audit key")
    judge("case_of_keyed_cover.zip", "--log-key", log["key"], "--network-id", log["network"])
    return str(case)


def use_the_market() -> None:
    for line in (
        "run reverse.wasm --input word.txt --buy auction --replication 1",
        "run reverse.wasm --input word.txt --proof spot",
        "shares mean trips.csv --column fare",
        "account send 5000 --to provider-1",
        "stake add 100 --of provider-1",
        "friend add provider-2 --credit 5000 --of provider-1",
        "function add search --per-call 20 --per-minute 50",
        "channel open provider-1 500000",
        "run reverse.wasm --input word.txt --proof trust",
        "reservation add --from +2h --until +5m",
        "note add 19",
        "ticket buy 1",
        "data add trips.csv",
        "credential issue model reverse.wasm --claim checked_by=office",
        "key hold --as office",
        "key hold --as farmers",
    ):
        quorate("local", line)
    holders = ",".join(quorate("local", f"key show --as {name}") for name in ("office", "farmers"))
    quorate("local", f"key share --with {holders} --needed 2")


def local() -> dict[str, Any]:
    quorate("local", "localnet up --nodes 4 --door 127.0.30.9:10300")
    quorate("local", "policy publish house.toml")
    public = ask("local", "run reverse.wasm --input open.txt --public")["job"]
    native = ask("local", "run fares.py --file trips.csv --runtime native")["job"]
    quorate("local", "key rotate")
    private = ask("local", "run reverse.wasm --input word.txt")["job"]
    keep_receipt("local", f"receipt {native}", "native.json")
    quorate("local", f"receipt {public} --evm --out {OUT.parent / 'evm' / 'paid.json'}")
    quorate("local", "contract assemble counter.mha")
    contract = ask("local", "contract deploy counter.mhb")["contract"]
    quorate("local", f"contract call {contract} add --arg amount=42")
    quorate("local", "serve notes/app.py --name notes --days 300 --spend-day 100000")
    quorate("local", "serve site --name site --days 300")
    for word in ("first", "second"):
        quorate("local", f"service send notes {word}")
    keep_receipt("local", "service receipt notes 1", "service_of_edition_2.json")
    case, team = pay_from_a_cover(), work_in_a_team()
    use_the_market()
    killed = subprocess.run([sys.executable, "squares.py", "kill"], stdout=subprocess.PIPE, check=False)
    parts = json.loads(killed.stdout)
    settled("local")
    keep_receipt("local", f"receipt {parts[0]}", "part_of_a_map.json")
    groups = "key data note ticket policy clause case tenant token channel reservation function"
    said = answers(
        "local",
        *(f"{verb} {job}" for job in (public, native, private) for verb in ("status", "result")),
        *(f"{group} list" for group in groups.split()),
        *("list", "friend list --of provider-1", "account --as farmers", "credential issuer", "cover show cover"),
        *(f"contract state {contract}", "service show notes", "service logs notes", "service show site"),
        *(f"case show {case}", "audit key", "audit search", "audit check"),
    )
    running = ask("local", "submit endless.wat --public --proof rerun --fuel 1e11 --hours 0.01")["job"]
    until(lambda: ask("local", f"status {running}")["state"] == "running")
    jobs = [public, native, private]
    return {"jobs": jobs, "running": running, "parts": parts, "contract": contract, "answers": said | team}


def migrated() -> dict[str, Any]:
    earlier = SOURCE / "tests" / "releases" / "0.2.0" / "home"
    before = json.loads((earlier / "said.json").read_text())["local"]
    (WORK / "migrated").mkdir(0o700)
    subprocess.run(
        ["tar", "-xf", earlier / "local.tar.xz", "-C", WORK / "migrated", "--strip-components=1"], check=True
    )
    quorate("migrated", "localnet up")
    quorate("migrated", "network upgrade")
    until(lambda: attempt("migrated", "quote reverse.wasm --input word.txt --replication 4")[0] == 0)
    jobs = [*before["jobs"], ask("migrated", "run reverse.wasm --input word.txt")["job"]]
    until(lambda: ask("migrated", "service show book")["state"] == "running")
    quorate("migrated", "service send book third")
    settled("migrated")
    keep_receipt("migrated", f"receipt {jobs[-1]}", "after_an_upgrade.json")
    said = answers(
        "migrated",
        *(f"{verb} {job}" for job in jobs for verb in ("status", "result")),
        *(f"{group} list" for group in ("key", "data", "note", "policy", "clause", "case")),
        *("list", "network upgrade", f"contract state {before['contract']}", "service show book"),
        *("service logs book", f"case show {before['case']}", "audit key", "audit check"),
    )
    return {"jobs": jobs, "contract": before["contract"], "answers": said}


def decided(line: str) -> Any:
    """Lets three of the four governors decide."""
    proposed = ask("north", line)
    number = proposed.get("proposal") or proposed["number"]
    for name in ("east", "south"):
        quorate(name, f"network approve {number}")
    return proposed


def founders() -> dict[str, Any]:
    os.environ["QUORATE_COMETBFT"] = str(shutil.copy(find_engine(), WORK))  # the settings of a validator keep this path
    for number, name in enumerate(FOUNDERS, 1):
        quorate(name, f"network card {name} --listen 127.0.30.{number}:10300")
    for name in FOUNDERS:
        quorate(name, "network found " + " ".join(f"{other}.card" for other in FOUNDERS))
    starts = [
        subprocess.Popen([sys.executable, "-m", "quorate", "--home", WORK / n, "node", "start"]) for n in FOUNDERS
    ]
    assert [start.wait() for start in starts] == [0] * len(FOUNDERS)
    until(lambda: attempt("north", "account")[0] == 0)
    line = decided("network invite --operator north --machines 2")["line"]
    quorate("provider", f"node join {line} --name north-1")
    until(lambda: attempt("north", "quote reverse.wasm --input word.txt --proof trust")[0] == 0)
    job = ask("north", "run reverse.wasm --input word.txt --proof trust")["job"]
    settled("north")
    keep_receipt("north", f"receipt {job}", "under_governors.json")
    decided("network pay 5000 --to north-1")
    quorate("north", "network pay 7000 --to north-1")
    lines = ("network governors", "network members", "network desk", "ledger status", "account")
    said = answers("north", *lines, f"status {job}", f"result {job}") | answers("east", "network desk", "account")
    (OUT / "north.zip").unlink(missing_ok=True)
    quorate("north", f"node backup {OUT / 'north.zip'}")
    return {"jobs": [job], "answers": said}


@contextlib.contextmanager
def working_folder() -> Iterator[None]:
    shutil.rmtree(WORK, ignore_errors=True)
    for name, text in FILES.items():
        (path := WORK / "files" / name).parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text)
        os.utime(path, (1_790_000_000, 1_790_000_000))
    for name in ("guests/reverse.wasm", "contracts/counter.mha"):
        shutil.copy(SOURCE / "examples" / name, WORK / "files")
    with contextlib.chdir(WORK / "files"):
        yield


def freeze(fill: Callable[[], dict[str, Any]], running: tuple[str, ...], *others: str) -> None:
    with working_folder():
        try:
            said = fill()
        finally:
            for home in running:
                attempt(home, "node stop")
    (OUT / f"{fill.__name__}.json").write_text(json.dumps({"stopped_s": int(time.time()), **said}, indent=1) + "\n")

    def plain(entry: tarfile.TarInfo) -> tarfile.TarInfo | None:
        return None if Path(entry.name).name in LEFT_OUT else entry

    with tarfile.open(OUT / f"{fill.__name__}.tar.xz", "w:xz", preset=9) as archive:
        for home in (*running, *others):
            archive.add(WORK / home, home, filter=plain)


def main() -> None:
    os.environ |= {"QUORATE_WARM_SECONDS": "0", "QUORATE_GATEWAY_PORT": "0", "TZ": "UTC"}
    wanted = sys.argv[2:] or ["local", "migrated", "founders"]
    os.environ |= {"QUORATE_RUNTIMES": str(RuntimeStore().folder), "HOME": str(WORK)}
    if "local" in wanted:
        freeze(local, ("local",), "ann", "ben", "files")
    os.environ |= {"QUORATE_RUNTIMES": os.devnull, "QUORATE_NATIVE": "off"}
    if "migrated" in wanted:
        freeze(migrated, ("migrated",))
    if "founders" in wanted:
        freeze(founders, ("provider", *FOUNDERS))


if __name__ == "__main__":
    main()
