"""Native apps share the memory of a provider with each other and with its jobs."""

from __future__ import annotations

from functools import partial

import pytest

from quorate.errors import WorldError
from quorate.execute.limits import machine_memory, resident_memory
from quorate.execute.limits.resident_memory import Resident, ResidentMemory
from quorate.model.units import MIB
from quorate.products.services.client.release_builder import NATIVE_MEMORY_BYTES, NATIVE_STATE_BYTES


async def test_idle_apps_are_stopped_oldest_first_and_busy_ones_keep_others_out(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(resident_memory, "WAIT_S", 0.01)
    stopped: list[int] = []
    memory = ResidentMemory(100, lambda: 20)
    apps = [Resident(partial(stopped.append, number)) for number in range(3)]
    for app in apps:
        async with memory.admit_call(app, 50):
            app.held_bytes = 20
    assert (stopped, memory.held_bytes) == ([0], 40)
    async with memory.admit_call(apps[1], 500):
        assert stopped == [0, 2]
        with pytest.raises(WorldError, match="other services hold the memory"):
            async with memory.admit_call(apps[0], 1):
                pass


@pytest.mark.parametrize("providers", [1, 4, 8])
def test_the_default_app_fits_providers_that_share_8_gib(monkeypatch: pytest.MonkeyPatch, providers: int) -> None:
    monkeypatch.setattr(machine_memory, "memory_total", lambda: 7_600 * MIB)
    assert machine_memory.memory_for_a_guest(1, providers) >= max(NATIVE_MEMORY_BYTES, NATIVE_STATE_BYTES)
