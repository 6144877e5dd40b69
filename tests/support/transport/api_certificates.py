"""A certificate for an API on this machine."""

import datetime
from pathlib import Path

from cryptography import x509
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey


def api_certificate(folder: Path) -> tuple[str, str]:
    """The paths of a self-signed certificate for localhost, and of its key."""
    key, name = Ed25519PrivateKey.generate(), x509.Name.from_rfc4514_string("CN=door")
    times = datetime.datetime(2020, 1, 1), datetime.datetime(2120, 1, 1)
    draft = x509.CertificateBuilder(name, name, key.public_key(), 1, *times)
    made = draft.add_extension(x509.SubjectAlternativeName([x509.DNSName("localhost")]), False).sign(key, None)
    pem = serialization.Encoding.PEM
    (folder / "pem").write_bytes(made.public_bytes(pem))
    (folder / "key").touch(0o600)
    (folder / "key").write_bytes(
        key.private_bytes(pem, serialization.PrivateFormat.PKCS8, serialization.NoEncryption())
    )
    return str(folder / "pem"), str(folder / "key")
