"""Printed `pinned.json` under release 0.2.0, on x86-64 with both runtimes installed. It is never run again."""

from __future__ import annotations

import asyncio
import json
import tempfile
from pathlib import Path

from quorate.crypto.digests import blob_digest
from quorate.execute.apps.machine import HARNESS
from quorate.execute.pool.isolate import WorkerPool
from quorate.execute.pool.placement import PoolSettings
from quorate.execute.runtimes.install import script_task
from quorate.execute.runtimes.published import PublishedRuntime, published
from quorate.execute.runtimes.shelf import RuntimeShelf, mark_of, parts_of
from quorate.execute.wasm.artefacts import ArtefactStore
from quorate.execute.wasm.sections import Outline
from quorate.execute.wasm.wasmtime_engine import engine_version
from quorate.verify.stark.system import shipped

SCRIPT = """import json, os, random, sys, time
with open("out.json", "w") as file:
    json.dump([random.random() ** 0.5 for _ in range(99)], file)
print(os.path.getsize("out.json"), len(bytearray(1 << 24)), time.time(), sys.argv, sys.path, sorted(os.environ))
"""


async def pinned(known: PublishedRuntime) -> dict[str, object]:
    pool = WorkerPool(PoolSettings(slots=1), installed=RuntimeShelf().files)
    await pool.start()
    ran = await pool.run(script_task(known, SCRIPT.encode()))
    await pool.close()
    with tempfile.TemporaryDirectory() as folder:
        store = ArtefactStore(Path(folder), bytes(32))
        for part in (*parts_of(known.runtime).values(), mark_of(known.runtime)):
            store.write(*part, b"passed")
        files = {path.name: path.read_bytes().hex() for path in sorted(store.folder.iterdir())}
    shown = {"status": ran.status, "output": ran.output.decode(), "fuel": ran.fuel_used}
    return {"digest": known.program.digest.hex(), "capability": known.capability, "ran": shown, "files": files}


if __name__ == "__main__":
    facts = {
        "engine": engine_version(),
        "proof_system": shipped().digest.hex(),
        "harness": blob_digest(HARNESS.encode()).hex(),
        "outline": Outline._fields,
        "script": SCRIPT,
        "runtimes": {known.name: asyncio.run(pinned(known)) for known in published()},
    }
    print(json.dumps(facts, indent=1))
