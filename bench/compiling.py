"""Processor time to compile a Go program as a provider does, beside plain wasmtime with its default settings.

Each side is a whole process with one thread, from its start to machine code in a file. Ours also has the jail, the
guard, fuel, canonical NaNs and the MAC. A third side is wasmtime with nothing but fuel, without which no run can be
billed. The sides alternate, and the median ratio is the figure. Needs `go`.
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
from quorate.execute.pool.compiler import compile_module
from quorate.execute.wasm.artefacts import ArtefactStore
from quorate.execute.wasm.settings import artefact_kind, wasmtime_version

ROUNDS = 5
GOAL_RATIO = 1.3
SOURCE = """package main
import ("fmt"; "io"; "os"; "strings")
func main() { text, _ := io.ReadAll(os.Stdin); fmt.Println(len(strings.Fields(string(text)))) }
"""
PLAIN = """import sys, wasmtime
config = wasmtime.Config()
config.parallel_compilation = False
config.consume_fuel = "fuel" in sys.argv
open("plain.cwasm", "wb").write(wasmtime.Module.from_file(wasmtime.Engine(config), "main.wasm").serialize())
"""


def ours(folder: Path) -> None:
    module, store = (folder / "main.wasm").read_bytes(), ArtefactStore(folder / "artefacts", bytes(32))
    with store.draft() as code:
        asyncio.run(compile_module(module, code))
        store.keep(blob_digest(module), artefact_kind(), code)


def plain(folder: Path) -> None:
    subprocess.run([sys.executable, "-I", "-c", PLAIN], cwd=folder, check=True)


def metered(folder: Path) -> None:
    subprocess.run([sys.executable, "-I", "-c", PLAIN, "fuel"], cwd=folder, check=True)


def cpu_s(side: Callable[[Path], None], folder: Path) -> float:
    """The time of this process and of its children."""
    before = sum(os.times()[:4])
    side(folder)
    return sum(os.times()[:4]) - before


def measured(folder: Path) -> dict[str, object]:
    (folder / "main.go").write_text(SOURCE)
    target = {**os.environ, "GOOS": "wasip1", "GOARCH": "wasm"}
    subprocess.run(["go", "build", "-o", "main.wasm", "main.go"], cwd=folder, env=target, check=True)
    rounds = [{side: cpu_s(side, folder) for side in (ours, plain, metered)} for _ in range(ROUNDS)]
    ratio, with_fuel = (statistics.median(took[ours] / took[peer] for took in rounds) for peer in (plain, metered))
    return {
        "cpu_ratio_to_wasmtime": round(ratio, 3),
        "cpu_ratio_to_wasmtime_with_fuel": round(with_fuel, 3),
        "cpu_ratio_goal_max": GOAL_RATIO,
        "goal_met": ratio <= GOAL_RATIO,
        "goal_met_with_fuel": with_fuel <= GOAL_RATIO,
        "provider_cpu_s": round(statistics.median(took[ours] for took in rounds), 2),
        "plain_cpu_s": round(statistics.median(took[plain] for took in rounds), 2),
        "module_bytes": (folder / "main.wasm").stat().st_size,
        "rounds": ROUNDS,
    }


def main() -> None:
    with tempfile.TemporaryDirectory() as name:
        figures = measured(Path(name)) if shutil.which("go") else {"skipped": "go is not installed"}
        print(json.dumps({"figures": figures, "machine": facts(Path(name)), "peers": {"wasmtime": wasmtime_version()}}))


if __name__ == "__main__":
    main()
