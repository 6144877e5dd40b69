"""Long runs on the desktops of `busy_pool.py`, in segments or without checkpoints, and in the same scale of time.

    python -m tests.world.market.chain_pool --runs 5 --hours 6 --segment-minutes 30 --seed 2

Each segment is an ordinary job with its own draw, which the product's `Pacer` starts. Its input contains the result of
the segment before it. The state has a few bytes, so the time for moving a large one is left out.
"""

from __future__ import annotations

import argparse
import asyncio
from typing import NamedTuple

from blake3 import blake3
from tests.world.market import busy_pool
from tests.world.market.batches import DraftBatch, run_blocking
from tests.world.market.busy_pool import HOUR_S, WORK_S, Pool, Record, Sweep, now_s
from tests.world.simulation.guests import output
from tests.world.simulation.world import World, play

from quorate.client.draft import Draft
from quorate.client.functions.part_window import Part

CONDITION = "desktops"


class LongWork(NamedTuple):
    """`runs` take `hours` each on the middle machine. If `segment_minutes` is 0, they have no checkpoints."""

    runs: int = 20
    hours: int = 24
    segment_minutes: int = 30
    seed: int = 1
    is_desktops: bool = True

    @property
    def segments(self) -> int:
        return self.hours * 60 // self.segment_minutes if self.segment_minutes else 1

    def make_input(self, run: int, state: bytes) -> bytes:
        work_s = self.hours * WORK_S // self.segments
        return b"long %d run %d after %b" % (work_s, run, blake3(state).digest(8))

    def make_draft(self, run: int, state: bytes) -> Draft:
        """The time limit lets the slowest machine finish, even if that is more than a real job may have."""
        limit_hours = 2 * self.hours // self.segments + 1
        return busy_pool.draft(self.make_input(run, state), Sweep(CONDITION), limit_hours)

    def run_plainly(self, run: int) -> bytes:
        state = b""
        for _ in range(self.segments):
            state = output(self.make_input(run, state))
        return state


class Figures(NamedTuple):
    """`hours` is the time until every run had finished or failed. In `ideal_hours`, the slots that are online could do
    the three copies of all work that must agree. `jobs` includes those that lost their providers, and `lost_runs`
    counts the copies whose machine went away while they ran."""

    finished: int
    wrong: int
    hours: float
    ideal_hours: float
    jobs: int
    lost_runs: int


class SegmentBatch(DraftBatch):
    """Starts the next segment of a run in the order of `ChainWork`. `outputs` has the results of finished runs."""

    def __init__(self, work: LongWork, drafts: list[Draft], quote) -> None:
        super().__init__(drafts, quote)
        self._work = work
        self._agreed = [0] * work.runs

    def _accept(self, compute, started, state):
        (run,) = started.part.places
        self._agreed[run] += 1
        if self._agreed[run] == self._work.segments:
            return super()._accept(compute, started, state)
        self._drafts[run] = self._work.make_draft(run, state)
        return [Part([run])]


def run_long_work(work: LongWork) -> Figures:
    record = Record()
    found = []

    async def story(world: World) -> None:
        world.wire.taps.clear()  # Checks of each message cost much. Those of the ledger and the jobs stay.
        client = world.customers[0]
        pool = Pool(CONDITION, list(world.town.providers), record, now_s())
        desktops = pool.names if work.is_desktops else []
        churn = [asyncio.ensure_future(busy_pool.come_and_go(world, name, record)) for name in desktops]
        drafts = [work.make_draft(run, b"") for run in range(work.runs)]
        batch = SegmentBatch(work, drafts, await client.quote(drafts[0], 250))
        await run_blocking(client, batch.feed)
        found.append(measure(work, batch, pool))
        for task in churn:
            task.cancel()
        for computer in world.computers.values():
            if not computer.up:
                await computer.start()

    with busy_pool.less_cpu_time(), busy_pool.scaled_limits():
        play(story, seed=work.seed, cast=busy_pool.make_cast(CONDITION, record), longest_s=2_000 * HOUR_S)
    return found[0]


def measure(work: LongWork, batch: SegmentBatch, pool: Pool) -> Figures:
    work_s = Sweep(CONDITION).threshold * work.runs * work.hours * WORK_S
    ideal_s = next(second for second in range(1, 10**5) if pool.capacity_s(second) >= work_s)
    departures = {(name, left_s) for name, left_s, _ in pool.record.away}
    return Figures(
        finished=len(batch.outputs),
        wrong=sum(state != work.run_plainly(run) for run, state in batch.outputs.items()),
        hours=round((now_s() - pool.began_s) / HOUR_S, 1),
        ideal_hours=round(ideal_s / HOUR_S, 1),
        jobs=len(batch.jobs),
        lost_runs=sum((name, ended_s) in departures for name, _, _, ended_s in pool.record.runs),
    )


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    for name, default in LongWork._field_defaults.items():
        parser.add_argument(f"--{name.replace('_', '-')}", type=int, default=default)
    print(run_long_work(LongWork(**vars(parser.parse_args()))))


if __name__ == "__main__":
    main()
