"""What the evidence of a member's enclave binds, and how client, node and the reader of a receipt verify it.

The report binds the enclave's key, the job's program, and a digest of agreement, member and either a nonce or a claim.
The two digests have different domains, so no nonce can make an enclave vouch for a claim. Evidence is judged at the
time that the job states, so that it gives the same answer to everybody and at any later time.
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
    """`about` is a nonce, or the claim of final evidence."""
    domain, said = ("enclave nonce", about) if isinstance(about, bytes) else ("enclave claim", encode(about))
    return ReportBinding(digest(domain, agreement, member, said), key, program)


def verified(
    core: JobCore, agreement: Digest, member: NodeId, found: MemberEvidence, rules: EvidencePolicy | None = None
) -> Measured:
    """Raises EvidenceRefused unless the code that the job demands has made `found`, for this place and program. The
    caller compares its nonce or its claim. `rules` are those of a user, and refuse more."""
    # Imported here, so that a process that sees no enclave starts without the parser of certificates.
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
        allow=frozenset(() if launches else core.demands.allow),  # a receipt would not show a debug mode
        binding=binding_of(agreement, member, found.claim or found.nonce, found.key, core.program.digest),
        measurements=frozenset(launches or {core.demands.enclave_code}),
    )
    return verify(found.attestation, policy, core.started_ms)


def vouched_body(final: MemberEvidence) -> ClaimBody | None:
    """The whole claim for which this evidence vouches. None if it is not final."""
    return final.claim and replace(final.claim, evidence=value_digest(final))
