"""The latency of a split model, beside the same model sent whole. It needs root and the hosts of the tests.

The model is the text encoder of examples/models, whose first and last layer stay with the client. wirefilter delays the
packets of the distant provider, because not every kernel has netem.
"""

from __future__ import annotations

import runpy
import sys
import time
from collections.abc import Callable
from pathlib import Path

from _measure import REST_S, ROOT, Figure, alternating, report, require_equal, seconds_of, sized, workplace
from _network import network

import quorate
from quorate.model.job_parts.model_split import READABLE

sys.path.insert(0, str(ROOT))
from tests.support.machines.hosts import bridged, lacking
from tests.support.machines.spread import await_providers, join

PAIRS = sized(21)
DELAY_MS = 20
TEXT = "The river rose through the night, and by morning the lower fields were under water."
METHOD = (
    "From one sentence to its embedding by all-MiniLM-L6-v2, at one provider that has the model, without spot checks. "
    f"The split leaves two of six layers to the client. Medians of {PAIRS} alternating runs."
)


def measure(name: str, model: Path, home: Path) -> Figure:
    """Time both ways. The whole model's builder is made once, so that neither side reads the file for each job."""
    split = quorate.Split(model, cut=(1, 5), allow=[READABLE], one_in=0, home=home)
    whole = quorate.Job.builder().model(model, TEXT, one_in=0).away()
    with quorate.connect(home) as client:

        def time_job(draft: Callable[[], quorate.Draft]) -> float:
            time.sleep(REST_S)
            return 1000 * seconds_of(lambda: client.run(draft()).arrays())

        difference = client.run(split.draft(TEXT)).arrays()[0] - client.run(whole.build()).arrays()[0]
        require_equal(round(float(abs(difference).max()), 3), 0)
        ours, theirs = alternating(PAIRS, lambda: time_job(lambda: split.draft(TEXT)), lambda: time_job(whole.build))
    return Figure(name, "ms", ours, "the whole model as a job", theirs, at_most=2)


def main() -> None:
    if lacking():
        raise SystemExit(lacking())
    with workplace() as folder:
        runpy.run_path(str(ROOT / "examples/models/encoder.py"))["save"](folder)
        model = folder / "encoder.onnx"
        with network(1) as net:
            near = measure("A split model on loopback", model, net.home)
        with bridged() as lan:
            buyer = lan.host("buyer")
            created = buyer.asks("network", "create", "--listen", f"{buyer.address}:7700")
            join(lan.host("seller", delay_ms=DELAY_MS), created["invitation"])
            await_providers(buyer, "seller")
            far = measure(f"A split model with {DELAY_MS} ms of delay each way", model, buyer.home)
    report(METHOD, [near, far])


if __name__ == "__main__":
    main()
