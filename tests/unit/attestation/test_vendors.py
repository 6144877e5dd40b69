"""Each rule of each vendor, with evidence that is signed well and breaks only that rule."""

from __future__ import annotations

from hashlib import sha384
from typing import Any

import pytest
from cryptography import x509
from msgspec.structs import replace
from tests.support.verification.made_evidence import (
    ARK,
    ASK,
    CHIP,
    DATA,
    INTEL,
    MEASUREMENT,
    NOW_MS,
    PAST_MS,
    PCK,
    PLATFORMS,
    TCB_SIGNER,
    Gpu,
    Intel,
    Realm,
    Signer,
    Snp,
    integer,
    item,
    platform_level,
    signer_chain,
    version_levels,
)

from quorate import errors
from quorate.attestation import snp
from quorate.attestation.binding import ReportBinding
from quorate.attestation.certificate_chains import moment
from quorate.attestation.families import family_of, verify
from quorate.attestation.policy import WEAK_STATUSES, EvidencePolicy

pytestmark = pytest.mark.filterwarnings("error")
USUAL = EvidencePolicy()
STRANGER, FALSE_ARK, FALSE_ASK = Signer("stranger"), Signer("ARK", twin="2"), Signer("ASK", twin="2")
CLOUD = {snp.CHIP_OID: None, snp.CLOUD_OID: item(0x16, b"cloud")}
TURIN_LEAF = {snp.PART_OIDS["fmc"]: integer(7), snp.CHIP_OID: CHIP[:8]}
TURIN = Snp(snp.TURIN, {0x180: bytes([7, 3, 1, 8, 0, 0, 0, 200]), 0x1A0: CHIP[:8] + bytes(56)}, TURIN_LEAF)

GOOD = {
    "vcek": Snp(),
    "wrapped chip id": Snp(leaf={snp.CHIP_OID: item(4, CHIP)}),
    "vlek with a masked id": Snp(edits={0x48: b"\4", 0x1A0: bytes(64)}, leaf=CLOUD),
    "turin": TURIN,
    "revocations of others": Snp(collateral=ARK.revoke(STRANGER)),
    "tdx 4": Intel(),
    "tdx 5": Intel(version=5),
    "sgx 3": Intel(tdx=False, version=3),
    "sgx 4": Intel(tdx=False),
    "sgx 5": Intel(tdx=False, version=5),
    "gpu": Gpu(),
    "realm": Realm(),
}

REFUSED: dict[str, tuple[Any, type[errors.EvidenceRefused]]] = {
    "snp debug": (Snp(edits={0x0A: b"\x0b"}), errors.DebugEnclave),
    "snp migration": (Snp(edits={0x0A: b"\7"}), errors.UnsafeEnclave),
    "snp asked by the host": (Snp(edits={0x30: b"\xff" * 4}), errors.UnsafeEnclave),
    "snp version": (Snp(edits={0: b"\6"}), errors.MalformedEvidence),
    "snp algorithm": (Snp(edits={0x34: b"\2"}), errors.MalformedEvidence),
    "snp masked id": (Snp(edits={0x1A0: bytes(64)}), errors.MaskedChip),
    "snp other chip": (Snp(edits={0x1A0: b"\xee"}), errors.ForeignChain),
    "snp claims newer firmware": (Snp(edits={0x187: b"\xff"}), errors.ForeignChain),
    "snp leaf without firmware": (Snp(leaf={snp.PART_OIDS["snp"]: None}), errors.ForeignChain),
    "snp vcek as vlek": (Snp(edits={0x48: b"\4"}), errors.ForeignChain),
    "snp vlek as vcek": (Snp(leaf=CLOUD), errors.ForeignChain),
    "snp layout of another product": (Snp(snp.TURIN), errors.ForeignChain),
    "snp expired": (Snp(span=PAST_MS), errors.ExpiredEvidence),
    "snp signer expired": (Snp(above=(ARK.certify(ARK), ARK.certify(ASK, span=PAST_MS))), errors.ExpiredEvidence),
    "snp critical extension": (Snp(leaf={"1.2.3!": b""}), errors.MalformedEvidence),
    "snp other root": (Snp(above=(FALSE_ARK.certify(FALSE_ARK), FALSE_ARK.certify(ASK))), errors.ForeignChain),
    "snp signer of another root": (Snp(above=(ARK.certify(ARK), FALSE_ARK.certify(ASK))), errors.ForeignChain),
    "snp leaf of another signer": (Snp(issuer=FALSE_ASK), errors.ForeignChain),
    "snp root with other dates": (Snp(above=(FALSE_ARK.certify(ARK), ARK.certify(ASK))), errors.ForeignChain),
    "snp leaf of the root": (Snp(issuer=ARK), errors.ForeignChain),
    "snp signer is no authority": (Snp(above=(ARK.certify(ARK), ARK.certify(ASK, {}))), errors.MissingCollateral),
    "snp chain too long": (
        Snp(issuer=STRANGER, above=(ARK.certify(ARK), ARK.certify(ASK), ASK.certify(STRANGER))),
        errors.ForeignChain,
    ),
    "snp no root": (Snp(above=(ARK.certify(ASK),)), errors.ForeignChain),
    "snp revoked": (Snp(collateral=ARK.revoke(STRANGER, ASK)), errors.RevokedEvidence),
    "snp stale list": (Snp(collateral=ARK.revoke(span=PAST_MS)), errors.StaleEvidence),
    "snp foreign list": (Snp(collateral=FALSE_ARK.revoke()), errors.ForeignChain),
    "tdx debug": (Intel(edits={120: b"\1"}), errors.DebugEnclave),
    "sgx debug": (Intel(tdx=False, edits={48: b"\2"}), errors.DebugEnclave),
    "tdx migration": (Intel(edits={123: b"\x30"}), errors.UnsafeEnclave),
    "tdx service domain": (Intel(version=5, edits={600: b"\1"}), errors.UnsafeEnclave),
    "tdx faults of the host": (Intel(edits={123: b"\0"}), errors.UnsafeEnclave),
    "tdx extended service domain": (Intel(edits={122: b"\2"}), errors.UnsafeEnclave),
    "tdx reserved attribute": (Intel(edits={121: b"\1"}), errors.UnsafeEnclave),
    "tdx other vendor": (Intel(vendor=b"other"), errors.ForeignChain),
    "tdx in version 3": (Intel(version=3), errors.MalformedEvidence),
    "tdx old module since its start": (Intel(version=5, edits={584: b"\3\1\2"}), errors.OldFirmware),
    "tdx expired": (Intel(span=PAST_MS), errors.ExpiredEvidence),
    "tdx key that the chip has not named": (Intel(quoting={320: b"other"}), errors.AlteredEvidence),
    "tdx other quoting enclave": (Intel(quoting={128: b"X"}), errors.ForeignChain),
    "tdx other product": (Intel(quoting={256: b"\3"}), errors.ForeignChain),
    "tdx quoting enclave in debug mode": (Intel(quoting={48: b"\x17"}), errors.ForeignChain),
    "tdx quoting enclave with other features": (Intel(quoting={16: b"\1"}), errors.ForeignChain),
    "tdx old quoting enclave": (Intel(quoting={258: b"\5"}), errors.OldFirmware),
    "tdx old module": (Intel(edits={0: b"\3\1\2"}), errors.OldFirmware),
    "tdx module below all levels": (Intel(edits={0: b"\1\1\2"}), errors.OldFirmware),
    "tdx first module, whose numbers count": (Intel(edits={0: b"\4\0\2"}), errors.OldFirmware),
    "tdx unknown module": (Intel(edits={0: b"\4\2\2"}), errors.ForeignChain),
    "tdx module of another signer": (Intel(edits={64: b"\1"}), errors.ForeignChain),
    "tdx module with other attributes": (Intel(edits={112: b"\1"}), errors.ForeignChain),
    "tdx old microcode": (Intel(info={"tcbLevels": [platform_level("UpToDate", tdx=3)]}), errors.OldFirmware),
    "tdx old component": (Intel(info={"tcbLevels": [platform_level("UpToDate", sgx=6)]}), errors.OldFirmware),
    "tdx old pce": (Intel(info={"tcbLevels": [platform_level("UpToDate", pce=12)]}), errors.OldFirmware),
    "tdx revoked level": (Intel(info={"tcbLevels": [platform_level("Revoked")]}), errors.RevokedEvidence),
    "tdx revoked chip": (Intel(given={"pck_crl": PLATFORMS.revoke(PCK).hex()}), errors.RevokedEvidence),
    "tdx revoked authority": (Intel(given={"root_ca_crl": INTEL.revoke(PLATFORMS).hex()}), errors.RevokedEvidence),
    "tdx revoked signer": (Intel(given={"root_ca_crl": INTEL.revoke(TCB_SIGNER).hex()}), errors.RevokedEvidence),
    "tdx list of another authority": (Intel(given={"pck_crl": INTEL.revoke().hex()}), errors.ForeignChain),
    "tdx stale list": (Intel(given={"pck_crl": PLATFORMS.revoke(span=PAST_MS).hex()}), errors.StaleEvidence),
    "tdx stale info": (Intel(info={"nextUpdate": moment(NOW_MS - 1000)}), errors.StaleEvidence),
    "tdx stale identity": (Intel(identity={"nextUpdate": moment(NOW_MS - 1000)}), errors.StaleEvidence),
    "tdx other model": (Intel(info={"fmspc": "00" * 6}), errors.ForeignChain),
    "tdx with the levels of sgx": (Intel(info={"id": "SGX"}), errors.ForeignChain),
    "tdx other version": (Intel(info={"version": 4}), errors.MalformedEvidence),
    "tdx foreign signer": (Intel(given={"tcb_info_issuer_chain": signer_chain(STRANGER)}), errors.ForeignChain),
    "tdx signer expired": (
        Intel(given={"tcb_info_issuer_chain": signer_chain(INTEL, PAST_MS)}),
        errors.ExpiredEvidence,
    ),
    "tdx info not signed": (Intel(given={"tcb_info_signature": "01" * 64}), errors.AlteredEvidence),
    "gpu of another model": (Gpu(model="NVIDIA GB100 Identity"), errors.ForeignChain),
    "gpu with other firmware": (Gpu(firmware=bytes(48)), errors.ForeignChain),
    "gpu without firmware": (Gpu(firmware=b""), errors.ForeignChain),
    "gpu expired": (Gpu(span=PAST_MS), errors.ExpiredEvidence),
    "realm debug": (Realm({2395: 0x5001}), errors.DebugEnclave),
    "realm in the factory": (Realm({2395: 0x2000}), errors.UnsafeEnclave),
    "realm of another platform": (Realm({10: bytes(64)}), errors.ForeignChain),
    "realm signed by another key": (Realm(signer=STRANGER), errors.AlteredEvidence),
}


@pytest.mark.slow
@pytest.mark.parametrize("name", GOOD)
def test_good_evidence_is_accepted_and_recognised(name: str) -> None:
    found = GOOD[name].verify(USUAL)
    assert DATA.startswith(found.report_data)
    assert family_of(GOOD[name].evidence().report) == found.family


@pytest.mark.parametrize("name", GOOD)
def test_a_root_of_ones_own_is_no_vendor(name: str) -> None:
    with pytest.raises(errors.ForeignChain):
        verify(GOOD[name].evidence(), EvidencePolicy(anchors=(STRANGER.public,)), NOW_MS)


@pytest.mark.slow
@pytest.mark.parametrize("name", GOOD)
def test_every_family_is_held_to_the_policy(name: str) -> None:
    family = GOOD[name].evidence().family
    for policy, error in (
        (EvidencePolicy(nonce=b"\1"), errors.OtherNonce),
        (EvidencePolicy(binding=ReportBinding(DATA[:32], b"key", b"program")), errors.OtherKey),
        (EvidencePolicy(measurements=frozenset({b"other"})), errors.OtherMeasurement),
        (EvidencePolicy(refused={family: "broken"}), errors.BrokenFamily),
    ):
        with pytest.raises(error):
            GOOD[name].verify(policy)


@pytest.mark.parametrize("name", REFUSED)
def test_evidence_that_breaks_one_rule_is_refused_by_name(name: str) -> None:
    made, error = REFUSED[name]
    with pytest.raises(error):
        made.verify(USUAL)


@pytest.mark.parametrize(
    ("made", "more"), [(Intel(), "certificates"), (Gpu(), "collateral"), (Realm(), "certificates")]
)
def test_what_a_family_does_not_read_is_refused(made: Any, more: str) -> None:
    extra = {"certificates": (ARK.certify(ARK),), "collateral": ARK.revoke()}[more]
    with pytest.raises(errors.MalformedEvidence, match=more):
        made.verify(USUAL, replace(made.evidence(), **{more: extra}))


def test_turin_has_its_own_order_of_versions() -> None:
    assert TURIN.verify(USUAL).firmware == {"fmc": 7, "bootloader": 3, "tee": 1, "snp": 8, "microcode": 200}


def test_a_report_without_a_signature_has_a_masked_key() -> None:
    evidence = Snp().evidence()
    with pytest.raises(errors.MaskedChip):
        Snp().verify(USUAL, replace(evidence, report=evidence.report[:0x2A0] + bytes(512)))


def test_serial_number_zero_needs_no_certificate_of_the_library(monkeypatch: pytest.MonkeyPatch) -> None:
    """Warnings are errors here. And the library acts as the release that it has announced."""
    evidence = Snp().evidence()
    with pytest.raises((Warning, ValueError), match="serial"):
        x509.load_der_x509_certificate(evidence.certificates[-1])
    for loader in ("load_der_x509_certificate", "load_pem_x509_certificate", "load_pem_x509_certificates"):
        monkeypatch.delattr(x509, loader)
    assert Snp().verify(USUAL, evidence).measurement == MEASUREMENT


def test_the_first_level_that_a_chip_meets_gives_its_status() -> None:
    levels = [platform_level("UpToDate", sgx=6), platform_level("SWHardeningNeeded"), platform_level("OutOfDate", 4)]
    made = Intel(info={"tcbLevels": levels})
    found = made.verify(EvidencePolicy(allow=frozenset({"SWHardeningNeeded"})))
    assert (found.facts["status"], found.advisories[0]) == ("SWHardeningNeeded", "INTEL-SA-1")
    with pytest.raises(errors.OldFirmware):
        made.verify(EvidencePolicy(allow=frozenset({"OutOfDate"})))


def test_revoked_firmware_cannot_be_allowed() -> None:
    with pytest.raises(errors.RevokedEvidence):
        Intel(identity={"tcbLevels": version_levels((0, "Revoked"))}).verify(
            EvidencePolicy(allow=frozenset({"Revoked", *WEAK_STATUSES}))
        )


def test_a_quote_without_collateral_is_not_valid() -> None:
    with pytest.raises(errors.MissingCollateral):
        Intel().verify(USUAL, replace(Intel().evidence(), collateral=b""))


def test_the_measurement_of_a_trust_domain_covers_what_it_booted() -> None:
    assert Intel().verify(USUAL).measurement == sha384(MEASUREMENT + bytes(4 * 48)).digest()
    with pytest.raises(errors.OtherMeasurement):
        Intel(edits={376: b"kernel"}).verify(
            EvidencePolicy(measurements=frozenset({Intel().verify(USUAL).measurement}))
        )
