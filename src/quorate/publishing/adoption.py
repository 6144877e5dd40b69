"""Checks and signs bundles from the user's own remote host, which has no signing key and cannot ask for consent.

A *withheld* file is private: a bundle lists only its salted digest. The salts are in an *opening* file beside it.
"""

from __future__ import annotations

import os
from collections.abc import Collection, Iterator, Mapping, Sequence
from pathlib import Path
from typing import NamedTuple

from quorate.bundle import format as layout
from quorate.bundle.format import name_by_content
from quorate.bundle.large_folder import locate_large_folder
from quorate.bundle.reader import Bundle, open_bundle
from quorate.bundle.signatures import check_signature, did_of_key, sign_again
from quorate.bundle.verify import check_bundle
from quorate.bundle.writer import add_evidence, write_bundle
from quorate.errors import BadBundle, Fix, Options, PolicyRefused, WrongKey
from quorate.files.file_formatting import some
from quorate.files.job_paths import name_of
from quorate.publishing.citation import CITATION_FILE, read_citation
from quorate.publishing.large_copies import draft_large_folder
from quorate.publishing.making import MadeBundle
from quorate.publishing.private_data import decisions, withholding
from quorate.publishing.private_data.decisions import Consent
from quorate.publishing.private_data.derived_outputs import (
    Answers,
    decide,
    find_private_steps,
    is_among,
    list_derived,
    list_other_names,
    require_answers,
)
from quorate.publishing.private_data.disclosure import (
    LOG,
    ONLY_NAME,
    STDOUT,
    UNNAMED,
    NamedInputs,
    PublicFile,
    remember_consent,
    require_consent,
)
from quorate.publishing.private_data.found_code import FoundCode
from quorate.publishing.progress import Progress
from quorate.publishing.project_view import is_users_file, list_parents
from quorate.publishing.signing_key import load_signing_key
from quorate.publishing.writing import keep_signatures, require_free_place


class LocalProject(NamedTuple):
    """The files sent to the host. `sent` has their SHA-256; `named` has the job paths of those that the user named,
    and `given` the local paths that the user's options name."""

    sent: Mapping[Path, str]
    named: Collection[str]
    given: tuple[str, ...] = ()


def adopt_bundle(fetched: Path, path: Path, project: LocalProject, consent: Consent, progress: Progress) -> MadeBundle:
    """Check the host's bundle, and write it to `path` with the user's signature in place of the host's.

    Raises a UserError or a WorldError.
    """
    key = load_signing_key()
    require_free_place(path, key)
    with open_bundle(fetched) as bundle, draft_large_folder(path) as draft:
        report = check_bundle(bundle)
        if [one.action for one in report.signers] != [
            "made"
        ] or bundle.large_files.keys() != bundle.large_copies.keys():
            raise BadBundle("the host has returned an incomplete bundle", field="bundle", fix="repeat the command")
        # The host cannot know that this machine would name no authors, as when the user has a pseudonym.
        if report.citation and not read_citation(consent.private_names, lambda label, text: None):
            message = "the host's bundle names the authors, which a bundle of this machine would not do"
            raise PolicyRefused(message, field="bundle", fix=f"add --withhold {CITATION_FILE}")
        public = list(_list_public_files(bundle, project, consent.private_names))
        _require_withheld(public, consent.private_names)
        outputs = [name_of(file.path) for file in bundle.outcome.withheld if file.path != layout.WITHHELD_STDOUT]
        decisions.save_withheld(consent.withheld, list_other_names(consent, outputs), progress)
        derived, answers = _decide_derived(bundle, consent, progress)
        shown = [*public, *_list_other_parts(bundle, project)]
        require_consent(shown, consent)
        remember_consent(shown, consent, progress)
        require_answers(answers, public, consent)
        files = {name: bundle.read(name) for name in bundle.contents}
        signature = sign_again(files.pop(next(name for name in files if name.startswith(layout.SIGNATURES))), key)
        files[name_by_content(layout.SIGNATURES, signature)] = signature
        for name, file in bundle.large_files.items():
            draft.add(file, bundle.large_copies[name])
        private = (*(one.path for one in bundle.recipe.withheld), *(one.path for one in bundle.outcome.withheld))
        _merge_openings(withholding.opening_beside(fetched), withholding.opening_beside(path))
        with draft.commit():
            write_bundle(path, keep_signatures(path, files))
    decisions.save_disclosed(consent, progress)
    return MadeBundle(
        path=path,
        signer=did_of_key(key),
        report=report,
        stdout=files[layout.STDOUT],
        opening=withholding.opening_beside(path) if private else None,
        large_folder=locate_large_folder(path) if report.large_files else None,
        public=(*(file.name for file in public[:-2]), *([CITATION_FILE] if report.citation else [])),
        private=tuple(map(withholding.name_output, private)),
        derived=tuple(derived),
    )


def adopt_signature(path: Path, bundle_id: str, host_signature: bytes) -> None:
    """Sign the host's statement about a rerun with the user's key, and add it to the bundle. Raises a UserError."""
    signature = sign_again(host_signature, load_signing_key())
    name = name_by_content(layout.SIGNATURES, signature)
    with open_bundle(path) as bundle:
        own = check_signature(bundle.with_evidence(name, signature), name)
        earlier = {(one.did, one.action, one.agrees) for one in check_bundle(bundle).signers}
    if own.action != "reran":
        raise BadBundle("the host's statement is not about a rerun", field="sign", fix="rerun it on another machine")
    if not (own.agrees and (own.did, "reran", True) in earlier):
        add_evidence(path, bundle_id, layout.SIGNATURES, signature)


def _list_public_files(bundle: Bundle, project: LocalProject, withheld: Sequence[str]) -> Iterator[PublicFile]:
    """Yield the files that the bundle would publish. The standard output and the log come last."""

    def read_head(name: str) -> bytes:
        if large := bundle.large_copies.get(name):
            return next(large.read_blocks(), b"")
        return bundle.read(name) if name in bundle.contents else b""

    placeholders = set((bundle.outcome.report or layout.NO_REPORT).placeholders)
    named = NamedInputs((*project.given, *withheld), (file.path for file in bundle.recipe.inputs))
    code = FoundCode(bundle.recipe)
    outputs = {file.path for file in bundle.outcome.files}
    copies: dict[str, list[Path]] = {}
    for place, sha256 in project.sent.items():
        copies.setdefault(sha256, []).append(place)
    for file in (one for one in bundle.recipe.inputs if is_users_file(one.path) and not one.is_withheld):
        own = Path(name_of(file.path))
        # A file may have another name in the job. Then each file with its content counts as its source.
        others = copies.get(file.sha256, []) if file.size_bytes else []
        head = read_head(layout.INPUTS + file.path)
        found = UNNAMED if file.path not in placeholders else "" if file.path in outputs else ONLY_NAME
        if any(named.covers(file.path, one) for one in others or [own]) or not code.may_be_data(file.path, head):
            found = ""
        for source in [own] if not others or own.resolve() in map(Path.resolve, others) else others:
            yield PublicFile(os.path.relpath(source), source, head, file.path in project.named, found)
    for path in (file.path for file in bundle.outcome.files if not file.is_withheld):
        yield PublicFile(name_of(path), None, read_head(layout.OUTPUTS + path), False)
    yield PublicFile(STDOUT, None, read_head(layout.STDOUT), False)
    yield PublicFile(LOG, None, read_head(layout.LOG), False)


def _list_other_parts(bundle: Bundle, project: LocalProject) -> Iterator[PublicFile]:
    """Yield the standard input, and the directories of which the bundle has only the names."""
    if bundle.recipe.stdin.size_bytes:
        yield PublicFile(layout.STDIN, None, bundle.read(layout.STDIN), False)
    if isinstance(runtime := bundle.recipe.runtime, layout.NativeRuntime):
        named = NamedInputs(project.given, ())
        for path in set(runtime.settings.empty_folders) - list_parents([file.path for file in bundle.outcome.files]):
            if (name := name_of(path)).strip("./") and not named.covers(path, Path(name)):
                yield PublicFile(name, None, b"", False, ONLY_NAME)


def _decide_derived(bundle: Bundle, consent: Consent, progress: Progress) -> tuple[list[str], Answers]:
    """Return the public outputs that derive from withheld files, and the new answers about them.

    Raises PolicyRefused if one is to stay private.
    """
    outcome = bundle.outcome
    steps = (outcome.report or layout.NO_REPORT).steps
    withheld = {*(file.path for file in bundle.recipe.withheld), *(file.path for file in outcome.withheld)}
    public = [file.path for file in outcome.files if not file.is_withheld]
    derived = [*map(name_of, list_derived(steps, withheld, public))]
    if outcome.stdout.size_bytes and (find_private_steps(steps, withheld) if steps else withheld):
        derived.append(STDOUT)
    earlier = {*consent.decisions.private_outputs, *consent.private_names}
    names = [*map(name_of, public), *([STDOUT] if outcome.stdout.size_bytes else [])]
    answers = Answers(private=[name for name in names if is_among(name, earlier)])
    if not answers.private:
        answers = decide(derived, {}, consent)
        decisions.save_answers(answers.private, answers.public, progress)
    if answers.private:
        message = f"no bundle was written, because the host has made it before you withheld {some(answers.private)}"
        raise PolicyRefused(message, field="withhold", fix="repeat the command; the host skips the finished steps")
    return derived, answers


def _require_withheld(public: Sequence[PublicFile], withheld: Sequence[str]) -> None:
    """Raise PolicyRefused if a public file resolves to a withheld path. Placeholders (empty or all zeros) are exempt.

    The host cannot detect that a symbolic link leads to a withheld file outside the project.
    """
    tops = [Path(name).expanduser().resolve() for name in withheld]
    for file in public:
        if file.source and file.head.strip(b"\0") and any(map(file.source.resolve().is_relative_to, tops)):
            fix = Fix("add ", Options(withhold=[file.name]))
            raise PolicyRefused(f"the bundle would publish the withheld {file.name}", field="withhold", fix=fix)


def _merge_openings(fetched: Path, own: Path) -> None:
    """Merge the host's salts and seeds into the user's. The host returns a file only if it has added some."""
    if fetched.exists():
        hosted = withholding.read_opening(fetched)
        salts = hosted.salts
        known = withholding.choose_salts(own, ())
        if any(known.get(path, salt) != salt for path, salt in salts.items()):
            raise WrongKey(f"{own} has changed since the run began", field="opening", fix="repeat the command")
        withholding.write_opening(own, known | salts, hosted.starts)
