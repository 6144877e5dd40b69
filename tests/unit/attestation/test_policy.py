"""The simulated enclave, the binding of nonce, key and program, and the rules with which a reader refuses hardware."""

from __future__ import annotations

from pathlib import Path
from typing import Any, get_args

import pytest
from msgspec.structs import replace
from tests.support.repository import ROOT
from tests.support.verification.made_evidence import MEASUREMENT, NOW_MS

from quorate import errors
from quorate.attestation.binding import ReportBinding
from quorate.attestation.deny_list import tightened
from quorate.attestation.families import FAMILIES, verify
from quorate.attestation.known_attacks import AS_OF, BREAKS
from quorate.attestation.policy import EvidencePolicy, Measured
from quorate.attestation.simulated import MAGIC
from quorate.attestation.simulated_chip import CERTIFICATE_MS, SimulatedChip
from quorate.home.enclave_rules import with_rules_of
from quorate.model.attestation import Attestation, HardwareFamily

BINDING = ReportBinding(b"n" * 32, b"key", b"program")
CHIP = SimulatedChip(b"seed", NOW_MS)
EVIDENCE = CHIP.attest(MEASUREMENT, BINDING.report_data())


def allowed(evidence: Attestation = EVIDENCE, now_ms: int = NOW_MS, **demands: Any) -> Measured:
    return verify(evidence, EvidencePolicy(allow=frozenset({"sim-enclave"}), **demands), now_ms)


def test_simulated_evidence_is_refused_unless_it_is_allowed_by_name() -> None:
    with pytest.raises(errors.SimulatedEvidence):
        verify(EVIDENCE, EvidencePolicy(), NOW_MS)
    found = allowed()
    assert (found.simulated, found.root) == (True, "SIMULATED enclave root - no hardware protection")


def test_simulated_evidence_cannot_pass_for_hardware() -> None:
    with pytest.raises(errors.ForeignChain):
        allowed(replace(EVIDENCE, family="amd-snp", report=EVIDENCE.report.removeprefix(MAGIC)))
    with pytest.raises(errors.MalformedEvidence):
        allowed(replace(EVIDENCE, family="amd-snp"))


def test_simulated_evidence_meets_every_check_of_real_evidence() -> None:
    for evidence, now_ms, error in (
        (CHIP.attest(MEASUREMENT, bytes(64), debug=True), NOW_MS, errors.DebugEnclave),
        (SimulatedChip(b"seed", NOW_MS, b"other").attest(MEASUREMENT, bytes(64)), NOW_MS, errors.ForeignChain),
        (replace(EVIDENCE, report=EVIDENCE.report.replace(MEASUREMENT, bytes(48))), NOW_MS, errors.AlteredEvidence),
        (EVIDENCE, NOW_MS + CERTIFICATE_MS + 1000, errors.ExpiredEvidence),
        (EVIDENCE, 2**63 - 1, errors.ExpiredEvidence),
    ):
        with pytest.raises(error):
            allowed(evidence, now_ms)


def test_the_same_arguments_give_the_same_evidence() -> None:
    assert SimulatedChip(b"seed", NOW_MS).attest(MEASUREMENT, BINDING.report_data()) == EVIDENCE


@pytest.mark.parametrize(
    ("other", "error"),
    [
        ({"nonce": b"m" * 32}, errors.OtherNonce),
        ({"key": b"k"}, errors.OtherKey),
        ({"program": b"p"}, errors.OtherProgram),
    ],
)
def test_nonce_key_and_program_are_bound(other: dict[str, bytes], error: type[Exception]) -> None:
    assert "key and program" in allowed(binding=BINDING).checked
    with pytest.raises(error):
        allowed(binding=BINDING._replace(**other))


def test_a_key_that_only_fits_the_hint_is_refused() -> None:
    other = BINDING._replace(key=b"k")
    with pytest.raises(errors.EvidenceRefused):
        other.check(other.report_data()[:36] + BINDING.report_data()[36:])


def test_a_nonce_is_the_whole_report_data() -> None:
    allowed(CHIP.attest(MEASUREMENT, b"nonce".ljust(64, b"\0")), nonce=b"nonce")
    with pytest.raises(errors.OtherNonce):
        allowed(nonce=b"n")


def test_a_result_says_what_was_not_demanded() -> None:
    assert {"freshness (a nonce)", "the measurement"} <= set(allowed().unchecked)
    assert "the measurement" in allowed(measurements=frozenset({MEASUREMENT})).checked


def test_each_part_of_the_firmware_has_its_own_least_version() -> None:
    allowed(firmware_min={"sim-enclave": {"snp": 1}, "amd-snp": {"snp": 9}})
    with pytest.raises(errors.OldFirmware, match="microcode has version 1"):
        allowed(firmware_min={"sim-enclave": {"snp": 0, "microcode": 2}})
    with pytest.raises(errors.OldFirmware, match="no part ucode"):
        allowed(firmware_min={"sim-enclave": {"ucode": 0}})


def test_every_family_has_a_verifier() -> None:
    assert set(FAMILIES) == set(get_args(HardwareFamily))


@pytest.mark.parametrize("known", BREAKS, ids=lambda known: known.name)
def test_a_known_break_refuses_its_families_before_their_evidence_is_read(known: Any) -> None:
    policy = tightened(EvidencePolicy(), f'refuse = ["{known.name}"]'.encode())
    assert set(policy.refused) == set(known.families)
    for family in known.families:
        with pytest.raises(errors.BrokenFamily, match=known.name):
            verify(Attestation(family, b"", (), b""), policy, NOW_MS)


def test_the_guide_has_every_known_break() -> None:
    guide = (ROOT / "docs/guides/evidence/attestation.md").read_text()
    assert f"as of {AS_OF}" in guide
    for known in BREAKS:
        assert f"| {known.name} | {', '.join(known.families)} | {known.what} | {known.source} |" in guide


def test_the_file_only_refuses_more(tmp_path: Path) -> None:
    policy = EvidencePolicy(refused={"arm-cca": "mine"}, firmware_min={"amd-snp": {"snp": 9, "tee": 1}})
    assert with_rules_of(tmp_path, policy) == policy
    (tmp_path / "enclaves.toml").write_text('refuse = ["intel-sgx"]\n[firmware.amd-snp]\nsnp = 3\ntee = 2')
    found = with_rules_of(tmp_path, policy)
    assert (set(found.refused), found.firmware_min) == ({"arm-cca", "intel-sgx"}, {"amd-snp": {"snp": 9, "tee": 2}})


@pytest.mark.parametrize(
    "text", [b'refuse = ["sgx"]', b"refuses = []", b"refuse = ", b"\xff", b"[firmware.amd]\nsnp = 1"]
)
def test_a_mistake_in_the_file_is_not_ignored(text: bytes) -> None:
    with pytest.raises(errors.InvalidField, match=r"enclaves\.toml"):
        tightened(EvidencePolicy(), text)
