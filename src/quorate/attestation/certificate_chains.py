"""Parses certificates and revocation lists (RFC 5280), and verifies a certificate's chain up to a trusted root."""

from __future__ import annotations

import binascii
import re
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from hashlib import sha256

from quorate.attestation import der
from quorate.attestation.signatures import ecdsa_fits, pss_fits
from quorate.errors import ExpiredEvidence, ForeignChain, MissingCollateral, RevokedEvidence, StaleEvidence

Roots = Mapping[str, str]
"""The names of trusted roots, by the SHA-256 of their keys in hex."""

LAST_MS = 253_402_300_799_000
"""The end of the year 9999, which is the latest time that a certificate can contain."""
_ECDSA_BITS = {der.oid("1.2.840.10045.4.3.2"): 256, der.oid("1.2.840.10045.4.3.3"): 384}
_RSA_PSS = der.oid("1.2.840.113549.1.1.10")
_CONSTRAINTS, _KEY_USAGE = der.oid("2.5.29.19"), der.oid("2.5.29.15")
_VERSION_3 = bytes.fromhex("a003020102")
_EXTENSIONS_TAG = 0xA3
_PEM = re.compile(rb"-----BEGIN (?:CERTIFICATE|X509 CRL|PUBLIC KEY)-----([A-Za-z0-9+/=\s]*)-----END ")


@dataclass(frozen=True)
class Issued:
    """The fields that certificates and revocation lists have in common."""

    signed: bytes
    algorithm: bytes
    signature: bytes
    issuer: bytes
    begins_ms: int
    ends_ms: int

    def is_from(self, issuer: VendorCertificate) -> bool:
        if self.issuer != issuer.subject:
            return False
        if self.algorithm == _RSA_PSS:
            return pss_fits(issuer.key, self.signature, self.signed)
        bits = _ECDSA_BITS.get(self.algorithm)
        return bits is not None and ecdsa_fits(issuer.key, self.signature, self.signed, bits)


@dataclass(frozen=True)
class VendorCertificate(Issued):
    serial: bytes
    subject: bytes
    key: bytes
    extensions: Mapping[bytes, bytes]
    is_authority: bool


@dataclass(frozen=True)
class VendorChain:
    """Certificates from the leaf up to a trusted root, each signed by the next."""

    links: tuple[VendorCertificate, ...]
    root_name: str

    @property
    def leaf(self) -> VendorCertificate:
        return self.links[0]

    @property
    def root(self) -> VendorCertificate:
        return self.links[-1]

    def check_dates(self, now_ms: int) -> None:
        for link in self.links:
            if not link.begins_ms <= now_ms <= link.ends_ms:
                raise ExpiredEvidence(
                    f"a certificate is not valid at {moment(now_ms)}",
                    limit=f"{moment(link.begins_ms)} to {moment(link.ends_ms)}",
                    fix="get new evidence, or verify it as of the time when it was created (--at)",
                )


def moment(time_ms: int) -> str:
    return f"{datetime.fromtimestamp(0, UTC) + timedelta(milliseconds=min(time_ms, LAST_MS)):%Y-%m-%dT%H:%M:%SZ}"


def fingerprint(key: bytes) -> str:
    return sha256(key).hexdigest()


def unwrapped(data: bytes) -> list[bytes]:
    """Return the DER of each certificate, revocation list or key in a PEM or DER file."""
    if data[:2] in (b"\x30\x81", b"\x30\x82") or not (blocks := _PEM.findall(data)):
        return [data]
    try:
        return [binascii.a2b_base64(b"".join(block.split()), strict_mode=True) for block in blocks]
    except binascii.Error:
        raise der.unreadable() from None


def certificate_of(data: bytes) -> VendorCertificate:
    body, algorithm, signature = _parse_envelope(data)
    version, serial, inner, issuer, validity, subject, key, *rest = body.items(7, 8)
    if version.whole != _VERSION_3 or inner.whole != algorithm.whole:
        raise der.unreadable()
    begins, ends = validity.items(2, 2)
    extensions = _parse_extensions(rest[0].items(1, 1, _EXTENSIONS_TAG)[0]) if rest else {}
    constraints = der.read(extensions[_CONSTRAINTS]).items() if _CONSTRAINTS in extensions else []
    return VendorCertificate(
        signed=body.whole,
        algorithm=algorithm.items(1, 2)[0].content(der.OID),
        signature=signature,
        issuer=issuer.whole,
        begins_ms=begins.time_ms(),
        ends_ms=ends.time_ms(),
        serial=serial.content(der.INTEGER),
        subject=subject.whole,
        key=key.whole,
        extensions=extensions,
        is_authority=bool(constraints) and constraints[0].whole == b"\x01\x01\xff",
    )


def chain_of(certificates: Iterable[bytes], roots: Roots, length: int) -> VendorChain:
    """Build and verify the chain from the only leaf certificate up to a trusted root. Dates are not checked here.

    A vendor's chains have a fixed `length`, so an authority cannot appear at a deeper level than the vendor intended.
    """
    pool = [certificate_of(data) for data in dict.fromkeys(certificates)]
    links = [cert for cert in pool if not cert.is_authority]
    if len(links) != 1:
        raise MissingCollateral(
            "certificates of several chips are given" if links else "the certificate of the chip is missing",
            fix="pass the chip's certificate and those of its vendor (--certificates, for each file)",
        )
    while len(links) < length:
        links.append(_find_issuer(links[-1], pool))
    name = roots.get(fingerprint(links[-1].key))
    if name is None or not links[-1].is_from(links[-1]) or links[-2].key == links[-1].key:
        raise ForeignChain(
            "the certificates do not lead to a trusted root",
            limit=", ".join(roots.values()),
            fix="get the certificates from the vendor",
        )
    return VendorChain(tuple(links), name)


def check_revocations(data: bytes, issuer: VendorCertificate, issued: Sequence[VendorCertificate], now_ms: int) -> None:
    """Raise unless `data` is the current revocation list of `issuer` and revokes none of `issued`."""
    body, algorithm, signature = _parse_envelope(data)
    _, inner, name, begins, ends, *rest = body.items(5, 7)
    if inner.whole != algorithm.whole:
        raise der.unreadable()
    kind = algorithm.items(1, 2)[0].content(der.OID)
    listing = Issued(body.whole, kind, signature, name.whole, begins.time_ms(), ends.time_ms())
    if not listing.is_from(issuer):
        raise ForeignChain(
            "a list of revocations is not signed by the authority of this chip",
            fix="get the revocation list of this chip's authority",
        )
    entries = rest[0].items() if rest and rest[0].tag == der.SEQUENCE else []
    if {entry.items(2, 3)[0].content(der.INTEGER) for entry in entries} & {cert.serial for cert in issued}:
        raise RevokedEvidence("the vendor has revoked a certificate of this evidence", fix="use another machine")
    check_fresh("a list of revocations", listing.begins_ms, listing.ends_ms, now_ms)


def check_fresh(what: str, begins_ms: int, ends_ms: int, now_ms: int) -> None:
    if not begins_ms <= now_ms <= ends_ms:
        raise StaleEvidence(
            f"{what} is not valid at {moment(now_ms)}",
            limit=f"{moment(begins_ms)} to {moment(ends_ms)}",
            fix="get the vendor's current collateral, or verify the evidence as of the time when it was created (--at)",
        )


def _find_issuer(link: VendorCertificate, pool: Sequence[VendorCertificate]) -> VendorCertificate:
    named = [cert for cert in pool if cert.is_authority and cert.subject == link.issuer]
    if not named:
        raise ForeignChain(
            "the issuer of a certificate is not among the certificates",
            fix="pass the whole chain of this chip, up to the vendor's root (--certificates)",
        )
    if issuer := next((cert for cert in named if link.is_from(cert)), None):
        return issuer
    raise ForeignChain("a certificate is not signed by the issuer that it names", fix="get it from the vendor again")


def _parse_envelope(data: bytes) -> tuple[der.DerItem, der.DerItem, bytes]:
    body, algorithm, signature = der.read(data).items(3, 3)
    if not signature.content(der.BITS).startswith(b"\0"):
        raise der.unreadable()
    return body, algorithm, signature.body[1:]


def _parse_extensions(listed: der.DerItem) -> dict[bytes, bytes]:
    found: dict[bytes, bytes] = {}
    for extension in listed.items():
        name, *critical, value = extension.items(2, 3)
        is_critical = bool(critical) and critical[0].content(der.BOOLEAN) != b"\0"
        if name.content(der.OID) in found or (is_critical and name.body not in (_CONSTRAINTS, _KEY_USAGE)):
            raise der.unreadable()
        found[name.body] = value.content(der.OCTETS)
    return found
