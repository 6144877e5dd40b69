"""Checks a standalone job receipt, using the proof and the *lock* (the list of packages) that are stored beside it."""

from __future__ import annotations

import time
from pathlib import Path

import msgspec

from quorate.errors import ContradictoryOptions, ReplaceFix, UnreadableFile
from quorate.files.proof_files import PROOF_FILE_BYTES_MAX, proof_beside, read_some
from quorate.files.saved_text import read_bytes
from quorate.model.text_encodings import as_utf8
from quorate.model.units import Digest, Millis
from quorate.receipt.runtime_and_packages import LOCK_BYTES_MAX
from quorate.receipt.verify import JSON_BYTES_MAX, ReceiptCheck, SuppliedProof, check_json

LOCK_SUFFIX = ".packages"


def lock_beside(receipt: Path) -> Path:
    """Return the path of the file that lists the packages of a receipt's job."""
    return receipt.with_suffix(LOCK_SUFFIX)


def read_receipt(path: Path) -> bytes:
    """Return the content of a receipt file, with text converted to UTF-8. Raises UnreadableFile or TooLarge."""
    with ReplaceFix(UnreadableFile, fix="create one with quorate receipt JOB"):
        return as_utf8(read_bytes(path, "receipt", JSON_BYTES_MAX, "name a receipt"))


def check_plain_receipt(file: Path, data: bytes, network: Digest | None, verifier: Path | None = None) -> ReceiptCheck:
    """Verify a job's receipt, using the proof and the package list stored beside its `file`, and return the report.

    `data` is the content of `file`, and `network` the id of the network that you trust, if any. `verifier` is the file
    of a proof system that Quorate does not ship; it is used only if the genesis names its digest. The proof is read
    only if the receipt names one, because the proof file may be left over from another receipt. The report's `seal` is
    set if a proof of the run was verified.
    """
    now_ms = Millis(time.time_ns() // 1_000_000)
    report = check_json(data, network=network, now_ms=now_ms, lock=_read_lock(lock_beside(file)))
    if report.needs_lock:
        command = f"quorate receipt {report.job[:12]}"
        report = _add_note(report, f"put the list of packages at {lock_beside(file)}; {command} writes it there")
    if not report.proof:
        if verifier and report.outcome != "invalid":
            raise ContradictoryOptions(
                "this receipt has no proof, so it needs no verifier", field="verifier", fix="omit --verifier"
            )
        return report
    if not (path := proof_beside(file)).is_file():
        command = f"quorate receipt {report.job[:8]}"
        return _add_note(report, f"put the proof at {path}; {command} writes it beside the receipt")
    system = read_some(verifier, PROOF_FILE_BYTES_MAX) if verifier else None
    proof = SuppliedProof(file=read_some(path, PROOF_FILE_BYTES_MAX + 1), verifier=system)
    report = check_json(data, network=network, now_ms=now_ms, proof=proof)
    compare = f"quorate verify {path} --program YOUR_COPY --job {report.job}"
    note = f"the requester chose the program, and any program can have a function of this name; compare it: {compare}"
    return _add_note(report, note) if report.seal else report


def _read_lock(path: Path) -> bytes | None:
    """Return the content of the package list, or None if it is missing or unreadable. No verdict depends on it."""
    try:
        return read_some(path, LOCK_BYTES_MAX + 1) if path.is_file() else None
    except (OSError, UnreadableFile):
        return None


def _add_note(report: ReceiptCheck, note: str) -> ReceiptCheck:
    return msgspec.structs.replace(report, notes=(*report.notes, note))
