"""Seals a private job with an input of 16 MiB in Python, in Node and in Chromium, taking turns.

Sealing is all that a client computes before it signs: keys, ciphertext, both commitments, digests and the ownership
proof. The first sealing of each process or page is reported apart, because JavaScript is still being compiled then.
"""

from __future__ import annotations

import gzip
import json
import secrets
import sys
import tempfile
import time
from pathlib import Path
from statistics import median
from typing import Any

from _machine import facts

from quorate import Job
from quorate.client.sealing import Parties, seal
from quorate.crypto.vault import Vault
from quorate.model.units import MIB, Digest, Millis, NodeId

ROOT = Path(__file__).resolve().parent.parent
SIZE, TIMES, TURNS = 16 * MIB, 6, 3


def python_ms() -> list[float]:
    job = Job.builder().wasm(ROOT / "examples/guests/reverse.wasm").private_input(b"\7" * SIZE)
    draft, vault, took = job.with_ownership_proof().build(), Vault.generate(secrets.token_bytes), []
    parties = Parties(Digest(bytes(32)), NodeId(bytes(32)), NodeId(bytes(32)))
    for _ in range(TIMES):
        began = time.perf_counter()
        seal(draft, parties, Millis(0), secrets.token_bytes, vault)
        took.append(1000 * (time.perf_counter() - began))
    return took


def main() -> None:
    sys.path.insert(0, str(ROOT))
    from tests.support import typescript

    typescript.build()
    given = {"vector": json.loads((ROOT / "tests/vectors/sealed_job.json").read_text()), "size": SIZE, "times": TIMES}
    runs: dict[str, list[list[float]]] = {"python": [], "node": [], "chromium": []}
    with typescript.site() as origin, typescript.chromium() as in_page:
        for _ in range(TURNS):
            runs["python"].append(python_ms())
            runs["node"].append(typescript.in_node("anywhere", "sealingMs", given))
            runs["chromium"].append(in_page(origin, "sealingMs", given))
    figures: dict[str, Any] = {"ratio_goal_max": 4}
    for name, turns in runs.items():
        figures[f"{name}_ms"] = round(median(ms for turn in turns for ms in turn[1:]), 1)
        figures[f"{name}_first_ms"] = round(turns[0][0], 1)
    for name in ("node", "chromium"):
        figures[f"{name}_ratio_to_python"] = round(figures[f"{name}_ms"] / figures["python_ms"], 2)
    figures["whole_bundle_gzipped_bytes"] = len(gzip.compress(typescript.bundle("dist/index.js")))
    with tempfile.TemporaryDirectory() as folder:
        machine = facts(Path(folder))
    peers = {name: typescript.run(name, "--version").strip() for name in ("node", "chromium")}
    print(json.dumps({"figures": figures, "machine": machine, "peers": peers}))


if __name__ == "__main__":
    main()
