"""Reads the zip of an answer: the request's files, a release or a refusal, the released outputs, and the seal.

The seal is the owner's final signature. The *internal file*, which the checkers pass around, has a notice instead.
"""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path
from typing import NamedTuple

from quorate.bundle.format import GIT_ATTRIBUTES_TEXT, OUTPUTS, decode_document, sha256_of
from quorate.errors import BadBundle
from quorate.files.file_formatting import printable
from quorate.products.requests.client.output_checks import OutputCheck, check_outputs
from quorate.products.requests.client.request_files import (
    BUNDLE_FOLDER,
    DESCRIPTIONS_FOLDER,
    REQUEST_FILE,
    OpenedRequest,
    check_request,
    name_description_file,
    read_members,
    require_readable_size,
    select_members,
)
from quorate.products.requests.rules.answers import (
    CONFIRMATION_TYPE,
    OBJECTION_TYPE,
    REFUSAL_TYPE,
    SEAL_TYPE,
    Confirmation,
    Objection,
    Refusal,
    Release,
    Seal,
    SignedDecision,
    check_decision,
)
from quorate.products.requests.rules.documents import LOG_NAME, STDOUT_NAME, are_notes_about, index_notes, open_document
from quorate.texts.signed import SignedText

DECISION_FILE = "decision.json"
SEAL_FILE = "answer.json"  # the owner's signed statement that the decision is in the record
CONFIRMATIONS_FILE = "reruns.json"
OBJECTION_FILE = "objection.json"
SUM_SALT_FILE = "sum-salt"
SUM_SALT_BYTES = 64
NOTICE_FILE = "INTERNAL.txt"
NOTICE = b"These files are NOT RELEASED. Pass this zip only to the owner's checkers, and never to the analyst.\n"


class OpenedAnswer(NamedTuple):
    """A verified answer, or an internal file if `entry`, the digest of its entry in the owner's record, is empty.
    `confirmers` got the same bytes in a rerun. A decision with `into` goes to a secure sum, and not to the analyst."""

    request: OpenedRequest
    decision: SignedDecision
    outputs: dict[str, bytes]
    entry: str
    confirmers: tuple[str, ...]
    files: Mapping[str, bytes]
    objections: dict[str, str]
    """The reason for each output of an internal file that a further checker has refused."""

    def check_outputs(self) -> dict[str, OutputCheck]:
        """Check the outputs as far as that is possible without the real data."""
        description = self.decision.description
        values = None if any(column.identifying for table in description.tables for column in table.columns) else ()
        rules, code = description.rules, self.request.read_code()
        return check_outputs(self.outputs, rules, values, code)


def name_member(output: str) -> str:
    """Return the name in the zip of a released output."""
    return output if output in (STDOUT_NAME, LOG_NAME) else OUTPUTS + output.removeprefix("./")


def open_answer(path: Path) -> OpenedAnswer:
    """Read and verify an answer or an internal file. Raises BadBundle, OtherVersion or UnreadableFile."""
    return check_answer(read_members(path))


def read_texts(request: OpenedRequest, description_sha256: str) -> tuple[SignedText, SignedText]:
    """Return the envelopes of a request and of one of its descriptions."""
    name = name_description_file(description_sha256)
    if name not in request.files:
        raise BadBundle("the request is not for this description", field=name)
    text = decode_document(request.files[REQUEST_FILE], SignedText, REQUEST_FILE)
    return text, decode_document(request.files[name], SignedText, name)


def check_answer(files: Mapping[str, bytes]) -> OpenedAnswer:
    """Verify the files of an answer or an internal file. Raises BadBundle or OtherVersion."""
    if DECISION_FILE not in files:
        raise BadBundle("the file is neither an answer nor a release that waits for checkers", field="answer")
    require_readable_size(sum(map(len, files.values())) + len(GIT_ATTRIBUTES_TEXT))
    own = (REQUEST_FILE, BUNDLE_FOLDER, DESCRIPTIONS_FOLDER)
    request = check_request({name: data for name, data in files.items() if name.startswith(own)})
    text = decode_document(files[DECISION_FILE], SignedText, DECISION_FILE)
    kind: type[Release | Refusal] = Refusal if text.payload_type == REFUSAL_TYPE else Release
    decision = check_decision(
        text, *read_texts(request, decode_document(text.payload, kind, DECISION_FILE).description)
    )
    is_sealed = SEAL_FILE in files
    expected = {*request.files, DECISION_FILE, *(name_member(file.name) for file in decision.files)}
    expected |= {SEAL_FILE, *files.keys() & {CONFIRMATIONS_FILE}} if is_sealed else {NOTICE_FILE}
    expected |= set() if is_sealed else files.keys() & {OBJECTION_FILE}
    expected |= {SUM_SALT_FILE} if decision.into else set()
    files = {**select_members(files, expected), **request.files}
    if decision.into and len(files[SUM_SALT_FILE]) != SUM_SALT_BYTES:  # the hash does not show where the salt ends
        raise BadBundle("the file has the wrong length", field=SUM_SALT_FILE, fix="get a new copy")
    outputs = {file.name: files[name_member(file.name)] for file in decision.files}
    for file in decision.files:
        if sha256_of(files.get(SUM_SALT_FILE, b""), outputs[file.name]) != file.sha256:
            message = "the file is not the one that the checkers have signed"
            raise BadBundle(message, field=printable(file.name[-200:]), fix="get a new copy")
    entry = _check_seal(files[SEAL_FILE], decision) if is_sealed else ""
    confirmers = _check_confirmations(files[CONFIRMATIONS_FILE], decision) if CONFIRMATIONS_FILE in files else ()
    objections = _check_objection(files[OBJECTION_FILE], decision) if OBJECTION_FILE in files else {}
    return OpenedAnswer(request, decision, outputs, entry, confirmers, files, objections)


def _check_objection(data: bytes, decision: SignedDecision) -> dict[str, str]:
    objection, _, signers = open_document(data, OBJECTION_TYPE, Objection, OBJECTION_FILE)
    is_about_files = objection.refused and are_notes_about(objection.refused, (file.name for file in decision.files))
    if objection.release != decision.text.digest or not is_about_files:
        raise BadBundle("the file objects to another release", field=OBJECTION_FILE)
    if not set(signers).issubset(decision.description.checkers):
        raise BadBundle("the file is not signed by a checker", field=OBJECTION_FILE)
    return index_notes(objection.refused)


def _check_seal(data: bytes, decision: SignedDecision) -> str:
    seal, _, signers = open_document(data, SEAL_TYPE, Seal, SEAL_FILE)
    if (seal.decision, signers) != (decision.text.digest, (decision.description.owner,)) or decision.into:
        raise BadBundle(f"the owner has not recorded this {decision.kind} as an answer", field=SEAL_FILE)
    if decision.missing:
        message = f"only {len(decision.checkers)} of the {decision.description.threshold} required checkers have signed"
        raise BadBundle(message, field=DECISION_FILE)
    return seal.entry


def _check_confirmations(data: bytes, decision: SignedDecision) -> tuple[str, ...]:
    confirmation, _, signers = open_document(data, CONFIRMATION_TYPE, Confirmation, CONFIRMATIONS_FILE)
    if confirmation.release != decision.text.digest or not decision.files:
        raise BadBundle("the file confirms another release", field=CONFIRMATIONS_FILE)
    return signers
