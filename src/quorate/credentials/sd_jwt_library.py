"""SD-JWT VC (RFC 9901), status lists and W3C proofs, through `openvc-core`, which is imported on first use.

The library would check dates against the wall clock. It is therefore used only for signatures and disclosures, and
`verify.py` checks the dates against the time that its caller gives.
"""

from __future__ import annotations

import base64
import importlib
import json
from collections.abc import Iterable, Iterator, Mapping
from contextlib import contextmanager
from typing import Any

import msgspec
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

from quorate.credentials.dids import PublicJwk
from quorate.errors import BadCredential, MissingExtra
from quorate.texts.strict_parsers import moment_of

DECOYS = 2
"""The number of dummy digests in a credential, which obscure how many claims are hidden."""


class IssuerKey:
    """A plain Ed25519 key that signs nothing but credentials and status lists. `kid` is its id in the DID document."""

    alg = "EdDSA"

    def __init__(self, seed: bytes, kid: str = "") -> None:
        self._private = Ed25519PrivateKey.from_private_bytes(seed)
        self.public = self._private.public_key().public_bytes_raw()
        self.kid = kid

    def sign(self, signing_input: bytes) -> bytes:
        return self._private.sign(signing_input)


def _library(module: str) -> Any:
    try:
        return importlib.import_module(f"openvc.{module}")
    except ImportError:
        raise MissingExtra("openvc-core", "credentials") from None


def require_library() -> None:
    _library("proof.sd_jwt")


@contextmanager
def _map_errors(field: str) -> Iterator[None]:
    error = _library("errors").OpenvcError
    try:
        yield
    except (error, ValueError, TypeError, OverflowError, RecursionError) as exc:
        reason = ascii(str(exc)[:160])[1:-1]
        raise BadCredential(
            f"the {field} is altered or malformed: {reason}", field=field, fix="ask its issuer for it again"
        ) from None


def _suite() -> Any:
    suite = _library("proof.sd_jwt").SdJwtVcProofSuite()
    # No option disables the wall-clock check of `iat`, so its private method is replaced. If the library renames that
    # method, the check runs again, which can only reject more.
    suite._check_temporal = lambda *_, **__: False
    return suite


def signed_credential(fields: Mapping[str, Any], hidden: Iterable[str], key: IssuerKey) -> str:
    with _map_errors("credential"):
        return str(_suite().issue(dict(fields), signing_key=key, disclosable=sorted(hidden), decoys=DECOYS))


def verified_fields(presentation: str, jwk: PublicJwk) -> dict[str, Any]:
    """Verify a presentation, and return the fields that the issuer signed and the holder disclosed."""
    with _map_errors("credential"):
        found = _suite().verify(presentation, public_key_jwk=msgspec.to_builtins(jwk), check_temporal=False)
    return dict(found.claims)


def signed_statuses(fields: Mapping[str, Any], statuses: bytes, key: IssuerKey) -> str:
    """Sign a status list. The library's builder is not used, as its whole-second dates cannot order quick changes."""
    packed = {"bits": 2, "lst": _library("status.token_status_list").encode_status_list(statuses)}
    parts = {"typ": "statuslist+jwt", "alg": key.alg, "kid": key.kid}, {**fields, "status_list": packed}
    signed = ".".join(_text(json.dumps(part, separators=(",", ":")).encode()) for part in parts)
    return f"{signed}.{_text(key.sign(signed.encode()))}"


def verified_statuses(token: str, jwk: PublicJwk, issued_s: int) -> bytes:
    with _map_errors("status list"):
        verify = _library("status.issue").verify_status_list_token
        found = verify(token, public_key_jwk=msgspec.to_builtins(jwk), now=issued_s).get("status_list")
        packed = found.get("lst") if isinstance(found, dict) else None
        return bytes(_library("status.token_status_list").decode_status_list(packed))


def status_at(statuses: bytes, index: int, bits: int) -> int:
    with _map_errors("status list"):
        return int(_library("status.token_status_list").get_status(statuses, index, bits=bits))


def with_status(statuses: bytes, index: int, status: int) -> bytes:
    changed = bytearray(statuses)
    with _map_errors("status list"):
        _library("status.token_status_list").set_status(changed, index, status, bits=2)
    return bytes(changed)


def encode_bitstring(marked: Iterable[int], size_bits: int) -> str:
    """Return the `encodedList` of a W3C status list in which the bits at `marked` are set."""
    library = _library("status.bitstring")
    bits = library.new_bitstring(size_bits)
    for index in marked:
        library.set_status_bit(bits, index, 1)
    return str(library.encode_bitstring(bytes(bits)))


def sign_w3c(document: dict[str, Any], key: IssuerKey, at_ms: int) -> str:
    """Return the document as JSON, with a Data Integrity proof of the suite eddsa-jcs-2022."""
    suite = _library("proof.di_jcs").EddsaJcsProofSuite()
    signed = suite.add_proof(document, signing_key=key, verification_method=key.kid, created=moment_of(at_ms))
    # The library signs the context as part of the proof, but omits it there. Other verifiers hash the proof as it is.
    signed["proof"]["@context"] = document["@context"]
    return json.dumps(signed, indent=2)


def _text(data: bytes) -> str:
    return base64.urlsafe_b64encode(data).rstrip(b"=").decode()
