"""The loop of a world runs callbacks in the order of asyncio's own."""

from __future__ import annotations

import asyncio
import contextlib
import selectors
from random import Random
from typing import Any

import pytest
from tests.world.simulation.loop import Asleep, LeapingLoop

pytestmark = pytest.mark.slow


class Jumps(selectors.SelectSelector):
    now_s = 0.0

    def select(self, timeout: float | None = None) -> list[Any]:
        assert timeout is not None
        self.now_s += timeout
        return []


class PlainLoop(asyncio.SelectorEventLoop):
    """asyncio's own, on virtual time."""

    def __init__(self) -> None:
        self.jumps = Jumps()
        super().__init__(self.jumps)

    def time(self) -> float:
        return self.jumps.now_s


async def wakings(seed: int) -> list[tuple[int, float]]:
    """Many timers fall on one moment, and so many are cancelled that the heap is rebuilt."""
    dice, loop, seen = Random(seed), asyncio.get_running_loop(), list[tuple[int, float]]()

    async def sleeper(number: int) -> None:
        for _ in range(20):
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(dice.choice([0, 0.2, 1, 50, 50, 10**6])):
                    await asyncio.sleep(dice.choice([0, 0.2, 0.2, 1, 1, 1, 10**5 if number == 0 else 2]))
            seen.append((number, loop.time()))

    await asyncio.gather(*map(sleeper, range(80)))
    return seen


@pytest.mark.parametrize("seed", range(3))
def test_the_order_is_that_of_asyncio(seed: int) -> None:
    with asyncio.Runner(loop_factory=LeapingLoop) as ours, asyncio.Runner(loop_factory=PlainLoop) as theirs:
        assert ours.run(wakings(seed)) == theirs.run(wakings(seed))


def test_a_failing_callback_is_reported_and_a_wait_for_nothing_is_noticed() -> None:
    faults: list[object] = []
    with contextlib.closing(LeapingLoop()) as loop:
        loop.set_exception_handler(lambda _, told: faults.append(type(told["exception"])))
        loop.call_later(1, divmod, 1, 0)
        with pytest.raises(Asleep):
            loop.run_until_complete(loop.create_future())
    assert faults == [ZeroDivisionError]
