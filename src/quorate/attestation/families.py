"""The table of the families of hardware, and the one function that verifies evidence of any of them."""

from __future__ import annotations

from collections.abc import Callable
from typing import NamedTuple

from quorate.attestation import simulated, snp
from quorate.attestation.policy import EvidencePolicy, Measured
from quorate.model.attestation import Attestation, HardwareFamily


class FamilyVerifier(NamedTuple):
    title: str
    recognises: Callable[[bytes], bool]
    verify: Callable[[Attestation, EvidencePolicy, int], Measured]


FAMILIES: dict[HardwareFamily, FamilyVerifier] = {
    "sim-enclave": FamilyVerifier("SIMULATED enclave", simulated.recognises, simulated.verify),
    "amd-snp": FamilyVerifier("AMD SEV-SNP", snp.recognises, snp.verify),
}


def verify(evidence: Attestation, policy: EvidencePolicy, now_ms: int) -> Measured:
    """What the evidence says, if it is genuine at `now_ms` and meets the policy. Else a kind of EvidenceRefused."""
    policy.check_family(evidence.family)
    return FAMILIES[evidence.family].verify(evidence, policy, now_ms)
