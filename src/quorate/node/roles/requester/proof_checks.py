"""Executes the effect `VerifyProof`: downloads the proof of a claim, and verifies it in a worker thread."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from functools import partial

from quorate.errors import UnsupportedMachine
from quorate.jobs.requester.state import JobEvent, JobState, ProofHeld, ProofRefuted
from quorate.model.effects import VerifyProof
from quorate.model.transaction import JOB_PROOF_BYTES_MAX, ProofFiles
from quorate.model.units import Digest
from quorate.node.loop.loop_turn import Turn
from quorate.node.node import Node
from quorate.node.transfers.blob_fetcher import FetchLimits

AT_ONCE = 2
"""The limit on concurrent verifications, which leaves the node's other threads free for disk access."""


class ProofChecks:
    """The running verifications. `step` passes an event to a job; `is_open` tests whether a job is still open."""

    def __init__(
        self, node: Node, step: Callable[[bytes, JobEvent, Turn], None], is_open: Callable[[bytes], bool]
    ) -> None:
        self._node = node
        self._step = step
        self._is_open = is_open
        self._semaphore = asyncio.Semaphore(AT_ONCE)
        self._under_way: set[tuple[bytes, bytes]] = set()

    def begin(self, state: JobState, effect: VerifyProof) -> None:
        """Start a verification unless one is already running. A member resends its opening while it waits."""
        if (key := (state.job_id, effect.opening.member)) not in self._under_way:
            self._under_way.add(key)
            self._node.spawn_contained(effect.opening.member, self._verify(state, effect))

    async def _verify(self, state: JobState, effect: VerifyProof) -> None:
        try:
            event = await self._check_claim(state, effect)
        except UnsupportedMachine as error:  # a local problem, not an invalid proof
            self._node.fault_log.note(state.job_id, error)
            return
        finally:
            self._under_way.discard((state.job_id, effect.opening.member))
        if event is not None:
            self._node.put(lambda turn: self._step(state.job_id, event, turn))

    async def _check_claim(self, state: JobState, effect: VerifyProof) -> ProofHeld | ProofRefuted | None:
        from quorate.verify.proved_claims import check_proved_claim, decode_proof  # most nodes never need the verifier
        from quorate.verify.stark.network_system import load_network_system

        opening, job, blobs = effect.opening, state.value, self._node.ports.blobs
        was_here = await self._is_known(Digest(opening.body.evidence)) if opening.body.evidence else False
        proof = await self._fetch_proof(state, effect) if opening.body.evidence else b""
        program, given = await blobs.get(job.core.program.digest), await blobs.get(job.input_digest)
        if proof is None or program is None or given is None:
            return None
        files, system = (
            ProofFiles(state.job.body, program, given, proof),
            load_network_system(self._node.genesis.verifier),
        )
        async with self._semaphore:
            found = await asyncio.to_thread(check_proved_claim, system, files, opening.member, opening.body)
        if not isinstance(found, str):
            return ProofHeld(opening, decode_proof(proof).statement if proof else None, *found)
        # Reporting an invalid proof publishes its bytes, so the member must have sent them itself. Otherwise it could
        # expose another job's blob on this node by naming its digest.
        is_its_own = effect.is_kept or not was_here or await self._is_sent(effect)
        return ProofRefuted(opening, files, found) if is_its_own else None

    async def _is_known(self, digest: Digest) -> bool:
        return digest in self._node.fetcher.under_way or await self._node.fetcher.store.has(digest)

    async def _is_sent(self, effect: VerifyProof) -> bool:
        return await self._node.fetcher.is_sent_by(Digest(effect.opening.body.evidence), effect.opening.member)

    async def _fetch_proof(self, state: JobState, effect: VerifyProof) -> bytes | None:
        """Download the proof. Return None if it does not arrive, or exceeds the ledger's size limit."""
        digest, blobs = Digest(effect.opening.body.evidence), self._node.ports.blobs
        wanted = partial(self._is_open, state.job_id)
        allowed = FetchLimits(size_max=JOB_PROOF_BYTES_MAX)
        await self._node.fetcher.fetch((digest,), (effect.opening.member,), wanted=wanted, allowed=allowed)
        is_too_large = await blobs.read_range(digest, JOB_PROOF_BYTES_MAX, 1)  # a stored blob bypasses size_max
        return None if is_too_large else await blobs.get(digest)
