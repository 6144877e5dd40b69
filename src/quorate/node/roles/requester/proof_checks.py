"""Carries out the effect `VerifyProof`: fetches the proof of a claim, and checks it beside the loop."""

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
"""The other threads of the node stay free for its disk."""


class ProofChecks:
    """`step` passes an event to a job. `is_open` says whether a job is still under way."""

    def __init__(
        self, node: Node, step: Callable[[bytes, JobEvent, Turn], None], is_open: Callable[[bytes], bool]
    ) -> None:
        self._node = node
        self._step = step
        self._is_open = is_open
        self._places = asyncio.Semaphore(AT_ONCE)
        self._under_way: set[tuple[bytes, bytes]] = set()

    def begin(self, state: JobState, wish: VerifyProof) -> None:
        """A member repeats its opening while it waits."""
        if (key := (state.job_id, wish.opening.member)) not in self._under_way:
            self._under_way.add(key)
            self._node.spawn_contained(wish.opening.member, self._verify(state, wish))

    async def _verify(self, state: JobState, wish: VerifyProof) -> None:
        try:
            event = await self._judged(state, wish)
        except UnsupportedMachine as fault:  # this says nothing about the proof
            self._node.fault_log.note(state.job_id, fault)
            return
        finally:
            self._under_way.discard((state.job_id, wish.opening.member))
        if event is not None:
            self._node.put(lambda turn: self._step(state.job_id, event, turn))

    async def _judged(self, state: JobState, wish: VerifyProof) -> ProofHeld | ProofRefuted | None:
        from quorate.verify.proved_claims import check_proved_claim, decode_proof  # most nodes never need the verifier
        from quorate.verify.stark.network_system import load_network_system

        opening, job, blobs = wish.opening, state.value, self._node.ports.blobs
        was_here = await self._is_known(Digest(opening.body.evidence)) if opening.body.evidence else False
        proof = await self._proof(state, wish) if opening.body.evidence else b""
        program, given = await blobs.get(job.core.program.digest), await blobs.get(job.input_digest)
        if proof is None or program is None or given is None:
            return None
        files, system = (
            ProofFiles(state.job.body, program, given, proof),
            load_network_system(self._node.genesis.verifier),
        )
        async with self._places:
            found = await asyncio.to_thread(check_proved_claim, system, files, opening.member, opening.body)
        if not isinstance(found, str):
            return ProofHeld(opening, decode_proof(proof).statement if proof else None, *found)
        # A report publishes the bytes. A liar could name those of another job, which this node has and it has not.
        is_its_own = wish.is_kept or not was_here or await self._is_sent(wish)
        return ProofRefuted(opening, files, found) if is_its_own else None

    async def _is_known(self, digest: Digest) -> bool:
        return digest in self._node.fetcher.under_way or await self._node.fetcher.store.has(digest)

    async def _is_sent(self, wish: VerifyProof) -> bool:
        return await self._node.fetcher.is_sent_by(Digest(wish.opening.body.evidence), wish.opening.member)

    async def _proof(self, state: JobState, wish: VerifyProof) -> bytes | None:
        """None if it does not come, or is larger than the ledger would look at."""
        digest, blobs = Digest(wish.opening.body.evidence), self._node.ports.blobs
        wanted = partial(self._is_open, state.job_id)
        allowed = FetchLimits(size_max=JOB_PROOF_BYTES_MAX)
        await self._node.fetcher.fetch((digest,), (wish.opening.member,), wanted=wanted, allowed=allowed)
        is_too_large = await blobs.read_range(digest, JOB_PROOF_BYTES_MAX, 1)  # it may have been here before
        return None if is_too_large else await blobs.get(digest)
