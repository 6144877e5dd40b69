"""A node's metrics and their Prometheus text format. No label identifies a job, a person or a tenant."""

from __future__ import annotations

from bisect import bisect_left
from collections import Counter
from collections.abc import Awaitable, Callable, Iterable, Iterator, Mapping, Sequence
from itertools import accumulate
from typing import Any, Literal, NamedTuple, get_args


class Metric(NamedTuple):
    kind: Literal["counter", "gauge", "histogram"]
    meaning: str
    label: str = ""


METRICS = {
    "quorate_ready": Metric("gauge", "1 if the node accepts work."),
    "quorate_peers": Metric("gauge", "Nodes that can be reached."),
    "quorate_inbox_items": Metric("gauge", "Messages and calls that are waiting to be processed."),
    "quorate_turns_total": Metric("counter", "Iterations of the node's event loop."),
    "quorate_saves_total": Metric("counter", "Writes of the node's state to disk."),
    "quorate_save_seconds_total": Metric("counter", "Time spent writing the node's state to disk."),
    "quorate_refusals_total": Metric("counter", "Messages and calls that were rejected as invalid."),
    "quorate_faults_total": Metric("counter", "Unexpected errors. Each is a bug."),
    "quorate_door_refusals_total": Metric("counter", "Requests that the API responded to with an error.", "error"),
    "quorate_spans_lost_total": Metric("counter", "Trace spans that did not reach the collector."),
    "quorate_jobs_open": Metric("gauge", "Jobs that are not settled.", "stage"),
    "quorate_jobs_total": Metric("counter", "Settled jobs.", "end"),
    "quorate_step_seconds": Metric("histogram", "Duration of the steps that settled jobs have finished.", "step"),
    "quorate_streams": Metric("gauge", "Open streams of events."),
    "quorate_leases_open": Metric("gauge", "Jobs at a provider. Running ones may wait for a worker.", "stage"),
    "quorate_workers": Metric("gauge", "Programs that a provider can run at once."),
    "quorate_ledger_height": Metric("gauge", "Height of the newest block, on a node that stores the ledger."),
    "process_cpu_seconds_total": Metric("counter", "Processor time of the node, without its workers."),
}
BUCKETS_MS = (5, 10, 25, 50, 100, 250, 500, 1_000, 2_500, 10_000, 60_000, 600_000, 3_600_000)
Reading = float | Mapping[str, float]
"""The value of a metric, or a mapping from each label value to the metric's value."""
Collector = Callable[[Callable[[bytes], bool]], Awaitable[str]]
"""Returns the text of a product's own metrics. Its argument tests whether the caller may see an account."""


class Meters:
    """A node's metrics. Each is either counted as events occur, or computed at scrape time by a function in `read`."""

    def __init__(self, read: dict[str, Callable[[], Reading]]) -> None:
        self.read = read
        self.collectors: list[Collector] = []
        self._sums: dict[str, Counter[str]] = {name: Counter() for name in METRICS}
        self._buckets: dict[tuple[str, str], list[int]] = {}

    def count(self, name: str, word: str = "", by: int = 1) -> None:
        """Increase a metric. The label value `word` must come from a fixed set in the code, never from input."""
        self._sums[name][word] += by

    def observe(self, name: str, word: str, took_ms: int) -> None:
        self.count(name, word, took_ms)
        self._buckets.setdefault((name, word), [0] * (len(BUCKETS_MS) + 1))[bisect_left(BUCKETS_MS, took_ms)] += 1

    def text(self, more: Mapping[str, Reading]) -> str:
        """Return all metrics in Prometheus' text format 0.0.4."""
        readings = {**self._sums, **{name: read() for name, read in self.read.items()}, **more}
        return "".join(f"{line}\n" for name, reading in readings.items() for line in self._lines(name, reading))

    def _lines(self, name: str, reading: Reading) -> Iterator[str]:
        kind, _, label = METRICS[name]
        values = reading if isinstance(reading, Mapping) else {"": reading}
        if values:
            yield from format_heading(name, METRICS[name])
        for word, value in sorted(values.items()):
            labels = f'{{{label}="{word}"}}' if label else ""
            if kind != "histogram":
                yield f"{name}{labels} {value}"
                continue
            yield from format_histogram(name, f'{label}="{word}"', BUCKETS_MS, self._buckets[name, word], value)


def format_heading(name: str, metric: Metric) -> tuple[str, str]:
    return f"# HELP {name} {metric.meaning}", f"# TYPE {name} {metric.kind}"


def format_histogram(
    name: str, labels: str, bounds_ms: Sequence[int], counts: Sequence[int], total_ms: float
) -> Iterator[str]:
    """Yield the lines of a histogram in seconds. `counts` has one more bucket than there are bounds."""
    for bound, count in zip((*(ms / 1000 for ms in bounds_ms), "+Inf"), accumulate(counts), strict=True):
        yield f'{name}_bucket{{{labels},le="{bound}"}} {count}'
    yield from (f"{name}_sum{{{labels}}} {total_ms / 1000}", f"{name}_count{{{labels}}} {sum(counts)}")


def by_stage(stages: object, states: Iterable[Any]) -> Reading:
    """Count the live state machines in each stage. `stages` is the Literal type that lists the stages."""
    found = Counter(state.stage for state in states)
    return {stage: found[stage] for stage in get_args(stages) if stage != "done"}
