"""`map` of a `@quorate.job` function, beside a single call, beside Ray, and beside a plain loop."""

from __future__ import annotations

import time
from collections.abc import Iterator
from functools import partial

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

REPLICAS = 4
SMALL_CALLS = sized(30, 3)
SHORT_CALLS = sized(30, 3)
LONG_CALLS = sized(3, 2)
METHOD = (
    "A sum of squares in the runtime `python-small`, where each call starts from a clean state. The length of a call "
    "is that in plain Python. Each large `map` runs once, after a warm-up."
)


def squares(count: int) -> int:
    return sum(number * number for number in range(count))


def map_s(net: Network, calls: int, count: int, **options: object) -> float:
    function = quorate.job(squares, home=net.home, runtime="python-small", **options)
    began = time.perf_counter()
    values = function.map([count] * calls)
    seconds = time.perf_counter() - began
    require_equal(values, [squares(count)] * calls)
    return seconds


def with_replicas(count_per_ms: int) -> Iterator[Figure]:
    with network(REPLICAS) as net:
        (one_s,) = alternating(sized(3), lambda: map_s(net, 1, 1))
        many_s = map_s(net, SMALL_CALLS, 1)
        before = net.cpu_s()
        map_s(net, LONG_CALLS, 100 * count_per_ms)
        cpu_s = net.cpu_s() - before
    before = time.process_time()
    for _ in range(REPLICAS * LONG_CALLS):
        squares(100 * count_per_ms)
    plain_s = time.process_time() - before
    yield Figure(f"`map` of {SMALL_CALLS} small calls at four providers", "s", many_s, "a `map` of one", one_s)
    yield Figure(f"CPU time of {LONG_CALLS} calls of 100 ms at four providers", "s", cpu_s, "four plain loops", plain_s)


def beside_ray(count_per_ms: int) -> Figure:
    with network(1) as net:
        map_s(net, 2, 1, proof="trust")
        our_s = map_s(net, SHORT_CALLS, count_per_ms, proof="trust")
    with local_ray() as ray:
        task = ray.remote(squares)
        tasks_s = partial(seconds_of, lambda: ray.get([task.remote(count_per_ms) for _ in range(SHORT_CALLS)]))
        (their_s,) = alternating(sized(3), tasks_s)
    name = f"`map` of {SHORT_CALLS} calls of 1 ms at one provider"
    return Figure(name, "calls/s", SHORT_CALLS / our_s, versioned("Ray"), SHORT_CALLS / their_s)


def main() -> None:
    count_per_ms = round(100 / min(seconds_of(lambda: squares(100_000)) for _ in range(9)))
    with workplace():
        run(QUORATE, "runtime", "add", "python-small")
        report(METHOD, [*with_replicas(count_per_ms), beside_ray(count_per_ms)])


if __name__ == "__main__":
    main()
