"""Made the files in this folder, once, under release 0.3.0 on x86-64 with all three runtimes installed.

    cd CHECKOUT_OF_4d21432c && PYTHONPATH=. .venv/bin/python make.py OUT

    pinned.json        the digests of the engine, the proof system, the runtimes and the native edition
    jobs.msgpack.xz    complete jobs as the client built them, each with the result that the engine gave
    ../values.json.xz  the form of each value of the protocol

Each job ran twice, and gave the same bytes both times.
"""

from __future__ import annotations

import asyncio
import hashlib
import json
import lzma
import os
import runpy
import shutil
import sys
from pathlib import Path
from typing import Any
from unittest.mock import patch

import msgspec
from tests.support.value_types import value_types

from quorate.api.description import whole_description
from quorate.cli.main import main as command
from quorate.client import local_run
from quorate.crypto.digests import blob_digest
from quorate.execute.native.program import MAKERS, entry
from quorate.execute.native.rootfs import root_digest
from quorate.execute.native.store import NativeStore
from quorate.execute.pins.pinning import pins_digest
from quorate.execute.runtimes.published import published
from quorate.execute.wasm.wasmtime_engine import engine_version
from quorate.model.codec import encode
from quorate.products.services.runtime.machine import HARNESS
from quorate.verify.stark.system import shipped

SOURCE, OUT, WORK = Path.cwd(), Path(sys.argv[1]).absolute(), Path("/tmp/specimen-jobs")
PARTS = ("native/root.toml", "pins/cpuid.py", "pins/shim.bin", "pins/loader.bin", "sandbox/launcher.bin")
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
    "roots.py": """import random, sys
import quorate
@quorate.job(here=True, runtime=sys.argv[1])
def root(number):
    return number**0.5, random.random()
root.map(range(6))
""",
}
RUNS = {
    "machine": "run machine.py --runtime native --file trips.csv --input trips.csv --env CITY=Lome --here -- --top 5",
    "failure": "run failure.py --runtime native --here",
    "numpy": "run arrays.py --runtime native --file trips.csv --here",
    "native chunks": "roots.py native",
    "chunks in python-small": "roots.py python-small",
}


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


def recorded(line: str) -> dict[str, Any]:
    """Runs a command or a script, and returns the job that it gave to the engine."""
    with (
        patch.object(local_run, "guest_of", wraps=local_run.guest_of) as opened,
        patch.object(local_run, "_ran", wraps=local_run._ran) as ended,
    ):
        if line.startswith("run "):
            command(line.split())
        else:
            with patch.object(sys, "argv", line.split()):
                runpy.run_path(sys.argv[0], run_name="__main__")
    core, plaintext, modules, _ = opened.call_args.args
    result = result_of(ended.call_args.args[0])
    assert result_of(asyncio.run(run_again(opened.call_args.args)))["ends"] == result["ends"], line
    return {"core": encode(core), "input": plaintext, "modules": [one.code for one in modules], **result}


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
    folder = SOURCE / "src" / "quorate" / "execute"
    return {
        "engine": engine_version(),
        "proof_system": shipped().digest.hex(),
        "harness": blob_digest(HARNESS.encode()).hex(),
        "programs": {one.program.digest.hex(): one.capability for known in published() for one in known.variants},
        "native": {
            "entries": {maker: entry(maker) for maker in ("", *MAKERS)},
            "root_digest": root_digest().hex(),
            "pins_digest": pins_digest().hex(),
            "switch": NativeStore(Path()).switch.as_posix(),
            "parts": {name: hashlib.sha256((folder / name).read_bytes()).hexdigest() for name in PARTS},
        },
    }


def main() -> None:
    runtimes = str(NativeStore().folder.parent)
    os.environ |= {"QUORATE_WARM_SECONDS": "0", "QUORATE_RUNTIMES": runtimes, "HOME": str(WORK), "TZ": "UTC"}
    shutil.rmtree(WORK, ignore_errors=True)
    (WORK / "files").mkdir(parents=True)
    os.chdir(WORK / "files")
    for name, text in FILES.items():
        Path(name).write_text(text)
    jobs = {name: recorded(line) for name, line in RUNS.items()}
    (OUT / "jobs.msgpack.xz").write_bytes(lzma.compress(msgspec.msgpack.encode(jobs)))
    (OUT / "pinned.json").write_text(json.dumps(pinned(), indent=1) + "\n")
    values = json.dumps(whole_description(value_types())["types"], sort_keys=True)
    (OUT.parent / "values.json.xz").write_bytes(lzma.compress(values.encode()))


if __name__ == "__main__":
    main()
