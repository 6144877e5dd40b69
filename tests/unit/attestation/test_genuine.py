"""Evidence of real chips: each file gives what its source says, and no signed bit can be changed."""

from __future__ import annotations

import json
import random
import re
from typing import Any

import pytest
from msgspec.structs import replace
from tests.support.long_mode import FRESH, sample
from tests.support.verification.genuine_evidence import (
    CCA,
    FOLDER,
    H100,
    MILAN,
    MILAN_DEBUG,
    MILAN_VLEK,
    SGX,
    SGX_STATUS,
    TDX,
    TDX_DEBUG,
    THEN,
    Sample,
    day_ms,
    genuine,
)

from quorate import errors
from quorate.attestation import nvidia
from quorate.attestation.certificate_chains import certificate_of, fingerprint, unwrapped
from quorate.attestation.families import verify
from quorate.attestation.policy import EvidencePolicy
from quorate.model.attestation import Attestation

pytestmark = [pytest.mark.slow, pytest.mark.filterwarnings("error")]
LATER = "2026-12-01"
WRONG_LEAVES = ("snp/test-vcek-invalid-legacy.der", "snp/test-vcek-invalid-new.der")
GPU_ROOT = "nvidia/verifier_device_root.pem"


def test_every_file_has_a_test() -> None:
    samples = (MILAN, MILAN_DEBUG, MILAN_VLEK, TDX, TDX_DEBUG, SGX, H100, CCA)
    used = {name for one in samples for name in (one.report, *one.certificates, one.collateral, one.anchor)}
    present = {str(path.relative_to(FOLDER)) for path in genuine("").glob("*/*")}
    assert present <= {*used, *WRONG_LEAVES, GPU_ROOT}


def test_a_milan_report_is_valid() -> None:
    found = MILAN.verify(day=LATER)
    assert (found.family, found.root, found.facts["key"], found.debug) == ("amd-snp", "AMD ARK-Milan", "VCEK", False)
    assert found.firmware == {"bootloader": 3, "tee": 0, "snp": 8, "microcode": 115}
    assert (found.measurement[:4].hex(), found.report_data[:4].hex()) == ("a1f39304", "ec6c52d7")
    assert {"TEE.fail", "Battering RAM", "BadRAM"} <= set(found.advisories)
    assert "revocations" in found.unchecked


def test_a_milan_report_in_debug_mode_is_genuine_and_refused() -> None:
    assert MILAN_DEBUG.verify("debug").debug
    with pytest.raises(errors.DebugEnclave):
        MILAN_DEBUG.verify()


@pytest.mark.parametrize("leaf", WRONG_LEAVES)
def test_a_leaf_with_wrong_extensions_is_refused(leaf: str) -> None:
    with pytest.raises(errors.ForeignChain):
        Sample(MILAN.report, (leaf, MILAN.certificates[1])).verify()


def test_the_leaf_of_another_chip_is_refused() -> None:
    with pytest.raises(errors.AlteredEvidence):
        Sample(MILAN.report, MILAN_DEBUG.certificates).verify()


def test_a_vlek_report_is_valid_at_its_time_and_expired_after() -> None:
    assert MILAN_VLEK.verify().facts == {"key": "VLEK", "cloud": "CN=cc-us-east-2.amazonaws.com", "vmpl": "1"}
    for day in ("2024-12-10", "2025-12-11"):
        with pytest.raises(errors.ExpiredEvidence):
            MILAN_VLEK.verify(day=day)


def test_a_tdx_quote_is_up_to_date_at_its_time_and_stale_after() -> None:
    found = TDX.verify()
    assert (found.family, found.root, found.facts["status"]) == ("intel-tdx", "Intel SGX Root CA", "UpToDate")
    assert (found.facts["mrtd"][:8], found.report_data[:4].hex()) == ("91eb2b44", "9a9d48e7")
    with pytest.raises(errors.StaleEvidence):
        TDX.verify(day=LATER)


def test_an_sgx_quote_is_genuine_and_needs_hardening() -> None:
    with pytest.raises(errors.OldFirmware, match=SGX_STATUS):
        SGX.verify()
    found = SGX.verify(SGX_STATUS)
    assert (found.family, found.facts["status"]) == ("intel-sgx", SGX_STATUS)
    assert found.report_data.startswith(b"Hello, world!")
    assert found.advisories[:2] == ("INTEL-SA-00289", "INTEL-SA-00615")
    assert "WireTap" in found.advisories


def test_a_tdx_quote_in_debug_mode_is_genuine_and_refused() -> None:
    with pytest.raises(errors.DebugEnclave):
        TDX_DEBUG.verify()
    with pytest.raises(errors.ForeignChain, match="another model"):
        Sample(TDX.report, collateral=SGX.collateral).verify()


def test_a_gpu_is_authentic_and_its_measurements_are_unchecked() -> None:
    found = H100.verify(day=LATER)
    assert found.facts == {"status": "authentic GPU, measurements unchecked", "driver": "550.90.07", "blocks": "64"}
    assert found.report_data[:4].hex() == "931d8dd0"
    assert set(nvidia.ROOTS) == {fingerprint(certificate_of(unwrapped(genuine(GPU_ROOT).read_bytes())[0]).key)}


def test_a_cca_token_is_valid_only_with_its_anchor() -> None:
    assert CCA.verify().facts["rim"].startswith("ae87fbf7")
    with pytest.raises(errors.MissingCollateral, match="Arm CCA has no public root key"):
        Sample(CCA.report).verify()


def flipped(data: bytes, chance: random.Random, end: int | None = None) -> bytes:
    at = chance.randrange(end or len(data))
    return data[:at] + bytes([data[at] ^ 1 << chance.randrange(8)]) + data[at + 1 :]


def with_a_changed_bit(evidence: Attestation, chance: random.Random) -> Attestation:
    """Half of the bits are in the report. The others are in a certificate, or in a signed part of the collateral."""
    report, elsewhere = evidence.report, chance.random() < 0.5
    if elsewhere and evidence.certificates:
        certificates = list(evidence.certificates)
        at = chance.randrange(len(certificates))
        certificates[at] = flipped(certificates[at], chance)
        return replace(evidence, certificates=tuple(certificates))
    if elsewhere and evidence.collateral:
        fields: dict[str, Any] = json.loads(evidence.collateral)
        name = chance.choice([name for name in fields if not name.endswith("_chain")])
        if re.fullmatch("[0-9a-f]+", fields[name]):
            fields[name] = flipped(bytes.fromhex(fields[name]), chance).hex()
        else:
            fields[name] = flipped(fields[name].encode(), chance).decode("latin-1")
        return replace(evidence, collateral=json.dumps(fields).encode())
    return replace(evidence, report=flipped(report, chance, report.index(b"-----") if evidence.collateral else None))


SOUND = {
    "milan": Sample(MILAN.report, (MILAN.certificates[0], "snp/milan.ask-ark.pem")),
    "milan-debug": MILAN_DEBUG,
    "tdx": TDX,
    "sgx": SGX,
    "h100": H100,
    "cca": CCA,
}


@pytest.mark.parametrize("name", SOUND)
def test_single_changed_bits_are_all_refused(name: str) -> None:
    """A plain run changes 1,020 bits in all, and the full run 3,000."""
    evidence, policy, chance = SOUND[name].evidence(), SOUND[name].policy("debug", SGX_STATUS), random.Random(FRESH)
    verify(evidence, policy, day_ms(THEN))
    for _ in range(sample(170, large=500)):
        with pytest.raises(
            (errors.AlteredEvidence, errors.ForeignChain, errors.MalformedEvidence, errors.MissingCollateral)
        ):
            verify(with_a_changed_bit(evidence, chance), policy, day_ms(THEN))


def test_genuine_evidence_does_not_pass_for_another_family() -> None:
    everything = EvidencePolicy(allow=frozenset({"sim-enclave", SGX_STATUS}))
    simulated = replace(MILAN.evidence(), family="sim-enclave", report=b"SIMTEE01" + MILAN.evidence().report)
    with pytest.raises(errors.ForeignChain):
        verify(simulated, everything, day_ms(THEN))
    with pytest.raises(errors.MalformedEvidence):
        verify(replace(SGX.evidence(), family="intel-tdx"), everything, day_ms(THEN))
