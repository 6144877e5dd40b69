"""The layout of a bundle, and the JSON documents in it. This is a stored format, so a change needs a new version."""

from __future__ import annotations

import hashlib
import re
from collections.abc import Iterable
from typing import Annotated, Final, Literal, TypeAlias, TypeVar

import msgspec

from quorate.errors import BadBundle, InvalidField, OtherVersion
from quorate.model.job_parts.dataset import CHUNKS_MAX, DATA_BYTES_MAX, JOB_SETS_MAX
from quorate.model.locks.source_lock import ShortText, SourceOrigin
from quorate.model.runs.run_settings import CLOCK_MS_MAX, STARTS_MAX, STEPS_MAX, Finding, Observer, Readings, StepKind
from quorate.model.runs.workspace import FILES_MAX, FilePath, FilePaths, Texts, require_paths
from quorate.model.units import AMOUNT_MAX, MIB
from quorate.texts.strict_parsers import read_json, typed

FORMAT: Final = "quorate bundle 1"
REPORT_FORMAT: Final = "quorate bundle 2"
"""Format 2 adds the author's report and log, withheld outputs, packages from source, RO-Crate and SSH signatures."""
SOURCES_FORMAT: Final = "quorate bundle 3"
"""Format 3 adds bundled source archives, bioconda and the package origin `address` (another repository). A bundle that
needs none of these keeps an older format, which release 0.5.0 can read."""
FOURTH_FORMAT: Final = "quorate bundle 4"
"""Format 4 adds a seed and a clock for each step, withheld seeds, and the trees of the inputs and the result."""
FORMATS = (FORMAT, REPORT_FORMAT, SOURCES_FORMAT, FOURTH_FORMAT)
RECIPE = "recipe.json"
OUTCOME = "outcome.json"
STDIN = "stdin"
STDOUT = "stdout"
WITHHELD_STDOUT = ".quorate-stdout"
"""The output path under which a withheld standard output is listed. The file STDOUT is then empty."""
LOG = "log"
CRATE = "ro-crate-metadata.json"
INPUTS = "in/"
OUTPUTS = "out/"
WHEELS = "wheels/"
SOURCES = "sources/"
SIGNATURES = "signatures/"
RECEIPTS = "receipts/"
RELEASE_RECORD = "release-record.json"
REQUEST_MARKS = ("mock/recipe.json", RELEASE_RECORD)
"""A request to run code on private data, its response and the data owner's record are marked by one of these files.
They have no top-level recipe."""
GIT_ATTRIBUTES = ".gitattributes"
GIT_ATTRIBUTES_TEXT = b"* -text\n"
DOCUMENT_BYTES_MAX = 16 * MIB
DOCUMENT_VALUES_MAX = 1_000_000
SIGNATURES_MAX = 64
RECEIPTS_MAX = 8
FAILED_PROCESSES_MAX = 100
COMMAND_CHARACTERS_MAX = 500
REMARKS_MAX = 32
REMARK_CHARACTERS_MAX = 4000
PLAIN_RUN_PREFIX = "plain run: "
"""Marks the warnings of a report that describe the author's run without Quorate. Older releases show them too."""
DETAILS_MAX = 1024
AUTHORS_MAX = 1000
LICENSES_MAX = 16
CITATION_CHARACTERS_MAX = 1000
ORCID_PATTERN = "([0-9]{4}-){3}[0-9]{3}[0-9X]"
DOI_PATTERN = r"10\.[0-9.]{4,30}/[!-~]{1,200}"

Sha256: TypeAlias = Annotated[str, msgspec.Meta(pattern=r"\A[0-9a-f]{64}\Z")]
Amount: TypeAlias = Annotated[int, msgspec.Meta(ge=0, le=AMOUNT_MAX)]
PositiveAmount: TypeAlias = Annotated[int, msgspec.Meta(ge=1, le=AMOUNT_MAX)]
Remark: TypeAlias = Annotated[str, msgspec.Meta(max_length=REMARK_CHARACTERS_MAX)]
CitationText: TypeAlias = Annotated[str, msgspec.Meta(max_length=CITATION_CHARACTERS_MAX)]
_Document = TypeVar("_Document")


class Document(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """A JSON object of a bundle."""


class Content(Document, frozen=True):
    """The digest and the size of a file."""

    sha256: Sha256
    size_bytes: Amount


class InputFile(Document, frozen=True, omit_defaults=True):
    """An input of the run. If `beside` is true, it is a large file that is stored next to the bundle.

    A withheld file has no size, and its digest is salted, because a small table could otherwise be guessed.
    """

    path: FilePath
    sha256: Sha256
    size_bytes: Amount | None
    beside: bool = False

    @property
    def is_withheld(self) -> bool:
        """Whether the author left this input out of the bundle, and published only its salted digest."""
        return self.size_bytes is None


class OutputFile(Document, frozen=True, omit_defaults=True):
    """An output of the run. If `beside` is true, it is a large file that is stored next to the bundle.

    A withheld file has no size, and its digest is salted like that of a withheld input.
    """

    path: FilePath
    sha256: Sha256
    size_bytes: Amount | None
    beside: bool = False

    @property
    def is_withheld(self) -> bool:
        """Whether the author left this output out of the bundle, and published only its salted digest."""
        return self.size_bytes is None


class CondaFile(Document, frozen=True, omit_defaults=True):
    """A conda package that the run used. It comes from bioconda if `is_bioconda`, and otherwise from conda-forge."""

    subdir: Literal["linux-64", "noarch"]
    file_name: FilePath
    sha256: Sha256
    size_bytes: Amount
    is_bioconda: bool = False


class WheelFile(Document, frozen=True):
    """A wheel that the run used. If it is `carried`, the bundle contains it, because it did not come from an index."""

    file_name: FilePath
    sha256: Sha256
    size_bytes: Amount
    carried: bool


class BuildWheel(Document, frozen=True):
    """A wheel from the index that is installed only for a build, such as setuptools."""

    file_name: FilePath
    sha256: Sha256
    size_bytes: Amount


class BuiltPackage(Document, frozen=True):
    """A package that each machine builds from `source`, and that must then match `result`. See `PackageBuild`.

    If it is `carried`, the bundle contains the source. Its `origin` is then only the author's statement.
    """

    origin: SourceOrigin
    package: ShortText
    version: ShortText
    reference: ShortText  # the Bioconductor release, git commit or PyPI file name; see `SourceArchive`
    folder: ShortText
    source: Content
    needs: tuple[ShortText, ...]  # the R packages that the build can use, by conda name
    result: Content
    wheels: tuple[BuildWheel, ...] = ()
    carried: bool | msgspec.UnsetType = msgspec.UNSET

    @property
    def carried_path(self) -> str:
        """The path of the source in a bundle. It is named after the built package, so it is unique."""
        if self.origin != "pypi":
            return f"{SOURCES}r-{self.package.lower()}.tar.gz"
        suffix = next((one for one in (".tar.bz2", ".zip") if self.reference.endswith(one)), ".tar.gz")
        return f"{SOURCES}pypi-{self.package}{suffix}"


class RecipeStep(Document, frozen=True):
    """One script, module, notebook or other step of the run."""

    kind: StepKind
    path: FilePath
    module: FilePath
    arguments: Texts
    import_folders: FilePaths


class RecipeFileTime(Document, frozen=True):
    """The modification time of an input, in nanoseconds, as a string of digits."""

    path: FilePath
    modified_ns: Annotated[str, msgspec.Meta(pattern=r"\A(0|[1-9][0-9]{0,18})\Z")]


class RecipeStart(Document, frozen=True, omit_defaults=True):
    """The `StepStart` of one sandbox."""

    seed: Sha256 | None
    clock_ms: Annotated[int, msgspec.Meta(ge=0, le=CLOCK_MS_MAX)]
    readings: Readings = b""


RecipeStarts: TypeAlias = Annotated[tuple[RecipeStart, ...], msgspec.Meta(max_length=STARTS_MAX)]


class NativeSettings(Document, frozen=True, omit_defaults=True):
    """The settings of a native run. The fields mean the same as those of `RunSettings`.

    With `withholds_seeds`, the field `seed` is only a salted digest of all starts, which are in the `Opening`.
    """

    steps: Annotated[tuple[RecipeStep, ...], msgspec.Meta(min_length=1, max_length=STEPS_MAX)]
    seed: Sha256
    folder: FilePath
    home: FilePath
    empty_folders: FilePaths
    root_names: FilePaths  # the names that can also be opened as /NAME
    import_folders: FilePaths
    patterns: FilePaths  # the file patterns that the user's code contains
    zone_name: FilePath
    zone: bytes  # the time zone as a TZif file, or empty for UTC
    file_times: tuple[RecipeFileTime, ...]
    observers: tuple[Observer, ...]  # optional checks that add to the run's record
    findings: tuple[Finding, ...]  # what was found in the code before the run
    skips_missing: bool  # if false, a missing package fails the job
    later_starts: RecipeStarts = ()
    withholds_seeds: bool = False
    readings: Readings = b""


class NativeRuntime(Document, frozen=True, tag_field="kind", tag="native", omit_defaults=True):
    """The edition, the packages and the settings of a native run. The `tools` are installed only for the `builds`."""

    edition: Annotated[str, msgspec.Meta(pattern=r"\Aenvironment [0-9a-f]{16}\Z")]
    conda: tuple[CondaFile, ...]
    wheels: tuple[WheelFile, ...]
    settings: NativeSettings
    tools: tuple[CondaFile, ...] = ()
    builds: tuple[BuiltPackage, ...] = ()


class WasmRuntime(Document, frozen=True, tag_field="kind", tag="webassembly"):
    """The runtime of a run in WebAssembly.

    `starter` identifies a released startup script, and `settings` is the Python literal that it is called with.
    """

    program: Sha256
    starter: Sha256
    settings: str


class RecipeLimits(Document, frozen=True):
    """The resource limits of the run."""

    memory_bytes: PositiveAmount
    cores: PositiveAmount
    storage_bytes: Amount
    output_bytes: PositiveAmount
    run_ms: PositiveAmount
    fuel: PositiveAmount


class RecipeLink(Document, frozen=True):
    """A symbolic link among the inputs."""

    path: FilePath
    target: FilePath


class RecipeTree(Document, frozen=True):
    """The `InputTree` of the run, or what its result has besides the content of files."""

    executables: FilePaths
    folders: FilePaths
    symlinks: Annotated[tuple[RecipeLink, ...], msgspec.Meta(max_length=FILES_MAX)]


class Recipe(Document, frozen=True):
    """Everything that the result of a run depends on."""

    format: Literal["quorate bundle 1", "quorate bundle 2", "quorate bundle 3", "quorate bundle 4"]
    runtime: NativeRuntime | WasmRuntime
    arguments: Texts
    variables: Texts
    clock_ms: Annotated[int, msgspec.Meta(ge=1, le=CLOCK_MS_MAX)]
    limits: RecipeLimits
    stdin: Content
    inputs: Annotated[tuple[InputFile, ...], msgspec.Meta(max_length=FILES_MAX)]
    tree: RecipeTree | msgspec.UnsetType = msgspec.UNSET

    @property
    def withheld(self) -> tuple[InputFile, ...]:
        """The input files that the author left out of the bundle, publishing only their salted digests."""
        return tuple(file for file in self.inputs if file.is_withheld)

    @property
    def large_inputs(self) -> tuple[InputFile, ...]:
        """The input files that are stored in a directory beside the bundle, because of their size."""
        return tuple(file for file in self.inputs if file.beside)

    @property
    def zipped_inputs(self) -> tuple[InputFile, ...]:
        """The inputs that the bundle itself contains."""
        return tuple(file for file in self.inputs if not (file.beside or file.is_withheld))

    @property
    def carried_wheels(self) -> tuple[WheelFile, ...]:
        """The Python wheels that the bundle itself contains, because they came from no package index."""
        wheels = self.runtime.wheels if isinstance(self.runtime, NativeRuntime) else ()
        return tuple(wheel for wheel in wheels if wheel.carried)

    @property
    def builds(self) -> tuple[BuiltPackage, ...]:
        """The packages that each machine builds from their sources."""
        return self.runtime.builds if isinstance(self.runtime, NativeRuntime) else ()

    @property
    def carried_builds(self) -> tuple[BuiltPackage, ...]:
        """The packages whose sources the bundle itself contains."""
        return tuple(build for build in self.builds if build.carried)

    @property
    def needs_sources_format(self) -> bool:
        """Whether the recipe has a field or a value that formats 1 and 2 lack."""
        conda = (*self.runtime.conda, *self.runtime.tools) if isinstance(self.runtime, NativeRuntime) else ()
        has_new_build = any(one.carried is not msgspec.UNSET or one.origin == "address" for one in self.builds)
        return has_new_build or any(one.is_bioconda for one in conda)

    @property
    def withholds_seeds(self) -> bool:
        """Whether the recipe has only a salted digest of its seeds, so that it cannot run without the opening file."""
        return isinstance(self.runtime, NativeRuntime) and self.runtime.settings.withholds_seeds

    @property
    def has_readings(self) -> bool:
        """Whether a rerun repeats the times that the author's run has read, so that it confirms no duration."""
        settings = self.runtime.settings if isinstance(self.runtime, NativeRuntime) else None
        return settings is not None and any((settings.readings, *(one.readings for one in settings.later_starts)))

    @property
    def needs_fourth_format(self) -> bool:
        """Whether the recipe has a field that the formats before 4 lack."""
        has_later_starts = isinstance(self.runtime, NativeRuntime) and bool(self.runtime.settings.later_starts)
        return has_later_starts or self.has_readings or self.withholds_seeds or self.tree is not msgspec.UNSET


class FailedProcess(Document, frozen=True):
    """A process that failed although the run succeeded. The first step has the number 1."""

    step: Annotated[int, msgspec.Meta(ge=1, le=STEPS_MAX)]
    command: Annotated[str, msgspec.Meta(max_length=COMMAND_CHARACTERS_MAX)]
    exit_code: Annotated[int, msgspec.Meta(ge=-(2**31), lt=2**31)]


Checksum: TypeAlias = Annotated[str, msgspec.Meta(pattern=r"\A[0-9a-f]{8}\Z")]


class VersionChange(Document, frozen=True):
    """A difference between the run's packages and those that its project requires. `text` summarises `details`."""

    text: Remark
    details: Annotated[tuple[Remark, ...], msgspec.Meta(max_length=DETAILS_MAX)]


class Instructions(Document, frozen=True):
    """Checksums of the instructions that processors and emulators compute differently (`instructions.c`)."""

    nan: Checksum  # the addition of two NaNs
    x87: Checksum  # the x87 unit's sine, exponential, logarithm and arctangent
    estimates: Checksum  # the approximate reciprocal and reciprocal square root


class StepFiles(Document, frozen=True):
    """The `inputs` and earlier steps' `results` that a step read, and the outputs that it was the last to write.

    `after` has the numbers of the steps whose files it read, even if those files were changed or removed later.
    """

    inputs: FilePaths
    results: FilePaths
    after: Annotated[tuple[int, ...], msgspec.Meta(max_length=STEPS_MAX)]
    wrote: FilePaths


class Author(Document, frozen=True):
    """A person or an organisation that a bundle names as an author. `orcid` may be empty."""

    name: CitationText
    orcid: Annotated[str, msgspec.Meta(pattern=rf"\A({ORCID_PATTERN})?\Z")]


class Citation(Document, frozen=True):
    """The content of the project's `CITATION.cff`. Anybody can write any name there, so none of it is verified."""

    title: CitationText
    authors: Annotated[tuple[Author, ...], msgspec.Meta(max_length=AUTHORS_MAX)]
    licenses: Annotated[tuple[CitationText, ...], msgspec.Meta(max_length=LICENSES_MAX)]
    doi: Annotated[str, msgspec.Meta(pattern=rf"\A({DOI_PATTERN})?\Z")]
    version: CitationText


class RunReport(Document, frozen=True):
    """Observations from the author's machine about the run. They are the author's statement, and no rerun checks them.

    Attributes:
        failed: The processes that failed.
        placeholders: Inputs whose content is empty or zeros, because the run only checked their name or size.
        earlier_results: The inputs that are results of an earlier run, which this bundle does not repeat.
        unprobed: The inputs for which it was not tested whether the script writes them when they are missing.
        changed_versions: The packages that were replaced, left out, or taken in a later version.
        warnings: Why the result may differ from that of another machine, or of a run without Quorate.
        instructions: Checksums of processor-dependent instructions on the author's machine.
        steps: What each step read and wrote. It is empty if that was not recorded.
        citation: The title, the authors, the licences and the DOI.
    """

    failed: Annotated[tuple[FailedProcess, ...], msgspec.Meta(max_length=FAILED_PROCESSES_MAX)]
    placeholders: FilePaths
    earlier_results: FilePaths
    unprobed: FilePaths
    changed_versions: Annotated[tuple[VersionChange, ...], msgspec.Meta(max_length=REMARKS_MAX)] = ()
    warnings: Annotated[tuple[Remark, ...], msgspec.Meta(max_length=REMARKS_MAX)] = ()
    instructions: Instructions | msgspec.UnsetType = msgspec.UNSET
    steps: Annotated[tuple[StepFiles, ...], msgspec.Meta(max_length=STEPS_MAX)] = ()
    citation: Citation | msgspec.UnsetType = msgspec.UNSET


NO_REPORT = RunReport((), (), (), ())


class RunOutcome(Document, frozen=True):
    """The exit status and the outputs of a run.

    From format 2 on, it has a `report`, and may have a `log` with the standard error. Neither is a result: progress
    bars and warnings may differ between equal runs. It may also have a `crate`, the RO-Crate metadata for archives.
    If the recipe has a tree, `tree` has the result's executable files, empty directories and links, if there are any.
    """

    status: Annotated[str, msgspec.Meta(max_length=64)]
    exit_code: int
    stdout: Content
    files: Annotated[tuple[OutputFile, ...], msgspec.Meta(max_length=FILES_MAX)]
    report: RunReport | msgspec.UnsetType = msgspec.UNSET
    log: Content | msgspec.UnsetType = msgspec.UNSET
    crate: Content | msgspec.UnsetType = msgspec.UNSET
    tree: RecipeTree | msgspec.UnsetType = msgspec.UNSET

    @property
    def withheld(self) -> tuple[OutputFile, ...]:
        """The output files that the author left out of the bundle, publishing only their salted digests."""
        return tuple(file for file in self.files if file.is_withheld)

    @property
    def zipped_files(self) -> tuple[OutputFile, ...]:
        """The output files that the bundle itself contains."""
        return tuple(file for file in self.files if not (file.beside or file.is_withheld))


class DisclosedDataSet(Document, frozen=True):
    """A `DataSet` of a job. Its files are large inputs of the recipe, which has their sizes."""

    key: Sha256
    paths: FilePaths
    chunks: Annotated[tuple[Sha256, ...], msgspec.Meta(max_length=CHUNKS_MAX)]


class ReceiptFile(Document, frozen=True, omit_defaults=True):
    """A receipt in CBOR. `salt` lets a reader check its commitment to the input, and the key `out_key` its output
    tag."""

    receipt: bytes
    salt: bytes
    out_key: bytes
    run_record: bytes  # the job's output file `RUN_RECORD`, which is not among the bundle's outputs; may be empty
    data_sets: Annotated[tuple[DisclosedDataSet, ...], msgspec.Meta(max_length=JOB_SETS_MAX)] = ()


class Opening(Document, frozen=True):
    """The secrets of the bundles that withhold files. This document is kept outside them.

    `salts` has the salt of each withheld file, by path. `starts` has the seeds and clocks of each version of the
    bundle, by the digest that stands for them in its recipe.
    """

    format: Literal["quorate opening 1", "quorate opening 2"]
    salts: dict[FilePath, Sha256]
    starts: dict[Sha256, RecipeStarts] = {}


def sha256_of(*parts: bytes) -> str:
    """Return the SHA-256 of the concatenated parts, in hexadecimal."""
    digest = hashlib.sha256()
    for part in parts:
        digest.update(part)
    return digest.hexdigest()


def content_of(data: bytes) -> Content:
    """Return the digest and the size of `data`."""
    return Content(sha256_of(data), len(data))


def name_by_content(folder: str, data: bytes) -> str:
    """Return the path in a bundle for a signature or a receipt: `folder`, followed by a hash of its content `data`.

    No document lists the digests of these files, so a change is detected from their names.
    """
    return f"{folder}{sha256_of(data)[:16]}.json"


def encode_document(document: Document) -> bytes:
    """Return indented JSON, so that people and `git diff` can read it."""
    return msgspec.json.format(msgspec.json.encode(document), indent=1) + b"\n"


def decode_document(data: bytes, kind: type[_Document], name: str) -> _Document:
    """Parse and validate a JSON document of type `kind`. `name` is its file name, for errors. Raises BadBundle."""
    return typed(_parse_json(data, name), kind, name, BadBundle)


def _parse_json(data: bytes, name: str) -> object:
    """Parse JSON within limits. A value takes far more memory than its text, so the values are counted first.

    `name` is the file's name in the bundle, for errors. Raises BadBundle.
    """
    if sum(map(data.count, (b",", b"[", b"{"))) > DOCUMENT_VALUES_MAX:
        raise BadBundle(
            "the file has too many values for a JSON document of a bundle", field=name, limit=f"{DOCUMENT_VALUES_MAX:,}"
        )
    return read_json(data, name, BadBundle, DOCUMENT_BYTES_MAX)


def decode_recipe(data: bytes) -> Recipe:
    """Parse and validate `recipe.json`. Raises BadBundle, or OtherVersion for the format of a newer release."""
    value = _parse_json(data, RECIPE)
    format_name = value.get("format") if isinstance(value, dict) else None
    if (
        isinstance(format_name, str)
        and format_name not in FORMATS
        and re.fullmatch(r"quorate bundle [1-9][0-9]{0,5}", format_name)
    ):
        raise OtherVersion(
            f"the bundle has the format {format_name!r}, which this release cannot read",
            field=RECIPE,
            limit=FORMATS[-1],
            fix="upgrade Quorate",
        )
    recipe = typed(value, Recipe, RECIPE, BadBundle)
    if recipe.format == FORMAT and recipe.builds:
        raise BadBundle("a bundle of format 1 cannot have packages that are built from source", field=RECIPE)
    if recipe.format != FOURTH_FORMAT and recipe.needs_fourth_format:
        raise BadBundle(
            "only a bundle of format 4 can have a tree, a start for each step, or withheld seeds", field=RECIPE
        )
    if recipe.format in (FORMAT, REPORT_FORMAT) and recipe.needs_sources_format:
        raise BadBundle(
            "only a bundle of format 3 can have carried sources, bioconda or other repositories", field=RECIPE
        )
    require_portable_paths((file.path for file in recipe.inputs), RECIPE)
    _require_large_sizes(recipe.large_inputs, RECIPE)
    return recipe


def decode_outcome(data: bytes, recipe: Recipe) -> RunOutcome:
    """Parse and validate `outcome.json`, which must describe a successful run of `recipe`. Raises BadBundle."""
    outcome = decode_document(data, RunOutcome, OUTCOME)
    require_portable_paths((file.path for file in outcome.files), OUTCOME)
    _require_large_sizes((file for file in outcome.files if file.beside), OUTCOME)
    if (outcome.status, outcome.exit_code) != ("success", 0):
        raise BadBundle("the run did not succeed, and a bundle may record only a successful run", field=OUTCOME)
    if recipe.withholds_seeds and not (recipe.withheld or outcome.withheld):
        raise BadBundle("the bundle withholds its seeds but no file, so nobody could rerun it", field=RECIPE)
    if outcome.tree and not recipe.tree:
        raise BadBundle("the result has a tree, but the inputs have none", field=OUTCOME)
    if recipe.format != FORMAT:
        _require_report(outcome, recipe)
    elif outcome.report or outcome.log or outcome.crate or outcome.withheld:
        raise BadBundle("a bundle of format 1 cannot have a report, a log or a withheld output", field=OUTCOME)
    return outcome


def _require_report(outcome: RunOutcome, recipe: Recipe) -> None:
    """Raise BadBundle unless the outcome has a report whose paths and steps match the recipe."""
    if not (report := outcome.report):
        raise BadBundle("a bundle of format 2 or 3 must have a report", field=OUTCOME)
    named = {*report.placeholders, *report.earlier_results, *report.unprobed}
    named.update(path for step in report.steps for path in step.inputs)
    if unknown := named - {file.path for file in recipe.inputs}:
        raise BadBundle(f"the report names {min(unknown)[:80]!a}, which is not an input", field=OUTCOME)
    if report.steps and not _are_steps_of(report.steps, outcome, recipe):
        raise BadBundle("the steps of the report do not fit the recipe and the outputs", field=OUTCOME)


def _are_steps_of(steps: tuple[StepFiles, ...], outcome: RunOutcome, recipe: Recipe) -> bool:
    """Return whether each step has an entry, each output has one writer, and steps read only from earlier ones."""
    writers = {path: number for number, step in enumerate(steps, 1) for path in step.wrote}
    return (
        isinstance(recipe.runtime, NativeRuntime)
        and len(steps) == len(recipe.runtime.settings.steps)
        and sorted(path for step in steps for path in step.wrote) == sorted(file.path for file in outcome.files)
        and all(1 <= earlier < number for number, step in enumerate(steps, 1) for earlier in step.after)
        and all(writers.get(path) in step.after for step in steps for path in step.results)
    )


def _require_large_sizes(files: Iterable[InputFile | OutputFile], field: str) -> None:
    """Raise BadBundle if a large file has no size or exceeds the limit. `field` names the document for the error."""
    for file in files:
        if file.size_bytes is None or file.size_bytes > DATA_BYTES_MAX:
            message = f"the large file {file.path[:80]!a} is withheld or too large"
            raise BadBundle(message, field=field, limit=f"{DATA_BYTES_MAX:,} bytes")


def require_portable_paths(paths: Iterable[str], field: str) -> None:
    """Raise BadBundle unless a job can have these paths, and all tools that unpack them read them alike.

    `field` names the bundle's document that lists the paths, for the error.
    """
    listed = list(paths)
    try:
        require_paths(listed, field)
    except InvalidField as error:
        raise BadBundle(error.message, field=field) from None
    for path in listed:
        if re.search(r"[\\\x00-\x1f\x7f]", path):
            raise BadBundle(f"the name {path[:80]!a} contains a backslash or a control character", field=field)
