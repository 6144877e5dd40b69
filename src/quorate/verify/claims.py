"""Builds and checks a provider's *claim* about its result: a signed commitment, and the opening that later reveals the
result and is checked against it (rule R4 of docs/spec/protocol.md).

The commitment is the BLAKE3 hash, under the domain `commit`, of (network, assignment digest, member, canonical
ClaimBody, nonce of 32 bytes). The body describes the result. The nonce keeps others from guessing it by trying likely
bodies.
"""

from __future__ import annotations

from functools import lru_cache

from quorate.crypto.digests import digest
from quorate.model.agreement import Agreement
from quorate.model.assignment import Assignment
from quorate.model.claim import Claim, ClaimBody, Commit, Opening
from quorate.model.runs.trap import RunStatus, is_votable
from quorate.model.serialization.codec import encode
from quorate.model.units import Digest, NodeId
from quorate.verify.methods import method_of

COMMIT_DOMAIN = "commit"


@lru_cache(maxsize=1024)
def commit_digest(network: Digest, assignment_digest: Digest, member: NodeId, body: ClaimBody, nonce: bytes) -> Digest:
    """Return a provider's commitment: the hash of its claimed result, which it signs before it reveals that result.

    `network`, `assignment_digest` and `member` bind it to one provider's run, so that nobody can copy it. The random
    `nonce` keeps others from guessing `body`. It is cached, because each party checks a claim many times.
    """
    return digest(COMMIT_DOMAIN, network, assignment_digest, member, encode(body), nonce)


@lru_cache(maxsize=256)
def build_claim(order: Assignment, assignment: Digest, body: ClaimBody, nonce: bytes) -> Claim:
    """Return a provider's two messages about its result: the commitment (a hash), and the reveal that it sends later.

    `order` assigned the job to the provider, and `assignment` is its digest. `body` describes the result, and the
    random `nonce` hides it until the reveal. The same arguments give the same bytes.
    """
    place = {
        "network": order.network,
        "agreement": order.agreement,
        "round": order.round,
        "assignment": assignment,
        "member": order.member,
    }
    commit = commit_digest(order.network, assignment, order.member, body, nonce)
    return Claim(Commit(**place, commit=commit), Opening(**place, body=body, nonce=nonce))  # type: ignore[arg-type]


def needs_check(body: ClaimBody, terms: Agreement) -> bool:
    """Return whether a provider's claimed result counts as a vote only after a check by the STARK proof system.

    This is so if the agreement `terms` requires proofs, and the claim does not report a failure of the provider.
    """
    return method_of(terms.proof).is_proved and is_votable(body.vote.status)


def needs_proof(body: ClaimBody, terms: Agreement) -> bool:
    """Return whether a provider's claimed result must come with a STARK proof under the agreement `terms`.

    A reported failure has none, and neither has a claim that the run is too long to prove.
    """
    return needs_check(body, terms) and body.vote.status != RunStatus.PROOF_TOO_LONG


def is_valid_opening(opening: Opening, commitment: bytes, terms: Agreement) -> bool:
    """Return whether a provider's revealed result matches `commitment`, the hash that it signed earlier.

    The opening must name evidence if and only if the agreement `terms` requires an enclave report or a proof for it,
    because any other evidence would go unverified.
    """
    if bool(opening.body.evidence) != (terms.attested or needs_proof(opening.body, terms)):
        return False
    # The digest covers the member and the assignment, so no member can vote by copying another's commitment.
    expected = commit_digest(opening.network, opening.assignment, opening.member, opening.body, opening.nonce)
    return expected == commitment
