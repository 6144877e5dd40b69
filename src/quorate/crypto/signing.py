"""Identities and signatures: Ed25519 (RFC 8032), ML-DSA (FIPS 204) and a hybrid of both (protocol R9).

A signature covers the domain, network, suite, NodeId and digest. Both components of a hybrid sign this same statement,
so nobody can extract one component and use it for another suite, identity, network or type tag. ML-DSA signatures are
randomized, so two signatures of one statement differ: never compare their bytes.

Public keys are checked once and cached. Anyone can sign anything under an Ed25519 key of small order, so every Ed25519
key must be a point of the prime-order group. libsodium verifies Ed25519, in half the time of OpenSSL. It also rejects a
signature whose R has small order, which no honest signer makes.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import lru_cache
from hmac import compare_digest
from typing import Annotated

from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives.asymmetric import ed25519, mldsa
from nacl.bindings import crypto_core_ed25519_is_valid_point, crypto_sign_open
from nacl.exceptions import BadSignatureError

from quorate.crypto import accelerator
from quorate.crypto.digests import KEY_BYTES, digest, value_digest
from quorate.errors import BadSignature, InvalidField, MalformedBytes, PolicyRefused
from quorate.model.protocols import Since
from quorate.model.serialization.codec import Value, decode, encode, type_tag, type_tag_in
from quorate.model.signing.identity import PUBLIC_BYTES, SIGNATURE_BYTES, KeyBundle, Suite
from quorate.model.units import Digest, Hash, KeyBytes, Millis, Ms, Node, NodeId

UNDATED_MS = Millis(0)
"""The creation time of keys that will never be replaced."""
RandomBytes = Callable[[int], bytes]
"""Takes a size and returns that many bytes of entropy."""

MlDsaPublic = mldsa.MLDSA44PublicKey | mldsa.MLDSA65PublicKey | mldsa.MLDSA87PublicKey
MlDsaPrivate = mldsa.MLDSA44PrivateKey | mldsa.MLDSA65PrivateKey | mldsa.MLDSA87PrivateKey

_ML_DSA: dict[Suite, tuple[Callable[[bytes], MlDsaPublic], Callable[[bytes], MlDsaPrivate]]] = {
    Suite.ML_DSA_44: (mldsa.MLDSA44PublicKey.from_public_bytes, mldsa.MLDSA44PrivateKey.from_seed_bytes),
    Suite.ML_DSA_65: (mldsa.MLDSA65PublicKey.from_public_bytes, mldsa.MLDSA65PrivateKey.from_seed_bytes),
    Suite.ML_DSA_87: (mldsa.MLDSA87PublicKey.from_public_bytes, mldsa.MLDSA87PrivateKey.from_seed_bytes),
    Suite.ED25519_ML_DSA_65: (mldsa.MLDSA65PublicKey.from_public_bytes, mldsa.MLDSA65PrivateKey.from_seed_bytes),
}


_SHORT = "short: "  # the prefix of a short signature's domain
_DATELESS_ENTRIES = b"\x68dateless\xf5\x6acreated_ms\x00"  # the CBOR of `dateless: true, created_ms: 0`


class _SecretKeys(Value, frozen=True, tag="secret_keys"):
    """An identity file: the key seeds, and a checksum without which a damaged seed would give a new identity."""

    size_max = 512

    suite: Suite
    created_ms: Ms
    ed25519: KeyBytes
    ml_dsa: KeyBytes
    check: Hash
    dateless: Annotated[bool, Since(10)] = False

    def __repr__(self) -> str:
        return f"_SecretKeys({self.suite})"


class _LaterKeys(Value, frozen=True, tag="later_keys"):
    """An identity file after an account recovery: the account, its current `keys`, and a checksum over both."""

    size_max = 1024

    account: Node
    keys: KeyBytes
    check: Hash

    def __repr__(self) -> str:
        return "_LaterKeys()"


@lru_cache(maxsize=8192)
def _checked_keys(bundle: KeyBundle) -> MlDsaPublic | None:
    """Validate both keys of a bundle, and return the parsed ML-DSA key if there is one."""
    try:
        quantum = _ML_DSA[bundle.suite][0](bundle.ml_dsa) if bundle.ml_dsa else None
    except ValueError:
        raise BadSignature(
            "the key bundle contains something that is not a public key", field="bundle", evidence=encode(bundle)
        ) from None
    if bundle.ed25519 and not crypto_core_ed25519_is_valid_point(bundle.ed25519):
        raise BadSignature("the public key is not in the prime-order group", field="ed25519", evidence=bundle.ed25519)
    return quantum


def check_bundle(bundle: KeyBundle) -> None:
    """Raise BadSignature if a key of the bundle is invalid, or if an Ed25519 key has small or mixed order."""
    _checked_keys(bundle)


@lru_cache(maxsize=8192)
def node_id(bundle: KeyBundle) -> NodeId:
    """Return the id of the account that was created with these keys, which is the digest of the bundle."""
    if bundle.dateless and not bundle.created_ms:
        # `dateless` keys are from release 0.1.0, and must keep the id that its map of five entries gave them. The two
        # newer entries have the longest keys, so they come last and can be cut off.
        return NodeId(digest(type_tag(bundle), b"\xa5" + encode(bundle)[1:].removesuffix(_DATELESS_ENTRIES)))
    return NodeId(value_digest(bundle))


def _statement(domain: str, network: bytes, suite: Suite, signer: bytes, signed: bytes) -> bytes:
    parts = (b"quorate v1 signature", domain.encode(), network, suite.encode(), signer, signed)
    return b"".join(len(part).to_bytes(8, "big") + part for part in parts)


def _seed_check(suite: Suite, created_ms: int, ed25519_seed: bytes, ml_dsa_seed: bytes) -> Digest:
    return digest("secret keys check", suite.encode(), created_ms.to_bytes(8, "big"), ed25519_seed, ml_dsa_seed)


def _bad_key_file(message: str) -> InvalidField:
    return InvalidField(message, field="identity key", fix="restore the key file from a copy")


class Identity:
    """The private keys of one node or person. Only `to_bytes` reveals them, for a file of mode 0600.

    `node_id` is the account, which is the digest of `bundle` unless its keys were replaced.
    """

    __slots__ = ("_classical", "_expanded", "_quantum", "_seeds", "bundle", "node_id")

    def __init__(
        self,
        suite: Suite,
        ed25519_seed: bytes,
        ml_dsa_seed: bytes,
        created_ms: Millis = UNDATED_MS,
        *,
        dateless: bool = False,
    ) -> None:
        sizes = tuple(KEY_BYTES if size else 0 for size in PUBLIC_BYTES[suite])
        if (len(ed25519_seed), len(ml_dsa_seed)) != sizes:
            raise _bad_key_file("the key file has a seed of the wrong size")
        self._seeds = (ed25519_seed, ml_dsa_seed)
        self._classical = ed25519.Ed25519PrivateKey.from_private_bytes(ed25519_seed) if ed25519_seed else None
        self._quantum = _ML_DSA[suite][1](ml_dsa_seed) if ml_dsa_seed else None
        self._expanded: bytes | None = None
        self.bundle = KeyBundle(
            suite=suite,
            created_ms=created_ms,
            ed25519=self._classical.public_key().public_bytes_raw() if self._classical else b"",
            ml_dsa=self._quantum.public_key().public_bytes_raw() if self._quantum else b"",
            dateless=dateless,
        )
        self.node_id = node_id(self.bundle)

    @classmethod
    def generate(cls, suite: Suite, draw: RandomBytes, created_ms: Millis = UNDATED_MS) -> Identity:
        """Generate new keys. Each seed is hashed with its suite and algorithm, so even repeated entropy reuses no
        key."""
        seeds = [
            digest("identity seed", suite.encode(), name, draw(KEY_BYTES)) if size else b""
            for name, size in zip((b"ed25519", b"ml_dsa"), PUBLIC_BYTES[suite], strict=True)
        ]
        return cls(suite, seeds[0], seeds[1], created_ms)

    @classmethod
    def from_bytes(cls, data: bytes) -> Identity:
        """Parse an identity file. Errors reveal nothing of its content."""
        try:
            if type_tag_in(data) == type_tag(_LaterKeys):
                return cls._later(decode(data, _LaterKeys))
            secret = decode(data, _SecretKeys)
        except MalformedBytes:
            raise _bad_key_file("the file is not an identity key file") from None
        if not compare_digest(
            secret.check, _seed_check(secret.suite, secret.created_ms, secret.ed25519, secret.ml_dsa)
        ):
            raise _bad_key_file("damaged")
        return cls(secret.suite, secret.ed25519, secret.ml_dsa, secret.created_ms, dateless=secret.dateless)

    @classmethod
    def _later(cls, file: _LaterKeys) -> Identity:
        if not compare_digest(file.check, digest("later keys check", file.account, file.keys)):
            raise _bad_key_file("damaged")
        return cls.from_bytes(file.keys).for_account(file.account)

    def for_account(self, account: NodeId) -> Identity:
        """Return an identity that signs with these keys for `account`, whose original keys they replace."""
        later = Identity(self.bundle.suite, *self._seeds, self.bundle.created_ms, dateless=self.bundle.dateless)
        later.node_id = account
        return later

    @property
    def has_first_keys(self) -> bool:
        return self.node_id == node_id(self.bundle)

    def require_first_keys(self, what: str) -> None:
        """Raise PolicyRefused if the keys were replaced. A reader without the ledger can link only original keys to an
        id."""
        if not self.has_first_keys:
            fix = "sign with a pseudonym: quorate key new NAME, then --as NAME"
            raise PolicyRefused(
                f"a recovered identity cannot sign {what}, because only the ledger links its new keys to its account",
                field="key",
                fix=fix,
            )

    def to_bytes(self) -> bytes:
        keys = self._seed_bytes()
        if self.has_first_keys:
            return keys
        return encode(_LaterKeys(self.node_id, keys, digest("later keys check", self.node_id, keys)))

    def _seed_bytes(self) -> bytes:
        suite, created_ms, (classical, quantum) = self.bundle.suite, self.bundle.created_ms, self._seeds
        check = _seed_check(suite, created_ms, classical, quantum)
        return encode(_SecretKeys(suite, created_ms, classical, quantum, check, self.bundle.dateless))

    def sign(self, domain: str, network: bytes, signed: Digest) -> bytes:
        """Sign a digest for a domain and a network. Return the Ed25519 part followed by the ML-DSA part."""
        statement = _statement(domain, network, self.bundle.suite, self.node_id, signed)
        return (self._classical.sign(statement) if self._classical else b"") + self._quantum_part(statement)

    def _quantum_part(self, statement: bytes) -> bytes:
        if self._quantum is None:
            return b""
        if self._expanded is None and isinstance(self._quantum, mldsa.MLDSA65PrivateKey):
            self._expanded = accelerator.signing_key(self._seeds[1])
        return (self._expanded and accelerator.sign(self._expanded, statement)) or self._quantum.sign(statement)

    def sign_short(self, domain: str, network: bytes, signed: Digest) -> bytes:
        """Sign with Ed25519 alone if the suite has it, for messages whose security depends on Ed25519 anyway.

        It uses separate domains, so that it cannot serve as part of a full signature.
        """
        if self._classical is None:
            return self.sign(_SHORT + domain, network, signed)
        return self._classical.sign(_statement(_SHORT + domain, network, self.bundle.suite, self.node_id, signed))

    def seed_for(self, purpose: str) -> bytes:
        """Derive the seed of another key for `purpose`. Breaking that key reveals nothing about the identity's keys."""
        return digest("identity derived seed", purpose.encode(), *self._seeds)

    def __repr__(self) -> str:
        return f"Identity({self.bundle.suite}, {self.node_id.hex()[:16]})"

    def __reduce__(self) -> str:
        raise TypeError("an identity is not pickled")


def verify(signer: NodeId, bundle: KeyBundle, domain: str, network: bytes, signed: Digest, signature: bytes) -> None:
    """Raise BadSignature unless every component of the signature is valid. `bundle` has the signer's current keys."""
    quantum = _checked_keys(bundle)
    classical_size, quantum_size = SIGNATURE_BYTES[bundle.suite]
    if len(signature) != classical_size + quantum_size:
        raise BadSignature(
            f"the signature has {len(signature)} bytes, which is the wrong size",
            field="signature",
            limit=f"{classical_size + quantum_size} bytes for {bundle.suite}",
        )
    statement = _statement(domain, network, bundle.suite, signer, signed)
    try:
        if classical_size:
            crypto_sign_open(signature[:classical_size] + statement, bundle.ed25519)
        if quantum is not None and not accelerator.accepts(bundle.ml_dsa, signature[classical_size:], statement):
            quantum.verify(signature[classical_size:], statement)
    except (BadSignatureError, InvalidSignature):
        raise BadSignature("the signature does not verify", field="signature", evidence=statement + signature) from None


def verify_short(
    signer: NodeId, bundle: KeyBundle, domain: str, network: bytes, signed: Digest, signature: bytes
) -> None:
    """Verify a signature from `Identity.sign_short`. Raises BadSignature."""
    if not bundle.ed25519:
        verify(signer, bundle, _SHORT + domain, network, signed, signature)
        return
    check_bundle(bundle)
    if len(signature) != SIGNATURE_BYTES[bundle.suite][0]:
        raise BadSignature(f"the signature has {len(signature)} bytes, which is the wrong size", field="signature")
    try:
        crypto_sign_open(signature + _statement(_SHORT + domain, network, bundle.suite, signer, signed), bundle.ed25519)
    except BadSignatureError:
        raise BadSignature("the signature does not verify", field="signature") from None
