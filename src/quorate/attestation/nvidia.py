"""Verifies NVIDIA H100 evidence: a measurement request, its signed response (SPDM 1.1), and five certificates.

This shows that a genuine GPU responded to the nonce. The expected measurements are in NVIDIA's signed manifests, which
are not checked. The report has room only for a nonce, so a GPU alone cannot attest to a key or a program. `DRIVER` and
`FIRMWARE_ID` are the numbers of fields in the response's opaque data.
"""

from __future__ import annotations

from hashlib import sha384

from quorate.attestation import der
from quorate.attestation.certificate_chains import Roots, chain_of, fingerprint
from quorate.attestation.cursor import ReportCursor
from quorate.attestation.policy import EvidencePolicy, Measured
from quorate.attestation.signatures import pair_fits
from quorate.errors import AlteredEvidence, ForeignChain, MalformedEvidence
from quorate.model.attestation import Attestation

ROOTS: Roots = {"a90c4eb5acfd3e3d03a25db6a26b84f720ad0503196c627c21ddd48dd85b06a4": "NVIDIA Device Identity CA"}
REQUEST, ANSWER = bytes.fromhex("11e001ff"), bytes.fromhex("1160")
MODEL = b"NVIDIA GH100 Identity"  # occurs in the subject of the certificate below the root
FIRMWARE_OID = "2.23.133.5.4.1"
DRIVER, FIRMWARE_ID = 3, 20


def recognises(report: bytes) -> bool:
    return report.startswith(REQUEST)


def verify(evidence: Attestation, policy: EvidencePolicy, now_ms: int, roots: Roots = ROOTS) -> Measured:
    if evidence.collateral:
        raise MalformedEvidence("NVIDIA evidence does not use collateral", fix="omit --collateral")
    report = ReportCursor(evidence.report)
    request = report.take(4)
    nonce = report.take(32)
    _slot = report.take(1)
    response = report.take(4)
    if request != REQUEST or not response.startswith(ANSWER):
        raise MalformedEvidence(
            "the evidence is not the attestation report of a GPU", limit="all measurements, in SPDM 1.1"
        )
    count = report.number(1)
    measurements = report.sized(3)
    _own_nonce = report.take(32)
    opaque = report.sized(2)
    signed, signature = evidence.report[: report.at], report.take(96)
    report.finish()
    chain = chain_of(evidence.certificates, roots, 5)
    if MODEL not in chain.links[-2].subject:
        raise ForeignChain("the certificates are those of another device than an H100")
    if not pair_fits(chain.leaf.key, signature, signed, 384):
        raise AlteredEvidence(
            "the signature of the report is invalid: it was changed, or the certificates are of another GPU",
            fix="get report and certificates again",
        )
    chain.check_dates(now_ms)
    fields = _parse_fields(opaque)
    firmware = fields.get(FIRMWARE_ID, b"")
    if len(firmware) != 48 or not chain.leaf.extensions.get(der.oid(FIRMWARE_OID), b"").endswith(firmware):
        raise ForeignChain("the certificate is for other firmware than the report", fix="get the current certificates")
    found = Measured(
        family=evidence.family,
        root=chain.root_name,
        root_key=fingerprint(chain.root.key),
        measurement=sha384(measurements).digest(),
        report_data=nonce,
        debug=False,
        firmware={},
        facts={
            "status": "authentic GPU, measurements unchecked",
            "driver": fields.get(DRIVER, b"").rstrip(b"\0").decode("ascii", "replace"),
            "blocks": str(count),
        },
        checked=("signature", "chain", "dates"),
        unchecked=("NVIDIA's reference measurements", "whether its confidential mode is on", "revocations"),
    )
    return policy.accept(found)


def _parse_fields(opaque: bytes) -> dict[int, bytes]:
    cursor, fields = ReportCursor(opaque), {}
    while cursor.has_more:
        kind = cursor.number(2)
        fields[kind] = cursor.sized(2)
    return fields
