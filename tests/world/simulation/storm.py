"""Kills and partitions, as often as the weather says."""

from __future__ import annotations

import asyncio
from collections.abc import Mapping
from random import Random

from tests.world.simulation.computers import Computer
from tests.world.simulation.weather import FAIR, Weather
from tests.world.simulation.wire import Wire


class Storm:
    """Goes on from `begin` to `calm`."""

    def __init__(self, weather: Weather, computers: Mapping[str, Computer], wire: Wire, dice: Random) -> None:
        self._weather = weather
        self._computers = list(computers.values())
        self._wire = wire
        self._dice = dice
        self._tasks: list[asyncio.Future[None]] = []

    def begin(self) -> None:
        self._wire.change(self._weather)
        self._tasks = [asyncio.ensure_future(self._blow())]

    async def calm(self) -> None:
        """All faults stop: links work, nothing is lost from now on, whoever is down comes back."""
        for task in self._tasks:
            task.cancel()
        await asyncio.gather(*self._tasks, return_exceptions=True)
        self._wire.change(FAIR)
        self._wire.network.heal()
        for computer in self._computers:
            if not computer.up:
                await computer.start()

    async def _blow(self) -> None:
        kills, cuts = self._weather.kills_per_minute / 60, self._weather.partitions_per_minute / 60
        while kills + cuts > 0:
            await asyncio.sleep(self._dice.expovariate(kills + cuts))
            if self._dice.random() * (kills + cuts) < kills:
                victim = self._dice.choice(self._computers)
                self._tasks.append(asyncio.ensure_future(self._restart(victim)))
            else:
                self._part()

    async def _restart(self, victim: Computer) -> None:
        down_ms = self._dice.randint(self._weather.down_ms_min, self._weather.down_ms_max)
        if victim.up:
            await victim.kill()
            await asyncio.sleep(down_ms / 1000)
            await victim.start()

    def _part(self) -> None:
        names = sorted(computer.node_id for computer in self._computers)
        self._dice.shuffle(names)
        cut = self._dice.randint(1, max(1, len(names) // 3))
        self._wire.network.partition(names[:cut], names[cut:])
        length_ms = self._dice.randint(self._weather.partition_ms_min, self._weather.partition_ms_max)
        asyncio.get_running_loop().call_later(length_ms / 1000, self._wire.network.heal)
