"""Exports one case as a zip file (docs/spec/clauses.md), which `export_check.py` verifies. The case is checked first,
and the zip has exactly the files that the check reads. So the agent's owner is the first to see an invalid case."""

from __future__ import annotations

import base64
from collections.abc import Collection, Iterable, Mapping, Sequence
from typing import NamedTuple

from quorate.credentials.dids import document_bytes
from quorate.errors import BrokenLog, InvalidField
from quorate.model.history.anchor import Anchored, AnchorProof
from quorate.model.network import Genesis
from quorate.model.responses.witness_views import CosignedNote
from quorate.model.serialization.codec import decode, encode
from quorate.products.clauses.audit.case_check import CaseRecords, check_case
from quorate.products.clauses.audit.in_toto import statements_of
from quorate.products.clauses.audit.log import AuditLog
from quorate.products.clauses.audit.manifest import Manifest, with_manifest
from quorate.products.clauses.audit.zips import zipped
from quorate.products.clauses.rules.log_entries import Entry, StepSubmitted, StepVoted, entry_of
from quorate.texts.in_toto import STATEMENT_TYPE

CHECKPOINT, ANCHOR, GENESIS = "checkpoint", "anchor.cbor", "genesis.cbor"
OUTPUT = ".output"
Described = dict[str, tuple[bytes, str]]
"""Maps each file's path to its content and its description."""


class Backing(NamedTuple):
    """A log and the evidence for it. The `anchor`, the ledger's record of the log's root, covers the whole case."""

    log: AuditLog
    genesis: Genesis
    anchor: AnchorProof
    cosigned: Sequence[CosignedNote] = ()


def exported(records: CaseRecords, case: str, backing: Backing, archive_secret: bytes = b"") -> bytes:
    """Build the zip, or raise BrokenLog for an invalid case. `records.file` must return only disclosable files."""
    report = check_case(records, case)
    if report.outcome == "invalid":
        raise BrokenLog(
            f"the case cannot be exported, because the export would fail verification: {report.line}",
            field=f"case {case[:16]}",
        )
    files = {f"files/{name}": (records.file(name) or b"", what) for name, what in report.files.items()}
    documents = (records.trust.documents[did] for did in report.dids if did in records.trust.documents)
    files |= {f"dids/{at}.json": (document_bytes(one), f"the keys of {one.id}") for at, one in enumerate(documents, 1)}
    signer, entries = backing.log.signer, (entry_of(records.entries[index]) for index in sorted(records.entries))
    for path, statement in statements_of(entries, case).items():
        files[path] = (signer.envelope(STATEMENT_TYPE, statement).to_bytes(), "a step, as an in-toto statement")
    head = Manifest(network=records.network.hex(), case=case)
    return zipped(with_manifest(head, files | proven_entries(records.entries, backing), signer, archive_secret))


def proven_entries(entries: Mapping[int, bytes], backing: Backing) -> Described:
    """Return the entries with their proofs. These use the anchor's checkpoint, so later log growth changes nothing."""
    log, size = backing.log, decode(backing.anchor.anchored.event, Anchored).size
    files = {
        CHECKPOINT: (log.checkpoint(size), "size and root of the log, signed by its key"),
        ANCHOR: (encode(backing.anchor), "the ledger's proof that it has this checkpoint"),
        GENESIS: (encode(backing.genesis), "the network"),
    }
    for index, entry in entries.items():
        files[f"entries/{index:012}.json"] = (entry, "an entry")
        files[f"entries/{index:012}.proof"] = (_lines(log.inclusion(index, size)), "its path to the root")
    for at, note in enumerate(backing.cosigned, 1):
        files[f"cosigned/{at}.json"] = (note.envelope, f"a checkpoint that {note.witness} has cosigned")
        files[f"cosigned/{at}.proof"] = (_lines(log.growth(*sorted((size, note.size)))), "both are of one history")
    return files


def _lines(hashes: Iterable[bytes]) -> bytes:
    return b"".join(base64.b64encode(one) + b"\n" for one in hashes)


def private_files(entries: Iterable[Entry]) -> dict[str, set[str]]:
    """Map each disclosure keyword to its private files in all attempts. `STEP` discloses a step's inputs and outputs,
    and `STEP.output` only its outputs."""
    found: dict[str, set[str]] = {}
    for entry in entries:
        if isinstance(entry, StepSubmitted) and entry.private:
            inputs = (entry.opening, *(one.digest for one in entry.inputs if one.salted))
            found.setdefault(entry.step, set()).update(filter(None, inputs))
        elif isinstance(entry, StepVoted) and entry.output and entry.step in found:
            for word in (entry.step, entry.step + OUTPUT):
                found.setdefault(word, set()).add(entry.output)
    return found


def disclosed_files(entries: Iterable[Entry], words: Collection[str]) -> set[str]:
    """Return the private files that `words` disclose. Raise InvalidField for a word that discloses nothing."""
    known = private_files(entries)
    if unknown := set(words) - known.keys():
        message, limit = f"the case has run no private step {min(unknown)[:40]!a}", ", ".join(sorted(known)) or "none"
        raise InvalidField(
            message,
            field="disclose",
            limit=limit,
            fix="omit this step from --disclose: public steps are always included",
        )
    return {name for word in words for name in known[word]}
