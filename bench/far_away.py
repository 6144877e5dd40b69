"""A private job alone over links of 50 ms each way, beside the same job on loopback. Then the links lose 1 % too.

Ledger, requester and three providers are five hosts (network namespaces), so every letter crosses a slow link. The
time runs from submission to the opened and paid result. It needs root, and the packages of `tests/support/hosts.py`.
"""

from __future__ import annotations

import json
import os
import statistics
import sys
import time
from pathlib import Path
from typing import Any

from _machine import facts
from _network import network

sys.path.insert(0, str(Path(__file__).resolve().parent.parent))

from tests.support.hosts import Host, Lan, bridged, lacking
from tests.support.spread import await_providers, invitation, join, private

import quorate

DELAY_MS = 50
DELAYS_GOAL_MAX = 12
JOBS = 11
IDLE_S = 1.0
"""TCP shrinks the window of an idle connection. A job that comes alone meets such connections."""


def job_ms(client: quorate.Quorate) -> float:
    given = os.urandom(32)
    draft = private(given)
    began = time.perf_counter()
    assert client.wait(client.submit(draft)).decrypt() == given[::-1]
    return 1000 * (time.perf_counter() - began)


def far_requester(lan: Lan) -> Host:
    founder, requester, *providers = (lan.host(name, delay_ms=DELAY_MS // 2) for name in "abcde")
    founder.quorate("network", "create", "--listen", f"{founder.address}:7700")
    for provider in providers:
        join(provider, invitation(founder))
    join(requester, invitation(founder), "--role", "requester", "--no-runs-jobs")
    await_providers(requester, *(provider.name for provider in providers))
    return requester


def measured() -> dict[str, Any]:
    near_ms, far_ms = [], []
    with bridged() as lan, network(3) as local, quorate.connect(local.home) as near:
        requester = far_requester(lan)
        with quorate.connect(requester.home) as far:
            for number in range(2 * JOBS):
                if number == JOBS:
                    for host in lan.hosts.values():
                        host.lose(10)
                near_ms.append(job_ms(near))
                time.sleep(IDLE_S)
                far_ms.append(job_ms(far))
        congestion = requester.run("cat", "/proc/sys/net/ipv4/tcp_congestion_control").stdout.strip()
    loopback, clean, lossy = map(statistics.median, (near_ms, far_ms[:JOBS], far_ms[JOBS:]))
    return {
        "one_way_delays": round((clean - loopback) / DELAY_MS, 1),
        "one_way_delays_goal_max": DELAYS_GOAL_MAX,
        "goal_met": clean <= loopback + DELAYS_GOAL_MAX * DELAY_MS,
        "one_way_delays_with_loss": round((lossy - loopback) / DELAY_MS, 1),
        "loopback_p50_ms": round(loopback),
        "far_p50_ms": round(clean),
        "far_first_job_ms": round(far_ms[0]),
        "with_loss_p50_ms": round(lossy),
        "with_loss_max_ms": round(max(far_ms[JOBS:])),
        "tcp_congestion_control": congestion,
    }


def main() -> None:
    figures = {"missing": lacking()} if lacking() else measured()
    print(json.dumps({"figures": figures, "machine": facts(Path(__file__).parent), "peers": {}}))


if __name__ == "__main__":
    main()
