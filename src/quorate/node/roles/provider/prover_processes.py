"""Runs each proof in its own process, so that neither its memory use nor a crash affects the node."""

from __future__ import annotations

import asyncio
import contextlib
import logging
import os
from pathlib import Path
from typing import TYPE_CHECKING

from quorate.execute.child_process import PYTHON, ChildProcess
from quorate.execute.frames import ANY_SIZE
from quorate.execute.limits.machine_memory import memory_available
from quorate.execute.selftest_cache import lock_note, pass_note
from quorate.model.claim import ClaimBody
from quorate.model.transaction import ProofFiles
from quorate.model.units import MIB, Digest, NodeId
from quorate.node.roles.provider.proof_queue import PROVER_DIED

if TYPE_CHECKING:
    from quorate.verify.proved_claims import ProvedClaim

log = logging.getLogger("quorate.node")

COMMAND = (*PYTHON, "-m", "quorate.node.prover_process")
MEMORY_BYTES_MAX = 4096 * MIB
SELF_TEST_S = 600


class ProverProcesses:
    """The Prover that uses child processes. The file `note` records that the self-test has passed."""

    def __init__(self, verifier: Digest, prices: tuple[int, ...], note: Path | None = None) -> None:
        self.prices = prices
        self.processes: set[int] = set()
        self._verifier = verifier
        self._note = note or pass_note("proofs", verifier)

    def has_passed(self) -> bool:
        return os.path.isfile(self._note)

    async def passes(self) -> bool:
        async with lock_note(self._note):
            return self.has_passed() or await self._run_self_test()

    async def _run_self_test(self) -> bool:
        try:
            found = await asyncio.wait_for(self._run_child(None), SELF_TEST_S)
        except TimeoutError:
            found = "proof_out_of_time"
        if found:
            log.error("the self-test of proof stark ended as %s, so it is not offered", found)
            return False
        with contextlib.suppress(OSError):
            self._note.touch()
        return True

    async def prove(self, files: ProofFiles, member: NodeId, ran: ClaimBody) -> ProvedClaim | str:
        return await self._run_child((files, member, ran))

    async def _run_child(self, work: tuple[ProofFiles, NodeId, ClaimBody] | None) -> ProvedClaim | str:
        from quorate.node.prover_process import ProofOrder  # imported late, for a faster start
        from quorate.verify.proved_claims import ProvedClaim

        order = ProofOrder(self._verifier, min(memory_available(), MEMORY_BYTES_MAX), work)
        try:
            child = ChildProcess(COMMAND, os.environ, frame_bytes_max=ANY_SIZE, is_trusted=True)
        except OSError:
            return PROVER_DIED
        self.processes.add(child.process.pid)
        try:
            child.send(order)
            result: ProvedClaim | str = await child.receive(ProvedClaim | str)
        except OSError:
            return PROVER_DIED
        finally:
            self.processes.discard(child.process.pid)
            await child.end_soon()  # also ends any native prover that it started
        return result
