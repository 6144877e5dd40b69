"""An agreement with proof stark on a ledger, and what its parties may post about it."""

from __future__ import annotations

from typing import Any

from msgspec.structs import replace
from tests.support.ledger.ledger_world import TIMEOUTS, WINDOWS, Claim, Deal, World
from tests.support.verification.proved_jobs import PRICES, PROGRAM, claim_of, run_with, true_claim

from quorate.crypto.digests import blob_digest
from quorate.execute.contracts.outcomes import arguments_value
from quorate.language.declaration import contract_of
from quorate.market.pricing import job_price_at_most
from quorate.model.agreement import EscrowOpened
from quorate.model.contracts.stark import CYCLES_MAX
from quorate.model.demands import Proof
from quorate.model.job import Job
from quorate.model.offer import prices_of
from quorate.model.serialization.codec import decode, encode
from quorate.model.transaction import CheckProof, OpenEscrow, ProofFiles
from quorate.model.units import NodeId
from quorate.verify.proved_claims import ProvedClaim
from quorate.verify.stark.system import shipped

STARK = Proof(method="stark", replicas=1, threshold=0, one_in=1)
ASKED = prices_of(base=100, mega_fuel=10, attempt=20).proving(PRICES)
GIVEN = encode(arguments_value((21,)))
RAN = claim_of(run_with((42,), pc=4, cycles=8)).body
"""The claim of `double(21)`, before its proof."""


def proving_world(**changes: Any) -> World:
    world = World(**{"providers": 2, "verifier": shipped().digest} | changes)
    for who in world.providers:
        world.stand(who, prices=ASKED)
    return world


def stark_job(world: World, **changes: Any) -> Job:
    plain = world.job()
    usual = {
        "program": contract_of(PROGRAM).applied("double"),
        "proof": STARK,
        "limits": replace(plain.core.limits, fuel=CYCLES_MAX),
        "timeouts": replace(TIMEOUTS, prove_ms=1_000),
    }
    core = replace(plain.core, **usual | changes)
    return replace(plain, core=core, input_digest=blob_digest(GIVEN), input_bytes=len(GIVEN))


def stark_order(world: World, job: Job) -> OpenEscrow:
    terms = world.agreement(job, world.roster(), engine="", price_max_micro=job_price_at_most(ASKED, job))
    return world.order(job, terms, world.roster())


class ProvedDeal(Deal):
    def __init__(self, world: World | None = None) -> None:
        world = world or proving_world()
        job = stark_job(world)
        order = stark_order(world, job)
        reply = world.post(world.node, order)
        assert reply.answer.status == "ok", reply.answer
        super().__init__(world, order.agreement, decode(reply.events[0].event, EscrowOpened))
        self.files = ProofFiles(encode(job), PROGRAM, GIVEN, b"")
        self.first = self.members[0]

    def true(self, member: NodeId | None = None) -> ProvedClaim:
        return true_claim(self.files, member or self.first, RAN)

    def signed(self, said: ProvedClaim) -> Claim:
        return self.claim_of(self.first, 1, said.body, said.result)

    def check(self, said: ProvedClaim, **files: bytes) -> CheckProof:
        claim = self.signed(said)
        shown = replace(self.files, **{"proof": said.proof} | files)
        return CheckProof(self.world.network, self.id, claim.commit, claim.opening, shown)

    def forced(self, said: ProvedClaim) -> None:
        """The member forces its round, and opens with its result."""
        world, claim = self.world, self.signed(said)
        assert world.status(world.identities[self.first], self.force(claim, self.close([claim]))) == "ok"
        world.wait(WINDOWS.commit_ms + 1)
        assert world.status(world.identities[self.first], self.reveal(claim)) == "ok"
