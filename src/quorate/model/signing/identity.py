"""Identities: the signature suites, and the bundle of public keys (protocol R9).

The id of an account, its NodeId, is the digest of its first key bundle. The ledger records the current bundle of each
account, so that keys can be replaced without a new id. The suite belongs to the bundle and not to single messages. Key
sizes come from RFC 8032 (Ed25519) and FIPS 204 (ML-DSA).
"""

from enum import StrEnum
from typing import Annotated

from quorate.errors import InvalidField
from quorate.model.protocols import Since
from quorate.model.serialization.codec import Value
from quorate.model.units import KeyBytes, Ms


class Suite(StrEnum):
    """The signature suites. The hybrid is the default: both components sign and both must verify."""

    ED25519 = "ed25519"
    ML_DSA_44 = "ml-dsa-44"
    ML_DSA_65 = "ml-dsa-65"
    ML_DSA_87 = "ml-dsa-87"
    ED25519_ML_DSA_65 = "ed25519+ml-dsa-65"

    @property
    def post_quantum(self) -> bool:
        """Whether signatures stay safe if Ed25519 is broken."""
        return self is not Suite.ED25519


DEFAULT_SUITE = Suite.ED25519_ML_DSA_65
POST_QUANTUM = frozenset(str(suite) for suite in Suite if suite.post_quantum)

PUBLIC_BYTES: dict[Suite, tuple[int, int]] = {
    Suite.ED25519: (32, 0),
    Suite.ML_DSA_44: (0, 1312),
    Suite.ML_DSA_65: (0, 1952),
    Suite.ML_DSA_87: (0, 2592),
    Suite.ED25519_ML_DSA_65: (32, 1952),
}
"""Sizes of the Ed25519 and the ML-DSA public key of each suite."""

SIGNATURE_BYTES: dict[Suite, tuple[int, int]] = {
    Suite.ED25519: (64, 0),
    Suite.ML_DSA_44: (0, 2420),
    Suite.ML_DSA_65: (0, 3309),
    Suite.ML_DSA_87: (0, 4627),
    Suite.ED25519_ML_DSA_65: (64, 3309),
}
"""Sizes of the Ed25519 and the ML-DSA part of a signature of each suite."""


class KeyBundle(Value, frozen=True, tag="key_bundle"):
    """All public keys of one identity. A component that the suite does not use is empty. `created_ms` distinguishes a
    new bundle from an earlier one. The digest of an account's first bundle is its NodeId. Keys from release 0.1.0 are
    `dateless`: their NodeId is the digest of the bundle without `created_ms` and `dateless`."""

    size_max = 4096

    suite: Suite
    created_ms: Ms
    ed25519: KeyBytes
    ml_dsa: KeyBytes
    dateless: Annotated[bool, Since(10)] = False

    def __post_init__(self) -> None:
        """Each key has the size of its algorithm in `suite`. It is empty if the suite does not use it."""
        for name, size in zip(("ed25519", "ml_dsa"), PUBLIC_BYTES[Suite(self.suite)], strict=True):
            if len(getattr(self, name)) != size:
                raise InvalidField(
                    f"the public key has {len(getattr(self, name))} bytes, which is the wrong size",
                    field=name,
                    limit=f"{size} bytes for {self.suite}",
                )
