"""Verifies the export of a case offline, trusting only a network id and a log key.

The files are checked against the manifest, the entries against the checkpoint, and the checkpoint against its *anchor*,
the ledger's record of it. `case_check.py` then verifies the entries' contents. Unless the reader supplies both trusted
values, a zip is at best `unauthenticated`, because anyone can create a network and a log of their own. A `CaseLink` is
one line of the report, the *office* is the agent's owner, and the *seal* is an optional long-term signature.
"""

from __future__ import annotations

import base64
import re
from collections.abc import Iterator
from contextlib import suppress
from typing import NamedTuple

from msgspec.structs import replace

from quorate.credentials.dids import documents_of
from quorate.credentials.verify import TrustFiles
from quorate.crypto.digests import value_digest
from quorate.errors import BadExport, MalformedBytes, MissingExtra, OtherVersion, QuorateError
from quorate.model.history.anchor import AnchorProof
from quorate.model.network import read_genesis
from quorate.model.serialization.codec import decode, entry_in, type_tag_in
from quorate.model.units import Digest
from quorate.products.clauses.audit import long_term_signature, signed_checkpoints
from quorate.products.clauses.audit.case_check import CaseCheck, CaseLink, CaseRecords, check_case, invalid
from quorate.products.clauses.audit.export import ANCHOR, CHECKPOINT, GENESIS
from quorate.products.clauses.audit.in_toto import statements_of
from quorate.products.clauses.audit.manifest import MANIFEST, SEAL, Changed, Contents, contents_of, opened_envelope
from quorate.products.clauses.audit.ownership import anchored_head, checked_anchor
from quorate.products.clauses.audit.zips import unzipped
from quorate.products.clauses.rules.log_entries import LogOpened, entry_of
from quorate.products.clauses.rules.witness_statements import Cosigning, opened_testimony
from quorate.receipt.newer_releases import refuse_newer
from quorate.receipt.parsed_receipt import StepFailed, require
from quorate.texts.in_toto import STATEMENT_TYPE
from quorate.texts.strict_parsers import time_text


class ExportPins(NamedTuple):
    """The values that the reader trusts independently of the zip. With an `archive_key`, the zip must be signed by that
    key. `trust` has the reader's own DID documents and status lists."""

    network: bytes | None = None
    log_key: str = ""
    archive_key: str = ""
    trust: TrustFiles = TrustFiles()


def check_export(data: bytes, pins: ExportPins) -> CaseCheck:
    """Return the report on a zip, which is `invalid` if a file was changed or a check fails. Raise BadExport for a bad
    file name or size, or a missing, duplicate or extra file. Raise OtherVersion or MissingExtra if this installation
    cannot verify the zip, and InvalidField for a malformed `log_key`."""
    if pins.log_key:
        signed_checkpoints.log_point(pins.log_key)
    try:
        reading = _ExportCheck(contents_of(unzipped(data)), pins)
    except Changed as changed:
        return invalid(str(changed), "this file was changed")
    try:
        report = reading.checked()
    except (OtherVersion, MissingExtra):
        raise
    except BadExport:
        reading.refuse_newer()
        raise
    except (StepFailed, QuorateError, ValueError, ArithmeticError) as error:
        report = invalid(reading.path, str(error), reading.case)
    if report.outcome == "invalid":
        reading.refuse_newer()
    lacking = [name for name, pin in (("network id", pins.network), ("log key", pins.log_key)) if not pin]
    if report.outcome == "invalid" or not lacking:
        return report
    line = f"consistent, unauthenticated: no {' and no '.join(lacking)} was given; it says: "
    return replace(report, outcome="unauthenticated", line=line + report.line.removeprefix("valid: "))


class _ExportCheck:
    """The verification of one zip. `path` is the file that is currently being checked."""

    def __init__(self, contents: Contents, pins: ExportPins) -> None:
        self._manifest, self._key, self._files = contents
        self._pins = pins
        self._unread = set(self._files) - {MANIFEST}
        self.path = MANIFEST
        self.case = self._manifest.case

    def refuse_newer(self) -> None:
        """Raise OtherVersion if the genesis, the anchor or a receipt uses a newer protocol."""
        with suppress(MalformedBytes):
            read_genesis(self._files.get(GENESIS, b""))
        with suppress(MalformedBytes):
            refuse_newer(entry_in(self._files.get(ANCHOR, b""), "anchored"))
        for content in self._files.values():
            with suppress(MalformedBytes):
                if type_tag_in(content) == "receipt":
                    refuse_newer([entry_in(content, name) for name in ("escrow", "settlement")])

    def _take(self, path: str) -> bytes:
        if path not in self._files:
            raise BadExport(
                "the case export is incomplete: a required file is missing from the zip",
                field=path,
                fix="ask for a new export",
            )
        self.path = path
        self._unread.discard(path)
        return self._files[path]

    def _numbers(self, folder: str) -> list[str]:
        found = (re.fullmatch(rf"{folder}/([0-9]{{1,18}})\.json", path) for path in self._files)
        return sorted((one[1] for one in found if one), key=int)

    def _hashes(self, path: str) -> list[bytes]:
        return [base64.b64decode(line, validate=True) for line in self._take(path).splitlines()]

    def checked(self) -> CaseCheck:
        pins, network = self._pins, Digest(bytes.fromhex(self._manifest.network))
        require(pins.log_key in ("", self._key), f"the export was signed by a different log: {self._key}")
        require(pins.network in (None, network), f"the export belongs to a different network: {network.hex()}")
        sealed = tuple(self._check_seal())
        head = signed_checkpoints.checked_head(self._take(CHECKPOINT), self._key)
        entries = self._check_entries(head)
        links = (self._check_anchor(head, entries, network), *sealed, *self._check_cosignatures(head, max(entries)))
        documents = documents_of(self._take(f"dids/{number}.json") for number in self._numbers("dids"))
        records = CaseRecords(entries, lambda name: self._files.get(f"files/{name}"), network, pins.trust, documents)
        report = check_case(records, self.case)
        if report.outcome != "invalid":
            self._require_statements(entries)
            if extra := self._unread - {f"files/{name}" for name in report.files}:
                raise BadExport(
                    "the exported zip contains a file that is not part of the case",
                    field=min(extra),
                    fix="ask for a new export",
                )
        return replace(report, links=(*links, *report.links))

    def _check_entries(self, head: signed_checkpoints.TreeHead) -> dict[int, bytes]:
        entries: dict[int, bytes] = {}
        for number in self._numbers("entries"):
            path = self._hashes(f"entries/{number}.proof")
            entries[int(number)] = entry = self._take(f"entries/{number}.json")
            signed_checkpoints.check_inclusion(head, int(number), entry, path)
        return entries

    def _check_anchor(self, head: signed_checkpoints.TreeHead, entries: dict[int, bytes], network: Digest) -> CaseLink:
        """Verify the checkpoint's anchor, which rules out a second history: the ledger rejects forks of a log."""
        opened = entry_of(self._take(f"entries/{0:012}.json"))
        if not isinstance(opened, LogOpened) or opened.key != self._key:
            raise StepFailed("the audit log's first entry does not open the log with this key")
        genesis = read_genesis(self._take(GENESIS))
        require(value_digest(genesis) == network, "the genesis belongs to a different network")
        anchored = checked_anchor(decode(self._take(ANCHOR), AnchorProof), genesis, opened)
        require(anchored_head(anchored, head.origin) == head, "the ledger has a different history of this log")
        dated = f"on the ledger since {time_text(anchored.time_ms // 1000 * 1000)}"
        return CaseLink("log", "shown", f"{len(entries)} of its {head.size:,} entries are here; {dated}")

    def _check_cosignatures(self, head: signed_checkpoints.TreeHead, last: int) -> Iterator[CaseLink]:
        covering: dict[str, bool] = {}
        for number in self._numbers("cosigned"):
            proof = self._hashes(f"cosigned/{number}.proof")
            witness, statement = opened_testimony(self._take(f"cosigned/{number}.json"), Cosigning, self._key)
            seen = signed_checkpoints.checked_head(statement.note.encode(), self._key)
            require(
                signed_checkpoints.cosigned_at_s(statement.note.encode(), statement.key) is not None,
                "the checkpoint has no cosignature",
            )
            older, newer = sorted((head, seen), key=lambda one: one.size)
            signed_checkpoints.check_growth(older, newer, proof)
            covering[witness] = seen.size > last
        if covering:
            who = ", ".join(
                witness[:28] + ("" if whole else " (not to the end)") for witness, whole in covering.items()
            )
            yield CaseLink("log: cosigned", "shown", f"by {who}")

    def _check_seal(self) -> Iterator[CaseLink]:
        key, pinned = self._manifest.archive_key, self._pins.archive_key
        require(
            pinned in ("", key), f"the export is not signed with the given archive key{key and f', but with {key}'}"
        )
        if not key:
            return
        seal = self._take(SEAL)
        try:
            require(
                long_term_signature.is_sealed(bytes.fromhex(key), self._files[MANIFEST], seal),
                "the archive signature is invalid",
            )
        except MissingExtra:
            if pinned:
                raise
            yield CaseLink("seal", "stated by the office", "not checked: pip install quorate[archive]")
        else:
            unpinned = "" if pinned else "; it outlasts Ed25519 only if you know that key"
            yield CaseLink("seal", "shown", f"SLH-DSA-SHA2-128s by {key}{unpinned}")

    def _require_statements(self, entries: dict[int, bytes]) -> None:
        for path, expected in statements_of(map(entry_of, entries.values()), self.case).items():
            require(
                opened_envelope(self._take(path), STATEMENT_TYPE) == (self._key, expected),
                "the in-toto statement differs from the log entries",
            )
