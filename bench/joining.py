"""How long a provider takes from `quorate node join` to an offer that stands, and how long its self-test takes.

The command ends when the ledger has taken the offer. Each join has an empty home, and those before it keep running. All
sites share this machine and talk over loopback. The self-test is timed apart, with the start of its workers.
"""

from __future__ import annotations

import asyncio
import json
import secrets
import statistics
import subprocess
import sys
import tempfile
import time
from pathlib import Path
from typing import Any

from _machine import facts

from quorate.execute.pool.placement import PoolSettings
from quorate.execute.pool.pool import WorkerPool
from quorate.node.config import load_config
from quorate.node.deployment import control
from quorate.node.roles.provider.selftest import self_test

JOINS = 5
JOIN_GOAL_S, SELF_TEST_GOAL_S = 5.0, 2.0


def command(home: Path, *words: str) -> Any:
    whole = [sys.executable, "-m", "quorate", "--home", str(home), *words, "--json"]
    return json.loads(subprocess.run(whole, capture_output=True, check=True).stdout)


def join_s(founder: Path, home: Path) -> float:
    line = command(founder, "network", "invite")["line"]
    began = time.perf_counter()
    assert command(home, "node", "join", line)["capabilities"]
    return time.perf_counter() - began


async def self_test_s(home: Path) -> float:
    config, began = load_config(home / "node" / "config.json"), time.perf_counter()
    pool = WorkerPool(PoolSettings(slots=config.slots, memory_bytes_max=config.guest_memory_bytes_max))
    try:
        await pool.start()
        assert (await self_test(config, pool)).capabilities
        return time.perf_counter() - began
    finally:
        await pool.close()


def main() -> None:
    with tempfile.TemporaryDirectory(prefix="q-") as folder:
        founder, *homes = (Path(folder, str(number)) for number in range(JOINS + 1))
        try:
            command(founder, "network", "create", "--listen", f"127.0.0.1:{20_000 + secrets.randbelow(9_000)}")
            joins = [join_s(founder, home) for home in homes]
            tests = [asyncio.run(self_test_s(home)) for home in homes]
            machine = facts(founder)
        finally:
            for home in (*homes, founder):
                control.down(home)
    figures = {}
    for name, took, goal_s in (("join", joins, JOIN_GOAL_S), ("self_test", tests, SELF_TEST_GOAL_S)):
        figures[f"{name}_s"] = round(statistics.median(took), 2)
        figures[f"{name}_slowest_s"] = round(max(took), 2)
        figures[f"{name}_goal_max_s"] = goal_s
        figures[f"{name}_to_goal"] = round(statistics.median(took) / goal_s, 2)
    print(json.dumps({"figures": figures, "machine": machine, "peers": {}}))


if __name__ == "__main__":
    main()
