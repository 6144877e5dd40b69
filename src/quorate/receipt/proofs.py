"""Step 15 of checking the receipt of a job with proof `stark`: its statement, and the proof in the file beside it.

Without that file, nothing shows that the result is right. The receipt is then at best `unauthenticated`.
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

SEAL = "stark"
NOT_AT_HAND = "proof not at hand"


def _accepted(receipt: Receipt) -> Opening | None:
    verdict = receipt.verdict
    agreed = verdict.rounds[-1].agreed if verdict.accepted and verdict.rounds and receipt.rounds else ()
    return next((one for one in receipt.rounds[-1].openings if one.member in agreed), None) if agreed else None


def proof_digest(receipt: Receipt) -> Digest | None:
    """The digest of the proof's file, if the receipt has a proof. The requester's node keeps it as a blob."""
    opening = _accepted(receipt) if receipt.proved else None
    return Digest(opening.body.evidence) if opening and opening.body.evidence else None


def check_proof(parsed: ParsedReceipt, file: bytes | None, verifier: bytes | None) -> str:
    """Checks the same bytes with the same file as requester and ledger. The sentence begins with NOT_AT_HAND if the
    proof or its verifier is missing."""
    from quorate.verify.proved_claims import CHECK_FUEL, proof_in, require_tied  # other receipts do not pay for these
    from quorate.verify.stark.statements import line_of

    receipt = parsed.receipt
    statement = parsed.receipt.proved
    opening = _accepted(parsed.receipt)
    if opening is None or not needs_proof(opening.body, parsed.agreement):
        return _without_proof(parsed, opening, file)
    require(statement is not None, "the accepted claim has a proof, but its statement is missing")
    assert statement is not None
    require(statement.verifier == receipt.genesis.verifier, "the statement names another verifier than the genesis")
    require(blob_digest(receipt.program) == parsed.job.core.program.digest, "it shows another program than the job's")
    require_tied(statement, receipt.job.body, opening.member, opening.body)
    if file is None:
        return f"{NOT_AT_HAND}: file {opening.body.evidence.hex()} would prove {line_of(statement)}"
    require(blob_digest(file) == opening.body.evidence, "the file is not the proof that the accepted claim names")
    proof = proof_in(file)
    require(proof.statement == statement, "the proof has another statement than the receipt")
    system = _system(statement.verifier, verifier)
    if system is None:
        return f"{NOT_AT_HAND}: it needs the proof system {statement.verifier.hex()} to prove {line_of(statement)}"
    system.verify(receipt.program, proof, CHECK_FUEL)
    return f"proved: {line_of(statement)}"


def _without_proof(parsed: ParsedReceipt, accepted: Opening | None, file: bytes | None) -> str:
    """Then no result may count: neither one inside the claim that the run is too long, nor one that only the ledger has
    seen."""
    from quorate.verify.proved_claims import require_no_result

    is_bare = parsed.receipt.proved is None and not parsed.receipt.program
    require(is_bare, "it shows a statement or a program, but no claim has a proof")
    require(file is None, "a proof is given, but no claim of this receipt has one")
    if accepted is not None:
        require_no_result(accepted.body)
    elif parsed.settlement is not None and parsed.settlement.accepted:
        return f"{NOT_AT_HAND}: the ledger accepted a result that this receipt does not show"
    return "no result, so nothing is proved"


def _system(named: Digest, given: bytes | None) -> ProofSystem | None:
    """A file is used only if it is the one that the genesis names."""
    from quorate.verify.stark.network_system import system_named
    from quorate.verify.stark.system import ProofSystem

    try:
        return ProofSystem.of(given) if given is not None and blob_digest(given) == named else system_named(named)
    except OtherVersion:
        return None
