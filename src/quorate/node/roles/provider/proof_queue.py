"""Generates proofs of a provider's runs, one at a time, and submits a proof to the ledger (docs/adr/proofs.md)."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable
from typing import TYPE_CHECKING, Protocol

import msgspec

from quorate.execute.core_limit import CoreLimit
from quorate.jobs.member.state import LeaseEvent, LeaseState, ProofFailed, ProofMade
from quorate.model.claim import ClaimBody
from quorate.model.effects import Post
from quorate.model.transaction import CheckProof, ProofFiles
from quorate.model.units import Digest, NodeId
from quorate.node.loop.error_log import ends_node
from quorate.node.loop.loop_turn import Turn
from quorate.node.node import Node
from quorate.node.roles.provider.blob_cache import BlobCache

if TYPE_CHECKING:
    from quorate.verify.proved_claims import ProvedClaim

log = logging.getLogger("quorate.node")

PROVER_DIED = "prover_died"


class Prover(Protocol):
    """Generates proofs. `prices` has a price for each class of table; offer them only after the self-test passes."""

    prices: tuple[int, ...]

    def has_passed(self) -> bool:
        """Return whether this machine has passed the self-test before, without running it."""

    async def passes(self) -> bool:
        """Run the self-test, which proves and verifies a known run, and return whether it passed."""

    async def prove(self, files: ProofFiles, member: NodeId, ran: ClaimBody) -> ProvedClaim | str:
        """Return the claim with its proof, or the reason for failure. Cancelling the call stops the work."""


class ProofQueue:
    """Queues the proofs of a provider's jobs. `step` passes an event to a job's state machine (its *lease*)."""

    def __init__(
        self,
        node: Node,
        held: BlobCache,
        prover: Prover | None,
        cores: CoreLimit,
        step: Callable[[bytes, LeaseEvent, Turn], object],
    ) -> None:
        self.prover = prover
        self._node = node
        self._held = held
        self._cores = cores
        self._step = step
        self._lock = asyncio.Lock()  # one at a time, as a proof may need gigabytes
        self._works: dict[bytes, asyncio.Future[ProvedClaim | str]] = {}

    def known_prices(self) -> tuple[int, ...]:
        return self.prover.prices if self.prover and self.prover.has_passed() else ()

    async def test(self, offer: Callable[[tuple[int, ...], Turn], None]) -> None:
        """Run the self-test, and then call `offer` with the prices. It takes seconds, so startup does not wait."""
        if (prover := self.prover) is not None and await prover.passes():
            self._node.put(lambda turn: offer(prover.prices, turn))

    def begin(self, state: LeaseState, ran: ClaimBody, turn: Turn) -> None:
        """Start proving a run. Save its program and input, which may only be in memory, as the ledger may need them."""
        job = state.job
        turn.blobs.extend(filter(None, map(self._held.in_memory, (job.core.program.digest, job.input_digest))))
        work = self._works[state.agreement_id] = asyncio.ensure_future(self._prove(state, ran))
        self._node.spawn_contained(state.agreement_id, self._report(state.agreement_id, work))

    async def cancel(self, key: bytes) -> None:
        """Cancel a job's proof, and return once its process has exited."""
        if (work := self._works.pop(key, None)) is not None:
            work.cancel()
            await asyncio.wait([work])

    async def close(self) -> None:
        for key in list(self._works):
            await self.cancel(key)

    async def _prove(self, state: LeaseState, ran: ClaimBody) -> ProvedClaim | str:
        if self.prover is None:
            return "it makes no proofs"
        # Take the core first: the lock's holder must not wait for a core that a queued proof has kept from its run.
        async with self._cores.hold(name=state.agreement_id), self._lock:
            files = await self._files(state, b"")
            return "blob_missing" if files is None else await self.prover.prove(files, self._node.node_id, ran)

    async def _report(self, key: bytes, work: asyncio.Future[ProvedClaim | str]) -> None:
        await asyncio.wait([work])
        if self._works.pop(key, None) is None or work.cancelled():
            return
        try:
            found = work.result()
        except Exception as error:
            if ends_node(error):
                raise
            self._node.fault_log.note(key, error)
            found = PROVER_DIED
        self._node.put(lambda turn: self._ended(key, found, turn))

    def _ended(self, key: bytes, found: ProvedClaim | str, turn: Turn) -> None:
        if isinstance(found, str):
            log.info("no proof for %s: %s", key.hex()[:8], found)
            self._step(key, ProofFailed(found), turn)
            return
        self._held.hold(found.body.result_digest, found.result)
        turn.blobs.extend(filter(None, (found.proof, found.result)))
        self._step(key, ProofMade(found.body, self._node.ports.entropy.draw(32)), turn)

    async def show(self, state: LeaseState, check: CheckProof, post: Callable[[bytes, Post], None]) -> None:
        """Add the job's program, input and proof to a CheckProof transaction, and post it."""
        evidence = check.opening.body.evidence
        proof = await self._held.get(Digest(evidence)) if evidence else b""
        if proof is not None and (files := await self._files(state, proof)):
            post(state.agreement_id, Post(msgspec.structs.replace(check, files=files)))

    async def _files(self, state: LeaseState, proof: bytes) -> ProofFiles | None:
        job = state.job
        program = await self._held.get_or_fetch(job.core.program.digest, state.node)
        given = await self._held.get_or_fetch(job.input_digest, state.node)
        return None if program is None or given is None else ProofFiles(state.context.job.body, program, given, proof)
