"""The reader of configfs-tsm on a MOCK, and what a job for hardware accepts. Never run on real hardware."""

from __future__ import annotations

import ssl
from pathlib import Path
from typing import Any

import pytest
from msgspec.structs import replace
from tests.support.verification.made_evidence import DATA, MEASUREMENT, NOW_MS, Snp
from tests.support.verification.mock_tsm import LAUNCHES, certificate_table, made_up_roots, mock_reader
from tests.world.simulation.enclaves import hardware_draft

from quorate import Job, errors
from quorate.attestation.families import verify
from quorate.attestation.policy import EvidencePolicy
from quorate.attestation.simulated_chip import SimulatedChip
from quorate.client.keys.sealing import Parties, quoted_core
from quorate.enclave import tsm
from quorate.jobs.admission import require_compatible_options
from quorate.model.enclave import MemberEvidence
from quorate.node.deployment.external_services import Extras
from quorate.privacy.enclave_evidence import binding_of, verified

ZERO = bytes(32)
CORE = quoted_core(hardware_draft(MEASUREMENT), Parties(ZERO, ZERO, ZERO), NOW_MS)


@pytest.mark.parametrize("family", LAUNCHES)
def test_a_report_is_read_and_the_mock_cannot_pass_for_its_vendor(tmp_path: Path, family: str) -> None:
    evidence, policy = mock_reader(tmp_path, family).attest(DATA[::-1]), EvidencePolicy(nonce=DATA[::-1])
    with made_up_roots():
        assert verify(evidence, policy, NOW_MS).measurement == LAUNCHES[family]
    with pytest.raises(errors.ForeignChain):
        verify(evidence, policy, NOW_MS)


def test_certificates_come_in_either_byte_order_or_from_the_operator(tmp_path: Path) -> None:
    due = Snp().evidence()
    assert mock_reader(tmp_path / "le", auxblob=certificate_table("bytes_le")).attest(DATA) == due
    (tmp_path / "certificates.pem").write_text("".join(map(ssl.DER_cert_to_PEM_cert, due.certificates)))
    assert mock_reader(tmp_path, auxblob=b"").attest(DATA) == due


@pytest.mark.parametrize(
    ("other", "words"),
    [
        ({"provider": b"arm_cca_guest\n"}, "'arm_cca_guest' are not supported"),
        ({"provider": b"tdx_guest\n"}, "needs Intel's collateral"),
        ({"generation": b"2\n"}, "another process"),
        ({"outblob": b""}, "empty report"),
        ({"outblob": bytes(20_000)}, "16384"),
        ({"auxblob": b""}, "0 of AMD's 3 certificates.*certificates.pem"),
        ({"auxblob": certificate_table()[:200]}, "auxblob is damaged"),
    ],
)
def test_what_the_host_lacks_is_named(tmp_path: Path, other: dict[str, bytes], words: str) -> None:
    with pytest.raises(errors.WorldError, match=words):
        mock_reader(tmp_path, **other).attest(DATA)
    assert not list((tmp_path / "report").iterdir())


def test_a_join_tries_a_report_first(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(tsm, "REPORTS", tmp_path / "report")
    asked: dict[str, Any] = {"hardware_enclave": str(tmp_path), "device_class": "Inference"}
    with pytest.raises(errors.WorldError, match="Azure"):
        Extras(**asked).check("provider")
    with pytest.raises(errors.ContradictoryOptions, match="without --sim-enclave"):
        Extras(**asked, sim_enclave=True).check("provider")
    monkeypatch.setattr(tsm, "REPORTS", mock_reader(tmp_path).reports)
    with pytest.raises(errors.ForeignChain):
        Extras(**asked).check("provider")


def test_a_job_for_hardware_takes_no_simulated_report_whatever_it_allows() -> None:
    core = replace(CORE, demands=replace(CORE.demands, allow=("debug", "sim-enclave", "untested-enclave")))
    data = binding_of(ZERO, ZERO, ZERO, b"key", core.program.digest).report_data()
    good = MemberEvidence(ZERO, ZERO, ZERO, None, b"key", Snp(edits={0x50: data}).evidence())
    simulated = SimulatedChip(b"", NOW_MS).attest(MEASUREMENT, data)
    with made_up_roots():
        assert verified(core, ZERO, ZERO, good).family == "amd-snp"
        for wrong, words in (
            (simulated, "the job is for hardware"),
            (replace(simulated, family="amd-snp", report=simulated.report[8:]), "trusted root"),
            (Snp(edits={0x50: data, 0x90: bytes(48)}).evidence(), "other code"),
            (Snp(edits={0x50: data, 0x0A: b"\x0b"}).evidence(), "debug mode"),
        ):
            with pytest.raises(errors.EvidenceRefused, match=words):
                verified(core, ZERO, ZERO, replace(good, attestation=wrong))


def test_options_that_do_not_go_together_are_refused() -> None:
    require_compatible_options(CORE)
    for change, words in (
        ({"allow": ()}, "never run on real hardware.*--allow untested-enclave"),
        ({"allow": ("sim-enclave", "untested-enclave")}, "cannot also accept a simulated enclave"),
        ({"launch_measurements": ()}, "needs a launch measurement"),
    ):
        with pytest.raises(errors.QuorateError, match=words):
            require_compatible_options(replace(CORE, demands=replace(CORE.demands, **change)))
    with pytest.raises(errors.PolicyRefused, match="privacy sealed cannot run in enclave hardware"):
        require_compatible_options(replace(CORE, privacy=()))
    for texts in ([], ["ab"], ["g" * 96], ["a" * 96] * 17):
        with pytest.raises(errors.InvalidField, match="measurement"):
            Job.builder().measurements(*texts)
