"""A disk that fills up stops new jobs with a plain error, and no process ends."""

from __future__ import annotations

import json
import os
from pathlib import Path

import pytest
from tests.support.commands import is_refused, quorate
from tests.support.networks.network import running, until
from tests.support.programs import guests

from quorate.node.deployment import control

pytestmark = pytest.mark.slow

MARGIN_BYTES = 4 << 30
"""More than other tests write or remove meanwhile: one with a large data set frees over 1 GiB at once."""
ANSWER = ("--wasm", str(guests.ANSWER), "--proof", "trust")


def free_bytes(folder: Path) -> int:
    found = os.statvfs(folder)
    return found.f_bavail * found.f_frsize


def test_new_jobs_are_refused_until_there_is_room() -> None:
    with running(1, forks=False) as network:  # a fork has loaded what a node must load before its disk is full
        config, door = network.home / "node" / "config.json", network.home / "node" / "door.sock"
        network.kill("node")
        margin = min(MARGIN_BYTES, free_bytes(network.home) // 4)
        least = free_bytes(network.home) - margin
        config.write_text(json.dumps(json.loads(config.read_text()) | {"free_bytes_min": least}))
        network.respawn("node")
        network.await_standing()
        assert quorate(network.home, "compute", "run", *ANSWER).returncode == 0
        filler = network.home / "node" / "filler"
        with filler.open("wb") as file:
            os.posix_fallocate(file.fileno(), 0, 2 * margin)
        until(lambda: control.overview(door)["lacks"], 10)
        is_refused(quorate(network.home, "compute", "submit", *ANSWER), "DiskFull", "must stay free", "fix: free some")
        assert "accepts no new work" in quorate(network.home, "localnet", "status").stdout
        filler.unlink()
        until(lambda: not control.overview(door)["lacks"], 10)
        assert quorate(network.home, "compute", "run", *ANSWER).returncode == 0
        assert all(process.alive for process in control.status(network.home))
