"""Quorate on machines unlike this one: a client without what only Linux has, and a hardened folder /tmp."""

from __future__ import annotations

import os
import re
import shutil
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest
from tests.support.networks.sites import answer, homes
from tests.support.repository import ROOT

pytestmark = pytest.mark.slow

UNSHARE = ("unshare", "--mount", *(() if os.geteuid() == 0 else ("--map-root-user",)))
REVERSE = ROOT / "examples" / "guests" / "reverse.wasm"
PROOF = ROOT / "tests" / "releases" / "0.2.0" / "verified" / "score.proof"
QUORATE = 'quorate() { "$PYTHON" -c "from quorate.cli.start import start; raise SystemExit(start())" "$@"; }'
CONNECT = """
import pathlib, sys, quorate
with quorate.connect() as client:
    job = quorate.Job.builder().wasm(pathlib.Path(sys.argv[1]).read_bytes()).private_input(b"desserts")
    print(client.run(job.with_ownership_proof().build()).decrypt().decode())
"""


@pytest.fixture
def folder() -> Iterator[Path]:
    trial = [*UNSHARE, "mount", "-t", "tmpfs", "none", "/proc"]
    if not shutil.which("unshare") or subprocess.run(trial, capture_output=True).returncode:
        pytest.skip("needs a mount namespace")
    with homes() as made:
        yield made


def with_own_mounts(folder: Path, script: str, **variables: str) -> str:
    """What the script prints in a mount namespace of its own. Each of its commands must succeed."""
    variables = {**os.environ, "PYTHON": sys.executable, "REVERSE": str(REVERSE), **variables}
    command = [*UNSHARE, "sh", "-euc", f"{QUORATE}\n{script}"]
    done = subprocess.run(
        command, cwd=folder, env=variables, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=600
    )
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def test_the_client_needs_nothing_that_only_linux_has(folder: Path) -> None:
    home = folder / "home"
    network = answer(home, "localnet", "up", "--nodes", "3", "--door", "127.0.0.1:0")["network"]
    answer(home, "tenant", "add", "research")
    invitation = answer(home, "tenant", "invite", "research", "--role", "submitter")["invitation"]
    shutil.copy(ROOT / "tests/support/machines/without_linux.py", folder / "sitecustomize.py")
    script = f"""
        mount -t tmpfs none /proc
        mount -t tmpfs none /sys
        if "$PYTHON" -c 'import fcntl'; then exit 1; fi
        export QUORATE_HOME={folder}/ann
        quorate tenant join {invitation} >&2
        for QUORATE_HOME in {folder}/ann {home}; do
            (sleep 2; printf stressed) | quorate run "$REVERSE"
            echo
            quorate receipt >&2
            quorate verify receipt.json --network-id {network} > verdict
            head -n 1 verdict
            rm receipt.json
            "$PYTHON" -c '{CONNECT}' "$REVERSE"
        done
        quorate verify "$PROOF" || [ $? = 11 ]
    """
    said = with_own_mounts(folder, script, PYTHONPATH=str(folder), PROOF=str(PROOF))
    assert re.fullmatch(r"(desserts\nvalid: .*\nstressed\n){2}consistent, unauthenticated: at_least(?s:.*)", said), said


def test_a_network_runs_a_job_where_temporary_files_and_its_home_cannot_be_executed(folder: Path) -> None:
    script = f"""
        mount --bind {folder} {folder}
        mount -o remount,bind,noexec {folder}
        cd {folder}
        cp /bin/true true
        if ./true; then exit 1; fi
        quorate localnet up --nodes 3 >&2
        printf stressed | quorate run "$REVERSE"
        echo
        printf drawer | quorate run --here "$REVERSE"
        echo
        quorate receipt >&2
        quorate verify receipt.json
    """
    said = with_own_mounts(folder, script, TMPDIR=str(folder), QUORATE_HOME=str(folder / "home"))
    assert said.startswith("desserts\nreward\nvalid: "), said
