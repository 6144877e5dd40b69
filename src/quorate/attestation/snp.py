"""Verifies AMD SEV-SNP evidence: a 1,184-byte report (ATTESTATION_REPORT in the firmware ABI) and three certificates.

The leaf certifies either a VCEK, which is the key of one chip, or a VLEK, a key that AMD gives to a cloud provider. AMD
issues a leaf for one firmware version, so its extensions must match the report.
"""

from __future__ import annotations

from quorate.attestation import der
from quorate.attestation.certificate_chains import Roots, VendorCertificate, chain_of, check_revocations, fingerprint
from quorate.attestation.cursor import little
from quorate.attestation.policy import EvidencePolicy, Measured
from quorate.attestation.signatures import pair_fits
from quorate.errors import AlteredEvidence, ForeignChain, MalformedEvidence, MaskedChip, UnsafeEnclave
from quorate.model.attestation import Attestation

TURIN = "AMD ARK-Turin"  # the root key of AMD's Turin processors, whose FIRMWARE field has another layout
ROOTS: Roots = {
    "9f056bee44377e29308cb5ffa895bdfb62d18881fa6bed8d6f075b0204089cb9": "AMD ARK-Milan",
    "429a69c9422aa258ee4d8db5fcda9c6470ef15f8cd5a9cebd6cbc7d90b863831": "AMD ARK-Genoa",
    "4f125410563a2ab9a50356f9243f6fe0b6f73de98603f53f90339c70e9d7ad08": TURIN,
}

REPORT_BYTES = 0x4A0
VERSION, GUEST_POLICY, LEVEL, ALGORITHM = slice(0, 4), slice(8, 16), slice(0x30, 0x34), slice(0x34, 0x38)
KEY_FLAGS, REPORT_DATA, MEASUREMENT = 0x48, slice(0x50, 0x90), slice(0x90, 0xC0)
FIRMWARE, CHIP_ID, SIGNED = slice(0x180, 0x188), slice(0x1A0, 0x1E0), slice(0, 0x2A0)
R, S, PADDING = slice(0x2A0, 0x2E8), slice(0x2E8, 0x330), slice(0x330, REPORT_BYTES)
MIGRATION_BIT, DEBUG_BIT = 1 << 18, 1 << 19
VERSIONS = (2, 3, 4, 5)
_VCEK, _VLEK, _LEVEL_MAX = 0, 1, 3

CHIP_OID, CLOUD_OID = "1.3.6.1.4.1.3704.1.4", "1.3.6.1.4.1.3704.1.5"
PART_OIDS = {
    part: f"1.3.6.1.4.1.3704.1.3.{arc}"
    for part, arc in {"bootloader": 1, "tee": 2, "snp": 3, "microcode": 8, "fmc": 9}.items()
}
PLACES = {"bootloader": 0, "tee": 1, "snp": 6, "microcode": 7}  # each part's byte in the FIRMWARE field
TURIN_PLACES = {"fmc": 0, "bootloader": 1, "tee": 2, "snp": 3, "microcode": 7}


def recognises(report: bytes) -> bool:
    return len(report) == REPORT_BYTES


def verify(evidence: Attestation, policy: EvidencePolicy, now_ms: int, roots: Roots = ROOTS) -> Measured:
    report = evidence.report
    if not recognises(report):
        raise MalformedEvidence(
            f"the report has {len(report)} bytes, which is the wrong size for SEV-SNP", limit=f"{REPORT_BYTES} bytes"
        )
    if not any(report[SIGNED.stop :]):
        raise MaskedChip("the report is not signed, because the host has masked the key", fix="use another host")
    chain = chain_of(evidence.certificates, roots, 3)
    _check_signature(report, chain.leaf)
    places = TURIN_PLACES if chain.root_name == TURIN else PLACES
    firmware = {part: report[FIRMWARE][at] for part, at in places.items()}
    signer = _identify_signer(report, chain.leaf)
    _check_firmware(firmware, chain.leaf)
    chain.check_dates(now_ms)
    if evidence.collateral:
        check_revocations(evidence.collateral, chain.root, chain.links[1:2], now_ms)
    settings, level = little(report[GUEST_POLICY]), little(report[LEVEL])
    if settings & MIGRATION_BIT:
        raise UnsafeEnclave("a migration agent may copy the enclave's memory", fix="start the enclave without one")
    if level > _LEVEL_MAX:
        raise UnsafeEnclave(
            "the host asked for this report, not the enclave, so this SEV-SNP attestation proves nothing about the "
            "enclave",
            fix="ask the enclave for a report",
        )
    revocations = ("revocations",)
    found = Measured(
        family=evidence.family,
        root=chain.root_name,
        root_key=fingerprint(chain.root.key),
        measurement=report[MEASUREMENT],
        report_data=report[REPORT_DATA],
        debug=bool(settings & DEBUG_BIT),
        firmware=firmware,
        facts={**signer, "vmpl": str(level)},
        checked=("signature", "chain", "dates", *(revocations if evidence.collateral else ())),
        unchecked=() if evidence.collateral else revocations,
    )
    return policy.accept(found)


def _check_signature(report: bytes, leaf: VendorCertificate) -> None:
    if any(report[PADDING]) or not pair_fits(leaf.key, report[R][::-1] + report[S][::-1], report[SIGNED], 384):
        raise AlteredEvidence(
            "the signature of the report is invalid: it was changed, or the certificate is of another chip",
            fix="get report and certificate again",
        )
    if little(report[VERSION]) not in VERSIONS or little(report[ALGORITHM]) != 1:
        raise MalformedEvidence("the report is of an unknown version", limit="versions 2 to 5", fix="update Quorate")


def _identify_signer(report: bytes, leaf: VendorCertificate) -> dict[str, str]:
    kind, chip = report[KEY_FLAGS] >> 2 & 7, report[CHIP_ID]
    if kind == _VLEK and (cloud := leaf.extensions.get(der.oid(CLOUD_OID))):
        return {"key": "VLEK", "cloud": der.read(cloud).body.decode("ascii", "replace")}
    if kind == _VCEK and not any(chip):
        raise MaskedChip(
            "the host has masked the id of the chip, so the SEV-SNP attestation cannot be matched to its certificate",
            fix="use a host that shows it, or that has a VLEK",
        )
    named = leaf.extensions.get(der.oid(CHIP_OID), b"")
    if len(named) in (10, 66):  # newer certificates wrap the id in DER; a Turin chip's id has 8 bytes
        named = der.read(named).content(der.OCTETS)
    if kind != _VCEK or named.ljust(len(chip), b"\0") != chip:
        raise ForeignChain("the certificate is for another chip than the report", fix="get this chip's certificate")
    return {"key": "VCEK", "chip": named.hex()}


def _check_firmware(firmware: dict[str, int], leaf: VendorCertificate) -> None:
    for part, version in firmware.items():
        certified = leaf.extensions.get(der.oid(PART_OIDS[part]))
        if certified is None or der.read(certified).number() != version:
            raise ForeignChain(
                f"the certificate is for another version of {part} than the report",
                fix="get the certificate for the firmware of the report",
            )
