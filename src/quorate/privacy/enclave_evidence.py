"""Binds the attestation evidence of a member's enclave to a job, and verifies it for clients, nodes and receipts.

The attestation report covers the enclave's key, the job's program, and a digest of the agreement, the member and either
a nonce or a claim. Nonces and claims use different hash domains, so no crafted nonce can make an enclave attest to a
claim. Evidence is verified as of the job's start time, so that everybody gets the same result at any later time.
"""

from __future__ import annotations

import dataclasses
from typing import TYPE_CHECKING

from msgspec.structs import replace

from quorate.attestation.binding import ReportBinding
from quorate.crypto.digests import digest, value_digest
from quorate.errors import MalformedEvidence, OtherMeasurement, OtherNonce
from quorate.model.attestation import VM_FAMILIES
from quorate.model.claim import ClaimBody
from quorate.model.enclave import MemberEvidence
from quorate.model.job import JobCore
from quorate.model.serialization.codec import encode
from quorate.model.units import Digest, NodeId

if TYPE_CHECKING:
    from quorate.attestation.policy import EvidencePolicy, Measured


def binding_of(
    agreement: Digest, member: NodeId, about: bytes | ClaimBody, key: bytes, program: Digest
) -> ReportBinding:
    """Return the values that an attestation report must cover. `about` is a nonce, or the claim after the run."""
    domain, subject = ("enclave nonce", about) if isinstance(about, bytes) else ("enclave claim", encode(about))
    return ReportBinding(digest(domain, agreement, member, subject), key, program)


def verified(
    core: JobCore, agreement: Digest, member: NodeId, found: MemberEvidence, rules: EvidencePolicy | None = None
) -> Measured:
    """Verify the evidence `found` for this agreement, member and program, and return what it attests.

    Raises EvidenceRefused unless it comes from the enclave code that the job requires. `rules` adds a user's own
    restrictions. The caller must still check the nonce or the claim in the evidence.
    """
    # Imported late, so that a process that never handles an enclave does not load the certificate parser.
    from quorate.attestation.families import verify
    from quorate.attestation.policy import EvidencePolicy

    if (found.agreement, found.member) != (agreement, member):
        raise OtherNonce(
            "the enclave's attestation evidence is of another agreement or member, so it was not made for this job "
            "and provider"
        )
    if bool(found.nonce) == bool(found.claim):
        raise MalformedEvidence(
            "the enclave's attestation evidence must contain either a nonce or a claim, and not both"
        )
    launches, family = core.demands.launch_measurements, found.attestation.family
    if launches and family not in VM_FAMILIES:
        raise OtherMeasurement(
            f"the job is for hardware, and the evidence is of {family}, which is not an SEV-SNP or TDX enclave",
            fix="use another machine",
        )
    policy = dataclasses.replace(
        rules or EvidencePolicy(),
        # On real hardware, allow no weakness (such as debug mode), because a receipt would not show it.
        allow=frozenset(() if launches else core.demands.allow),
        binding=binding_of(agreement, member, found.claim or found.nonce, found.key, core.program.digest),
        measurements=frozenset(launches or {core.demands.enclave_code}),
    )
    return verify(found.attestation, policy, core.started_ms)


def vouched_body(final: MemberEvidence) -> ClaimBody | None:
    """Return the claim in this evidence, completed with the evidence's digest, or None if it contains no claim."""
    return final.claim and replace(final.claim, evidence=value_digest(final))
