"""Processor time to compile a Go program as a provider does, beside plain wasmtime with its default settings.

Each side is a whole process with one thread, from its start to machine code in a file. Ours also has the jail, the
guard, fuel, canonical NaNs and the MAC. The sides alternate, and the median ratio is the figure. Needs `go`.
"""

from __future__ import annotations

import asyncio
import json
import os
import shutil
import statistics
import subprocess
import sys
import tempfile
from collections.abc import Callable
from pathlib import Path

from _machine import facts

from quorate.crypto.digests import blob_digest
from quorate.execute.compiler import compile_module
from quorate.execute.wasm.artefacts import ArtefactStore
from quorate.execute.wasm.settings import artefact_kind, wasmtime_version

PAIRS = 5
GOAL_RATIO = 1.3
SOURCE = """package main
import ("fmt"; "io"; "os"; "strings")
func main() { text, _ := io.ReadAll(os.Stdin); fmt.Println(len(strings.Fields(string(text)))) }
"""
PLAIN = """import wasmtime
config = wasmtime.Config()
config.parallel_compilation = False
open("plain.cwasm", "wb").write(wasmtime.Module.from_file(wasmtime.Engine(config), "main.wasm").serialize())
"""


def ours(folder: Path) -> None:
    module, store = (folder / "main.wasm").read_bytes(), ArtefactStore(folder / "artefacts", bytes(32))
    with store.draft() as code:
        asyncio.run(compile_module(module, code))
        store.keep(blob_digest(module), artefact_kind(), code)


def plain(folder: Path) -> None:
    subprocess.run([sys.executable, "-I", "-c", PLAIN], cwd=folder, check=True)


def cpu_s(side: Callable[[Path], None], folder: Path) -> float:
    """The time of this process and of its children."""
    before = sum(os.times()[:4])
    side(folder)
    return sum(os.times()[:4]) - before


def measured(folder: Path) -> dict[str, object]:
    (folder / "main.go").write_text(SOURCE)
    target = {**os.environ, "GOOS": "wasip1", "GOARCH": "wasm"}
    subprocess.run(["go", "build", "-o", "main.wasm", "main.go"], cwd=folder, env=target, check=True)
    pairs = [(cpu_s(ours, folder), cpu_s(plain, folder)) for _ in range(PAIRS)]
    ratio = statistics.median(our_s / plain_s for our_s, plain_s in pairs)
    return {
        "cpu_ratio_to_wasmtime": round(ratio, 3),
        "cpu_ratio_goal_max": GOAL_RATIO,
        "goal_met": ratio <= GOAL_RATIO,
        "provider_cpu_s": round(statistics.median(our_s for our_s, _ in pairs), 2),
        "plain_cpu_s": round(statistics.median(plain_s for _, plain_s in pairs), 2),
        "module_bytes": (folder / "main.wasm").stat().st_size,
        "pairs": PAIRS,
    }


def main() -> None:
    with tempfile.TemporaryDirectory() as name:
        figures = measured(Path(name)) if shutil.which("go") else {"skipped": "go is not installed"}
        print(json.dumps({"figures": figures, "machine": facts(Path(name)), "peers": {"wasmtime": wasmtime_version()}}))


if __name__ == "__main__":
    main()
