"""Installs the peers that `.venv` lacks into `build/bench-peers`, and runs the programs in `peers/`.

`peers.lock` pins every package by hash and names no address. `python bench/_peers.py --lock` resolves it again.
"""

from __future__ import annotations

import json
import subprocess
import sys
from pathlib import Path
from typing import Any

from _measure import BUILD, ROOT, run
from uv import find_uv_bin

PROGRAMS = ROOT / "bench" / "peers"
LOCK = ROOT / "bench" / "peers.lock"
WANTED = ("componentize-py", "dbos", "django>=5.2,<6", "flask", "gunicorn", "pyrevm")


def installed(lock: Path = LOCK, folder: Path = BUILD / "bench-peers") -> Path:
    """The interpreter that has the peers."""
    python = folder / "bin" / "python"
    if not python.exists():
        run(find_uv_bin(), "venv", "--python", sys.executable, folder)
    options = ("--require-hashes", "--only-binary", ":all:", "--compile-bytecode")
    run(find_uv_bin(), "pip", "sync", "--python", python, *options, lock)
    return python


def run_peer(python: str | Path, program: str, *words: object) -> Any:
    """What `peers/<program>.py` prints as JSON on its last line."""
    output, _ = run(python, PROGRAMS / f"{program}.py", *map(str, words))
    return json.loads(output.splitlines()[-1])


def write_lock() -> None:
    """Resolves `WANTED` for every system and Python version, with the options of `make lock`."""
    sys.path.insert(0, str(ROOT / "scripts"))
    import lock

    command = [find_uv_bin(), "pip", "compile", "-", "--python-version", lock.PYTHON_MIN, *lock.OPTIONS]
    subprocess.run([*command, "--output-file", LOCK], input="\n".join(WANTED), text=True, check=True)
    text = LOCK.read_text()
    if "://" in text or "--index" in text:
        raise SystemExit("peers.lock names an address; it must not")
    LOCK.write_text("# Written by `python bench/_peers.py --lock`. Do not edit.\n" + text)


if __name__ == "__main__":
    if sys.argv[1:] != ["--lock"]:
        raise SystemExit("usage: python bench/_peers.py --lock")
    write_lock()
