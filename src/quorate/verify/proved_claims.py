"""Binds a provider's claimed result to a STARK proof, for provider, requester, ledger and receipt verifier alike.

A proof's statement names the job's program, function, arguments and fuel. Its `purpose` field is the job's id and its
`nonce` identifies the provider, so a proof fits only one claim. The vote follows from the statement alone. A claim that
the run is too long to prove has no proof and no result, and is checked by rerunning the program (docs/adr/proofs.md).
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
from quorate.model.contracts.stark import StarkProof, StarkStatement
from quorate.model.job import Job
from quorate.model.runs.trap import RunStatus
from quorate.model.serialization.codec import decode, encode
from quorate.model.transaction import JOB_PROOF_BYTES_MAX, ProofFiles
from quorate.model.units import Digest, NodeId
from quorate.privacy.claims import FUEL_BUCKET_MIN, bucket, claim, plain_outcome
from quorate.verify.stark.statements import decode_argument, require_canonical, require_same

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
    """A valid claim, with the proof file and the result that it names. `proof` is empty if the run is too long."""

    body: ClaimBody
    proof: bytes
    result: bytes


def nonce_of(member: NodeId) -> Digest:
    """Return the nonce that binds a STARK proof to the provider `member`, so that no other provider can reuse it."""
    return digest("proof nonce", member)


def require_tied(statement: StarkStatement, job_body: bytes, member: NodeId, body: ClaimBody) -> RunResult:
    """Check that the statement of a STARK proof is about this job and this provider's claimed result.

    `job_body` is the encoded job, and `body` is the claim of the provider `member`. Returns the result and the log that
    the statement implies. This does not verify the proof itself. Raises BadProof, naming what differs.
    """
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
    values = tuple(value for value in map(decode_argument, statement.arguments) if value is not None)
    if statement.pc is None or statement.cycles is None or not _is_input(values, job):
        raise BadProof("the proof is for other arguments than the job", field="arguments")
    end = CallEnd(
        status=CallStatus.TRAP if statement.trap else CallStatus.OK,
        trap=Trap(statement.trap),
        pc=statement.pc,
        cycles=statement.cycles,
        code=statement.code,
        results=statement.results,
    )
    status, output = ended(end, ContractState(), job.core.limits.output_bytes)
    return _require_claimed(Execution(status=status, output=output, fuel_used=statement.cycles), body)


def _is_input(values: tuple[int | bytes, ...], job: Job) -> bool:
    """Return whether `values`, the function arguments in a proof, have the digest of the job's input."""
    try:
        return blob_digest(encode(arguments_value(values))) == job.input_digest
    except MalformedBytes:  # the values are larger than any valid input
        return False


def _build_claim(execution: Execution) -> tuple[ClaimBody, RunResult]:
    """Return the claim that an honest provider makes about this run of a public job, and the run's result and log."""
    result, log = plain_outcome(execution)
    return claim(execution, (blob_digest(result), blob_digest(log)), (result, log)), RunResult(result, log)


def _require_claimed(execution: Execution, body: ClaimBody) -> RunResult:
    """Return the result and the log of a run. Raises BadProof if the provider's claim `body` differs from it."""
    expected, result = _build_claim(execution)
    if body.vote.fuel_bucket != expected.vote.fuel_bucket:
        raise BadProof(
            "the provider's claim bills a different number of cycles than the run used according to its proof",
            field="cycles",
        )
    if _copy_result_fields(expected, body) != body:
        raise BadProof(
            "the claim's output differs from the output of the run: the provider reported another result than it "
            "proved",
            field="output",
        )
    return result


def _copy_result_fields(expected: ClaimBody, body: ClaimBody) -> ClaimBody:
    """Return the provider's claim `body` with the vote, the result and the log of the `expected` claim.

    Its other fields describe the provider's machine, and cannot be verified.
    """
    names = ("vote", "result_digest", "result_bytes", "log_digest", "log_bytes")
    return msgspec.structs.replace(body, **{name: getattr(expected, name) for name in names})


def decode_proof(file: bytes) -> StarkProof:
    """Decode a proof file, without verifying it. Raises BadProof."""
    if len(file) > JOB_PROOF_BYTES_MAX:
        raise BadProof(
            f"the proof file has {len(file)} bytes, which is too large",
            field="proof",
            limit=f"{JOB_PROOF_BYTES_MAX} bytes",
        )
    try:
        return decode(file, StarkProof)
    except MalformedBytes as error:
        raise BadProof(f"the file is not a proof: {error.message}", field="proof") from None


def are_files_of(files: ProofFiles, job_id: bytes, body: ClaimBody) -> bool:
    """Return whether the job, program, input and proof in `files` match `job_id` and the provider's claim `body`.

    Only such files can refute a member. With any others, anybody could make an honest claim fail.
    """
    if body_digest("job", files.job) != job_id:
        return False
    job = decode(files.job, Job)
    named = (job.core.program.digest, job.input_digest, body.evidence or blob_digest(b""))
    return (blob_digest(files.program), blob_digest(files.input), blob_digest(files.proof)) == named


@lru_cache(maxsize=8)
def check_proved_claim(system: ProofSystem, files: ProofFiles, member: NodeId, body: ClaimBody) -> RunResult | str:
    """Verify the claim `body` of the provider `member` with its STARK proof. Return its result, or why it is invalid.

    `files` has the job, its program, its input and the proof. A claim that the run is too long to prove is checked by
    running it.

    The outcome is the same on every machine; one without enough memory raises UnsupportedMachine. It is cached, because
    a validator applies a block more than once.
    """
    try:
        if not body.evidence:
            return _require_too_long(system, files, body)
        proof = decode_proof(files.proof)
        result = require_tied(proof.statement, files.job, member, body)
        system.verify(files.program, proof, CHECK_FUEL)
    except (PeerError, UserError) as error:
        return f"{error.field}: {error.message}"[:200]
    return result


def _build_call(files: ProofFiles) -> Call:
    """Return the function name, the arguments and the cycle limit of the job in `files`, as a call to prove."""
    core = decode(files.job, Job).core
    return Call(core.program.entry, arguments_of(files.input), core.limits.fuel)


def _require_too_long(system: ProofSystem, files: ProofFiles, body: ClaimBody) -> RunResult:
    """Check a provider's claim `body` that the job in `files` is too long to prove, by running it. Return its result.

    Without this check, a member could be paid while skipping the proof. Raises BadProof.
    """
    call = _build_call(files)
    try:
        run = system.run(files.program, call, fuel=CHECK_FUEL)
    except ProofTooLong:  # the rerun was aborted, so only the job's limit bounds the bill
        cycles = min(body.vote.fuel_bucket, bucket(call.cycles_max, FUEL_BUCKET_MIN))
    except WorldError as error:
        if isinstance(error, UnsupportedMachine) and not error.limit:  # this machine has too little memory
            raise
        # This failure of the tracer, which records a run for the prover, is the same on every machine, so it must
        # reject the claim instead of stopping the ledger.
        raise BadProof(
            "the tracer fails on this run, so the provider's claim that the run is too long to prove cannot be "
            "confirmed",
            field="rows",
        ) from None
    else:
        if run.rows is not None:
            raise BadProof(
                f"the provider's claim says that the run is too long, but it fits {run.rows} rows and could have been "
                "proved",
                field="rows",
            )
        cycles = run.cycles or 0
    return _require_claimed(_build_too_long_execution(max(cycles, FUEL_BUCKET_MIN)), body)


def require_no_result(body: ClaimBody) -> None:
    """Raise BadProof if `body`, a provider's claim that a run is too long to prove, contains any other result.

    This does not check that the run is really too long.
    """
    _require_claimed(_build_too_long_execution(body.vote.fuel_bucket), body)


def _build_too_long_execution(cycles: int) -> Execution:
    """Return the execution of a run that used `cycles` cycles and is too long to prove."""
    return Execution(status=RunStatus.PROOF_TOO_LONG, fuel_used=cycles)


def prove_claim(
    system: ProofSystem, files: ProofFiles, member: NodeId, ran: ClaimBody, limits: ProverLimits
) -> ProvedClaim:
    """Generate the STARK proof of a provider's run of a job, and return its final claim with the proof and the result.

    `files` has the job, its program and its input. `ran` is the claim of the provider `member` before proving. If the
    run is too long to prove, the claim states that and has no proof. The new claim is checked as the ledger would check
    it, so an honest member never loses its bond. Raises BadProof if it is invalid, or an error of `ProofSystem.prove`.
    """
    from quorate.verify.stark.system import ProofTerms

    terms = ProofTerms(body_digest("job", files.job), nonce_of(member))
    try:
        file = encode(system.prove(files.program, _build_call(files), terms, limits))
    except ProofTooLong:
        file = b""
        body = _copy_result_fields(_build_claim(_build_too_long_execution(ran.vote.fuel_bucket))[0], ran)
    else:
        body = msgspec.structs.replace(ran, evidence=blob_digest(file))
    result = check_proved_claim(system, msgspec.structs.replace(files, proof=file), member, body)
    if isinstance(result, str):
        raise BadProof(result, field="claim")
    return ProvedClaim(body, file, result.result)
