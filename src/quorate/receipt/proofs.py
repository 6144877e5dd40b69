"""Step 15 of checking a receipt: verifies the STARK proof of a job with the proof method `stark`.

The proof is a separate file. Without it the result is unproven, and the receipt is at best `unauthenticated`.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from quorate.crypto.digests import blob_digest
from quorate.errors import OtherVersion
from quorate.model.claim import Opening
from quorate.model.outcome import Receipt
from quorate.model.units import Digest
from quorate.receipt.parsed_receipt import ParsedReceipt, require
from quorate.verify.claims import needs_proof

if TYPE_CHECKING:
    from quorate.verify.stark.system import ProofSystem

SEAL = "stark"  # the name under which a report says that it has verified the proof
NOT_AT_HAND = "proof not at hand"


def _find_accepted_opening(receipt: Receipt) -> Opening | None:
    """Return the result that the first agreeing provider revealed, or None if the job has no accepted result."""
    verdict = receipt.verdict
    agreed = verdict.rounds[-1].agreed if verdict.accepted and verdict.rounds and receipt.rounds else ()
    return (
        next((opening for opening in receipt.rounds[-1].openings if opening.member in agreed), None) if agreed else None
    )


def proof_digest(receipt: Receipt) -> Digest | None:
    """Return the digest of the file with the STARK proof of a receipt's job, or None if it has no proof.

    The requester's node stores that file.
    """
    opening = _find_accepted_opening(receipt) if receipt.proved else None
    return Digest(opening.body.evidence) if opening and opening.body.evidence else None


def check_proof(parsed: ParsedReceipt, file: bytes | None, verifier: bytes | None) -> str:
    """Verify the STARK proof of a receipt's accepted result, exactly as the requester and the ledger do (step 15).

    `file` is the content of the proof file, and `verifier` that of a proof system which Quorate does not ship. Returns
    a summary sentence for the verification report, which begins with `NOT_AT_HAND` if the proof or its proof system is
    missing. Raises StepFailed or BadProof.
    """
    from quorate.verify.proved_claims import (  # imported here so that other receipts skip the cost
        CHECK_FUEL,
        decode_proof,
        require_tied,
    )
    from quorate.verify.stark.statements import format_statement

    receipt = parsed.receipt
    statement = parsed.receipt.proved
    opening = _find_accepted_opening(parsed.receipt)
    if opening is None or not needs_proof(opening.body, parsed.agreement):
        return _check_without_proof(parsed, opening, file)
    require(statement is not None, "the accepted claim has a proof, but its statement is missing")
    assert statement is not None
    # A verifier of the prover's own choice could accept any proof, so only the network's counts.
    require(statement.verifier == receipt.genesis.verifier, "the statement names another verifier than the genesis")
    require(
        blob_digest(receipt.program) == parsed.job.core.program.digest,
        "the program in the receipt is not the job's program",
    )
    require_tied(statement, receipt.job.body, opening.member, opening.body)
    if file is None:
        return f"{NOT_AT_HAND}: file {opening.body.evidence.hex()} would prove {format_statement(statement)}"
    require(blob_digest(file) == opening.body.evidence, "the file is not the proof that the accepted claim names")
    proof = decode_proof(file)
    require(proof.statement == statement, "the proof has another statement than the receipt")
    system = _find_proof_system(statement.verifier, verifier)
    if system is None:
        return (
            f"{NOT_AT_HAND}: it needs the proof system {statement.verifier.hex()} to prove "
            f"{format_statement(statement)}"
        )
    system.verify(receipt.program, proof, CHECK_FUEL)
    return f"proved: {format_statement(statement)}"


def _check_without_proof(parsed: ParsedReceipt, accepted: Opening | None, file: bytes | None) -> str:
    """Check that a receipt shows no result, if its job required a STARK proof and no provider delivered one.

    `accepted` is the accepted claim, if any, which may only say that the run is too long to prove. `file` is the proof
    file that the reader passed, and must be None. A result that only the ledger saw does not count as proved. Returns a
    summary sentence for the verification report. Raises StepFailed or BadProof.
    """
    from quorate.verify.proved_claims import require_no_result

    is_bare = parsed.receipt.proved is None and not parsed.receipt.program
    require(is_bare, "the receipt has a proof statement or a program, but no claim has a proof")
    require(file is None, "a proof is given, but no claim of this receipt has one")
    if accepted is not None:
        require_no_result(accepted.body)
    elif parsed.settlement is not None and parsed.settlement.accepted:
        return f"{NOT_AT_HAND}: the ledger accepted a result that this receipt does not show"
    return "no result, so nothing is proved"


def _find_proof_system(named: Digest, given: bytes | None) -> ProofSystem | None:
    """Return the STARK proof system with the digest `named`, or None if it is not available.

    `given` is a WebAssembly file from the user. It is used only if it has that digest; otherwise a released system is.
    """
    from quorate.verify.stark.network_system import load_network_system
    from quorate.verify.stark.system import ProofSystem

    try:
        return (
            ProofSystem.of(given) if given is not None and blob_digest(given) == named else load_network_system(named)
        )
    except OtherVersion:
        return None
