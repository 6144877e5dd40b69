"""The attestation messages of a job: a challenge to a member's enclave, and its evidence (docs/adr/privacy.md).

Neither is signed by its sender. The attestation inside the evidence is signed under the enclave's root of trust.
"""

from typing import Annotated

import msgspec

from quorate.model.attestation import Attestation
from quorate.model.claim import ClaimBody
from quorate.model.serialization.codec import Value
from quorate.model.units import MIB, Bytes32, Count, Hash, Job32, KeyBytes, Ms, Node

Many = msgspec.Meta(max_length=4096)


class EnclaveChallenge(Value, frozen=True, tag="enclave_challenge"):
    """The requester's node asks a member for evidence of its enclave. The enclave should keep its key for this
    agreement and program until `until_ms`."""

    agreement: Hash
    program: Hash
    nonce: Bytes32
    until_ms: Ms


class MemberEvidence(Value, frozen=True, tag="member_evidence"):
    """Evidence that a member's enclave holds `key` for one agreement. It either responds to a challenge with `nonce`,
    or is final. Final evidence has an empty nonce and attests `claim`: a copy of the member's claim with an empty
    `evidence` field. In the real claim, that field is the digest of this value."""

    agreement: Hash
    member: Node
    nonce: Annotated[bytes, msgspec.Meta(max_length=32)]
    claim: ClaimBody | None
    key: KeyBytes
    attestation: Attestation


class EvidenceOrder(Value, frozen=True, tag="evidence_order"):
    """A client's request for evidence, with a fresh nonce, from these jobs' members. It may wait up to `wait_ms`."""

    jobs: Annotated[tuple[Job32, ...], msgspec.Meta(max_length=64)]
    nonce: Bytes32
    wait_ms: Count


class GatheredEvidence(Value, frozen=True, tag="gathered_evidence"):
    """The members' evidence, which the node has not verified. `waiting` lists the jobs that still need keys."""

    size_max = 32 * MIB
    waiting: Annotated[tuple[Job32, ...], Many]
    evidence: Annotated[tuple[MemberEvidence, ...], Many]
