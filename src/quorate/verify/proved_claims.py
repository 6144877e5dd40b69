"""Ties the claim of a job to a proof. Member, requester, ledger and the reader of a receipt all use this code.

The statement names the job's program, function, arguments and fuel. Its purpose is the job and its nonce the member, so
a proof serves one claim only. The vote follows from the statement alone. The claim that a run is too long has no proof:
it is checked by tracing the run. Such a claim delivers no result (docs/adr/0133).
"""

from __future__ import annotations

from functools import lru_cache
from typing import TYPE_CHECKING, Final, NamedTuple

import msgspec

from quorate.crypto.digests import blob_digest, body_digest, digest
from quorate.errors import BadProof, MalformedBytes, PeerError, ProofTooLong, UnsupportedMachine, UserError, WorldError
from quorate.execute.contracts.outcomes import arguments_of, arguments_value, ended
from quorate.execute.engine import Execution
from quorate.language.host import Call, CallEnd, CallStatus
from quorate.language.opcodes import Trap
from quorate.language.state import ContractState
from quorate.model.claim import ClaimBody
from quorate.model.codec import decode, encode
from quorate.model.job import Job
from quorate.model.stark import StarkProof, StarkStatement
from quorate.model.transaction import JOB_PROOF_BYTES_MAX, ProofFiles
from quorate.model.trap import RunStatus
from quorate.model.units import Digest, NodeId
from quorate.privacy.claims import FUEL_BUCKET_MIN, bucket, claim, plain_outcome
from quorate.verify.stark.statements import require_canonical, require_same, value_of

if TYPE_CHECKING:
    from quorate.verify.stark.limits import ProverLimits
    from quorate.verify.stark.system import ProofSystem

CHECK_FUEL: Final = 6_000_000_000
"""The fuel for checking one claim. It is part of the protocol, and bounds how long a transaction can hold up the
ledger. A member checks its own claim with it before it commits."""


class RunResult(NamedTuple):
    """The bytes of a result and of its log."""

    result: bytes
    log: bytes


class ProvedClaim(msgspec.Struct, frozen=True):
    """A claim that holds, and the blobs that it names. `proof` is empty if the run is too long."""

    body: ClaimBody
    proof: bytes
    result: bytes


def nonce_of(member: NodeId) -> Digest:
    return digest("proof nonce", member)


def require_tied(statement: StarkStatement, job_body: bytes, member: NodeId, body: ClaimBody) -> RunResult:
    """The result that `statement` stands for. Raises BadProof, which names what differs from the job or the claim."""
    job = decode(job_body, Job)
    require_canonical(statement)
    require_same(
        statement,
        purpose=body_digest("job", job_body),
        nonce=nonce_of(member),
        program=job.core.program.digest,
        function=job.core.program.entry,
        cycles_max=job.core.limits.fuel,
        commitment=None,
    )
    values = tuple(value for value in map(value_of, statement.arguments) if value is not None)
    if statement.pc is None or statement.cycles is None or not _is_input(values, job):
        raise BadProof("the proof is for other arguments than the job", field="arguments")
    end = CallEnd(
        CallStatus.TRAP if statement.trap else CallStatus.OK,
        Trap(statement.trap),
        statement.pc,
        statement.cycles,
        statement.code,
        statement.results,
    )
    status, output = ended(end, ContractState(), job.core.limits.output_bytes)
    return _require_claimed(Execution(status=status, output=output, fuel_used=statement.cycles), body)


def _is_input(values: tuple[int | bytes, ...], job: Job) -> bool:
    try:
        return blob_digest(encode(arguments_value(values))) == job.input_digest
    except MalformedBytes:  # more bytes than any input has
        return False


def _claim_of(execution: Execution) -> tuple[ClaimBody, RunResult]:
    result, log = plain_outcome(execution)
    return claim(execution, (blob_digest(result), blob_digest(log)), (result, log)), RunResult(result, log)


def _require_claimed(execution: Execution, body: ClaimBody) -> RunResult:
    due, found = _claim_of(execution)
    if body.vote.fuel_bucket != due.vote.fuel_bucket:
        raise BadProof("the claim bills other cycles than the run has", field="cycles")
    if _with_result_of(due, body) != body:
        raise BadProof("the claim has another output than the run", field="output")
    return found


def _with_result_of(due: ClaimBody, body: ClaimBody) -> ClaimBody:
    """`body` with all that `due` says about the result. The rest is the member's word about its machine."""
    names = ("vote", "result_digest", "result_bytes", "log_digest", "log_bytes")
    return msgspec.structs.replace(body, **{name: getattr(due, name) for name in names})


def proof_in(file: bytes) -> StarkProof:
    """Raises BadProof."""
    if len(file) > JOB_PROOF_BYTES_MAX:
        raise BadProof(f"{len(file)} bytes", field="proof", limit=f"{JOB_PROOF_BYTES_MAX} bytes")
    try:
        return decode(file, StarkProof)
    except MalformedBytes as fault:
        raise BadProof(f"it is no proof: {fault.message}", field="proof") from None


def are_files_of(files: ProofFiles, job_id: bytes, body: ClaimBody) -> bool:
    """Whether these are the bytes that job and claim name. Only such bytes can refute a member."""
    if body_digest("job", files.job) != job_id:
        return False
    job = decode(files.job, Job)
    named = (job.core.program.digest, job.input_digest, body.evidence or blob_digest(b""))
    return (blob_digest(files.program), blob_digest(files.input), blob_digest(files.proof)) == named


@lru_cache(maxsize=8)
def checked(system: ProofSystem, files: ProofFiles, member: NodeId, body: ClaimBody) -> RunResult | str:
    """The result if the claim holds, or else the reason. The answer is the same on every machine; one that lacks the
    memory raises UnsupportedMachine. It is cached, because a validator applies a block more than once."""
    try:
        if not body.evidence:
            return _require_too_long(system, files, body)
        proof = proof_in(files.proof)
        found = require_tied(proof.statement, files.job, member, body)
        system.verify(files.program, proof, CHECK_FUEL)
    except (PeerError, UserError) as fault:
        return f"{fault.field}: {fault.message}"[:200]
    return found


def _call_of(files: ProofFiles) -> Call:
    core = decode(files.job, Job).core
    return Call(core.program.entry, arguments_of(files.input), core.limits.fuel)


def _require_too_long(system: ProofSystem, files: ProofFiles, body: ClaimBody) -> RunResult:
    call = _call_of(files)
    try:
        run = system.run(files.program, call, fuel=CHECK_FUEL)
    except ProofTooLong:  # the tracer has given up, so only the job's limit bounds the bill
        cycles = min(body.vote.fuel_bucket, bucket(call.cycles_max, FUEL_BUCKET_MIN))
    except WorldError as fault:
        if isinstance(fault, UnsupportedMachine) and not fault.limit:  # this machine lacks what the limit allows
            raise
        raise BadProof("the tracer fails on this run", field="rows") from None  # on every machine, so no ledger may end
    else:
        if run.rows is not None:
            raise BadProof(f"the claim says that the run is too long, but it fits {run.rows} rows", field="rows")
        cycles = run.cycles or 0
    return _require_claimed(_too_long(max(cycles, FUEL_BUCKET_MIN)), body)


def require_no_result(body: ClaimBody) -> None:
    """Raises BadProof unless a claim that the run is too long names no other output than that. It traces nothing."""
    _require_claimed(_too_long(body.vote.fuel_bucket), body)


def _too_long(cycles: int) -> Execution:
    return Execution(status=RunStatus.PROOF_TOO_LONG, fuel_used=cycles)


def proved(system: ProofSystem, files: ProofFiles, member: NodeId, ran: ClaimBody, limits: ProverLimits) -> ProvedClaim:
    """Proves the run that ended with the claim `ran`, and checks the new claim as the ledger would. So an honest member
    never loses its bond. Raises BadProof if the claim does not hold, and like `ProofSystem.prove`."""
    from quorate.verify.stark.system import ProofTerms

    terms = ProofTerms(body_digest("job", files.job), nonce_of(member))
    try:
        file = encode(system.prove(files.program, _call_of(files), terms, limits))
    except ProofTooLong:
        file, body = b"", _with_result_of(_claim_of(_too_long(ran.vote.fuel_bucket))[0], ran)
    else:
        body = msgspec.structs.replace(ran, evidence=blob_digest(file))
    found = checked(system, msgspec.structs.replace(files, proof=file), member, body)
    if isinstance(found, str):
        raise BadProof(found, field="claim")
    return ProvedClaim(body, file, found.result)
