"""Releases files of a held run, or refuses a request.

The order is: opening, signatures of the checkers, entry in the record, answer. Each write is atomic, and all but the
entry follow from the held run. So a repeated call finishes a killed one, and no answer exists without its entry.
"""

from __future__ import annotations

import contextlib
import io
import os
from collections.abc import Mapping
from pathlib import Path
from typing import NamedTuple

from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

from quorate.bundle.format import encode_document, sha256_of
from quorate.bundle.signatures import did_of_key
from quorate.bundle.writer import write_bundle
from quorate.errors import InvalidField, PolicyRefused, QuorateError, WrongKey
from quorate.files.file_formatting import printable
from quorate.files.private import FILE_MODE, replace_file
from quorate.files.zip_archives import ZipEntry, write_zip
from quorate.products.requests.client import answer_files as layout
from quorate.products.requests.client.answer_files import OpenedAnswer, check_answer, open_answer, read_texts
from quorate.products.requests.client.held_checks import require_readable_size
from quorate.products.requests.client.held_runs import HeldRun, list_held
from quorate.products.requests.client.published import find_published
from quorate.products.requests.client.record import append_entry, list_decisions, lock_record
from quorate.products.requests.client.request_files import OpenedRequest
from quorate.products.requests.rules import answers as forms
from quorate.products.requests.rules.answers import AnswerOpening, Refusal, Release, ReleasedFile, Seal
from quorate.products.requests.rules.documents import LOG_NAME, add_signature, sign_document
from quorate.publishing.signing_key import load_signing_key
from quorate.texts.signed import SignedText

OPENING_FILE = "answer.opening"
INTERNAL_PREFIX = "INTERNAL-"


class Decision(NamedTuple):
    """With an `entry` in the record, `path` is the answer, or None for a secure sum. Without one, nothing is released
    yet, and `path` is the internal file, which `missing` more checkers must sign before the owner can finish."""

    path: Path | None
    missing: int
    entry: str
    opening: Path | None = None

    def describe_next_step(self) -> str:
        """Return the sentence that tells a checker what to do now."""
        if self.entry:
            return f"send {self.path} to the analyst" if self.path else "the release is recorded"
        command = f"quorate request release {self.path}"
        if not self.missing:
            return f"nothing is released yet; return the file to the owner, who finishes with: {command}"
        needed = "1 more checker" if self.missing == 1 else f"{self.missing} more checkers"
        return f"nothing is released yet; {needed} must sign with: {command}"


def name_answer(request_sha256: str) -> Path:
    """Return the default name of an answer. It is the same for a release and a refusal."""
    return Path(f"answer-{request_sha256[:8]}.zip")


def list_releasable(held: HeldRun) -> list[str]:
    """Return the outputs that were both asked for and produced, or only the log if the run has failed."""
    return [LOG_NAME] if held.facts.failure else [name for name in held.request.request.asked if name in held.outputs]


def release_files(held: HeldRun, approved: Mapping[str, str], out: Path, *, into: str = "") -> Decision:
    """Sign the release of outputs, and write the answer if enough checkers have signed, or else the internal file.

    `approved` has the SHA-256 of the bytes that the checker was shown, by name. With `into`, no answer is written.
    """
    key = load_signing_key()
    contents = _read_approved(held, approved)
    opening = _build_opening(held)
    salt = sha256_of(opening.salt.encode(), b"sum").encode() if into else b""
    digests = {name: output.sha256 for name, output in held.outputs.items()}
    release = Release(
        request=held.facts.request_sha256,
        description=held.facts.description_sha256,
        seed=forms.digest_seed(opening),
        outcome=forms.digest_outcome(opening, bool(held.facts.failure), digests),
        files=tuple(ReleasedFile(name, sha256_of(salt, content)) for name, content in contents.items()),
        into=into,
    )
    members = {layout.name_member(name): content for name, content in contents.items()}
    members |= {layout.SUM_SALT_FILE: salt} if into else {}
    draft = _build_draft(held.request, sign_document(forms.RELEASE_TYPE, release, key), members)
    _require_allowed_types(draft)
    _find_same_decision(out, draft)
    internal = out.with_name(INTERNAL_PREFIX + out.name)
    draft = _find_same_decision(internal, draft) or draft
    replace_file(held.folder / OPENING_FILE, encode_document(opening))
    recorded = (entry.decision.text.digest for entry in list_decisions(release.request))
    if draft.decision.missing and draft.decision.text.digest not in recorded:
        _write_internal(internal, draft.files)
        return Decision(internal, draft.decision.missing, "", held.folder / OPENING_FILE)
    return _finish(draft, out, key)._replace(opening=held.folder / OPENING_FILE)


def open_internal(path: Path) -> OpenedAnswer:
    """Read and verify the internal file that another checker has passed on."""
    draft = open_answer(path)
    if draft.entry or not draft.decision.files:
        said = printable(f"{path} is not a release that waits for checkers")
        raise InvalidField(said, field="file", fix="check an answer with quorate verify")
    return draft


def countersign(path: Path, decision_sha256: str) -> Decision:
    """Add the user's signature to an internal file. `decision_sha256` is that of the release that the user was shown.

    A checker who does not agree signs nothing, and tells the owner.
    """
    key = load_signing_key()
    draft = open_internal(path)
    if draft.decision.text.digest != decision_sha256:
        raise PolicyRefused(f"{path} was replaced after it was shown", field="file", fix="look at it again")
    if did_of_key(key) not in draft.decision.description.checkers:
        said = f"your key {did_of_key(key)} is not among the checkers of {draft.decision.description.name}"
        raise WrongKey(said, field="key", fix="pass the file to a checker whom the description lists")
    _require_allowed_types(draft)
    signed = check_answer({**draft.files, layout.DECISION_FILE: add_signature(draft.decision.text, key).to_bytes()})
    _write_internal(path, signed.files)
    return Decision(path, signed.decision.missing, "")


def finish_release(path: Path, out: Path) -> Decision:
    """Record the release in an internal file that enough checkers have signed, and write its answer."""
    draft = open_internal(path)
    if draft.decision.missing:
        return Decision(path, draft.decision.missing, "")
    if draft.decision.into:
        said = "this release is for a secure sum, so it has no answer"
        raise InvalidField(said, field="file", fix="put the file back in its place, and repeat the command with --into")
    held = next((held for held in list_held() if is_release_of(draft.decision, held)), None)
    return _finish(draft, out, load_signing_key())._replace(opening=held.folder / OPENING_FILE if held else None)


def is_release_of(decision: forms.SignedDecision, held: HeldRun) -> bool:
    """Return whether a decision releases files of this very run."""
    release = decision.document
    is_for_request = release.request == held.facts.request_sha256
    return is_for_request and isinstance(release, Release) and release.seed == forms.digest_seed(_build_opening(held))


def refuse_request(held: HeldRun, reason: str, out: Path) -> Decision:
    """Record and write the refusal of a held run's request."""
    return write_refusal(held.request, held.facts.description_sha256, reason, out)


def write_refusal(request: OpenedRequest, description_sha256: str, reason: str, out: Path) -> Decision:
    """Record and write a refusal. It gets nothing of a run, so it cannot show whether or how one has ended."""
    if not reason.strip() or len(reason) > forms.REASON_CHARACTERS_MAX or reason != printable(reason):
        limit = f"1 to {forms.REASON_CHARACTERS_MAX:,} characters"
        raise InvalidField("the reason must be one line of plain text", field="reason", limit=limit, fix="reword it")
    key = load_signing_key()
    text = sign_document(forms.REFUSAL_TYPE, Refusal(request.sha256, description_sha256, reason), key)
    return _finish(_build_draft(request, text, {}), out, key)


def require_zip_place(path: Path, field: str = "out") -> None:
    """Raise InvalidField unless a zip can be written to `path`."""
    if path.suffix.lower() != ".zip" or not path.parent.is_dir() or not os.access(path.parent, os.W_OK):
        said = printable(f"{path} is not the name of a zip file in a writable directory")
        raise InvalidField(said, field=field, fix="use a name that ends with .zip, in a directory of your own")


def _read_approved(held: HeldRun, approved: Mapping[str, str]) -> dict[str, bytes]:
    releasable = list_releasable(held)
    if not approved or approved.keys() - releasable:
        what = "the log of this failed run" if held.facts.failure else "outputs that were asked for and produced"
        fix = printable(f"choose from {', '.join(releasable) or 'none'}; or use quorate request refuse")
        raise PolicyRefused(f"a release must name files, and can have only {what}", field="file", fix=fix)
    require_readable_size(held, approved)
    contents = {name: held.read_output(name) for name in sorted(approved)}
    for name, content in contents.items():
        if sha256_of(content) != approved[name]:
            raise PolicyRefused(printable(f"{name} is not the file that was shown"), field="file", fix="look again")
    return contents


def _build_opening(held: HeldRun) -> AnswerOpening:
    salts = find_published(held.facts.description_sha256).salts
    return AnswerOpening("quorate answer opening 1", held.facts.seed, held.facts.salt, salts, held.facts.limits)


def _build_draft(request: OpenedRequest, text: SignedText, members: Mapping[str, bytes]) -> OpenedAnswer:
    own = {layout.DECISION_FILE: text.to_bytes(), layout.NOTICE_FILE: layout.NOTICE}
    return check_answer({**request.files, **members, **own})


def _require_allowed_types(draft: OpenedAnswer) -> None:
    for name, check in draft.check_outputs().items():
        if not check.is_type_allowed:
            said = printable(f"the type of {name} is not one that the description allows to leave")
            limit = ", ".join(draft.decision.description.rules.types)
            raise PolicyRefused(said, field="file", limit=printable(limit), fix="release the other files")


def _find_same_decision(path: Path, draft: OpenedAnswer) -> OpenedAnswer | None:
    """Return what an earlier call has written to `path`. Raises InvalidField if something else is there."""
    require_zip_place(path)
    if not os.path.lexists(path):
        return None
    with contextlib.suppress(QuorateError):
        found = open_answer(path)
        is_named_internal = path.name.startswith(INTERNAL_PREFIX)
        if found.decision.text.digest == draft.decision.text.digest and bool(found.entry) != is_named_internal:
            return found
    raise InvalidField(
        printable(f"{path} exists, and would be lost"), field="out", fix="choose another name with --out"
    )


def _write_internal(path: Path, files: Mapping[str, bytes]) -> None:
    buffer = io.BytesIO()
    entries = (ZipEntry(name, len(data), [data], is_compressed=False) for name, data in sorted(files.items()))
    write_zip(buffer, entries, FILE_MODE)
    replace_file(path, buffer.getvalue())


def _finish(draft: OpenedAnswer, out: Path, key: Ed25519PrivateKey) -> Decision:
    decision = draft.decision
    if did_of_key(key) != decision.description.owner:
        raise WrongKey("only the owner of the data can record an answer", field="key", fix="ask the owner to finish")
    with lock_record(key) as record:
        is_written = _find_same_decision(out, draft) is not None
        about = [entry for entry in record if entry.decision.document.request == draft.request.sha256]
        entry = next((entry for entry in about if entry.decision.text.digest == decision.text.digest), None)
        if entry is None and not decision.files and any(earlier.decision.files for earlier in about):
            said = "files of this request are already released, and a refusal would not take them back"
            raise PolicyRefused(said, field="id", fix="quorate request list shows them")
        entry = entry or append_entry(record, decision, read_texts(draft.request, decision.document.description), key)
        if not decision.into and not is_written:
            seal = sign_document(
                forms.SEAL_TYPE, Seal("quorate answer 1", decision.text.digest, entry.text.digest), key
            )
            files = {name: data for name, data in draft.files.items() if name != layout.NOTICE_FILE}
            sealed = {layout.DECISION_FILE: entry.decision.text.to_bytes(), layout.SEAL_FILE: seal.to_bytes()}
            write_bundle(out, files | sealed)
    return Decision(None if decision.into else out, 0, entry.text.digest)
