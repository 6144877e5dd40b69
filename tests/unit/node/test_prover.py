"""The prover of a real machine: a process for each proof, and a self-test that is remembered."""

from __future__ import annotations

import asyncio
import os
import signal
from pathlib import Path

import pytest
from tests.support.ledger.ledger_proofs import RAN, ProvedDeal
from tests.support.networks.network import is_gone
from tests.support.verification.proved_jobs import PRICES

from quorate.model.units import MIB, Digest
from quorate.node.prover_process import ProofOrder, answer_to
from quorate.node.roles.provider.prover_processes import ProverProcesses
from quorate.verify.stark.system import ProofSystem, shipped

pytestmark = pytest.mark.slow


def test_only_a_self_test_that_has_passed_is_remembered(tmp_path: Path) -> None:
    note = tmp_path / "tested" / "note"
    assert not asyncio.run(ProverProcesses(Digest(bytes(32)), PRICES, note).passes())
    prover = ProverProcesses(shipped().digest, PRICES, note)
    assert not prover.has_passed()
    assert asyncio.run(prover.passes())
    assert ProverProcesses(shipped().digest, PRICES, note).has_passed()


def test_a_verifier_that_takes_everything_fails_the_self_test(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(ProofSystem, "verify", lambda *_: None)
    assert answer_to(ProofOrder(shipped().digest, 1024 * MIB, None)) == "a false proof has passed"


def test_a_prover_that_is_killed_says_so_and_one_that_is_cancelled_is_gone() -> None:
    deal, prover = ProvedDeal(), ProverProcesses(shipped().digest, PRICES)

    async def begun() -> tuple[asyncio.Future[object], int]:
        work = asyncio.ensure_future(prover.prove(deal.files, deal.first, RAN))
        while not prover.processes:
            await asyncio.sleep(0)
        return work, min(prover.processes)

    async def story() -> None:
        work, pid = await begun()
        os.kill(pid, signal.SIGKILL)
        assert await work == "prover_died"
        work, pid = await begun()
        work.cancel()
        await asyncio.wait([work])
        assert is_gone(pid)

    asyncio.run(story())


def test_a_prover_keeps_to_its_memory() -> None:
    deal = ProvedDeal()
    assert answer_to(ProofOrder(shipped().digest, 2 * MIB, (deal.files, deal.first, RAN))) == "proof_out_of_memory"
