"""Creates the evidence of a simulated enclave. Signing is deterministic (RFC 6979)."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from datetime import UTC, datetime
from hashlib import sha512

from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.asymmetric.utils import decode_dss_signature
from cryptography.hazmat.primitives.serialization import Encoding

from quorate.attestation import snp
from quorate.attestation.certificate_chains import LAST_MS
from quorate.attestation.policy import SIMULATED
from quorate.attestation.simulated import MAGIC, ROOT_NAME, ROOT_SEED
from quorate.errors import InvalidField
from quorate.model.attestation import Attestation
from quorate.model.units import CLOCK_SKEW_MS_MAX, DAY_MS

FIRMWARE_VERSION = 1
CERTIFICATE_MS = 365 * DAY_MS  # how long the chip's certificate is valid
_ALWAYS_MS = (0, LAST_MS)  # the validity period of the root's and the signer's certificates
_RESERVED_BIT = 1 << 17  # a reserved bit of the SNP guest policy, which is always set


@dataclass(frozen=True)
class NamedKey:
    name: str
    key: ec.EllipticCurvePrivateKey

    @classmethod
    def of(cls, name: str, seed: bytes) -> NamedKey:
        secret = int.from_bytes(sha512(name.encode() + seed).digest()[:47]) + 1
        return cls(name, ec.derive_private_key(secret, ec.SECP384R1()))

    def certify(self, subject: NamedKey, span_ms: tuple[int, int], leaf: Mapping[str, bytes] | None = None) -> bytes:
        """Issue a certificate for `subject`: a leaf with the extensions in `leaf`, or an authority if that is None."""
        names = (x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, one.name)]) for one in (self, subject))
        begins, ends = (datetime.fromtimestamp(max(0, time_ms) // 1000, UTC) for time_ms in span_ms)
        builder = x509.CertificateBuilder(next(names), next(names), subject.key.public_key(), 1, begins, ends)
        builder = builder.add_extension(x509.BasicConstraints(leaf is None, None), critical=True)
        for name, value in (leaf or {}).items():
            builder = builder.add_extension(x509.UnrecognizedExtension(x509.ObjectIdentifier(name), value), False)
        return builder.sign(self.key, hashes.SHA384(), ecdsa_deterministic=True).public_bytes(Encoding.DER)


class SimulatedChip:
    """A software stand-in for an enclave chip, which signs reports in AMD's format. It protects nothing.

    Args:
        seed: The bytes from which the chip's key and id are derived.
        now_ms: The time from which its certificates are valid for a year, in milliseconds since 1970.
        root_seed: The bytes from which the root key is derived. Verifiers trust only the default.
    """

    def __init__(self, seed: bytes, now_ms: int, root_seed: bytes = ROOT_SEED) -> None:
        root, signer = NamedKey.of(ROOT_NAME, root_seed), NamedKey.of("SIMULATED enclave signer", root_seed)
        self._own = NamedKey.of("SIMULATED enclave chip", seed)
        self._id = sha512(b"id" + seed).digest()
        extensions = {snp.PART_OIDS[part]: bytes((2, 1, FIRMWARE_VERSION)) for part in snp.PLACES}
        span_ms = (now_ms - CLOCK_SKEW_MS_MAX, now_ms + CERTIFICATE_MS)
        self.certificates = (
            signer.certify(self._own, span_ms, {**extensions, snp.CHIP_OID: self._id}),
            root.certify(signer, _ALWAYS_MS),
            root.certify(root, _ALWAYS_MS),
        )

    def attest(self, measurement: bytes, report_data: bytes, *, debug: bool = False) -> Attestation:
        """Create a signed attestation report.

        Args:
            measurement: The launch measurement to report (48 bytes).
            report_data: The data to bind to the report (64 bytes), from `ReportBinding.report_data`.
            debug: Report that the enclave is in debug mode. Default: False.
        """
        if (len(measurement), len(report_data)) != (48, 64):
            raise InvalidField(
                "the simulated enclave got a value of the wrong size: a measurement has 48 bytes, and report data has "
                "64",
                field="report",
            )
        report = bytearray(snp.REPORT_BYTES)
        report[snp.VERSION.start], report[snp.ALGORITHM.start] = 2, 1
        report[snp.GUEST_POLICY] = (_RESERVED_BIT | snp.DEBUG_BIT * debug).to_bytes(8, "little")
        report[snp.REPORT_DATA] = report_data
        report[snp.MEASUREMENT] = measurement
        report[snp.CHIP_ID] = self._id
        for at in snp.PLACES.values():
            report[snp.FIRMWARE.start + at] = FIRMWARE_VERSION
        return self.signed(bytes(report))

    def signed(self, report: bytes) -> Attestation:
        """Sign any report in AMD's layout with this chip's key, and return it with the certificates.

        Args:
            report: The report. Its own signature is replaced.
        """
        signature = self._own.key.sign(report[snp.SIGNED], ec.ECDSA(hashes.SHA384(), deterministic_signing=True))
        pair = b"".join(number.to_bytes(72, "little") for number in decode_dss_signature(signature))
        whole = (report[snp.SIGNED] + pair).ljust(snp.REPORT_BYTES, b"\0")
        return Attestation(SIMULATED, MAGIC + whole, self.certificates, b"")
