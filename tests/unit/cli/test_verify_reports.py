"""`quorate verify` and `quorate.verify_evidence` with the report of an enclave."""

from __future__ import annotations

import json
import subprocess
import sys
from pathlib import Path

import pytest
from tests.support.terminal import Cli, cli_for
from tests.support.verification import genuine_evidence as files
from tests.support.verification.genuine_evidence import THEN, Sample, genuine
from tests.support.verification.made_evidence import MEASUREMENT, NOW_MS

import quorate
from quorate import errors
from quorate.attestation.certificate_chains import moment
from quorate.attestation.policy import EvidencePolicy
from quorate.attestation.simulated_chip import SimulatedChip

ALLOW = ("--allow", "sim-enclave")


@pytest.fixture
def run(capfd: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> Cli:
    return cli_for(capfd, monkeypatch, tmp_path)


@pytest.fixture
def simulated(tmp_path: Path) -> list[str]:
    evidence = SimulatedChip(b"seed", NOW_MS).attest(MEASUREMENT, b"\xab".ljust(64, b"\0"))
    for name, data in zip(("report", "0", "1", "2"), (evidence.report, *evidence.certificates), strict=True):
        (tmp_path / name).write_bytes(data)
    certificates = (f"--certificates={tmp_path / name}" for name in "012")
    return ["verify", str(tmp_path / "report"), *certificates, f"--at={moment(NOW_MS)}"]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("sample", "line"),
    [
        (files.MILAN, "valid: AMD SEV-SNP"),
        (files.MILAN_VLEK, "valid: AMD SEV-SNP"),
        (files.MILAN_DEBUG, "refused (DebugEnclave)"),
        (files.TDX, "valid: Intel TDX"),
        (files.TDX_DEBUG, "refused (DebugEnclave)"),
        (files.SGX, "refused (OldFirmware)"),
        (files.H100, "valid: NVIDIA H100"),
        (files.CCA, "valid: Arm CCA"),
    ],
)
def test_it_looks_at_the_file(run: Cli, sample: Sample, line: str) -> None:
    done = run("verify", *sample.arguments(), "--at", THEN)
    assert (done.code, done.err) == (0 if line.startswith("valid") else 12, "")
    assert done.out.startswith(line)
    assert ("\nnot checked " in done.out) == ("\nadvisories " in done.out) == (done.code == 0)


@pytest.mark.slow
def test_without_a_time_old_evidence_is_refused(run: Cli) -> None:
    assert json.loads(run("verify", *files.TDX.arguments(), "--json").out)["error"] == "StaleEvidence"
    assert json.loads(run("verify", *files.MILAN_VLEK.arguments(), "--json").out)["error"] == "ExpiredEvidence"


@pytest.mark.slow
def test_a_certificate_of_amd_puts_no_warning_on_the_screen(run: Cli) -> None:
    command = [sys.executable, "-W", "always", "-m", "quorate", "verify", *files.MILAN.arguments(), "--at", THEN]
    done = subprocess.run(command, capture_output=True, text=True)
    assert (done.returncode, done.stderr) == (0, "")


@pytest.mark.slow
def test_allowed_debug_mode_stands_in_the_first_line(run: Cli) -> None:
    done = run("verify", *files.MILAN_DEBUG.arguments(), "--at", THEN, "--allow", "debug")
    assert "DEBUG mode" in done.out.splitlines()[0]


def test_a_simulated_report_says_so_in_its_first_line_and_exit_code(run: Cli, simulated: list[str]) -> None:
    refused, allowed = run(*simulated), run(*simulated, *ALLOW)
    assert (refused.code, refused.out.partition(":")[0]) == (12, "refused (SimulatedEvidence)")
    assert (allowed.code, allowed.out.partition(":")[0]) == (10, "valid, but SIMULATED enclave")


@pytest.mark.slow
@pytest.mark.parametrize(
    ("option", "met", "unmet", "error"),
    [
        ("--nonce", "ab", "ac", "OtherNonce"),
        ("--measurement", MEASUREMENT.hex(), "00", "OtherMeasurement"),
        ("--firmware", "snp=1", "snp=2", "OldFirmware"),
    ],
)
def test_demands_are_honoured(run: Cli, simulated: list[str], option: str, met: str, unmet: str, error: str) -> None:
    assert (
        json.loads(run(*simulated, *ALLOW, option, met, "--json").out)["measured"]["measurement"] == MEASUREMENT.hex()
    )
    done = run(*simulated, *ALLOW, option, unmet, "--json")
    assert (done.code, json.loads(done.out)["error"]) == (12, error)


@pytest.mark.slow
@pytest.mark.parametrize(
    "wrong", ["--nonce=x", "--firmware=snp", "--allow=all", "--anchor=key", "--collateral=missing", "--network-id=00"]
)
def test_a_wrong_option_is_no_verdict(run: Cli, simulated: list[str], wrong: str) -> None:
    done = run(*simulated, *ALLOW, wrong)
    assert (done.code in (21, 28, 29), done.out) == (True, "")
    assert wrong[2:].partition("=")[0] in done.err


@pytest.mark.slow
def test_options_of_reports_are_refused_for_a_receipt(run: Cli, tmp_path: Path) -> None:
    (tmp_path / "receipt.json").write_text("{}")
    assert run("verify", str(tmp_path / "receipt.json"), "--nonce", "00").code == 28


@pytest.mark.slow
def test_the_file_of_rules_refuses_a_family_at_once(run: Cli, simulated: list[str], tmp_path: Path) -> None:
    (tmp_path / "enclaves.toml").write_text('refuse = ["sim-enclave"]')
    assert run(*simulated, *ALLOW).out.startswith("refused (BrokenFamily): sim-enclave is refused")


@pytest.mark.slow
def test_python_gets_the_measurement_or_the_error(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    monkeypatch.setenv("QUORATE_HOME", str(tmp_path))
    report, certificates = genuine(files.MILAN.report), [genuine(name) for name in files.MILAN.certificates]
    found = quorate.verify_evidence(report.read_bytes(), certificates, at=THEN)
    assert found.root == "AMD ARK-Milan"
    with pytest.raises(errors.OtherNonce):
        quorate.verify_evidence(report, certificates, at=THEN, policy=EvidencePolicy(nonce=b"fresh"))
    (tmp_path / "enclaves.toml").write_text('refuse = ["BadRAM"]')
    with pytest.raises(errors.BrokenFamily):
        quorate.verify_evidence(report, certificates, at=THEN)
