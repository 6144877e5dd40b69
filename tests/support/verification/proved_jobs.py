"""Jobs with proof stark, and claims about them: true ones, and each kind of false one. All proofs are real."""

from __future__ import annotations

from functools import lru_cache

from msgspec.structs import replace

from quorate import Job
from quorate.client.draft import Draft, ResourceLimits
from quorate.crypto.digests import blob_digest
from quorate.execute.contracts.outcomes import arguments_value, ended
from quorate.execute.engine import Execution
from quorate.language.assembler import assemble
from quorate.language.declaration import contract_of
from quorate.language.host import CallEnd, CallStatus
from quorate.language.opcodes import Trap
from quorate.language.state import ContractState
from quorate.model.claim import ClaimBody
from quorate.model.contracts.stark import CYCLES_MAX
from quorate.model.runs.trap import RunStatus
from quorate.model.serialization.codec import encode
from quorate.model.transaction import ProofFiles
from quorate.model.units import NodeId
from quorate.privacy.claims import claim, plain_outcome
from quorate.verify.proved_claims import ProvedClaim, decode_proof, prove_claim
from quorate.verify.stark.limits import ProverLimits
from quorate.verify.stark.system import shipped

PROGRAM = assemble(f"""
.memory 64
.cycles {CYCLES_MAX}
.func double(n: int) -> 1
    LOAD local 0
    DUP
    ADD
    RET
.func thirds(n: int) -> 1
again:
    PUSH 100
    PUSH 3
    DIV
    PUSH 3
    DIV
    POP
    LOAD local 0
    PUSH 1
    SUB
    DUP
    STORE local 0
    JNZ again
    PUSH 1
    RET
""")
TOO_MANY = 9_000
"""So many turns of `thirds` do not fit the largest table."""
PRICES = (1_000, 2_000, 6_000, 20_000, 80_000)
PROVE_MS = 20_000


def proved_draft(n: int, function: str = "double", **clocks: int) -> Draft:
    job = Job.builder().program(contract_of(PROGRAM).applied(function), PROGRAM).proof("stark")
    job = job.limits(ResourceLimits(run_ms=4_000, fuel=CYCLES_MAX)).public_input(encode(arguments_value((n,))))
    return job.timeouts(**{"transfer_ms": 40_000, "verify_ms": 40_000, "prove_ms": PROVE_MS} | clocks).build()


@lru_cache(maxsize=64)
def true_claim(files: ProofFiles, member: NodeId, ran: ClaimBody) -> ProvedClaim:
    return prove_claim(shipped(), files, member, ran, ProverLimits(native=False))


def claim_of(execution: Execution, proof: bytes = b"") -> ProvedClaim:
    result, log = plain_outcome(execution)
    body = claim(execution, (blob_digest(result), blob_digest(log)), (result, log))
    return ProvedClaim(replace(body, evidence=blob_digest(proof) if proof else b""), proof, result)


def run_with(results: tuple[int, ...], pc: int, cycles: int) -> Execution:
    status, output = ended(CallEnd(CallStatus.OK, Trap.NONE, pc, cycles, 0, results), ContractState(), 1024)
    return Execution(status=status, output=output, fuel_used=cycles)


def other_result(true: ProvedClaim) -> ProvedClaim:
    """Statement and vote agree on a wrong result. Only the verifier can tell."""
    proof = decode_proof(true.proof)
    said = replace(proof.statement, results=(666,))
    return claim_of(run_with(said.results, said.pc or 0, said.cycles or 0), encode(replace(proof, statement=said)))


def too_long(cycles: int = 10) -> ProvedClaim:
    return claim_of(Execution(status=RunStatus.PROOF_TOO_LONG, fuel_used=cycles))


MADE_UP = run_with((666,), pc=4, cycles=8)
