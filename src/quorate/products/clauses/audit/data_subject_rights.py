"""Consent, purpose, retention, deletion and access for a file of personal data. No legal compliance is claimed.

A consent is a credential that the person issues for the file. Its claim `purposes` lists the labels of the jobs that
may use the file, and retention ends when it expires or is revoked. The data controller calls these functions, not the
agent. Another party can sign a statement that it has deleted its copy, but nothing proves that.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Iterable, Sequence
from typing import NamedTuple

import msgspec

from quorate.credentials.sd_jwt_library import require_library
from quorate.credentials.token_parser import subject_of_file
from quorate.credentials.verify import ProvedClaims, TrustFiles, holding
from quorate.crypto.signing import Identity
from quorate.errors import BadText, PolicyRefused
from quorate.products.clauses.audit.attachments import unsalted
from quorate.products.clauses.rules.log_entries import (
    Entry,
    FileDeleted,
    FileName,
    StepJudged,
    StepSubmitted,
    file_name,
)
from quorate.texts.signed import read_signed, require_signed, sign
from quorate.texts.strict_parsers import json_bytes, read_json, typed

DELETION_TYPE = "application/vnd.quorate.deletion+json"
GetFile = Callable[[str], bytes | None]


class Consents(NamedTuple):
    """The consents that one person has given to the use of their data.

    Args:
        person: The DID with which the person issues credentials.
        held: The credentials to search for consents, as SD-JWTs of any kind.
        trust: The DID documents and status lists with which the credentials are verified.
    """

    person: str
    held: Sequence[str]
    trust: TrustFiles

    def standing(self, data: bytes, at_ms: int) -> list[ProvedClaims]:
        """Return the person's consents for a file that are valid at a given time.

        Args:
            data: The content of the file with the person's data.
            at_ms: The time of the check, in milliseconds since 1970.
        """
        require_library()  # without it, every consent would look withdrawn
        found = holding(self.held, subject_of_file(file_name(data)), self.trust, [self.person], at_ms)
        return [one for one in found.values() if one.kind == "consent"]

    def require(self, data: bytes, purpose: str, at_ms: int) -> ProvedClaims:
        """Return the consent that allows a file to be used for a purpose.

        Args:
            data: The content of the file with the person's data.
            purpose: The job's label `purpose`.
            at_ms: The time of the check, in milliseconds since 1970.

        Raises:
            PolicyRefused: No valid consent allows this purpose.
        """
        for consent in self.standing(data, at_ms):
            if purpose and purpose in map(str.strip, consent.claims.get("purposes", "").split(",")):
                return consent
        raise PolicyRefused(
            f"the person has given no consent for the purpose {purpose[:64]!r}",
            field="purpose",
            fix=f"ask {self.person} for consent",
        )

    def overdue(self, data: bytes, entries: Iterable[Entry], get: GetFile, at_ms: int) -> list[FileName]:
        """Return the stored copies of a file that no consent covers any more.

        Delete them through the agent, which records the deletion.

        Args:
            data: The content of the file with the person's data.
            entries: The entries of an agent's audit log.
            get: A function that returns the content of a file that is stored with the log.
            at_ms: The time of the check, in milliseconds since 1970.
        """
        return [] if self.standing(data, at_ms) else copies_of(data, entries, get)


class DataUsed(msgspec.Struct, frozen=True):
    """One use of the data. `entry` is its log index. `purpose` is empty if the decision's facts were deleted."""

    entry: int
    at_ms: int
    clause: str
    case: str
    step: str
    job: str
    private: bool
    purpose: str
    rule: str


class AccessExport(msgspec.Struct, frozen=True):
    """The log's records about a person's files. `deleted` maps each deleted copy to the index of its entry."""

    copies: tuple[FileName, ...]  # the stored copies of the person's files
    uses: tuple[DataUsed, ...]
    deleted: dict[FileName, int]


def copies_of(data: bytes, entries: Iterable[Entry], get: GetFile) -> list[FileName]:
    """Return the names of the stored copies of `data` that steps have read as input."""
    inputs = {(one.digest, one.salted) for entry in entries if isinstance(entry, StepSubmitted) for one in entry.inputs}
    kept = ((name, content, is_salted) for name, is_salted in inputs if (content := get(name)) is not None)
    return sorted(name for name, content, is_salted in kept if (unsalted(content) if is_salted else content) == data)


def access_export(copies: Sequence[FileName], entries: Iterable[Entry], get: GetFile) -> AccessExport:
    """Collect what an audit log records about one person's files, and nothing about other people's data.

    Args:
        copies: The names of the stored copies, from `copies_of`. Keep them: once a salted copy is deleted, nothing
            links its name to the data.
        entries: The entries of an agent's audit log.
        get: A function that returns the content of a file that is stored with the log.
    """
    decisions: dict[tuple[str, int, str], StepJudged] = {}
    uses, deleted = list[DataUsed](), dict[FileName, int]()
    for place, entry in enumerate(entries):
        if isinstance(entry, StepJudged):
            decisions[entry.case, entry.attempt, entry.step] = entry
        elif isinstance(entry, FileDeleted) and entry.file in copies:
            deleted[entry.file] = place
        elif isinstance(entry, StepSubmitted) and any(one.digest in copies for one in entry.inputs):
            decision = decisions[entry.case, entry.attempt, entry.step]
            purpose = json.loads(question)["job"]["purpose"] if (question := get(decision.question)) else ""
            where = entry.labels.clause, entry.case, entry.step, entry.job
            uses.append(DataUsed(place, entry.at_ms, *where, entry.private, purpose, decision.rule))
    return AccessExport(tuple(copies), tuple(uses), deleted)


class _DeletionStatement(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    deleted: FileName
    at_ms: int


def word_of_deletion(holder: Identity, copy: FileName, at_ms: int) -> bytes:
    """Return a signed statement that a copy of a file has been deleted.

    Args:
        holder: The identity that held the copy, and that signs.
        copy: The name of the copy.
        at_ms: The time of the deletion, in milliseconds since 1970.
    """
    return sign(DELETION_TYPE, json_bytes(_DeletionStatement(copy, at_ms)), holder).to_bytes()


def said_deleted_ms(word: bytes, holder: str, copy: FileName) -> int:
    """Return when `holder` claims to have deleted the copy. Raise an error unless it has signed that claim."""
    text = read_signed(word, DELETION_TYPE, "word of deletion")
    require_signed(text, [holder], 1, name="word of deletion")
    statement = typed(read_json(text.payload, "word of deletion"), _DeletionStatement, "word of deletion")
    if statement.deleted != copy:
        raise BadText(
            f"the deletion statement is about a different file, {statement.deleted[:12]}",
            field="word of deletion",
            limit=copy[:12],
        )
    return statement.at_ms
