"""Rules that exclude operators whose price or execution engine differs from the majority's. The ledger applies them to
the providers of contracts, and a requester's node to its jobs.

No such rule excludes half of the operators or more. Otherwise a few colluders could choose their offers so that only
they remain. The one exception is a tie between engines, which only the engine of the official release (`at_tie`) can
win. That is safe, because colluders cannot make the other operators leave that engine.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable

DEAR_FACTOR = 10
"""An operator that charges more than this multiple of the median price gets no work."""
TOO_DEAR = f"more than {DEAR_FACTOR} times the median price"
SHOWN_MAX = 3
"""The maximum number of engines that an error message lists."""


def dear_above(costs: Iterable[int]) -> int:
    """Return the highest acceptable cost, given each operator's cost in `costs`. Use the upper median, because up to
    half of the operators may charge nothing."""
    ranked = sorted(costs)  # `statistics` is slow to import, and every command loads this module
    return DEAR_FACTOR * ranked[len(ranked) // 2]


def common_engine(offered: Iterable[tuple[str | bytes, str]], operators: int, at_tie: str = "") -> str | None:
    """Return the engine that more than half of the `operators` offer, or None. `offered` has (operator, engine) pairs.

    Of several such engines, take the most offered, then the first by name. For `at_tie`, exactly half are enough.
    """
    backers = _backers(offered)
    leading = min(backers, key=lambda engine: (-backers[engine], engine), default="")
    if 2 * backers[leading] > operators:
        return leading
    return at_tie if at_tie and 2 * backers[at_tie] == operators > 0 else None


def no_common_engine(offered: Iterable[tuple[str | bytes, str]], operators: int) -> str:
    backers = sorted(_backers(offered).items(), key=lambda item: (-item[1], item[0]))
    each = ", ".join(f"{count} run {engine}" for engine, count in backers[:SHOWN_MAX])
    return f"no engine runs at more than half of {operators} operators: wait until their upgrade is done ({each})"


def _backers(offered: Iterable[tuple[str | bytes, str]]) -> Counter[str]:
    """Return how many operators offer each engine."""
    return Counter(engine for _, engine in set(offered))
