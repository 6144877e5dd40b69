"""Reads and writes the zip of a request: the signed request, the owners' descriptions, and a bundle on mock data."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path

from quorate.bundle.format import (
    GIT_ATTRIBUTES,
    GIT_ATTRIBUTES_TEXT,
    INPUTS,
    OUTCOME,
    OUTPUTS,
    RECIPE,
    SIGNATURES,
    STDIN,
    STDOUT,
    NativeRuntime,
)
from quorate.bundle.listing import UNPACKED_BYTES_FREE, is_added_by_tool, list_files
from quorate.bundle.reader import Bundle
from quorate.bundle.signatures import check_signature
from quorate.bundle.verify import BundleCheck, check_bundle
from quorate.errors import BadBundle
from quorate.files.file_formatting import printable
from quorate.products.requests.rules.description import open_description
from quorate.products.requests.rules.documents import (
    REQUEST_TYPE,
    STDOUT_NAME,
    Request,
    are_notes_about,
    name_output,
    open_document,
)
from quorate.publishing.recipe_runs import RecipeRun

REQUEST_FILE = "request.json"
BUNDLE_FOLDER = "mock/"
DESCRIPTIONS_FOLDER = "descriptions/"
_NEW_REQUEST = "ask the analyst for a new request"


@dataclass(frozen=True)
class OpenedRequest:
    """A request whose signature and files are verified, but which is not yet admitted to run.

    `sha256` is the digest of the signed request, which covers everything else. `files` has the signed files by name.
    """

    request: Request
    sha256: str
    analyst: str
    bundle: Bundle = field(repr=False)
    report: BundleCheck = field(repr=False)
    files: Mapping[str, bytes] = field(repr=False)

    def read_run(self) -> RecipeRun:
        """Return the run on the mock data."""
        return RecipeRun(self.bundle.recipe, self.bundle.read_inputs(), self.bundle.read_stdin())

    def read_code(self) -> dict[str, bytes]:
        """Return the content of each code file, by its path."""
        return {file.path: self.bundle.read(INPUTS + file.path) for file in self.report.code}

    def read_mock_outputs(self) -> dict[str, bytes]:
        """Return the script's outputs on the mock data, by name."""
        files = {name_output(path): content for path, content in self.bundle.read_outputs().items()}
        return {STDOUT_NAME: self.bundle.read(STDOUT), **files}


def name_description_file(sha256: str) -> str:
    """Return the file name, within a request, of the signed description with this digest."""
    return f"{DESCRIPTIONS_FOLDER}{sha256}.json"


def read_members(path: Path) -> dict[str, bytes]:
    """Return the files of a zip or a directory, except those that tools add. Raise BadBundle or UnreadableFile."""
    with list_files(path) as stored:
        require_readable_size(sum(file.size_bytes for file in stored.values()))
        files = {name: b"".join(file.blocks()) for name, file in stored.items()}
    if files.get(GIT_ATTRIBUTES) == GIT_ATTRIBUTES_TEXT:
        del files[GIT_ATTRIBUTES]
    listed = (BUNDLE_FOLDER, OUTPUTS)  # here, any name may be a script's own file
    return {name: data for name, data in files.items() if name.startswith(listed) or not is_added_by_tool(name)}


def require_readable_size(size_bytes: int) -> None:
    """Raise BadBundle if files of this total size are too large to be read into memory."""
    if size_bytes > UNPACKED_BYTES_FREE:
        raise BadBundle("the files are too large together", field="file", limit=f"{UNPACKED_BYTES_FREE:,} bytes")


def select_members(files: Mapping[str, bytes], expected: set[str]) -> dict[str, bytes]:
    """Return the `expected` files. Raise BadBundle if one is missing, or for an extra file not added by a tool."""
    if odd := sorted(name for name in expected ^ files.keys() if name in expected or not is_added_by_tool(name)):
        raise BadBundle("the file was added or removed", field=printable(odd[0][-200:]), fix="get a new copy")
    return {name: files[name] for name in expected}


def open_request(path: Path) -> OpenedRequest:
    """Read the request at `path` into memory, and check it. Raises BadBundle, OtherVersion or UnreadableFile."""
    return check_request(read_members(path))


def check_request(files: Mapping[str, bytes]) -> OpenedRequest:
    """Check the files of a request, given by their names in its zip. Raises BadBundle or OtherVersion."""
    if REQUEST_FILE not in files:
        fix = "pass the file that quorate request new has written"
        raise BadBundle("the file is not a request", field="request", fix=fix)
    request, text, signers = open_document(files[REQUEST_FILE], REQUEST_TYPE, Request, REQUEST_FILE)
    inner = {name.removeprefix(BUNDLE_FOLDER): data for name, data in files.items() if name.startswith(BUNDLE_FOLDER)}
    bundle = Bundle.in_memory(inner, Path())
    _require_plain_bundle(bundle)
    report = check_bundle(bundle)
    if (bundle.recipe_sha256, bundle.outcome_sha256) != (request.recipe, request.outcome) or signers[1:]:
        raise BadBundle("the script or its results are not those that the analyst signed", field="request")
    expected = {REQUEST_FILE, *map(name_description_file, request.descriptions)}
    expected |= {BUNDLE_FOLDER + name for name in bundle.contents}
    files = select_members({name: data for name, data in files.items() if name != GIT_ATTRIBUTES}, expected)
    # Anyone can add a signature to a bundle. Only what the analyst has signed may be copied into an answer.
    signatures = (name for name in bundle.contents if name.startswith(SIGNATURES))
    signed = {name for name in signatures if (one := check_signature(bundle, name)).agrees and one.did == signers[0]}
    if not signed:
        raise BadBundle("the analyst has not signed the run on the mock data", field="request", fix=_NEW_REQUEST)
    signed |= {RECIPE, OUTCOME, STDIN, STDOUT, *(INPUTS + file.path for file in bundle.recipe.inputs)}
    signed |= {OUTPUTS + file.path for file in bundle.outcome.files}
    kept = {REQUEST_FILE: text.to_bytes()} | {BUNDLE_FOLDER + name: inner[name] for name in signed & inner.keys()}
    for sha256 in request.descriptions:
        name = name_description_file(sha256)
        _, envelope = open_description(files[name], name)
        if envelope.digest != sha256:
            raise BadBundle("the file is not the description that the analyst signed", field=name)
        kept[name] = envelope.to_bytes()
    opened = OpenedRequest(request, text.digest, signers[0], bundle, report, kept)
    names = {STDOUT_NAME, *(name_output(file.path) for file in bundle.outcome.files)}
    if len(names.intersection(request.asked)) != len(request.asked):
        message = "the request asks for an output twice, or for one that its run on the mock data did not give"
        raise BadBundle(message, field="request", fix=_NEW_REQUEST)
    if not are_notes_about(request.described, request.asked):
        message = "the request describes an output twice, or one that it does not ask for"
        raise BadBundle(message, field="request", fix=_NEW_REQUEST)
    return opened


def _require_plain_bundle(bundle: Bundle) -> None:
    """Raise BadBundle if the request contains anything that a checker could not review."""
    recipe = bundle.recipe
    for is_unfit, what in (
        (not isinstance(recipe.runtime, NativeRuntime), "a run in WebAssembly"),
        (recipe.carried_wheels, "wheels of its own"),
        (recipe.stdin.size_bytes, "standard input"),
        (recipe.withheld, "withheld files"),
        (bundle.large_files, "more than 64 MiB of inputs or of results"),
        (bundle.receipts, "receipts"),
        (bundle.outcome.report, "the report of a project run"),
    ):
        if is_unfit:
            raise BadBundle(f"a request cannot have {what}", field="request", fix="make the request without that")
