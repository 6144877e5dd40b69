"""The table of hardware families, and the function that verifies evidence from any of them."""

from __future__ import annotations

from collections.abc import Callable
from typing import NamedTuple

from quorate.attestation import cca, nvidia, simulated, snp
from quorate.attestation.intel import quotes, verifier
from quorate.attestation.policy import EvidencePolicy, Measured
from quorate.model.attestation import Attestation, HardwareFamily


class FamilyVerifier(NamedTuple):
    title: str
    recognises: Callable[[bytes], bool]
    verify: Callable[[Attestation, EvidencePolicy, int], Measured]


FAMILIES: dict[HardwareFamily, FamilyVerifier] = {
    "sim-enclave": FamilyVerifier("SIMULATED enclave", simulated.recognises, simulated.verify),
    "intel-tdx": FamilyVerifier("Intel TDX", lambda report: quotes.family_of(report) == "intel-tdx", verifier.verify),
    "intel-sgx": FamilyVerifier("Intel SGX", lambda report: quotes.family_of(report) == "intel-sgx", verifier.verify),
    "nvidia-h100": FamilyVerifier("NVIDIA H100", nvidia.recognises, nvidia.verify),
    "arm-cca": FamilyVerifier("Arm CCA", cca.recognises, cca.verify),
    "amd-snp": FamilyVerifier("AMD SEV-SNP", snp.recognises, snp.verify),  # last, because it has no magic bytes
}


def family_of(report: bytes) -> HardwareFamily | None:
    return next((family for family, known in FAMILIES.items() if known.recognises(report)), None)


def verify(evidence: Attestation, policy: EvidencePolicy, now_ms: int) -> Measured:
    """Return the evidence's content if it is genuine at `now_ms` and meets the policy, or raise EvidenceRefused."""
    policy.check_family(evidence.family)
    return FAMILIES[evidence.family].verify(evidence, policy, now_ms)
