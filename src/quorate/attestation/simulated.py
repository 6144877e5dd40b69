"""Verifies evidence of a simulated enclave: the magic bytes `SIMTEE01`, followed by a report in AMD's layout.

The AMD verifier is reused with a different root. The seed of the root's private key is in this file, so anybody can
create such evidence and it proves nothing. It lets all the enclave code run on a machine without an enclave.
"""

from __future__ import annotations

from hashlib import sha256

import msgspec

from quorate.attestation import snp
from quorate.attestation.certificate_chains import Roots
from quorate.attestation.policy import SIMULATED, EvidencePolicy, Measured
from quorate.errors import MalformedEvidence
from quorate.model.attestation import Attestation

MAGIC = b"SIMTEE01"
ROOT_NAME = "SIMULATED enclave root - no hardware protection"
ROOT_SEED = sha256(ROOT_NAME.encode()).digest()
ROOTS: Roots = {"22457c1c6746ea3374e6e2182ae57a7901e76bebb064ff30b70cd1265580a836": ROOT_NAME}


def recognises(report: bytes) -> bool:
    return report.startswith(MAGIC)


def verify(evidence: Attestation, policy: EvidencePolicy, now_ms: int) -> Measured:
    if not recognises(evidence.report):
        raise MalformedEvidence(f"the report of a simulated enclave must begin with {MAGIC.decode()}")
    inner = msgspec.structs.replace(evidence, family=SIMULATED, report=evidence.report.removeprefix(MAGIC))
    return snp.verify(inner, policy, now_ms, ROOTS)
