"""Writes the bundle of a run on this machine, or of a job that providers have voted on."""

from __future__ import annotations

import contextlib
import os
from collections.abc import Iterable, Mapping
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, NamedTuple
from urllib.parse import quote

import msgspec
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

from quorate.bundle import format as layout
from quorate.bundle.format import (
    DisclosedDataSet,
    InputFile,
    OutputFile,
    ReceiptFile,
    RunOutcome,
    RunReport,
    content_of,
    encode_document,
    name_by_content,
    require_portable_paths,
    sha256_of,
)
from quorate.bundle.job_values import describe_result_tree
from quorate.bundle.large_folder import StampedFile
from quorate.bundle.listing import is_bundle
from quorate.bundle.reader import Bundle, open_bundle
from quorate.bundle.signatures import Signing, check_signature, did_of_key, sign_outcome
from quorate.bundle.ssh_signatures import FINGERPRINT_PREFIX
from quorate.bundle.verify import BundleCheck, check_bundle, require_publishable
from quorate.bundle.writer import write_bundle
from quorate.client.records.run_record_check import RunRecord
from quorate.client.results.array_elements import Element
from quorate.client.results.large_files import LargeContent, hash_content, list_contents, measure_content
from quorate.client.user_text.user_warnings import describe_refutation
from quorate.errors import AlreadyRefuted, BadBundle, InvalidField, NotFinished, PolicyRefused, QuorateError
from quorate.model.runs.workspace import RunInput
from quorate.model.serialization.codec import decode, encode
from quorate.publishing.differences import hash_salted
from quorate.publishing.large_copies import LargeFolderDraft, fetch_data_set, require_space_beside
from quorate.publishing.needed_limits import lower_output_limit
from quorate.publishing.packages import carry_own_wheels
from quorate.publishing.private_data.withholding import (
    require_no_copies,
    require_no_copies_in_large_file,
    require_no_secret_inputs,
)
from quorate.publishing.project_view import is_users_file
from quorate.publishing.recipe_runs import JobParts, RecipeRun, read_run, require_bundle_terms
from quorate.texts.strict_parsers import time_text
from quorate.verify.methods import OWN, method_of

if TYPE_CHECKING:
    from quorate.client.client import Client
    from quorate.client.teams.job_copies import OriginalJob

SETTLING_S = 30.0  # how long to wait for the settlement of a job that already has its result
RO_CRATE = "https://w3id.org/ro/crate/1.1"
_CRATE_DESCRIPTION = "The code, data and results of one run of an analysis, as a Quorate bundle that can be rerun."


class VotedRun(NamedTuple):
    """A job's run and result, and the receipt file that links its receipt to both."""

    run: RecipeRun
    result: Element
    receipt_file: bytes


class FormatAdditions(NamedTuple):
    """The parts that bundle format 2 adds: a `report`, a `log`, and the salts of the outputs to withhold.

    The log is left out if any file is withheld, because warnings may quote data.
    """

    report: RunReport | None = None
    log: bytes | None = None
    output_salts: Mapping[str, str] = {}


NO_ADDITIONS = FormatAdditions()


def require_publishable_run(run: RecipeRun) -> None:
    """Raise a UserError if readers would reject the run, or if it would publish a secret."""
    require_no_secret_inputs(run)
    require_no_copies(run)
    require_acceptable_recipe(run)


def require_acceptable_recipe(run: RecipeRun) -> None:
    """Raise PolicyRefused if readers would reject the recipe."""
    try:
        require_portable_paths((file.path for file in run.recipe.inputs), "file")
        require_publishable(run.recipe)
    except BadBundle as error:
        message = f"readers would reject the bundle: {error.field}: {error.message}"
        raise PolicyRefused(
            message, field="bundle", limit=error.limit, fix=error.fix or "correct that, and run the command again"
        ) from None


def require_free_place(path: Path, key: Ed25519PrivateKey, job: str = "") -> None:
    """Raise InvalidField unless a new bundle can be written to `path` without losing anything.

    It may replace an earlier bundle, unless that has somebody else's signature or the receipt of a job other than
    `job`.
    """
    if path.suffix.lower() != ".zip" or path.is_dir():
        raise InvalidField(
            f"{path} is not a valid name for a zip file", field="bundle", fix="choose a name such as study.zip"
        )
    if not path.parent.is_dir() or not os.access(path.parent, os.W_OK):
        fix = "choose a file in a directory that you can write to"
        raise InvalidField(f"{path.parent} is not a writable directory", field="bundle", fix=fix)
    if not os.path.lexists(path):
        return
    what = "exists, and is not a valid bundle"
    with contextlib.suppress(QuorateError), contextlib.ExitStack() as stack:
        if is_bundle(path):
            if not _has_other_evidence(stack.enter_context(open_bundle(path)), did_of_key(key), job):
                return
            what = "has receipts or other people's signatures, which would be lost"
    raise InvalidField(f"{path} {what}", field="bundle", fix="choose another name, or move that file away")


def _has_other_evidence(bundle: Bundle, did: str, job: str) -> bool:
    signers = [check_signature(bundle, name) for name in bundle.signatures]
    # `quorate sign` signs the user's own statement again with an SSH key. Such a signature counts as the user's.
    repeated = (one for one in signers if one.did.startswith(FINGERPRINT_PREFIX))
    own = {did, *(one.did for one in repeated if msgspec.structs.replace(one, did=did) in signers)}
    if any(one.did not in own for one in signers):
        return True
    return bool(bundle.receipts) and any(report.job != job for report in check_bundle(bundle).receipts)


def describe_outcome(result: Element, salts: Mapping[str, str] = {}) -> RunOutcome:
    """Return the digests of a result. The outputs that have a salt are withheld."""
    files = tuple(
        OutputFile(path, hash_salted(salts[path], content), None)
        if path in salts
        else OutputFile(path, hash_content(content).hex(), measure_content(content), isinstance(content, LargeContent))
        for path, content in sorted(list_contents(result.files).items())
    )
    return RunOutcome(
        result.status, result.exit_code, content_of(result.written), files, tree=describe_result_tree(result.record)
    )


def publish(
    draft: LargeFolderDraft,
    run: RecipeRun,
    result: Element,
    signing: Signing,
    receipt_file: bytes = b"",
    additions: FormatAdditions = NO_ADDITIONS,
) -> BundleCheck:
    """Write `draft.bundle` and its large files, and return a reader's check. Raises a UserError or a WorldError."""
    report, log, output_salts = additions
    recipe = msgspec.structs.replace(run.recipe, format=_choose_format(run.recipe, report))
    if recipe.format != layout.FORMAT:
        report = report or layout.NO_REPORT
    recipe_text = encode_document(recipe)
    outcome = describe_outcome(result, output_salts)
    if recipe.withheld or outcome.withheld:
        log = None
    outcome = msgspec.structs.replace(
        outcome, report=report or msgspec.UNSET, log=content_of(log) if log else msgspec.UNSET
    )
    crate = encode_crate(report.citation, recipe, outcome) if report and report.citation else None
    if crate:
        outcome = msgspec.structs.replace(outcome, crate=content_of(crate))
    contents = {path: content for path, content in list_contents(result.files).items() if path not in output_salts}
    signature = sign_outcome(sha256_of(recipe_text), outcome, signing)
    files = {
        layout.RECIPE: recipe_text,
        layout.OUTCOME: encode_document(outcome),
        layout.STDOUT: result.written,
        name_by_content(layout.SIGNATURES, signature): signature,
        **({layout.LOG: log} if log else {}),
        **({layout.CRATE: crate} if crate else {}),
        **({layout.STDIN: run.stdin} if run.stdin else {}),
        **({name_by_content(layout.RECEIPTS, receipt_file): receipt_file} if receipt_file else {}),
        **{layout.INPUTS + one.path: run.files[one.path] for one in run.recipe.zipped_inputs},
        **{layout.WHEELS + name: content for name, content in run.wheels.items()},
        **{build.carried_path: run.sources[build.source.sha256] for build in recipe.carried_builds},
        **{layout.OUTPUTS + name: content for name, content in contents.items() if isinstance(content, bytes)},
    }
    large: list[tuple[InputFile | OutputFile, StampedFile | LargeContent]] = [
        *((file, run.large[file.path]) for file in run.recipe.large_inputs),
        *((file, content) for file in outcome.files if isinstance(content := contents.get(file.path), LargeContent)),
    ]
    require_space_beside(draft.bundle, sum(file.size_bytes or 0 for file, _ in large if not draft.has(file)))
    for file, source in large:
        require_no_copies_in_large_file(run, file.path, draft.add(file, source))
    files = keep_signatures(draft.bundle, files)
    check = _check_as_reader(files, draft.folder)
    with draft.commit():
        write_bundle(draft.bundle, files)
    return check


def _choose_format(recipe: layout.Recipe, report: RunReport | None) -> str:
    """Return the oldest format that can hold the bundle, so that as many releases as possible read it."""
    if recipe.needs_fourth_format:
        return layout.FOURTH_FORMAT
    if recipe.needs_sources_format:
        return layout.SOURCES_FORMAT
    return layout.REPORT_FORMAT if report or recipe.builds else layout.FORMAT


def keep_signatures(path: Path, files: dict[str, bytes]) -> dict[str, bytes]:
    """Return the files of a new bundle, but with the signatures of an equal bundle at `path` if that has several."""
    with contextlib.suppress(QuorateError), open_bundle(path) as earlier:
        is_equal = all(earlier.read(name) == files[name] for name in (layout.RECIPE, layout.OUTCOME))
        actions = [check_signature(earlier, name).action for name in earlier.signatures]
        if is_equal and actions[1:] and "made" in actions:
            unsigned = {name: data for name, data in files.items() if not name.startswith(layout.SIGNATURES)}
            return unsigned | {name: earlier.read(name) for name in earlier.signatures}
    return files


def _check_as_reader(files: Mapping[str, bytes], large_folder: Path) -> BundleCheck:
    try:
        return check_bundle(Bundle.in_memory(files, large_folder))
    except BadBundle as error:
        message = f"nothing was written, because readers would reject the bundle: {error.field}: {error.message}"
        raise PolicyRefused(message, field="bundle", limit=error.limit) from None


async def read_voted_run(client: Client, job: str, draft: LargeFolderDraft) -> VotedRun:
    """Fetch the run, the result and the receipt of a job that providers have voted on.

    The large inputs are stored in `draft`. Raises a UserError for a job that cannot become a bundle.
    """
    view = await client.status(job)
    if view.has_result and not view.settled:
        view = await client.wait_settled(view.job, SETTLING_S)
    if view.refuted_by:
        raise AlreadyRefuted(describe_refutation(view), field="job", fix="run the job again")
    if not view.has_result:
        raise NotFinished(
            "a bundle needs a result, and this job has none", field="job", fix="check the job with quorate status"
        )
    if view.votes_on_files:
        message = "a bundle records all output of a run, but this job has voted only on the files of its --vote-on"
        raise InvalidField(message, field="job", fix="run the job again without that option")
    original = await client.team.open_job(view.job, require_bundle_terms)
    if original.core.segment:
        message = f"a bundle records one whole run, but this job is segment {original.core.segment} of a chain"
        raise InvalidField(message, field="job", fix="save the chain's receipt with quorate receipt ID")
    found = await client.result(view.job)
    (result,) = found.read_runs()
    if found.earlier or not result.ok:
        what = "has continued a stopped job" if found.earlier else "has failed"
        raise InvalidField(
            f"a bundle records one successful run, but this job {what}", field="job", fix="run the job again"
        )
    origin = client.origin_of(view.job)
    RunRecord(origin, [result]).require_complete(None)
    receipt = await client.receipt(view.job)
    if receipt.verdict.rule == method_of(OWN).rule:
        message = "the job ran on your own node, so no provider has voted on it"
        raise InvalidField(
            message, field="job", fix="create a bundle on this machine with quorate run SCRIPT --bundle FILE"
        )
    parts = JobParts(original.core, original.modules[0], original.input)
    read_run(parts)  # Reject an unsuitable job before anything large is fetched.
    sets = decode(original.input, RunInput).workspace.data
    require_space_beside(draft.bundle, sum(data.size_bytes for data in sets))
    sent_from = Path(os.fsdecode(origin.folder)) if origin else Path.cwd()
    large = [file for data in sets for file in await fetch_data_set(client.api, data, draft, sent_from)]
    run = replace(read_run(parts, large), large={file.path: draft.stamp(file) for file in large})
    run = run.with_limits(lower_output_limit(run.recipe.limits, result))
    require_publishable_run(run)
    run = await carry_own_wheels(run, original.modules[1:])
    return VotedRun(run, result, encode_receipt_file(encode(receipt), original, result))


def encode_receipt_file(receipt: bytes, job: OriginalJob, result: Element) -> bytes:
    """Encode the receipt with the salt and the keys that link it to the job's input and output.

    The salt and `out_key` let anybody check the input and the output, but they decrypt nothing. The key of a data set
    decrypts only the large inputs, which are published beside the bundle anyway.
    """
    keys = job.keys
    salt, out_key = (keys.secret.salt, keys.out_key) if keys else (b"", b"")
    sets = tuple(
        DisclosedDataSet(data.key.hex(), tuple(file.path for file in data.files), tuple(map(bytes.hex, data.chunks)))
        for data in decode(job.input, RunInput).workspace.data
    )
    return encode_document(ReceiptFile(receipt, salt, out_key, result.record, sets))


def encode_crate(citation: layout.Citation, recipe: layout.Recipe, outcome: RunOutcome) -> bytes:
    """Describe the bundle in RO-Crate 1.1, so that data archives can index it. Only files in the zip are named."""
    inputs = (layout.INPUTS + file.path for file in recipe.zipped_inputs if is_users_file(file.path))
    names = [
        layout.RECIPE,
        layout.OUTCOME,
        layout.STDOUT,
        *inputs,
        *(layout.OUTPUTS + file.path for file in outcome.zipped_files),
    ]
    files = {quote(name): name for name in names}
    authors: dict[str, str] = {}
    for number, author in enumerate(citation.authors, 1):
        address = f"https://orcid.org/{author.orcid}"
        authors[address if author.orcid and address not in authors else f"#author-{number}"] = author.name
    licenses = {
        name if name.startswith(("https://", "http://")) else f"https://spdx.org/licenses/{quote(name)}": name
        for name in citation.licenses
    }
    root = {
        "@id": "./",
        "@type": "Dataset",
        "name": citation.title,
        "description": _CRATE_DESCRIPTION,
        # Use the recipe's clock. Today's date would give the bundle of an unchanged project another id each day.
        "datePublished": time_text(recipe.clock_ms)[:10],
        "author": _refer_to(authors),
        "license": _refer_to(licenses) or "The citation names no licence.",
        "identifier": citation.doi and f"https://doi.org/{quote(citation.doi)}",
        "version": citation.version,
        "hasPart": _refer_to(files),
    }
    graph: list[object] = [
        {"@id": layout.CRATE, "@type": "CreativeWork", "conformsTo": {"@id": RO_CRATE}, "about": {"@id": "./"}},
        {key: value for key, value in root.items() if value},
    ]
    for kind, entities in (("Person", authors), ("CreativeWork", licenses), ("File", files)):
        graph += [{"@id": address, "@type": kind, "name": name} for address, name in entities.items()]
    return msgspec.json.format(msgspec.json.encode({"@context": f"{RO_CRATE}/context", "@graph": graph}), indent=1)


def _refer_to(addresses: Iterable[str]) -> list[dict[str, str]]:
    return [{"@id": address} for address in addresses]
