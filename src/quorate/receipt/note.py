"""Writes and verifies the receipt of a spent note (an anonymous transfer), which shows its receiver but not its
owner."""

from __future__ import annotations

from typing import Literal

import msgspec

from quorate.crypto.digests import value_digest
from quorate.errors import QuorateError
from quorate.model.payments.note import NOTE_FORMAT, NoteReceipt, NoteSpent
from quorate.model.protocols import require_supported_protocol
from quorate.model.serialization.codec import decode, encode
from quorate.model.units import Digest
from quorate.receipt.events import verify_recorded_event
from quorate.receipt.json_files import readable_json, require_same_values
from quorate.receipt.newer_releases import refuse_newer_file
from quorate.receipt.verify import UNPINNED, Finding

LEDGER = "The ledger has checked the proof of this note. The receipt has the ledger's statement, but not the proof."
RECEIVER = "Anybody can name any receiver. The receipt does not show that the receiver has owned the note, or wants it."
RESULT = (
    "The job succeeded under the proof method that its requester chose, which may rely on a single provider. The "
    "receipt shows neither input nor output, and a later jury does not take the note back."
)


class NoteCheck(msgspec.Struct, frozen=True, kw_only=True):
    """The report on a note receipt. Show `line` first. The note is one of `notes`, which `accounts` accounts added."""

    outcome: Finding
    line: str
    network: str = ""
    receiver: str = ""
    amount_micro: int = 0
    program: str = ""
    notes: int = 0
    accounts: int = 0
    time_ms: int = 0
    trust: tuple[str, ...] = ()


class _NoteFile(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    format: Literal["quorate note receipt 1"]
    receipt: NoteReceipt


def encode_note_receipt(receipt: NoteReceipt) -> bytes:
    """Return the receipt of a spent note (an anonymous transfer) as a file: indented JSON, with bytes in base64."""
    return msgspec.json.format(msgspec.json.encode(_NoteFile(NOTE_FORMAT, receipt)), indent=1) + b"\n"


def decode_note_receipt(data: bytes) -> NoteReceipt:
    """Parse the receipt file of a spent note (an anonymous transfer), without verifying it."""
    return decode(encode(msgspec.json.decode(readable_json(data), type=_NoteFile).receipt), NoteReceipt)


def check_note_receipt(data: bytes, pinned: Digest | None) -> NoteCheck:
    """Verify the receipt file of a spent note (an anonymous transfer), and return the report, also for an invalid file.

    `pinned` is the id of the network that you trust; with None, the outcome is at best `unauthenticated`. Raises
    OtherVersion for a receipt that this release cannot verify.
    """
    data = readable_json(data)
    try:
        receipt = decode_note_receipt(data)
        require_same_values(data, msgspec.json.encode(_NoteFile(NOTE_FORMAT, receipt)))
        spent = verify_recorded_event(receipt.genesis, receipt.spent, NoteSpent)
    except (msgspec.MsgspecError, QuorateError, RecursionError, ValueError) as error:
        refuse_newer_file(data)
        return NoteCheck(outcome="invalid", line=f"INVALID: {error}")
    require_supported_protocol(receipt.genesis.version)
    network = value_digest(receipt.genesis)
    program = (spent.kind.program or b"").hex()
    if pinned not in (None, network):
        return NoteCheck(
            outcome="invalid",
            line=f"INVALID: the receipt belongs to network {network.hex()}, not to the one that you specified",
        )
    worth = f"a result of program {program}" if program else f"{spent.kind.amount_micro:,} micro-credits"
    summary = f"{spent.receiver.hex()} has got a note of {worth}"
    return NoteCheck(
        outcome="valid" if pinned else "unauthenticated",
        line=f"valid: {summary}" if pinned else f"consistent, unauthenticated: {UNPINNED}; it says: {summary}",
        network=network.hex(),
        receiver=spent.receiver.hex(),
        amount_micro=spent.kind.amount_micro,
        program=program,
        notes=spent.size,
        accounts=spent.accounts,
        time_ms=spent.time_ms,
        trust=(LEDGER, RECEIVER, *([RESULT] if program else [])),
    )
