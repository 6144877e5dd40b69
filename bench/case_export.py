"""Processor time of `quorate verify case.zip` for the story of `quorate demo flood`, from a wheel.

The wheel of this checkout is unpacked and compiled, as pip does it. Its dependencies are those of this environment.
Each run is a new process with an empty QUORATE_HOME. If the extra `archive` is installed, the seal is timed too.
"""

from __future__ import annotations

import compileall
import json
import os
import resource
import shlex
import statistics
import subprocess
import sys
import tempfile
import time
import zipfile
from importlib.util import find_spec
from pathlib import Path

from _machine import facts

from quorate.products.clauses.audit import long_term_signature

ROOT = Path(__file__).resolve().parent.parent
RUNS, GOAL_S_MAX = 7, 1.0


def python(*arguments: str, folder: Path, **variables: str) -> str:
    environment = os.environ | variables
    command = [sys.executable, *arguments]
    return subprocess.run(command, cwd=folder, env=environment, check=True, capture_output=True, text=True).stdout


def children_s() -> float:
    used = resource.getrusage(resource.RUSAGE_CHILDREN)
    return used.ru_utime + used.ru_stime


def verify_s(folder: Path, command: str) -> float:
    python("-m", "hatchling", "build", "-t", "wheel", "-d", str(folder), folder=ROOT)
    with zipfile.ZipFile(next(folder.glob("*.whl"))) as wheel:
        wheel.extractall(site := folder / "site")
    compileall.compile_dir(site, quiet=2)
    variables = {"PYTHONPATH": str(site), "QUORATE_HOME": str(folder / "home")}
    assert str(site) in python("-c", "import quorate; print(quorate.__file__)", folder=folder, **variables)
    took = []
    for _ in range(RUNS):
        before = children_s()
        assert python("-m", *shlex.split(command), folder=folder, **variables).startswith("valid: rain -> flood")
        took.append(children_s() - before)
    return statistics.median(took)


def seal_ms() -> dict[str, float]:
    secret, began = long_term_signature.new_secret(), time.process_time()
    seal, sealed = long_term_signature.seal_of(secret, b"manifest"), time.process_time()
    assert long_term_signature.is_sealed(long_term_signature.public_of(secret), b"manifest", seal)
    return {"seal_ms": round(1000 * (sealed - began)), "seal_check_ms": round(1000 * (time.process_time() - sealed), 2)}


def main() -> None:
    with tempfile.TemporaryDirectory() as name:
        played = json.loads(python("-m", "quorate", "demo", "flood", "--json", folder=(folder := Path(name))))
        figures = {
            "verify_cpu_s": round(verify_s(folder, played["verify"]), 2),
            "verify_cpu_s_goal_max": GOAL_S_MAX,
            "zip_bytes": (folder / "case.zip").stat().st_size,
        }
    figures |= seal_ms() if find_spec("pqcrypto") else {}
    print(json.dumps({"figures": figures, "machine": facts(Path.cwd()), "peers": {}}))


if __name__ == "__main__":
    main()
