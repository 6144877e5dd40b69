"""Finds the proof system of a network, and loads it only then."""

from __future__ import annotations

from typing import TYPE_CHECKING

from quorate.errors import OtherVersion
from quorate.model.units import Digest

if TYPE_CHECKING:
    from quorate.verify.stark.system import ProofSystem


def system_named(verifier: Digest | None) -> ProofSystem:
    """The proof system that a genesis names. Raises OtherVersion unless this release or an earlier one has it."""
    from quorate.verify.stark.system import released, shipped  # most processes never need it

    system = released(verifier)
    if system is None:
        raise OtherVersion(
            f"this network checks proofs with {(verifier or b'').hex()}, this program with {shipped().digest.hex()}",
            field="verifier",
            fix="install the Quorate that founded the network",
        )
    return system
