"""Verifies an exported case locally, without contacting a node."""

from __future__ import annotations

import os
from contextlib import suppress

from quorate.errors import QuorateError, UnreadableFile
from quorate.home.config import home_folder
from quorate.home.trust_store import TrustStore
from quorate.model.history.anchor import AnchorProof
from quorate.model.history.history_pin import HistoryClaim
from quorate.model.network import read_genesis
from quorate.model.outcome import Receipt
from quorate.model.serialization.codec import decode
from quorate.model.units import digest_named
from quorate.products.clauses.audit.case_check import CaseCheck
from quorate.products.clauses.audit.export import ANCHOR, GENESIS
from quorate.products.clauses.audit.export_check import ExportPins, check_export
from quorate.products.clauses.audit.manifest import contents_of
from quorate.products.clauses.audit.zips import EXPORT_BYTES_MAX, unzipped
from quorate.receipt.history import list_history_claims, list_receipt_history_claims


def verify_case(
    export: bytes | str | os.PathLike[str], *, network_id: str, log_key: str, archive_key: str = ""
) -> CaseCheck:
    """Verify the export of a case, offline.

    DID documents and status lists under `QUORATE_HOME` take precedence over those in the export.

    Args:
        export: The bytes or the path of the zip file.
        network_id: The id of the network that you trust, in hexadecimal.
        log_key: The public key of the agent's audit log, from a source that you trust.
        archive_key: The public key that must have signed the archive, in hexadecimal. Default: none.

    Returns:
        A report. Check its `outcome`, because an invalid case raises no error.

    Raises:
        BadExport: The file is not a readable export.
    """
    network = digest_named(network_id.strip().lower(), "network-id") if network_id else None
    sealer = digest_named(archive_key.strip().lower(), "archive-key").hex() if archive_key else ""
    pins = ExportPins(network, log_key.strip(), sealer, TrustStore(home_folder()).trust())
    return check_export(export if isinstance(export, bytes) else read_export(export), pins)


def history_claims(export: bytes) -> list[HistoryClaim]:
    """Return what a verified export's receipts and anchor (the ledger's record of its log) claim about that ledger."""
    files = contents_of(unzipped(export)).files
    genesis, anchor = read_genesis(files[GENESIS]), decode(files[ANCHOR], AnchorProof)
    claims = list_history_claims(genesis, anchor.handovers, anchor.anchored)
    for content in files.values():
        with suppress(QuorateError):  # most files are not receipts
            receipt = decode(content, Receipt)
            claims += list_receipt_history_claims(receipt) if receipt.genesis == genesis else []
    return claims


def read_export(path: str | os.PathLike[str]) -> bytes:
    try:
        with open(path, "rb") as file:
            return file.read(EXPORT_BYTES_MAX + 1)
    except OSError as error:
        fix = "create an export with quorate case export CASE"
        raise UnreadableFile(f"{path}: {error.strerror}", field="export", fix=fix) from None
