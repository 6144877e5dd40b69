"""Lets a second person rerun and countersign an answer, given the real data and the opening (its seed and salts)."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path
from typing import NamedTuple

from quorate.bundle.format import DOCUMENT_BYTES_MAX, decode_document
from quorate.bundle.large_folder import stamp_file
from quorate.bundle.writer import write_bundle
from quorate.client.results.large_files import hash_content
from quorate.errors import BadBundle, InvalidField, JobFailed, WrongKey, quote_word
from quorate.files.file_formatting import printable
from quorate.files.private import lock_folder
from quorate.files.saved_text import read_bytes
from quorate.products.requests.client.admission import read_descriptions
from quorate.products.requests.client.answer_files import CONFIRMATIONS_FILE, OpenedAnswer, check_answer, open_answer
from quorate.products.requests.client.held_runs import draft_held_run
from quorate.products.requests.client.published import digest_salted
from quorate.products.requests.client.real_runs import prepare_request, run_on_tables
from quorate.products.requests.rules import answers as forms
from quorate.products.requests.rules.answers import AnswerOpening, Confirmation, Release
from quorate.products.requests.rules.documents import LOG_NAME, add_signature, sign_document
from quorate.publishing.signing_key import load_signing_key
from quorate.texts.signed import SignedText


class Comparison(NamedTuple):
    """A rerun's result. `differing` names the released files it did not reproduce. `withheld` counts other outputs."""

    differing: list[str]
    has_same_outcome: bool
    withheld: int

    @property
    def is_same(self) -> bool:
        return self.has_same_outcome and not self.differing


async def rerun_answer(answer: OpenedAnswer, places: Mapping[str, Path], opening_file: Path) -> Comparison:
    """Repeat the run on the real files at `places`, which are keyed by the paths of their tables."""
    release = answer.decision.document
    if not isinstance(release, Release):
        raise InvalidField("a refusal has no run to repeat", field="bundle", fix="check it with quorate verify")
    opening = decode_document(read_bytes(opening_file, "opening", DOCUMENT_BYTES_MAX), AnswerOpening, str(opening_file))
    if forms.digest_seed(opening) != release.seed:
        message = printable(f"nothing was run, because {opening_file} is the opening of another answer")
        raise WrongKey(message, field="opening", fix="ask the owner for the opening of this answer")
    tables = read_descriptions(answer.request)[release.description].tables
    if odd := sorted(places.keys() ^ {table.path for table in tables}):
        fix = "pass " + " ".join(f"--file {quote_word(table.path)}=PATH" for table in tables)
        raise InvalidField(printable(f"{odd[0]} is missing, or is no table of this answer"), field="file", fix=fix)
    files = {path: stamp_file(place) for path, place in places.items()}
    for table in tables:
        if digest_salted(opening.tables.get(table.path, ""), files[table.path]) != table.real_sha256:
            message = printable(f"nothing was run, because {table.path} is not the owner's file")
            raise WrongKey(message, field="file", fix="copy it again, without converting its line endings")
    await prepare_request(answer.request, lambda line: None)
    with draft_held_run() as scratch:
        async with run_on_tables(answer.request, files, opening.seed, opening.limits, scratch) as result:
            digests = {name: hash_content(content).hex() for name, content in result.contents.items()}
    if result.failure and LOG_NAME not in answer.outputs:
        raise JobFailed(printable(f"nothing was confirmed, because the rerun failed: {result.failure}"), field="rerun")
    return Comparison(
        differing=[file.name for file in release.files if digests.get(file.name) != file.sha256],
        has_same_outcome=forms.digest_outcome(opening, bool(result.failure), digests) == release.outcome,
        withheld=len(digests.keys() - answer.outputs.keys() - {LOG_NAME}),
    )


def confirm_answer(path: Path, release_sha256: str) -> None:
    """Add the user's statement that its rerun gave the same bytes to the answer at `path`."""
    with lock_folder(path.resolve().parent, is_required=False):
        answer = open_answer(path)
        if answer.decision.text.digest != release_sha256:
            raise BadBundle("the answer was replaced during the run", field="bundle", fix="run the command again")
        key = load_signing_key()
        if earlier := answer.files.get(CONFIRMATIONS_FILE):
            text = add_signature(decode_document(earlier, SignedText, CONFIRMATIONS_FILE), key)
        else:
            text = sign_document(forms.CONFIRMATION_TYPE, Confirmation(release_sha256), key)
        write_bundle(path, check_answer({**answer.files, CONFIRMATIONS_FILE: text.to_bytes()}).files)
