"""Rules that leave out some operators because of what most others offer. The ledger uses them for the panels of
contracts, and a requester's node for its jobs.

No such rule leaves out half of the operators or more. Otherwise a few that work together could choose their offers so
that only they remain. The one exception is a tie of engines, which only the released engine wins: nobody can get the
others to leave it.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable

DEAR_FACTOR = 10
"""Who asks for more than this many times the median price gets no work."""
TOO_DEAR = f"more than {DEAR_FACTOR} times the median price"
SHOWN_MAX = 3
"""Of how many engines a message says who runs them."""


def dear_above(costs: Iterable[int]) -> int:
    """The highest cost that is not too dear, if each operator asks for one of `costs`. This uses the upper median,
    because half of the operators may ask for nothing."""
    ranked = sorted(costs)  # `statistics` is slow to import, and every command loads this module
    return DEAR_FACTOR * ranked[len(ranked) // 2]


def common_engine(offered: Iterable[tuple[str | bytes, str]], operators: int, at_tie: str = "") -> str | None:
    """The engine that more than half of `operators` offer, or None. `offered` has pairs of an operator and an engine.
    If there are two such engines, it is the one with more operators, then the first by name. If there is none,
    exactly half are enough for the engine `at_tie`."""
    backers = _backers(offered)
    most = min(backers, key=lambda engine: (-backers[engine], engine), default="")
    if 2 * backers[most] > operators:
        return most
    return at_tie if at_tie and 2 * backers[at_tie] == operators > 0 else None


def no_common_engine(offered: Iterable[tuple[str | bytes, str]], operators: int) -> str:
    """Says why there is no common engine, and what to do."""
    backers = sorted(_backers(offered).items(), key=lambda item: (-item[1], item[0]))
    each = ", ".join(f"{count} run {engine}" for engine, count in backers[:SHOWN_MAX])
    return f"no engine runs at more than half of {operators} operators: wait until their upgrade is done ({each})"


def _backers(offered: Iterable[tuple[str | bytes, str]]) -> Counter[str]:
    """How many operators offer each engine."""
    return Counter(engine for _, engine in set(offered))
