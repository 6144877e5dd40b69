"""Locates, recognizes and reads proof files, without importing the proof system."""

from pathlib import Path

from quorate.errors import UnreadableFile
from quorate.model.units import MIB

PROOF_SUFFIX = ".proof"
PROOF_FILE_BYTES_MAX = 4 * MIB
_START = b"\xa4\x61v\x01\x64type\x6bstark_proof"


def proof_beside(receipt: Path) -> Path:
    """Return the path of the proof file that belongs to a receipt."""
    return receipt.with_suffix(PROOF_SUFFIX)


def is_proof(data: bytes) -> bool:
    """Return whether `data` begins like the canonical encoding of a `StarkProof`."""
    return data.startswith(_START)


def read_some(path: Path, limit: int) -> bytes:
    """Return up to `limit` bytes from the start of a file. Raises UnreadableFile."""
    try:
        with path.open("rb") as file:
            return file.read(limit)
    except OSError as error:
        field, writer = ("proof", "proof make") if path.suffix.lower() == PROOF_SUFFIX else ("receipt", "receipt JOB")
        message = f"{path}: {error.strerror}"
        raise UnreadableFile(message, field=field, fix=f"create one with quorate {writer}") from None
