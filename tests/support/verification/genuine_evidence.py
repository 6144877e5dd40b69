"""Evidence that real chips made. It belongs to other projects, so it lies beside the repository."""

from __future__ import annotations

from datetime import UTC, datetime
from pathlib import Path
from typing import NamedTuple

import pytest
from tests.support.repository import ROOT

from quorate.attestation.cca import anchor_of
from quorate.attestation.certificate_chains import unwrapped
from quorate.attestation.families import family_of, verify
from quorate.attestation.policy import EvidencePolicy, Measured
from quorate.model.attestation import Attestation

FOLDER = ROOT.parent / "shared" / "evidence"
THEN = "2025-07-01"
"""On this day all certificates and all collateral of the files held."""
SGX_STATUS = "ConfigurationAndSWHardeningNeeded"


def day_ms(day: str) -> int:
    return int(datetime.fromisoformat(day).replace(tzinfo=UTC).timestamp()) * 1000


def genuine(name: str) -> Path:
    if not FOLDER.is_dir():
        from tests.conftest import NO_EVIDENCE  # not at the top, because that import changes the environment

        pytest.skip(NO_EVIDENCE)
    return FOLDER / name


class Sample(NamedTuple):
    report: str
    certificates: tuple[str, ...] = ()
    collateral: str = ""
    anchor: str = ""

    def evidence(self) -> Attestation:
        report = genuine(self.report).read_bytes()
        report = bytes.fromhex(report.decode()) if self.report.endswith(".txt") else report
        certificates = tuple(one for name in self.certificates for one in unwrapped(genuine(name).read_bytes()))
        family = family_of(report)
        assert family
        return Attestation(
            family, report, certificates, genuine(self.collateral).read_bytes() if self.collateral else b""
        )

    def policy(self, *allow: str) -> EvidencePolicy:
        anchors = (anchor_of(genuine(self.anchor).read_bytes()),) if self.anchor else ()
        return EvidencePolicy(allow=frozenset(allow), anchors=anchors)

    def verify(self, *allow: str, day: str = THEN) -> Measured:
        return verify(self.evidence(), self.policy(*allow), day_ms(day))

    def arguments(self) -> list[str]:
        """Those of `quorate verify`."""
        files = [("--certificates", name) for name in self.certificates]
        files += [("--collateral", self.collateral), ("--anchor", self.anchor)]
        return [str(genuine(self.report)), *(f"{option}={genuine(name)}" for option, name in files if name)]


MILAN = Sample("snp/milan-vcek.report.bin", ("snp/milan-vcek.vcek.der", "snp/milan.ask-ark-asvk.pem"))
MILAN_DEBUG = Sample("snp/milan-vcek-debug.report.bin", ("snp/milan-vcek-debug.vcek.der", "snp/milan.ask-ark.pem"))
MILAN_VLEK = Sample("snp/milan-vlek-expired.report.bin", ("snp/milan-vlek-expired.vlek.der", MILAN.certificates[1]))
TDX = Sample("tdx/tdx-v4-uptodate.quote", collateral="tdx/tdx-v4-uptodate.collateral.json")
TDX_DEBUG = Sample("tdx/tdx-v4-debug.quote")
SGX = Sample("tdx/sgx-v3-not-uptodate.quote", collateral="tdx/sgx-v3-not-uptodate.collateral.json")
H100 = Sample("nvidia/hopperAttestationReport.txt", ("nvidia/hopperCertChain.txt",))
CCA = Sample("cca/cca-example-token.cbor", anchor="cca/cpak-pub.json")
