"""`map` of a `@quorate.job` function, beside a single call, beside Ray, and beside a plain loop.

Ray, the plain loop and a call's length use the client's Python, maybe another version. CPU time covers client, nodes
and workers; the plain loop counts four times.
"""

from __future__ import annotations

import time
from collections.abc import Iterator

from _measure import (
    QUORATE,
    Figure,
    alternating,
    report,
    require_equal,
    run,
    seconds_of,
    sized,
    versioned,
    workplace,
)
from _network import Network, network
from _ray import local_ray

import quorate

RUNTIMES = ("python-small", "python", "native")
"""Users have all three. Small calls then run in `python`, where a clean start costs more than in `python-small`."""
REPLICAS = 4
SMALL_CALLS = sized(300, 3)
SHORT_CALLS = sized(10_000, 3)
LONG_CALLS = sized(40, 2)
METHOD = (
    'A sum of squares. Calls of 100 ms and of 1 ms name `runtime="native"`; small calls have the default options. '
    "All three runtimes are installed. "
    "Each call starts clean unless its row says otherwise; Ray's tasks share interpreters. "
    "Each large `map` runs once, after a warm-up."
)


def squares(count: int) -> int:
    return sum(number * number for number in range(count))


def map_s(net: Network, calls: int, count: int, **options: object) -> float:
    function = quorate.job(squares, home=net.home, **options)
    began = time.perf_counter()
    values = function.map([count] * calls)
    seconds = time.perf_counter() - began
    require_equal(values, [squares(count)] * calls)
    return seconds


def with_replicas(count_per_ms: int) -> Iterator[Figure]:
    with network(REPLICAS) as net:
        one_s, many_s = alternating(sized(7), lambda: map_s(net, 1, 1), lambda: map_s(net, SMALL_CALLS, 1))
        map_s(net, 2, 1, runtime="native")
        before = net.cpu_s() + time.process_time()
        map_s(net, LONG_CALLS, 100 * count_per_ms, runtime="native")
        cpu_s = net.cpu_s() + time.process_time() - before
    before = time.process_time()
    for _ in range(LONG_CALLS):
        squares(100 * count_per_ms)
    plain_s = REPLICAS * (time.process_time() - before)
    name = f"`map` of {SMALL_CALLS} small calls at four providers"
    yield Figure(name, "s", many_s, "a `map` of one", one_s, at_most=3)
    name = f"CPU time of {LONG_CALLS} calls of 100 ms at four providers"
    yield Figure(name, "s", cpu_s, "four plain loops", plain_s, at_most=1.15)


def beside_ray(count_per_ms: int) -> Iterator[Figure]:
    with network(1) as net:
        map_s(net, 2, 1, runtime="native", proof="trust")
        clean_s = map_s(net, SHORT_CALLS, count_per_ms, runtime="native", proof="trust")
        shared_s = map_s(net, SHORT_CALLS, count_per_ms, runtime="native", proof="trust", shared_interpreter=True)
    with local_ray() as ray:
        task = ray.remote(squares)
        ray.get([task.remote(count_per_ms) for _ in range(sized(500))])
        their_s = seconds_of(lambda: ray.get([task.remote(count_per_ms) for _ in range(SHORT_CALLS)]))
    for how, our_s in (("", clean_s), (", with `shared_interpreter`", shared_s)):
        name = f"`map` of {SHORT_CALLS:,} calls of 1 ms at one provider{how}"
        yield Figure(name, "calls/s", SHORT_CALLS / our_s, versioned("Ray"), SHORT_CALLS / their_s, at_least=1)


def main() -> None:
    count_per_ms = round(100 / min(seconds_of(lambda: squares(100_000)) for _ in range(9)))
    with workplace():
        for runtime in RUNTIMES:
            run(QUORATE, "runtime", "add", runtime)
        report(METHOD, [*with_replicas(count_per_ms), *beside_ray(count_per_ms)])


if __name__ == "__main__":
    main()
