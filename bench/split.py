"""A model of about 30 ms, split and whole, from the input to the opened and paid answer. Both are warm and sealed.

The first figure is on loopback. In the table, the requester is a host of its own (a network namespace), behind a cable
with this bandwidth and round trip. The table needs root, and the packages of `tests/support/hosts.py`.

The model takes an image of 12 kB and gives 10 numbers. Its activations are 98 kB each way, like those of a text encoder
for 64 tokens. The second runs by which a client checks one job in 20 are off on both sides.
"""

from __future__ import annotations

import json
import os
import runpy
import statistics
import sys
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

import numpy as np
from _machine import facts
from _network import ROOT, Network, descendants, network, processor_s

sys.path.insert(0, str(ROOT))

from tests.support.hosts import bridged, lacking
from tests.support.spread import await_providers, invitation, join

import quorate
from quorate.execute.models.onnxruntime_session import VERSION, ModelSession

MODEL_MS, GOAL_RATIO = 30, 1.2
PAIRS_NEAR, PAIRS_FAR = 31, 7
LINKS = [(mbit, round_trip_ms) for mbit in (100, 10) for round_trip_ms in (2, 20, 100)]
DICE = np.random.default_rng(1)
IMAGE = DICE.standard_normal((1, 3, 32, 32), np.float32)


def model_of(layers: int) -> bytes:
    chain = runpy.run_path(str(ROOT / "examples/models/train.py"))["Chain"]("image", 1, ["rows", 3, 32, 32])
    chain.add("Conv", DICE.normal(0, 0.2, (24, 3, 3, 3)), pads=[1] * 4)
    filters = chain.weight(DICE.normal(0, 0.07, (24, 24, 3, 3)))
    for _ in range(layers):
        chain.add("Conv", filters, pads=[1] * 4)
        chain.add("Tanh")
    chain.add("Conv", DICE.normal(0, 0.2, (10, 24, 1, 1)))
    chain.add("GlobalAveragePool")
    chain.add("Flatten")
    return bytes(chain.model("digit", "0123456789").SerializeToString())


def model_ms(model: bytes) -> float:
    session, took = ModelSession(model), []
    for _ in range(9):
        began = time.process_time()
        session.run({"image": IMAGE})
        took.append(1000 * (time.process_time() - began))
    return statistics.median(took)


def compared(
    home: Path, model: bytes, pairs: int, clock_s: Callable[[], float] = time.perf_counter
) -> tuple[float, float]:
    """Milliseconds of the split and of the whole model. The first pair sends the models, and does not count."""
    split = quorate.Split(model, allow=["readable-activations"], one_in=0, home=home)
    drafts = (lambda: split.draft(IMAGE), lambda: quorate.Job.builder().model(model, IMAGE, one_in=0).build())
    took, answers = [], []
    with quorate.connect(home) as client:
        for draft in drafts * (pairs + 1):
            began = clock_s()
            answers.append(client.run(draft()).value()["digit"])
            took.append(1000 * (clock_s() - began))
    assert np.allclose(answers[0], answers[1], atol=1e-6), "the two sides disagree"
    return statistics.median(took[2::2]), statistics.median(took[3::2])


def processor_time_s(running: Network) -> float:
    """Of this process, the network and all workers. A busy machine changes it least."""
    roots = (os.getpid(), *running.pids.values())
    return sum(map(processor_s, {pid for root in roots for pid in (root, *descendants(root))}))


def over_a_link(model: bytes, mbit: int, round_trip_ms: int) -> str:
    with bridged() as lan:
        founder, provider = lan.host("a"), lan.host("b")
        requester = lan.host("c", delay_ms=round_trip_ms // 2, bytes_per_s=mbit * 125_000)
        founder.quorate("network", "create", "--listen", f"{founder.address}:7700")
        join(provider, invitation(founder))
        join(requester, invitation(founder), "--role", "requester", "--no-runs-jobs")
        await_providers(requester, provider.name)
        split_ms, whole_ms = compared(requester.home, model, PAIRS_FAR)
    return f"{split_ms / whole_ms:.2f} x ({split_ms:.0f} ms by {whole_ms:.0f} ms)"


def main() -> None:
    model = model_of(round(100 * MODEL_MS / model_ms(model_of(100))))
    with network(1) as running:
        split_ms, whole_ms = compared(running.home, model, PAIRS_NEAR)
        split_cpu_ms, whole_cpu_ms = compared(running.home, model, PAIRS_FAR, lambda: processor_time_s(running))
        machine = facts(running.home)
    figures: dict[str, Any] = {
        "ratio_to_whole": round(split_ms / whole_ms, 3),
        "ratio_to_whole_goal_max": GOAL_RATIO,
        "goal_met": split_ms <= GOAL_RATIO * whole_ms,
        "processor_time_ratio_to_whole": round(split_cpu_ms / whole_cpu_ms, 3),
        "model_ms": round(model_ms(model), 1),
        "split_ms": round(split_ms, 1),
        "whole_ms": round(whole_ms, 1),
    }
    if lacking():
        figures["missing"] = lacking()
    for mbit, round_trip_ms in () if lacking() or "--near" in sys.argv else LINKS:
        figures[f"at_{mbit}_mbit_and_{round_trip_ms}_ms"] = over_a_link(model, mbit, round_trip_ms)
    print(json.dumps({"figures": figures, "machine": machine, "peers": {"onnxruntime": VERSION.split()[-1]}}))


if __name__ == "__main__":
    main()
