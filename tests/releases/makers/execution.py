"""Records complete jobs as the client built them, their results, and the digests of the engine and the runtimes.

Each job runs twice as at a provider, and must give the same bytes both times.
"""

from __future__ import annotations

import asyncio
import hashlib
import lzma
import runpy
import shlex
import sys
from pathlib import Path
from typing import Any
from unittest.mock import patch

import msgspec
from tests.releases.makers.workplace import (
    output_path,
    write_files,
    write_json,
)
from tests.support.repository import ROOT

from quorate.cli.main import main as command
from quorate.client.local import local_run
from quorate.crypto.digests import blob_digest
from quorate.execute.determinism.pinning import pins_digest
from quorate.execute.native.editions import EDITIONS, MAKERS
from quorate.execute.native.rootfs import root_digest
from quorate.execute.native.store import NativeStore
from quorate.execute.runtimes.published import published
from quorate.execute.wasm.wasmtime_engine import engine_version
from quorate.model.runs.trap import RunStatus
from quorate.model.serialization.codec import encode
from quorate.products.services.runtime.machine import HARNESS
from quorate.verify.stark.system import shipped

TIME_ZONE = "Europe/Oslo"
ROOTS = """import random, sys
import quorate
@quorate.job(here=True, runtime=sys.argv[1])
def root(number):
    return number**0.5, random.random()
root.map(range(6))
"""
FILES = {
    "trips.csv": "km,fare\n3,9.5\n12,31.25\n7,18.0\n",
    "machine.py": """\
import hashlib, math, os, platform, random, sqlite3, ssl, subprocess, sys, tempfile, time, uuid, zlib
print(sys.version, platform.platform(), sys.argv, sys.path, sorted(os.environ.items()), os.getcwd())
print(os.cpu_count(), os.getpid(), os.getuid(), open("/proc/cpuinfo").read(), hex(id(object())), hash("text"))
print(time.time_ns(), time.monotonic_ns(), random.random(), os.urandom(8).hex(), uuid.uuid4(), tempfile.mkdtemp())
print([math.exp(x / 7) * math.sin(x) for x in range(9)], sqlite3.sqlite_version, ssl.OPENSSL_VERSION)
print(subprocess.run("sort -r trips.csv; date", shell=True, capture_output=True, text=True).stdout, sys.stdin.read())
with open("packed.bin", "wb") as file:
    file.write(zlib.compress(hashlib.sha512(open("trips.csv", "rb").read()).digest() * 9))
print(os.listdir(), os.stat("packed.bin").st_mtime_ns, file=sys.stderr)
""",
    "failure.py": 'import json\nprint("before the error")\njson.loads("{")\n',
    "arrays.py": """# /// script
# dependencies = ["numpy"]
# ///
import numpy as np
from numpy._core._multiarray_umath import __cpu_features__ as features
trips = np.loadtxt("trips.csv", delimiter=",", skiprows=1)
matrix = np.random.default_rng().normal(size=(60, 60))
print(np.__version__, [name for name, is_there in features.items() if is_there], np.polyfit(*trips.T, 1).tolist())
np.save("solved.npy", np.linalg.solve(matrix @ matrix.T, np.exp(np.sin(matrix[0]))))
""",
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
    "roots.py": ROOTS.replace("here=True", "here=True, memory_mib=512"),
    # A function gets edition 2 only if it asks for more than edition 1 can give, such as over 4 GiB of memory.
    "large_roots.py": ROOTS.replace("here=True", "here=True, memory_mib=4100"),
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
    """Run a command or a script, and return the job that it gave to the engine."""
    with patch.object(local_run, "guest_of", wraps=local_run.guest_of) as opened:
        if line.startswith("run "):
            command(shlex.split(line))
        else:
            with patch.object(sys, "argv", line.split()):
                runpy.run_path(sys.argv[0], run_name="__main__")
    core, plaintext, modules, _ = opened.call_args.args
    first, second = (result_of(asyncio.run(run_again(opened.call_args.args))) for _ in range(2))
    statuses = {end["status"] for end in (*first["ends"], *second["ends"])}
    assert statuses.isdisjoint((RunStatus.WORKER_DEATH, RunStatus.WALL_CLOCK)), f"the machine is too busy for {line}"
    assert first["ends"] == second["ends"], line
    return {"core": encode(core), "input": plaintext, "modules": [one.code for one in modules], **first}


def result_of(execution: Any) -> dict[str, Any]:
    ends = [
        {
            "status": str(end.status),
            "exit_code": end.exit_code,
            "output": end.output,
            "log": end.log,
            "files": msgspec.to_builtins(end.files, builtin_types=[bytes]),
        }
        for end in execution.ends or (execution,)
    ]
    return {"ends": ends, "fuel": execution.fuel_used}


async def run_again(arguments: tuple[Any, ...]) -> Any:
    core = arguments[0]
    task = local_run.kind_of(core.program).task(b"again", core, local_run.guest_of(*arguments))
    engine = local_run._engine(task, 1, None)
    await engine.start()
    try:
        return await local_run.Arrays(engine, 1).run(task, core.run_ms_most)
    finally:
        await engine.close()


def pinned() -> dict[str, Any]:
    edition = EDITIONS[-1]
    pins = (f"determinism/{name}" for name in ("cpuid.py", f"shim-{edition.number}.bin", "loader.bin"))
    parts = ("native/root.toml", *pins, "sandbox/launcher.bin")
    folder = ROOT / "src" / "quorate" / "execute"
    return {
        "engine": engine_version(),
        "proof_system": shipped().digest.hex(),
        "harness": blob_digest(HARNESS.encode()).hex(),
        "programs": {one.program.digest.hex(): one.capability for known in published() for one in known.variants},
        "native": {
            "entries": {maker: edition.entry(maker) for maker in ("", *MAKERS)},
            "root_digest": root_digest().hex(),
            "pins_digest": pins_digest(edition.number).hex(),
            "switch": NativeStore(Path()).switch.as_posix(),
            "parts": {name: hashlib.sha256((folder / name).read_bytes()).hexdigest() for name in parts},
        },
    }


def make() -> None:
    write_files(FILES)
    jobs = {name: recorded(line) for name, line in RUNS.items()}
    output_path("execution/jobs.msgpack.xz").write_bytes(lzma.compress(msgspec.msgpack.encode(jobs)))
    write_json("execution/pinned.json", pinned())
