"""Enclaves of the world: the production launcher and the production inside, without a process between them."""

from __future__ import annotations

from pathlib import Path
from random import Random

from tests.world.guests import SLOTS, Guests
from tests.world.weather import Weather

from quorate.enclave import orders
from quorate.enclave.child import ENDED
from quorate.enclave.code import PACKAGE
from quorate.enclave.inside import Inside
from quorate.enclave.launcher import Launcher
from quorate.errors import WorldError
from quorate.execute.engine import Execution, Task
from quorate.model.trap import RunStatus
from quorate.node.shell import Ports


class _TestedGuests(Guests):
    async def run(self, task: Task) -> Execution:
        if task.id.startswith(b"self-test"):
            return Execution(status=RunStatus.SUCCESS, output=(42).to_bytes(4, "little"))
        return await super().run(task)


class MortalEnclave(Inside):
    """Like a process, it answers nothing once it has ended."""

    has_ended = False

    async def ask(self, order: orders.EnclaveOrder) -> orders.EnclaveAnswer:
        answer = await super().ask(order)
        if self.has_ended:
            raise WorldError(ENDED)
        return answer

    async def close(self) -> None:
        self.has_ended = True
        await super().close()


def launcher_in_world(weather: Weather, ports: Ports, package: Path | None) -> Launcher:
    async def launch() -> MortalEnclave:
        draw = ports.entropy.draw
        return MortalEnclave(_TestedGuests("enclave", weather, Random(draw(8))), SLOTS, draw)

    return Launcher(launch, package or PACKAGE, ports.clock.now_ms)
