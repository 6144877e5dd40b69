"""Tells a proof file from others. It loads nothing of the proof system."""

from pathlib import Path

from quorate.model.units import MIB

PROOF_SUFFIX = ".proof"
PROOF_FILE_BYTES_MAX = 4 * MIB
_START = b"\xa4\x61v\x01\x64type\x6bstark_proof"


def proof_beside(receipt: Path) -> Path:
    """Where the proof of a receipt lies."""
    return receipt.with_suffix(PROOF_SUFFIX)


def is_proof(data: bytes) -> bool:
    """Whether the bytes begin like the one encoding of a `StarkProof`."""
    return data.startswith(_START)
