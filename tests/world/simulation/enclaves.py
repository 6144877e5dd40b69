"""Enclaves of the world: the production launcher and the production inside, without a process between them."""

from __future__ import annotations

from pathlib import Path
from random import Random

from msgspec.structs import replace
from tests.world.simulation.guests import PROGRAM, SLOTS, Guests
from tests.world.simulation.weather import Weather

from quorate import Job, ResourceLimits
from quorate.client.draft import Draft, SplitEnds
from quorate.client.drafting.models import model_program
from quorate.crypto.digests import blob_digest
from quorate.enclave import messages
from quorate.enclave.child import ENDED
from quorate.enclave.inside import Inside
from quorate.enclave.launcher import Launcher
from quorate.enclave.measurement import PACKAGE
from quorate.enclave.tsm import TsmReader
from quorate.errors import WorldError
from quorate.execute.engine import Execution, Task
from quorate.execute.models.selftest import SQUARE
from quorate.execute.models.split.worker_messages import TailNeeds
from quorate.execute.models.task import RUNS_MODELS
from quorate.model.demands import ProofMethod
from quorate.model.job_parts.model_split import SplitTerms
from quorate.model.offer import Offer, TierPrice
from quorate.model.runs.tensors import TENSORS, Tensor, Tensors
from quorate.model.runs.trap import RunStatus
from quorate.model.serialization.codec import encode
from quorate.node.ports import Ports


class _TestedGuests(Guests):
    async def run(self, task: Task) -> Execution:
        if task.id.startswith(b"self-test"):
            return Execution(status=RunStatus.SUCCESS, output=(42).to_bytes(4, "little"))
        return await super().run(task)


class MortalEnclave(Inside):
    """Like a process, it answers nothing once it has ended."""

    has_ended = False

    async def ask(self, order: messages.EnclaveOrder) -> messages.EnclaveAnswer:
        answer = await super().ask(order)
        if self.has_ended:
            raise WorldError(ENDED)
        return answer

    async def close(self) -> None:
        self.has_ended = True
        await super().close()


def launcher_in_world(
    weather: Weather, ports: Ports, package: Path | None, hardware: TsmReader | None = None
) -> Launcher:
    async def launch() -> MortalEnclave:
        draw = ports.entropy.draw
        return MortalEnclave(_TestedGuests("enclave", weather, Random(draw(8))), SLOTS, draw)

    return Launcher(launch, package or PACKAGE, ports.clock.now_ms, hardware=hardware)


def enclave_draft(given: bytes, proof: ProofMethod = "attestation") -> Draft:
    """A job that writes its input backwards. A quorum has three members, and a re-run always happens."""
    job = Job.builder().wasm(PROGRAM).limits(ResourceLimits(run_ms=100_000)).timeouts(transfer_ms=60_000)
    job.proof(proof, one_in=1 if proof == "rerun" else None).replication(3 if proof == "quorum" else 1)
    return job.private_input(given).with_ownership_proof().privacy("enclave").allow("sim-enclave").build()


def hardware_draft(*launches: bytes) -> Draft:
    """It writes abc backwards, with one member for each launch measurement."""
    job = Job.builder().wasm(PROGRAM).limits(ResourceLimits(run_ms=100_000)).timeouts(transfer_ms=60_000)
    job.proof("quorum" if launches[1:] else "attestation").replication(len(launches))
    job.privacy("enclave").allow("untested-enclave").measurements(*map(bytes.hex, launches))
    return job.private_input(b"abc").with_ownership_proof().build()


def with_models(offer: Offer) -> Offer:
    tiers = (*offer.tiers, TierPrice("split", 1000))
    return replace(offer, capabilities=(*offer.capabilities, RUNS_MODELS), tiers=tiers)


def middle_in_enclave() -> Draft:
    """A job of `split,enclave`. Its ends are made up, so that it needs no onnxruntime."""
    terms, name = SplitTerms("bottleneck", 1, 3, 4, 48, 9, 64_000, 10_000, b""), blob_digest(SQUARE)
    ends = SplitEnds(terms=terms, model=name, tail=SQUARE, tail_digest=name, needs=TailNeeds(b"", 0), fingerprint=name)
    job = Job.builder().program(model_program(SQUARE), SQUARE).media(input=TENSORS, output=TENSORS).ends(ends)
    job.private_input(encode(Tensors((Tensor("x", "float32", (2, 2), bytes(16)),)))).with_ownership_proof()
    return job.proof("attestation").replication(1).privacy("split", "enclave").allow("sim-enclave").build()
