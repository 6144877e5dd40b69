"""Enclaves of the world: the production launcher and the production inside, without a process between them."""

from __future__ import annotations

from pathlib import Path
from random import Random

from tests.world.guests import PROGRAM, SLOTS, Guests
from tests.world.weather import Weather

from quorate import Job, ResourceLimits
from quorate.client.draft import Draft
from quorate.enclave import orders
from quorate.enclave.child import ENDED
from quorate.enclave.code import PACKAGE
from quorate.enclave.inside import Inside
from quorate.enclave.launcher import Launcher
from quorate.errors import WorldError
from quorate.execute.engine import Execution, Task
from quorate.model.demands import ProofMethod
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


def enclave_draft(given: bytes, proof: ProofMethod = "attestation") -> Draft:
    """A job that writes its input backwards. A quorum has three members, and a re-run always happens."""
    job = Job.builder().wasm(PROGRAM).limits(ResourceLimits(run_ms=100_000)).timeouts(transfer_ms=60_000)
    job.proof(proof, one_in=1 if proof == "rerun" else None).replication(3 if proof == "quorum" else 1)
    return job.private_input(given).with_ownership_proof().privacy("enclave").allow("sim-enclave").build()
