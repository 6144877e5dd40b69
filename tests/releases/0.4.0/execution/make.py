"""Made the files in this folder, once, under release 0.4.0 on x86-64 with all three runtimes installed.

    cd CHECKOUT_OF_0d0b96f75 && PYTHONPATH=. .venv/bin/python make.py OUT

    pinned.json        the digests of the engine, the proof system, the runtimes and edition 2 of the native runtime
    jobs.msgpack.xz    complete jobs as the client built them, each with the result that the engine gave
    ../values.json.xz  the form of each value of the protocol

Each job ran twice as at a provider, and gave the same bytes both times.
"""

from __future__ import annotations

import asyncio
import importlib.util
import json
import lzma
import os
import runpy
import shlex
import shutil
import sys
import time
from pathlib import Path
from typing import Any
from unittest.mock import patch

import msgspec
from tests.support.value_types import value_types

from quorate.api.description import whole_description
from quorate.cli.main import main as command
from quorate.client import local_run
from quorate.execute.native.program import MAKERS, entry
from quorate.execute.native.store import NativeStore
from quorate.execute.pins.pinning import pins_digest
from quorate.model.codec import encode

SOURCE, OUT, WORK = Path.cwd(), Path(sys.argv[1]).absolute(), Path("/tmp/specimen-jobs")
SPEC = importlib.util.spec_from_file_location("earlier", SOURCE / "tests/releases/0.3.0/execution/make.py")
earlier = importlib.util.module_from_spec(SPEC)
SPEC.loader.exec_module(earlier)
earlier.PARTS = tuple(name.replace("shim.bin", "shim-2.bin") for name in earlier.PARTS)

FILES = earlier.FILES | {
    "study/settings.py": "RATE = 1.25\n",
    "study/prepare.py": """\
import datetime, glob, locale, multiprocessing, os, pathlib, random, secrets, sys, threading, time
import settings
print(datetime.datetime.now().astimezone(), time.tzname, time.localtime(1_720_000_000))
print(locale.setlocale(locale.LC_ALL, ""))
time.sleep(0.1)
print(time.time(), time.process_time(), os.stat("trips.csv").st_mtime_ns, pathlib.Path.home(), __file__, sys.argv)
print(random.random(), random.Random().random(), secrets.token_hex(4), glob.glob("*.csv"), os.path.exists("absent.txt"))
def draw(number):
    return number * settings.RATE, random.random()
with multiprocessing.Pool(1) as pool:
    print(pool.map(draw, range(3)), os.cpu_count(), os.environ.get("CITY"))
thread = threading.Thread(target=lambda: print(random.random()))
thread.start()
thread.join()
os.makedirs("out/tables")
pathlib.Path("out/tables/fares.txt").write_text("9.5\\n31.25\\n")
""",
    "report.sh": 'set -e\necho "$RANDOM $1 $(date)"\nsort -rn out/tables/fares.txt | gzip > out/fares.gz\nls -l out\n',
    "missing.py": 'import subprocess\nsubprocess.run(["python", "-c", "im" + "port scipy"])\nprint("after it")\n',
    "roots.py": earlier.FILES["roots.py"].replace("here=True", "here=True, memory_mib=512"),
    # A function gets edition 2 only if it asks for more than edition 1 can give, such as over 4 GiB of memory.
    "large_roots.py": earlier.FILES["roots.py"].replace("here=True", "here=True, memory_mib=4100"),
    "call.py": """import random, time
import quorate
@quorate.job(here=True, memory_mib=4100, runtime="native")
def describe(words, *, times):
    print("called")
    return {"text": " ".join(words) * times, "drawn": random.random(), "at": time.time()}
describe(["a", "b"], times=2)
""",
}
HERE = "--here --runtime native --memory-mib 1024 --output-kib 1024 --hours 1 --out ../results"
RUNS = {
    "machine": f"run machine.py {HERE} --file trips.csv --input trips.csv --env CITY=Lome -- --top 5",
    "steps": f"run study/prepare.py {HERE} --file trips.csv --file study/settings.py --seed 7 --then 'report.sh June'",
    "failure": f"run failure.py {HERE}",
    "missing package": f"run missing.py {HERE}",
    "numpy": f"run arrays.py {HERE} --file trips.csv",
    "native call": "call.py",
    "native chunks": "large_roots.py native",
    "chunks in python-small": "roots.py python-small",
}


def recorded(line: str) -> dict[str, Any]:
    """Runs a command or a script, and returns the job that it gave to the engine."""
    with patch.object(local_run, "guest_of", wraps=local_run.guest_of) as opened:
        if line.startswith("run "):
            command(shlex.split(line))
        else:
            with patch.object(sys, "argv", line.split()):
                runpy.run_path(sys.argv[0], run_name="__main__")
    core, plaintext, modules, _ = opened.call_args.args
    first, second = (earlier.result_of(asyncio.run(earlier.run_again(opened.call_args.args))) for _ in range(2))
    assert first["ends"] == second["ends"], line
    return {"core": encode(core), "input": plaintext, "modules": [one.code for one in modules], **first}


def pinned() -> dict[str, Any]:
    found = earlier.pinned()
    found["native"] |= {
        "entries": {maker: entry(maker, 2) for maker in ("", *MAKERS)},
        "pins_digest": pins_digest(2).hex(),
    }
    return found


def main() -> None:
    runtimes = str(NativeStore().folder.parent)
    os.environ |= {"QUORATE_WARM_SECONDS": "0", "QUORATE_RUNTIMES": runtimes, "HOME": str(WORK), "TZ": "Europe/Oslo"}
    time.tzset()
    shutil.rmtree(WORK, ignore_errors=True)
    for name, text in FILES.items():
        (path := WORK / "files" / name).parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text)
        os.utime(path, (1_790_000_000, 1_790_000_000))
    os.chdir(WORK / "files")
    jobs = {name: recorded(line) for name, line in RUNS.items()}
    (OUT / "jobs.msgpack.xz").write_bytes(lzma.compress(msgspec.msgpack.encode(jobs)))
    (OUT / "pinned.json").write_text(json.dumps(pinned(), indent=1) + "\n")
    values = json.dumps(whole_description(value_types())["types"], sort_keys=True)
    (OUT.parent / "values.json.xz").write_bytes(lzma.compress(values.encode()))


if __name__ == "__main__":
    main()
