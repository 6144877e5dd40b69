"""Tells a proof file from others. It loads nothing of the proof system."""

from quorate.model.units import MIB

PROOF_SUFFIX = ".proof"
PROOF_FILE_BYTES_MAX = 4 * MIB
_START = b"\xa4\x61v\x01\x64type\x6bstark_proof"


def is_proof(data: bytes) -> bool:
    """Whether the bytes begin like the one encoding of a `StarkProof`."""
    return data.startswith(_START)
