"""Changes of members as the ledger tells them, in any number: no secret key is made."""

from __future__ import annotations

from random import Random

from tests.world.simulation.genesis import identity_of

from quorate.crypto.digests import value_digest
from quorate.model.network_membership import Joined
from quorate.model.signing.identity import DEFAULT_SUITE, PUBLIC_BYTES, KeyBundle
from quorate.model.units import Digest


def joined(network: Digest, number: int) -> Joined:
    """A provider with a user, both of the default suite. Any bytes of the right length are a key of ML-DSA."""
    dice, point = Random(number), identity_of("p00").bundle.ed25519
    own, user = (KeyBundle(DEFAULT_SUITE, 1, point, dice.randbytes(PUBLIC_BYTES[DEFAULT_SUITE][1])) for _ in range(2))
    words = "provider", f"machine-{number}", f"operator-{number // 10}", f"place-{number // 100}"
    return Joined(network, number, value_digest(own), own, *words, user, 0, 0, number, 10**12 + number)
