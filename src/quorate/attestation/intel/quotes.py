"""Parses a quote of version 3, 4 or 5 (Intel's DCAP quote library), and checks its signatures.

The chip's key (PCK) signs the report of Intel's quoting enclave. That report contains the hash of an attestation key,
which signs the report of the enclave itself.
"""

from __future__ import annotations

from dataclasses import dataclass
from hashlib import sha256

from quorate.attestation.certificate_chains import unwrapped
from quorate.attestation.cursor import ReportCursor, little
from quorate.attestation.signatures import key_of_point, pair_fits
from quorate.errors import AlteredEvidence, ForeignChain, MalformedEvidence, MissingCollateral
from quorate.model.attestation import CERTIFICATES_MAX, HardwareFamily

SGX_BYTES, TDX_BYTES = 384, 584
_HEADER_BYTES = 48
_VENDOR, _INTEL = slice(12, 28), bytes.fromhex("939a7233f79c4ca9940a0db3957f0607")
_ECDSA_P256, _PCK_CHAIN, _QUOTING_REPORT = 2, 5, 6
_KINDS: dict[int, HardwareFamily] = {0: "intel-sgx", 0x81: "intel-tdx"}  # by the header's TEE type
_BODIES = {"intel-sgx": {1: SGX_BYTES}, "intel-tdx": {2: TDX_BYTES, 3: 648, 4: 885}}
"""The body sizes in a version 5 quote, by hardware family and body type."""


@dataclass(frozen=True)
class SgxReport:
    """The report of an SGX enclave. Intel's quoting enclave is an SGX enclave even under TDX."""

    misc: bytes  # MISCSELECT, the extended feature bits
    attributes: bytes
    measurement: bytes
    signer: bytes  # MRSIGNER, the hash of the key that signed the enclave
    product: int
    version: int
    report_data: bytes

    @classmethod
    def of(cls, body: bytes) -> SgxReport:
        numbers = little(body[256:258]), little(body[258:260])
        return cls(body[16:20], body[48:64], body[64:96], body[128:160], *numbers, body[320:384])


@dataclass(frozen=True)
class TdxReport:
    """The report of a TDX trust domain, which is a protected virtual machine.

    `registers` holds the measurements: MRTD and the four RTMRs. `helper` is the digest of the service domains that may
    read this domain. `versions` holds the security versions at the domain's start. Newer reports also have
    `current_versions`, because the host can replace the TDX module while the domain runs.
    """

    versions: bytes
    module_signer: bytes
    module_attributes: bytes
    attributes: int
    registers: tuple[bytes, ...]
    report_data: bytes
    helper: bytes
    current_versions: bytes

    @classmethod
    def of(cls, body: bytes) -> TdxReport:
        registers = tuple(body[at : at + 48] for at in (136, 328, 376, 424, 472))
        return cls(
            versions=body[:16],
            module_signer=body[64:112],
            module_attributes=body[112:120],
            attributes=little(body[120:128]),
            registers=registers,
            report_data=body[520:584],
            helper=body[600:648],
            current_versions=body[584:600],
        )


@dataclass(frozen=True)
class IntelQuote:
    signed: bytes
    body: bytes
    signature: bytes
    key: bytes
    quoting: bytes  # the report of the quoting enclave
    quoting_signature: bytes
    authentication: bytes  # extra data that is hashed with `key` into that report
    certificates: list[bytes]

    def check_signatures(self, chip_key: bytes) -> None:
        if not (
            pair_fits(chip_key, self.quoting_signature, self.quoting, 256)
            and SgxReport.of(self.quoting).report_data == sha256(self.key + self.authentication).digest() + bytes(32)
            and pair_fits(key_of_point(self.key), self.signature, self.signed, 256)
        ):
            raise AlteredEvidence("a signature of the quote is invalid: it was changed", fix="get the quote again")
        if self.signed[_VENDOR] != _INTEL:
            raise ForeignChain("the attestation quote names another vendor than Intel", fix="use another machine")


def family_of(quote: bytes) -> HardwareFamily | None:
    if len(quote) < _HEADER_BYTES or little(quote[:2]) not in (3, 4, 5) or little(quote[2:4]) != _ECDSA_P256:
        return None
    return _KINDS.get(little(quote[4:8]))


def quote_of(data: bytes, family: HardwareFamily) -> IntelQuote:
    if family_of(data) != family:
        raise MalformedEvidence(
            f"the evidence is not an attestation quote of {family}", limit="versions 3 to 5, with ECDSA"
        )
    whole = ReportCursor(data)
    version = little(whole.take(_HEADER_BYTES)[:2])
    if version == 3 and family == "intel-tdx":
        raise MalformedEvidence(
            "the Intel attestation is malformed: a quote of version 3 cannot be one of TDX", fix="get the quote again"
        )
    if version == 5:
        size = _BODIES[family].get(whole.number(2))
        if size is None or size != whole.number(4):
            raise MalformedEvidence("the Intel attestation quote has a body of an unknown type", fix="update Quorate")
    else:
        size = SGX_BYTES if family == "intel-sgx" else TDX_BYTES
    body, signed = whole.take(size), data[: whole.at]
    proof = _read_last_field(whole)
    signature, key = proof.take(64), proof.take(64)
    if version > 3:
        _expect(proof, _QUOTING_REPORT)
        outer, proof = proof, _read_last_field(proof)
        # The length field of the signature data is not signed. Reject one that covers the zero padding after a quote.
        if len(signed) + 4 + outer.at != whole.at:
            raise MalformedEvidence(
                "the length fields in the attestation quote are inconsistent", fix="get the quote again"
            )
    quoting = proof.take(SGX_BYTES)
    quoting_signature = proof.take(64)
    authentication = proof.sized(2)
    _expect(proof, _PCK_CHAIN)
    certificates = unwrapped(proof.sized(4))[:CERTIFICATES_MAX]
    proof.finish()
    return IntelQuote(signed, body, signature, key, quoting, quoting_signature, authentication, certificates)


def _read_last_field(outer: ReportCursor) -> ReportCursor:
    inner = ReportCursor(outer.sized(4))
    outer.finish()
    return inner


def _expect(proof: ReportCursor, kind: int) -> None:
    if proof.number(2) != kind:
        raise MissingCollateral("the quote does not carry the certificates of its chip", fix="get one with a PCK chain")
