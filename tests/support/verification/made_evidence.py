"""Evidence in each vendor's format under a root of our own, for the cases that no genuine file shows."""

from __future__ import annotations

import json
import struct
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from datetime import UTC, datetime
from functools import cache
from hashlib import sha256, sha512
from typing import Any

import cbor2
from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.asymmetric.utils import decode_dss_signature
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat

from quorate.attestation import cca, der, nvidia, snp
from quorate.attestation.certificate_chains import certificate_of, fingerprint, moment
from quorate.attestation.intel import verifier
from quorate.attestation.policy import EvidencePolicy, Measured
from quorate.model.attestation import Attestation
from quorate.model.units import DAY_MS

NOW_MS = 1_800_000_000_000
SPAN_MS = (NOW_MS - DAY_MS, NOW_MS + DAY_MS)
PAST_MS = (NOW_MS - 3 * DAY_MS, NOW_MS - DAY_MS)
DATA, MEASUREMENT = bytes(range(64)), bytes(range(100, 148))


def item(tag: int, *parts: bytes) -> bytes:
    body = b"".join(parts)
    size = len(body)
    return (
        bytes([tag])
        + (bytes([size]) if size < 128 else b"\x81%c" % size if size < 256 else b"\x82" + size.to_bytes(2))
        + body
    )


def integer(number: int) -> bytes:
    return item(der.INTEGER, number.to_bytes(number.bit_length() // 8 + 1))


def _when(time_ms: int) -> datetime:
    return datetime.fromtimestamp(time_ms // 1000, UTC)


@cache
def _key(name: str, bits: int) -> ec.EllipticCurvePrivateKey:
    secret = int.from_bytes(sha256(name.encode()).digest()[:31])
    return ec.derive_private_key(secret, ec.SECP256R1() if bits == 256 else ec.SECP384R1())


@dataclass(frozen=True)
class Signer:
    """`twin` gives another key under the same name."""

    name: str
    bits: int = 384
    twin: str = ""

    @property
    def key(self) -> ec.EllipticCurvePrivateKey:
        return _key(self.name + self.twin, self.bits)

    @property
    def public(self) -> bytes:
        return self.key.public_key().public_bytes(Encoding.DER, PublicFormat.SubjectPublicKeyInfo)

    @property
    def point(self) -> bytes:
        return self.public[-self.bits // 4 :]

    @property
    def serial(self) -> int:
        return int.from_bytes(sha256(self.name.encode()).digest()[:8])

    @property
    def _hash(self) -> Any:
        return hashes.SHA256() if self.bits == 256 else hashes.SHA384()

    @property
    def _name(self) -> x509.Name:
        return x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, self.name)])

    def sign(self, signed: bytes) -> bytes:
        return self.key.sign(signed, ec.ECDSA(self._hash, deterministic_signing=True))

    def pair(self, signed: bytes) -> bytes:
        return b"".join(number.to_bytes(self.bits // 8) for number in decode_dss_signature(self.sign(signed)))

    def certify(self, other: Signer, leaf: Mapping[str, bytes] | None = None, span: Sequence[int] = SPAN_MS) -> bytes:
        builder = x509.CertificateBuilder(
            self._name, other._name, other.key.public_key(), other.serial, *map(_when, span)
        )
        builder = builder.add_extension(x509.BasicConstraints(leaf is None, None), critical=True)
        for name, value in (leaf or {}).items():
            extension = x509.UnrecognizedExtension(x509.ObjectIdentifier(name.rstrip("!")), value)
            builder = builder.add_extension(extension, critical=name.endswith("!"))
        return builder.sign(self.key, self._hash, ecdsa_deterministic=True).public_bytes(Encoding.DER)

    def revoke(self, *revoked: Signer, span: Sequence[int] = SPAN_MS) -> bytes:
        entries = [x509.RevokedCertificateBuilder(one.serial, _when(span[0])).build() for one in revoked]
        builder = x509.CertificateRevocationListBuilder(self._name, *map(_when, span), [], entries)
        if self.bits == 256:  # Intel numbers its lists, and dcap-qvl reads no others
            builder = builder.add_extension(x509.CRLNumber(1), critical=False)
        return builder.sign(self.key, self._hash, ecdsa_deterministic=True).public_bytes(Encoding.DER)

    def with_serial_zero(self, certificate: bytes) -> bytes:
        """The library refuses to write such a certificate."""
        body, algorithm, _ = der.read(certificate).items()
        version, _, *rest = (part.whole for part in body.items())
        signed = item(der.SEQUENCE, version, integer(0), *rest)
        return item(der.SEQUENCE, signed, algorithm.whole, item(der.BITS, b"\0", self.sign(signed)))


ARK, ASK, VCEK = Signer("ARK"), Signer("ASK"), Signer("VCEK")
CHIP = bytes(range(1, 65))


@dataclass(frozen=True)
class Snp:
    """`edits` are bytes of the report by their offset; `leaf` changes extensions of the chip's certificate."""

    root: str = "AMD ARK-Genoa"
    edits: Mapping[int, bytes] = field(default_factory=dict)
    leaf: Mapping[str, bytes | None] = field(default_factory=dict)
    issuer: Signer = ASK
    above: tuple[bytes, ...] | None = None
    span: Sequence[int] = SPAN_MS
    collateral: bytes = b""

    def evidence(self) -> Attestation:
        report = bytearray(0x2A0)
        usual = {
            0: b"\3",
            0x0A: b"\3",
            0x34: b"\1",
            0x50: DATA,
            0x90: MEASUREMENT,
            0x180: bytes([3, 1, 0, 0, 0, 0, 8, 200]),
        }
        for at, value in {**usual, 0x1A0: CHIP, **self.edits}.items():
            report[at : at + len(value)] = value
        pair = VCEK.pair(bytes(report))
        report += (pair[:48][::-1].ljust(72, b"\0") + pair[48:][::-1]).ljust(512, b"\0")
        versions = {f"1.3.6.1.4.1.3704.1.3.{arc}": integer(one) for arc, one in {1: 3, 2: 1, 3: 8, 8: 200}.items()}
        leaf = {name: one for name, one in {**versions, snp.CHIP_OID: CHIP, **self.leaf}.items() if one is not None}
        certificate = self.issuer.with_serial_zero(self.issuer.certify(VCEK, leaf, self.span))
        above = (ARK.certify(ARK), ARK.certify(ASK)) if self.above is None else self.above
        return Attestation("amd-snp", bytes(report), (*above, certificate), self.collateral)

    def verify(self, policy: EvidencePolicy, evidence: Attestation | None = None) -> Measured:
        return snp.verify(evidence or self.evidence(), policy, NOW_MS, {fingerprint(ARK.public): self.root})


INTEL, PLATFORMS, PCK, TCB_SIGNER, QUOTER = (Signer(name, 256) for name in ("Intel", "CA", "PCK", "TCB", "quoter"))
_SGX = "1.2.840.113741.1.13.1"


def _pem(*certificates: bytes) -> bytes:
    return b"".join(x509.load_der_x509_certificate(one).public_bytes(Encoding.PEM) for one in certificates)


def _sized(data: bytes) -> bytes:
    return struct.pack("<I", len(data)) + data


def _filled(size: int, edits: Mapping[int, bytes]) -> bytes:
    body = bytearray(size)
    for at, value in edits.items():
        body[at : at + len(value)] = value
    return bytes(body)


def version_levels(*levels: tuple[int, str]) -> list[dict[str, Any]]:
    return [{"tcb": {"isvsvn": least}, "tcbDate": moment(PAST_MS[0]), "tcbStatus": status} for least, status in levels]


def platform_level(status: str, sgx: int = 5, pce: int = 11, tdx: int = 2) -> dict[str, Any]:
    """The chip has exactly these defaults. The module's own two numbers are far too high, and must not count."""
    components = [{"svn": number} for number in (99, 99, tdx, *[0] * 13)]
    tcb = {"sgxtcbcomponents": [{"svn": 0}] * 15 + [{"svn": sgx}], "pcesvn": pce, "tdxtcbcomponents": components}
    return {
        "tcb": tcb,
        "tcbDate": moment(PAST_MS[0]),
        "tcbStatus": status,
        "advisoryIDs": [] if status == "UpToDate" else ["INTEL-SA-1"],
    }


@dataclass(frozen=True)
class Intel:
    """`edits` and `quoting` change the two reports; `info`, `identity` and `given` change fields of the collateral."""

    tdx: bool = True
    version: int = 4
    edits: Mapping[int, bytes] = field(default_factory=dict)
    quoting: Mapping[int, bytes] = field(default_factory=dict)
    info: Mapping[str, Any] = field(default_factory=dict)
    identity: Mapping[str, Any] = field(default_factory=dict)
    given: Mapping[str, str] = field(default_factory=dict)
    span: Sequence[int] = SPAN_MS
    vendor: bytes = bytes.fromhex("939a7233f79c4ca9940a0db3957f0607")

    def evidence(self) -> Attestation:
        if self.tdx:
            size, usual = 648 if self.version == 5 else 584, {0: b"\4\1\2", 123: b"\x10", 136: MEASUREMENT, 520: DATA}
            if self.version == 5:
                usual[584] = usual[0]
        else:
            size, usual = 384, {64: MEASUREMENT[:32], 320: DATA}
        signed = struct.pack("<HHI4x16s20x", self.version, 2, 0x81 * self.tdx, self.vendor)
        signed += struct.pack("<HI", 3 if self.tdx else 1, size) * (self.version == 5) + _filled(
            size, {**usual, **self.edits}
        )
        named = sha256(QUOTER.point + b"auth" * 8).digest()
        quoting = _filled(384, {48: b"\x15", 128: b"Q" * 32, 256: b"\2\0\6", 320: named, **self.quoting})
        chain = _pem(
            PLATFORMS.certify(PCK, {_SGX: self._chip()}, self.span), INTEL.certify(PLATFORMS), INTEL.certify(INTEL)
        )
        proof = quoting + PCK.pair(quoting) + b"\x20\0" + b"auth" * 8 + b"\5\0" + _sized(chain)
        proof = QUOTER.pair(signed) + QUOTER.point + (b"\6\0" + _sized(proof) if self.version > 3 else proof)
        return Attestation("intel-tdx" if self.tdx else "intel-sgx", signed + _sized(proof), (), self._collateral())

    def verify(self, policy: EvidencePolicy, evidence: Attestation | None = None) -> Measured:
        return verifier.verify(evidence or self.evidence(), policy, NOW_MS, {fingerprint(INTEL.public): "Intel"})

    def _chip(self) -> bytes:
        def pair(arcs: str, value: bytes) -> bytes:
            return item(der.SEQUENCE, item(der.OID, der.oid(f"{_SGX}.{arcs}")), value)

        versions = (pair(f"2.{arc}", integer(11 if arc == 17 else 5)) for arc in range(1, 18))
        tcb = item(der.SEQUENCE, *versions, pair("2.18", item(4, b"\5" * 16)))
        fields = item(4, bytes(16)), tcb, item(4, b"\0\0"), item(4, b"model!"), item(0x0A, b"\0")
        return item(der.SEQUENCE, *(pair(str(arc), value) for arc, value in enumerate(fields, 1)))

    def _collateral(self) -> bytes:
        dates = {"issueDate": moment(SPAN_MS[0]), "nextUpdate": moment(SPAN_MS[1]), "tcbEvaluationDataNumber": 1}
        module = {"id": "TDX_01", "mrsigner": "00" * 48, "attributes": "00" * 8, "attributesMask": "FF" * 8}
        info = {"id": "TDX" if self.tdx else "SGX", "version": 3, "fmspc": b"model!".hex(), "pceId": "0000"}
        info |= {"tcbType": 0, "tcbLevels": [platform_level("UpToDate")], "tdxModule": module}
        info["tdxModuleIdentities"] = [{**module, "tcbLevels": version_levels((4, "UpToDate"), (2, "OutOfDate"))}]
        identity = {"id": "TD_QE" if self.tdx else "QE", "version": 2, "mrsigner": "51" * 32, "isvprodid": 2}
        identity |= {"miscselect": "00" * 4, "miscselectMask": "FF" * 4}
        identity |= {"attributes": "11" + "00" * 15, "attributesMask": "FB" + "00" * 15}
        identity["tcbLevels"] = version_levels((6, "UpToDate"), (4, "OutOfDate"))
        given = {"root_ca_crl": INTEL.revoke().hex(), "pck_crl": PLATFORMS.revoke().hex()}
        given["pck_crl_issuer_chain"] = _pem(INTEL.certify(PLATFORMS), INTEL.certify(INTEL)).decode()
        for name, said in (
            ("tcb_info", {**dates, **info, **self.info}),
            ("qe_identity", {**dates, **identity, **self.identity}),
        ):
            given[name] = json.dumps(said)
            given[f"{name}_signature"] = TCB_SIGNER.pair(given[name].encode()).hex()
            given[f"{name}_issuer_chain"] = signer_chain(INTEL)
        return json.dumps({**given, **self.given}).encode()


def signer_chain(root: Signer, span: Sequence[int] = SPAN_MS) -> str:
    return _pem(root.certify(TCB_SIGNER, {}, span), root.certify(root)).decode()


@dataclass(frozen=True)
class Gpu:
    model: str = "NVIDIA GH100 Identity"
    firmware: bytes = MEASUREMENT
    span: Sequence[int] = SPAN_MS

    def evidence(self) -> Attestation:
        root, model, factory, rom, leaf = map(Signer, ("NVIDIA", self.model, "factory", "ROM", "GPU"))
        opaque = struct.pack("<HH", 20, len(self.firmware)) + self.firmware
        signed = (
            nvidia.REQUEST
            + DATA[:32]
            + b"\0\x11\x60\0\0\1\3\0\0abc"
            + bytes(32)
            + struct.pack("<H", len(opaque))
            + opaque
        )
        chain = (root.certify(root), root.certify(model), model.certify(factory), factory.certify(rom))
        own = rom.certify(leaf, {nvidia.FIRMWARE_OID: item(der.OCTETS, MEASUREMENT)}, self.span)
        return Attestation("nvidia-h100", signed + leaf.pair(signed), (*chain, own), b"")

    def verify(self, policy: EvidencePolicy, evidence: Attestation | None = None) -> Measured:
        roots = {fingerprint(certificate_of(self.evidence().certificates[0]).key): "NVIDIA"}
        return nvidia.verify(evidence or self.evidence(), policy, NOW_MS, roots)


PLATFORM_KEY, REALM_KEY = Signer("platform", 256), Signer("realm")


@dataclass(frozen=True)
class Realm:
    platform: Mapping[int, Any] = field(default_factory=dict)
    signer: Signer = REALM_KEY

    def evidence(self) -> Attestation:
        def token(signer: Signer, claims: Mapping[int, Any]) -> bytes:
            header, payload = cbor2.dumps({1: -7 if signer.bits == 256 else -35}), cbor2.dumps(claims)
            signature = signer.pair(cbor2.dumps(["Signature1", header, b"", payload]))
            return cbor2.dumps(cbor2.CBORTag(18, [header, {}, payload, signature]))

        key = cbor2.dumps({1: 2, -1: 2, -2: REALM_KEY.point[:48], -3: REALM_KEY.point[48:]})
        platform = token(PLATFORM_KEY, {10: sha512(key).digest(), 256: b"id", 2395: 0x3000, **self.platform})
        realm = token(self.signer, {10: DATA, 44237: key, 44238: MEASUREMENT, 44239: [bytes(48)], 44240: "sha-512"})
        return Attestation("arm-cca", cbor2.dumps(cbor2.CBORTag(399, {44234: platform, 44241: realm})), (), b"")

    def verify(self, policy: EvidencePolicy, evidence: Attestation | None = None) -> Measured:
        anchored = EvidencePolicy(**{**vars(policy), "anchors": (ARK.public, PLATFORM_KEY.public)})
        return cca.verify(evidence or self.evidence(), anchored, NOW_MS)
