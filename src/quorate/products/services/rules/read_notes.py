"""Deduplicates the log entries ("notes") about failed reads, so that only the latest of each kind is kept."""

from __future__ import annotations

from quorate.products.services.rules.slot_execution import WROTE

CAUSE_BYTES_MAX = 200


def identify_note(text: str, log: bytes) -> tuple[str, bytes]:
    """Identify a failed read by its path and its log's last line, the exception. Reads that `WROTE` share a note."""
    return text, b"" if text == WROTE else log.rstrip().rpartition(b"\n")[2][-CAUSE_BYTES_MAX:]
