"""Verifies the attestation evidence of the drawn members' enclaves, before the client wraps a key for any of them.

The node only relays the nonce and the responses. It can withhold a response, so that a member gets no key, but it
cannot make the client wrap the job's key for a public key that the node chose.
"""

from __future__ import annotations

from pathlib import Path

from quorate.attestation.policy import EvidencePolicy
from quorate.client.checks.draw_verifier import Drawn
from quorate.errors import EvidenceRefused, NoEvidence, OtherNonce
from quorate.home.enclave_rules import with_rules_of
from quorate.model.enclave import GatheredEvidence, MemberEvidence
from quorate.model.job import Job
from quorate.model.outcome import Delivered, Outcome
from quorate.privacy.enclave_evidence import verified

EVIDENCE_WAIT_MS = 30_000


def attested(job: Job, drawn: Drawn, nonce: bytes, answer: GatheredEvidence, home: Path) -> Drawn:
    """Return the draw with its valid evidence. If too few members have any, raise the first invalid response's
    EvidenceRefused, or NoEvidence if no response was invalid."""
    answers = {found.member: found for found in answer.evidence if found.agreement == drawn.agreement}
    rules = with_rules_of(home, EvidencePolicy())
    good: list[MemberEvidence] = []
    errors: list[EvidenceRefused] = []
    for found in filter(None, (answers.get(offer.provider) for offer in drawn.offers)):
        try:
            if found.nonce != nonce:
                raise OtherNonce(
                    "the enclave's evidence is for another nonce than the random challenge that was sent for this "
                    "job, so it may be a replay",
                    fix="report this to the operator of your node, which is faulty or dishonest",
                )
            verified(job.core, drawn.agreement, found.member, found, rules)
            good.append(found)
        except EvidenceRefused as error:
            error.field = f"member {found.member.hex()[:8]}"
            errors.append(error)
    if len(good) >= drawn.needed:
        return drawn._replace(evidence=tuple(good))
    if errors:
        raise errors[0]
    message = f"only {len(good)} of {len(drawn.offers)} drawn enclaves responded, so the job's key was not released"
    raise NoEvidence(message, field="providers", limit=f"at least {drawn.needed}", fix="run the job again")


def require_final_evidence(job: Job, outcome: Outcome, copy: Delivered) -> None:
    """Raise EvidenceRefused unless the member's enclave attested to the vote and to the delivered result and log."""
    expected = (copy.member, outcome.vote, copy.result_digest, copy.log_digest)
    for found in outcome.evidence:
        if (
            found.claim
            and (found.member, found.claim.vote, found.claim.result_digest, found.claim.log_digest) == expected
        ):
            verified(job.core, outcome.agreement, copy.member, found)
            return
    raise EvidenceRefused(
        f"no enclave attests to the result that member {copy.member.hex()[:8]} delivered",
        fix="do not trust this result, and report it to the operator of your node",
    )
