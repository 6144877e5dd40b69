"""Certificates for mutual TLS from the governors' own authorities (RFC 5280, ECDSA with P-256).

A certificate binds a TLS key to a NodeId. Its common name is the NodeId in hex (64 characters, the most that X.520
allows), and it has the URI `did:quorate:<NodeId>`, a method that is in no DID registry. The did:key of a hybrid key has
about 2,800 characters, and would grow the certificate in each handshake from 600 to 3,300 bytes. The NodeId is the
digest of the same key bundle, so it binds just as strongly.

TLS does not withstand quantum computers, so everything that others must believe is also signed by the identity itself.
The keys are P-256, because the TLS libraries of Python and Zenoh accept it everywhere. The caller provides the time, in
milliseconds, and the randomness. A certificate names no address, because addresses change.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from functools import lru_cache

from cryptography import x509
from cryptography.exceptions import InvalidSignature, UnsupportedAlgorithm
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

from quorate.crypto.signing import RandomBytes
from quorate.errors import BadSignature, InvalidField
from quorate.model.units import DAY_MS, DIGEST_BYTES, Millis, NodeId

PEM_BYTES_MAX = 16 * 1024
CERTIFICATE_MS = Millis(30 * DAY_MS)
AUTHORITY_MS = Millis(30 * 365 * DAY_MS)
"""The lifetime of an authority's certificate, which is long because it is replaced only together with its key."""
BACKDATED = timedelta(minutes=5)
"""Certificates start a little in the past, for peers whose clocks are slow."""
_P256_ORDER = 0xFFFFFFFF00000000FFFFFFFFFFFFFFFFBCE6FAADA7179E84F3B9CAC2FC632551
_USES = (ExtendedKeyUsageOID.CLIENT_AUTH, ExtendedKeyUsageOID.SERVER_AUTH)


@dataclass(frozen=True)
class Lifetime:
    """From when, and for how long, a certificate is valid."""

    now_ms: Millis
    valid_ms: Millis

    @property
    def begins(self) -> datetime:
        return _moment(self.now_ms) - BACKDATED

    @property
    def ends(self) -> datetime:
        return _moment(Millis(self.now_ms + self.valid_ms))


class TlsKey:
    """A P-256 private key for TLS."""

    __slots__ = ("_private",)

    def __init__(self, private: ec.EllipticCurvePrivateKey) -> None:
        self._private = private

    @classmethod
    def generate(cls, draw: RandomBytes) -> TlsKey:
        """Generate a key as in FIPS 186-5, A.2.1, by reducing a number with 64 bits more than the order."""
        number = int.from_bytes(draw(40), "big") % (_P256_ORDER - 1) + 1
        return cls(ec.derive_private_key(number, ec.SECP256R1()))

    @classmethod
    def from_pem(cls, pem: bytes) -> TlsKey:
        try:
            private = serialization.load_pem_private_key(pem, password=None)
        except (ValueError, TypeError):
            raise InvalidField(
                "the file is not a private key file", field="tls key", fix="restore it from a copy"
            ) from None
        if not isinstance(private, ec.EllipticCurvePrivateKey) or not isinstance(private.curve, ec.SECP256R1):
            raise InvalidField("the TLS key is not a P-256 key", field="tls key", fix="restore it from a copy")
        return cls(private)

    def to_pem(self) -> bytes:
        """Return the key as unencrypted PKCS 8, for a file of mode 0600."""
        return self._private.private_bytes(
            serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
        )

    @property
    def public_pem(self) -> bytes:
        return self._private.public_key().public_bytes(
            serialization.Encoding.PEM, serialization.PublicFormat.SubjectPublicKeyInfo
        )


def node_uri(node: NodeId) -> str:
    """Return the URI of a node in its certificate."""
    return f"did:quorate:{node.hex()}"


class Authority:
    """The certificate authority of one governor: its key and its own certificate."""

    def __init__(self, key: TlsKey, certificate_pem: bytes) -> None:
        self._key = key
        self._certificate = _load(certificate_pem)
        if self._certificate.public_key() != key._private.public_key():
            raise InvalidField(
                "the certificate authority's key and certificate do not belong together", field="authority"
            )
        self.key_pem = key.to_pem()
        self.certificate_pem = certificate_pem

    def __repr__(self) -> str:
        return f"Authority({self._certificate.subject.rfc4514_string()})"

    @classmethod
    def create(cls, network_name: str, lifetime: Lifetime, draw: RandomBytes) -> Authority:
        """Create an authority with a self-signed certificate. It can certify nodes, but no further authorities."""
        key = TlsKey.generate(draw)
        builder = _of_authority(f"quorate {network_name}"[:64], key._private.public_key())
        return cls(key, _signed(builder, key, lifetime, draw))

    def issue(self, node: NodeId, public_pem: bytes, lifetime: Lifetime, draw: RandomBytes) -> bytes:
        """Issue a client and server certificate (PEM) that binds the TLS key `public_pem` to `node`."""
        if len(node) != DIGEST_BYTES:
            raise InvalidField(
                f"the node id has {len(node)} bytes, which is the wrong size",
                field="node",
                limit=f"{DIGEST_BYTES} bytes",
            )
        return _signed(_of_node(node, _load_public(public_pem), self._certificate), self._key, lifetime, draw)


def _of_authority(common_name: str, public: ec.EllipticCurvePublicKey) -> x509.CertificateBuilder:
    name = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, common_name)])
    builder = x509.CertificateBuilder().subject_name(name).issuer_name(name).public_key(public)
    builder = builder.add_extension(x509.BasicConstraints(ca=True, path_length=0), critical=True)
    builder = builder.add_extension(_key_usage(signs_certificates=True), critical=True)
    return builder.add_extension(x509.SubjectKeyIdentifier.from_public_key(public), critical=False)


def _of_node(node: NodeId, public: ec.EllipticCurvePublicKey, authority: x509.Certificate) -> x509.CertificateBuilder:
    name = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, node.hex())])
    names = [x509.UniformResourceIdentifier(node_uri(node))]
    builder = x509.CertificateBuilder().subject_name(name).issuer_name(authority.subject).public_key(public)
    builder = builder.add_extension(x509.BasicConstraints(ca=False, path_length=None), critical=True)
    builder = builder.add_extension(_key_usage(signs_certificates=False), critical=True)
    builder = builder.add_extension(x509.ExtendedKeyUsage(_USES), critical=False)
    builder = builder.add_extension(x509.SubjectAlternativeName(names), critical=False)
    builder = builder.add_extension(x509.SubjectKeyIdentifier.from_public_key(public), critical=False)
    return builder.add_extension(x509.AuthorityKeyIdentifier.from_issuer_public_key(_key_in(authority)), critical=False)


@lru_cache(maxsize=128)
def is_usual_authority(pem: bytes) -> bool:
    """Return whether a root certificate has the form that `Authority.create` gives. This matters because Zenoh, the
    network library, drops all sessions if it cannot read one root."""
    try:
        certificate = _load(pem)
        _check_issued(certificate, certificate)
        (name,) = certificate.subject
        return _has_form(pem, _of_authority(str(name.value), _key_in(certificate)))
    except Exception:  # the library parses lazily, and raises many types of errors
        return False


def is_usual_certificate(pem: bytes, authority_pem: bytes) -> bool:
    """Return whether a certificate has the form and lifetime that Quorate issues. Peers may reject any other form."""
    try:
        leaf = _load(pem)
        term = leaf.not_valid_after_utc - leaf.not_valid_before_utc - BACKDATED
        usual = _of_node(certified_node(pem), _key_in(leaf), _load(authority_pem))
        return term == timedelta(milliseconds=CERTIFICATE_MS) and _has_form(pem, usual)
    except Exception:  # the library raises many types of errors
        return False


def _has_form(pem: bytes, builder: x509.CertificateBuilder) -> bool:
    """Return whether `builder` reproduces the certificate. It signs with a dummy key, as only that yields an
    encoding."""
    given = _load(pem)
    builder = builder.not_valid_before(given.not_valid_before_utc).not_valid_after(given.not_valid_after_utc)
    copy = builder.serial_number(given.serial_number).sign(ec.derive_private_key(1, ec.SECP256R1()), hashes.SHA256())
    return (copy.tbs_certificate_bytes, pem) == (given.tbs_certificate_bytes, _pem(given))


def certificates_in(pems: bytes) -> tuple[bytes, ...]:
    try:
        return tuple(map(_pem, x509.load_pem_x509_certificates(pems)))
    except ValueError:
        raise BadSignature("the data is not one PEM certificate", field="certificate") from None


def issuer_among(leaf_pem: bytes, authorities: Iterable[bytes]) -> bytes:
    """Return the authority that issued the certificate, or empty bytes if none of them did."""
    return next((one for one in sorted(authorities) if is_issued_by(leaf_pem, one)), b"")


def check_certificate(leaf_pem: bytes, authority_pem: bytes, node: NodeId, now_ms: Millis) -> None:
    """Raise BadSignature unless the authority issued the leaf for `node`, and both are valid at `now_ms`."""
    leaf, authority = _load(leaf_pem), _load(authority_pem)
    _check_issued(leaf, authority)
    _check_issued(authority, authority)
    for name, certificate in (("certificate", leaf), ("authority", authority)):
        if not certificate.not_valid_before_utc <= _moment(now_ms) <= certificate.not_valid_after_utc:
            raise BadSignature(
                "the certificate has expired or is not yet valid",
                field=name,
                limit=f"until {certificate.not_valid_after_utc:%Y-%m-%d}",
            )
    if not _constraints(authority).ca:
        raise BadSignature("the issuer is not an authority for certificates", field="authority")
    if _constraints(leaf).ca:
        raise BadSignature("the certificate belongs to an authority, not a node", field="certificate")
    if certified_node(leaf_pem) != node:
        raise BadSignature("the certificate is tied to another node", field="certificate")


def check_own_certificate(leaf_pem: bytes, authority_pem: bytes, node: NodeId, key: TlsKey, now_ms: Millis) -> None:
    """Check a certificate like `check_certificate`, and also that it was issued for `key`."""
    check_certificate(leaf_pem, authority_pem, node, now_ms)
    if _load(leaf_pem).public_key() != key._private.public_key():
        raise BadSignature("the certificate was issued for another key", field="certificate")


def is_issued_by(leaf_pem: bytes, authority_pem: bytes) -> bool:
    """Return whether the authority issued the leaf, ignoring dates. Raises BadSignature if either is malformed."""
    leaf, authority = _load(leaf_pem), _load(authority_pem)
    try:
        _check_issued(leaf, authority)
    except BadSignature:
        return False
    return True


def fingerprint_of(certificate_pem: bytes) -> bytes:
    """Return the SHA-256 fingerprint, as `openssl x509 -fingerprint -sha256` computes it."""
    return _load(certificate_pem).fingerprint(hashes.SHA256())


def expiry_of(certificate_pem: bytes) -> Millis:
    return Millis(int(_load(certificate_pem).not_valid_after_utc.timestamp()) * 1000)


def certified_node(leaf_pem: bytes) -> NodeId:
    """Return the NodeId in a certificate, whose common name and URI must agree. The issuer is not checked."""
    leaf = _load(leaf_pem)
    names = [attribute.value for attribute in leaf.subject.get_attributes_for_oid(NameOID.COMMON_NAME)]
    try:
        uses = leaf.extensions.get_extension_for_class(x509.ExtendedKeyUsage).value
        alternatives = leaf.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
        node = NodeId(bytes.fromhex(str(names[0])) if len(names) == 1 else b"")
    except (x509.ExtensionNotFound, ValueError):
        raise BadSignature(
            "the certificate names no node, or is not marked for use as a node's TLS certificate", field="certificate"
        ) from None
    uris = alternatives.get_values_for_type(x509.UniformResourceIdentifier)
    if len(node) != DIGEST_BYTES or uris != [node_uri(node)] or set(uses) != set(_USES):
        raise BadSignature(
            "the certificate names no node, or is not marked for use as a node's TLS certificate", field="certificate"
        )
    return node


def _moment(at_ms: Millis) -> datetime:
    return datetime.fromtimestamp(at_ms // 1000, UTC)


def _key_usage(*, signs_certificates: bool) -> x509.KeyUsage:
    return x509.KeyUsage(
        digital_signature=True,  # an authority also signs handshakes, at its admission endpoint
        content_commitment=False,
        key_encipherment=False,
        data_encipherment=False,
        key_agreement=False,
        key_cert_sign=signs_certificates,
        crl_sign=signs_certificates,
        encipher_only=False,
        decipher_only=False,
    )


def _signed(builder: x509.CertificateBuilder, key: TlsKey, lifetime: Lifetime, draw: RandomBytes) -> bytes:
    builder = builder.serial_number(int.from_bytes(draw(16), "big") | 1 << 126)
    builder = builder.not_valid_before(lifetime.begins).not_valid_after(lifetime.ends)
    return _pem(builder.sign(key._private, hashes.SHA256()))


def _pem(certificate: x509.Certificate) -> bytes:
    return certificate.public_bytes(serialization.Encoding.PEM)


def _key_in(certificate: x509.Certificate) -> ec.EllipticCurvePublicKey:
    form = serialization.PublicFormat.SubjectPublicKeyInfo
    return _load_public(certificate.public_key().public_bytes(serialization.Encoding.PEM, form))


def _load(pem: bytes) -> x509.Certificate:
    if len(pem) > PEM_BYTES_MAX:
        raise BadSignature(
            f"the certificate has {len(pem)} bytes, which is too large",
            field="certificate",
            limit=f"{PEM_BYTES_MAX} bytes",
        )
    try:
        (certificate,) = x509.load_pem_x509_certificates(pem)
        return certificate
    except ValueError:
        raise BadSignature("the data is not one PEM certificate", field="certificate") from None


def _load_public(pem: bytes) -> ec.EllipticCurvePublicKey:
    try:
        public = serialization.load_pem_public_key(pem[:PEM_BYTES_MAX])
    except (ValueError, UnsupportedAlgorithm):
        raise InvalidField("the TLS key is not a public key", field="tls key") from None
    if not isinstance(public, ec.EllipticCurvePublicKey) or not isinstance(public.curve, ec.SECP256R1):
        raise InvalidField("the TLS key is not a P-256 key", field="tls key")
    return public


def _check_issued(certificate: x509.Certificate, issuer: x509.Certificate) -> None:
    try:
        certificate.verify_directly_issued_by(issuer)
    except (InvalidSignature, ValueError, TypeError):
        raise BadSignature("the certificate was not issued by the network's authority", field="certificate") from None


def _constraints(certificate: x509.Certificate) -> x509.BasicConstraints:
    try:
        return certificate.extensions.get_extension_for_class(x509.BasicConstraints).value
    except (x509.ExtensionNotFound, ValueError):
        raise BadSignature("the certificate has no basic constraints", field="certificate") from None
