"""The provers of a world. Their proofs are real, and take virtual time. A liar of `liars.KINDS` has the prover of its
name, or else an honest one."""

from __future__ import annotations

import asyncio

from tests.support.verification.proved_jobs import PRICES, claim_of, other_result, too_long, true_claim

from quorate.execute.engine import Execution
from quorate.model.claim import ClaimBody
from quorate.model.runs.trap import RunStatus
from quorate.model.transaction import ProofFiles
from quorate.model.units import NodeId
from quorate.verify.proved_claims import ProvedClaim

TAKES_S = 8
"""Longer than a member may be silent, and than the run's clock."""


class WorldProver:
    """`begun` counts its proofs, and `at_work` those under way."""

    prices: tuple[int, ...] = PRICES

    def __init__(self) -> None:
        self.begun = self.at_work = 0

    def has_passed(self) -> bool:
        return True

    async def passes(self) -> bool:
        return True

    async def prove(self, files: ProofFiles, member: NodeId, ran: ClaimBody) -> ProvedClaim | str:
        self.begun, self.at_work = self.begun + 1, self.at_work + 1
        try:
            await asyncio.sleep(TAKES_S)
            return await self.said(files, member, ran)
        finally:
            self.at_work -= 1

    async def said(self, files: ProofFiles, member: NodeId, ran: ClaimBody) -> ProvedClaim | str:
        return true_claim(files, member, ran)


class OtherResult(WorldProver):
    async def said(self, files: ProofFiles, member: NodeId, ran: ClaimBody) -> ProvedClaim | str:
        return other_result(true_claim(files, member, ran))


class Stale(WorldProver):
    """Sends the good proof of the job that it had before."""

    last: ProvedClaim | None = None

    async def said(self, files: ProofFiles, member: NodeId, ran: ClaimBody) -> ProvedClaim | str:
        stale, self.last = self.last, true_claim(files, member, ran)
        return stale or other_result(self.last)


class SaysTooLong(WorldProver):
    async def said(self, files: ProofFiles, member: NodeId, ran: ClaimBody) -> ProvedClaim | str:
        return too_long()


class SaysFailure(WorldProver):
    async def said(self, files: ProofFiles, member: NodeId, ran: ClaimBody) -> ProvedClaim | str:
        return claim_of(Execution(status=RunStatus.WORKER_DEATH))


class KeepsProof(WorldProver):
    """Names a proof that it never hands out."""

    async def said(self, files: ProofFiles, member: NodeId, ran: ClaimBody) -> ProvedClaim | str:
        true = true_claim(files, member, ran)
        return ProvedClaim(true.body, b"", true.result)


class Dies(WorldProver):
    async def said(self, files: ProofFiles, member: NodeId, ran: ClaimBody) -> ProvedClaim | str:
        return "proof_out_of_memory"


class NeverEnds(WorldProver):
    async def said(self, files: ProofFiles, member: NodeId, ran: ClaimBody) -> ProvedClaim | str:
        return await asyncio.Future[str]()


class TestsLate(WorldProver):
    """Its machine is new, and passes the self-test after a minute."""

    def has_passed(self) -> bool:
        return False

    async def passes(self) -> bool:
        await asyncio.sleep(60)
        return True


class FailsTest(TestsLate):
    async def passes(self) -> bool:
        return False


OF_LIARS: dict[str, type[WorldProver]] = {
    "wrong_byte": OtherResult,
    "colluder": OtherResult,
    "hasty_winner": OtherResult,
    "sore_loser": OtherResult,
    "stale_result": Stale,
    "false_failure": SaysFailure,
    "false_too_long": SaysTooLong,
}
