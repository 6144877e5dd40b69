"""A job that the user's own node runs: processor time of client and node, beside that of the worker. Sequencer and
provider must save nothing, because nobody tells them of the job."""

from __future__ import annotations

import json
import os
import sys
from typing import Any

from _machine import facts
from _network import ECHO, INPUT_BYTES, Network, drained_s, network

import quorate
from quorate import Job
from quorate.client.draft import Draft
from quorate.node.deployment.configs import Switches

JOBS = 300
GOAL_MS = 5.0


def drafts(count: int, *, sealed: bool) -> list[Draft]:
    """They are forced to run here, so that a long queue does not send some away."""
    inputs = [os.urandom(INPUT_BYTES) for _ in range(count)]
    if sealed:
        return [Job.builder().wasm(ECHO).private_input(one).with_ownership_proof().here().build() for one in inputs]
    return [Job.builder().wasm(ECHO).public_input(one).here().build() for one in inputs]


def measured(running: Network, client: quorate.Quorate, jobs: list[Draft], *, alone: bool) -> dict[str, float]:
    before = running.use()
    if alone:
        for draft in jobs:
            assert client.run(draft).decrypt() == draft.input
    else:
        drained_s(client, jobs)
    after = running.use()
    node, own = (1000 * (after[name].cpu_s - before[name].cpu_s) / len(jobs) for name in ("node", "client"))
    return {
        "above_engine_ms": round(node + own, 2),
        "node_ms": round(node, 2),
        "engine_ms": round(1000 * (after["node"].workers_cpu_s - before["node"].workers_cpu_s) / len(jobs), 2),
        "saves_of_others": sum(after[name].commits - before[name].commits for name in ("sequencer", "provider-1")),
    }


def main() -> None:
    count = int(sys.argv[1]) if sys.argv[1:] else JOBS
    figures: dict[str, Any] = {"jobs": count, "above_engine_ms_goal_max": GOAL_MS}
    with network(1, Switches(runs_jobs=True)) as running, quorate.connect(running.home) as client:
        drained_s(client, drafts(10, sealed=True))
        for name, sealed in (("public", False), ("sealed", True)):
            for way, alone in (("alone", True), ("batch", False)):
                found = measured(running, client, drafts(count, sealed=sealed), alone=alone)
                figures |= {f"{name}_{way}_{key}": value for key, value in found.items()}
        machine = facts(running.home)
    figures["goal_met"] = all(value <= GOAL_MS for key, value in figures.items() if key.endswith("above_engine_ms"))
    print(json.dumps({"figures": figures, "machine": machine, "peers": {}}))


if __name__ == "__main__":
    main()
