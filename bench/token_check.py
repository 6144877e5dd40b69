"""Processor time of a status read with a tenant's token, beside the same read without any check.

One real node answers both in turns. It runs this file, which can take the checks, the rate and the access log out of
`Endpoint.call`.
"""

from __future__ import annotations

import asyncio
import json
import os
import signal
import statistics
import subprocess
import sys
import time
from pathlib import Path
from typing import Any

from _machine import facts
from _network import drained_s, network, processor_s, trust_drafts

import quorate
from quorate.client.connection import Connection
from quorate.client.tenant_join import join_tenant
from quorate.model.access_views import Quotas
from quorate.node.deployment import control
from quorate.node.home import DOOR

ROUNDS, READS = 21, 512
GOAL_MAX = 1.15
PROCESS = ["-m", "quorate.api.node_process"]


def serve_switching() -> None:
    """A node in which SIGUSR1 takes all checks away, and SIGUSR2 brings them back."""
    from unittest.mock import patch

    from quorate.api import node_process
    from quorate.api.endpoints import Endpoint

    def call(verb: Endpoint[Any, Any], handlers: Any, caller: Any, ask: Any) -> Any:
        return verb._function(handlers[verb.role], caller, ask)

    bare = patch.multiple(Endpoint, call=call, permit=lambda *given: None)
    signal.signal(signal.SIGUSR1, lambda *given: bare.start())
    signal.signal(signal.SIGUSR2, lambda *given: bare.stop())
    node_process.main()


def settled_job(home: Path) -> str:
    until_s = time.monotonic() + 60
    while not control.overview(home / DOOR).get("standing_offers") and time.monotonic() < until_s:
        time.sleep(0.2)
    with quorate.connect(home.with_name("ann")) as ann:
        drained_s(ann, trust_drafts(1))
        return ann.list()[0].job


async def read_us(home: Path, pid: int, job: str, authorization: str) -> float:
    connection = await Connection.open(home / DOOR)
    connection.authorization, before_s = authorization, processor_s(pid)
    for _ in range(READS):
        assert (await connection.ask("GET", f"/v1/jobs/{job}", None, 60)).status == 200
    connection.close()
    return (processor_s(pid) - before_s) / READS * 1e6


async def measure(home: Path, pid: int, job: str, token: str) -> dict[str, float]:
    bare, checked = [], []
    for _ in range(ROUNDS):
        os.kill(pid, signal.SIGUSR1)
        bare.append(await read_us(home, pid, job, ""))
        os.kill(pid, signal.SIGUSR2)
        checked.append(await read_us(home, pid, job, f"Bearer {token}"))
    return {
        "unchecked_us": round(statistics.median(bare)),
        "with_token_us": round(statistics.median(checked)),
        "with_token_to_unchecked": round(statistics.median(a / b for a, b in zip(checked, bare, strict=True)), 2),
        "with_token_to_unchecked_goal_max": GOAL_MAX,
    }


def main() -> None:
    with network(1) as running:
        home = running.home
        with quorate.connect(home) as owner:
            owner.access.add_tenant("research", Quotas(rate=1_000_000))
            asyncio.run(join_tenant(owner.access.invite("research", "submitter").invitation, home.with_name("ann")))
            token = owner.access.new_token("reader", ["jobs:read"], tenant="research").token
        control.down(home)
        # A node has its open and recent jobs in memory. There a read is cheapest, and the checks weigh most.
        starts = {"node": [__file__], "sequencer": PROCESS, "provider-1": PROCESS}
        nodes = [subprocess.Popen([sys.executable, *how, home / name / "config.json"]) for name, how in starts.items()]
        try:
            job = settled_job(home)
            figures = asyncio.run(measure(home, nodes[0].pid, job, token))
        finally:
            for node in nodes:
                node.terminate()
                node.wait()
        print(json.dumps({"figures": figures, "machine": facts(home), "peers": {}}))


if __name__ == "__main__":
    (serve_switching if sys.argv[1:] else main)()
