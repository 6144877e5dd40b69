"""Our verifier of Intel's quotes against `dcap-qvl`. It is given the collateral, so it asks no server.

Three differences are meant, and left out here. Only we read SGX quotes of versions 4 and 5. Only we refuse TCB info of
an unknown version, and wrong types or lengths between the signed parts of a quote.
"""

from __future__ import annotations

from random import Random

import pytest
from msgspec.structs import replace
from tests.support.long_mode import FRESH, sample
from tests.support.verification.genuine_evidence import SGX, TDX, THEN, Sample, day_ms
from tests.support.verification.made_evidence import (
    INTEL,
    NOW_MS,
    PAST_MS,
    PCK,
    PLATFORMS,
    TCB_SIGNER,
    Intel,
    platform_level,
)

from quorate.attestation.certificate_chains import certificate_of, fingerprint, moment
from quorate.attestation.intel import verifier
from quorate.attestation.intel.quotes import quote_of
from quorate.attestation.policy import WEAK_STATUSES, EvidencePolicy
from quorate.errors import EvidenceRefused
from quorate.model.attestation import Attestation
from quorate.model.units import DAY_MS

dcap_qvl = pytest.importorskip("dcap_qvl", reason="needs make guests")
pytestmark = pytest.mark.slow
ANY_STATUS = EvidencePolicy(allow=frozenset(WEAK_STATUSES))
MADE_ROOT = INTEL.certify(INTEL)
KINDS = [(False, 3), (True, 4), (True, 5)]


def agreed(evidence: Attestation, root: bytes = MADE_ROOT, now_ms: int = NOW_MS) -> str | None:
    """The status that both give, or None if both refuse."""
    collateral = dcap_qvl.QuoteCollateralV3.from_json(evidence.collateral.decode())
    roots = {fingerprint(certificate_of(root).key): "root"}
    try:
        theirs = dcap_qvl.verify_with_root_ca(evidence.report, collateral, root, now_ms // 1000)
    except ValueError:
        with pytest.raises(EvidenceRefused):
            verifier.verify(evidence, ANY_STATUS, now_ms, roots)
        return None
    ours = verifier.verify(evidence, ANY_STATUS, now_ms, roots)
    assert {name for name in ours.advisories if name.startswith("INTEL-")} == set(theirs.advisory_ids)
    report = dcap_qvl.parse_quote(evidence.report).report
    assert ours.report_data == report.report_data
    if evidence.family == "intel-tdx":
        assert ours.facts["mrtd"] == report.mr_td.hex()
        assert all(ours.facts[f"rtmr{at}"] == getattr(report, f"rt_mr{at}").hex() for at in range(4))
    else:
        assert (ours.measurement, ours.facts["mrsigner"]) == (report.mr_enclave, report.mr_signer.hex())
    # Old at its start and updated since: we name the state at the start.
    assert ours.facts["status"] == theirs.status.replace("TDRelaunchAdvised", "OutOfDate")
    return ours.facts["status"]


@pytest.mark.parametrize("genuine", [TDX, SGX], ids=["tdx", "sgx"])
def test_genuine_quotes_hold_on_the_same_days_and_with_no_changed_bit(genuine: Sample) -> None:
    evidence, dice = genuine.evidence(), Random(FRESH)
    quote = quote_of(evidence.report, evidence.family)
    root = quote.certificates[-1]
    parts = quote.signed, quote.signature + quote.key, quote.quoting + quote.quoting_signature, quote.authentication
    assert {bool(agreed(evidence, root, day_ms(THEN) + days * DAY_MS)) for days in range(-15, 25, 3)} == {True, False}
    for _ in range(sample(25, large=1000)):
        changed = bytearray(evidence.report)
        part = dice.choice(parts)
        changed[evidence.report.index(part) + dice.randrange(len(part))] ^= 1 << dice.randrange(8)
        assert agreed(replace(evidence, report=bytes(changed)), root, day_ms(THEN)) is None


def test_the_same_attributes_of_a_trust_domain_are_accepted() -> None:
    settings = ((verifier.TDX_NO_HOST_FAULTS_BIT ^ 1 << bit).to_bytes(8, "little") for bit in range(64))
    assert {agreed(Intel(edits={120: one}).evidence()) for one in settings} == {"UpToDate", None}


@pytest.mark.parametrize(("tdx", "version"), KINDS)
def test_random_firmware_gets_the_same_status(tdx: bool, version: int) -> None:
    dice = Random(FRESH)
    for _ in range(sample(20, large=500)):
        newest = platform_level("UpToDate", dice.randint(4, 6), dice.randint(10, 12), dice.randint(1, 3))
        levels = [newest, platform_level(dice.choice(["OutOfDate", "OutOfDate", "Revoked"]), 3, 9, 0)]
        edits = {at: bytes([dice.randint(1, 7)]) for at in ((0, 584) if version == 5 else (0,))}
        agreed(Intel(tdx, version, edits, {258: bytes([dice.randint(3, 9)])}, {"tcbLevels": levels}).evidence())


@pytest.mark.parametrize(("tdx", "version"), KINDS)
def test_both_refuse_a_well_signed_quote_that_breaks_a_rule(tdx: bool, version: int) -> None:
    assert agreed(Intel(tdx, version).evidence()) == "UpToDate"
    for fault in (
        {"vendor": b"other"},
        {"span": PAST_MS},
        {"edits": {64: b"\1"} if tdx else {48: b"\2"}},
        *({"quoting": {at: b"\x17"}} for at in (16, 48, 128, 256, 320)),
        {"info": {"fmspc": "00" * 6}},
        {"identity": {"nextUpdate": moment(NOW_MS - 1000)}},
        {"given": {"pck_crl": PLATFORMS.revoke(PCK).hex()}},
        {"given": {"root_ca_crl": INTEL.revoke(TCB_SIGNER).hex()}},
    ):
        assert agreed(Intel(tdx, version, **fault).evidence()) is None, fault
