"""Checks a bundle offline, and runs none of its code (docs/spec/bundles.md)."""

from __future__ import annotations

import shlex
import tempfile
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any, NamedTuple

import msgspec
from msgspec.structs import replace

from quorate.bundle.archives import FoundBundle, find_bundle
from quorate.bundle.code_files import is_code, is_never_withheld
from quorate.bundle.format import (
    INPUTS,
    NO_REPORT,
    OUTCOME,
    OUTPUTS,
    PLAIN_RUN_PREFIX,
    RECIPE,
    STDOUT,
    WHEELS,
    BuiltPackage,
    Citation,
    FailedProcess,
    InputFile,
    NativeRuntime,
    OutputFile,
    Recipe,
    RecipeStep,
    VersionChange,
    sha256_of,
)
from quorate.bundle.job_values import build_lock, find_runtime, require_valid_job
from quorate.bundle.large_folder import locate_large_folder, name_large_file
from quorate.bundle.listing import ENTRIES_MAX
from quorate.bundle.reader import Bundle, open_bundle
from quorate.bundle.receipts import check_receipt, list_untied_inputs, read_receipt
from quorate.bundle.signatures import Signer, check_signature
from quorate.bundle.sources import MatchedFile, ResultSource, match_result, trace_sources
from quorate.bundle.startup_code import read_start, require_no_startup_code, require_no_startup_code_in_wheel
from quorate.bundle.trusted_keys import TrustedKeys, read_trusted_keys
from quorate.errors import BadBundle
from quorate.files.file_formatting import plural, printable
from quorate.files.job_paths import name_of
from quorate.files.zip_archives import ZipReader
from quorate.model.locks.source_lock import SourceArchive
from quorate.model.locks.wheel_lock import Wheel
from quorate.model.outcome import Receipt
from quorate.model.runs.run_settings import SEPARATE_STEPS_FILE
from quorate.model.units import AMOUNT_MAX, MIB, Digest, digest_named
from quorate.receipt.verify import Finding, ReceiptCheck

_INTERPRETERS = {"python": ["python"], "r": ["Rscript"], "shell": ["bash"]}
_ROLES = {"made": "made it", "reran": "only reran it", "exported": "exported it"}
REPEATED_READINGS = "times and durations are those that the author's run has read; a rerun repeats them, unchecked"
SUBSTITUTES = {
    "QUORATE_OCTAVE": "any .m file was run by Octave in place of MATLAB, whose results may differ",
    "QUORATE_RENDER_TO": "any document was rendered to {} in place of the formats that it asks for",
    "QUORATE_R_STARTUP": "before the script, R ran any .Rprofile, _output.yml or _site.yml among the code",
}
"""The notice that the report shows for each variable that changes what runs. `{}` stands for the value."""
SEPARATE_STEPS_INPUT = InputFile(SEPARATE_STEPS_FILE, sha256_of(), 0)
"""An empty file that gives each step its own sandbox. The report omits it; with any content, it would count as code."""


class ReaderTrust(NamedTuple):
    """The signers and the network that the reader trusts, and the reader's other requirements for a bundle.

    Each of the `signers` (a key or a key file) must confirm the bundle. Receipts of `network` count, and there must be
    one if `needs_network` is true. `review_receipt` may replace the report on a receipt, for example to reject it. The
    bundle must have this `id`, if there is one, and each file in `has` among its results.
    """

    signers: Sequence[str] = ()
    network: Digest | None = None
    needs_network: bool = False
    review_receipt: Callable[[Receipt, ReceiptCheck], ReceiptCheck] | None = None
    id: str | None = None
    has: Sequence[Path] = ()


class Package(msgspec.Struct, frozen=True):
    """A package of the run. `source` is `conda-forge`, `bioconda`, `debian`, `index`, `bundle` for a wheel that the
    bundle contains, `bundle-source` for a source archive that it contains, or the origin of any other source archive,
    such as `cran` or `github`."""

    name: str
    version: str
    source: str
    sha256: str


class LargeFileCheck(msgspec.Struct, frozen=True):
    """The status of a large file that belongs beside the bundle, at `place`. `name` is `in/PATH` or `out/PATH`.

    `is_checked`: it is present and matches its digest. `is_untied`: it could not be compared with a receipt.
    """

    name: str
    size_bytes: int
    place: str
    is_checked: bool
    is_untied: bool


class CopiedOutput(msgspec.Struct, frozen=True):
    """An output with the same bytes as the input at the path `input`. `output` is `stdout` or `out/PATH`."""

    output: str
    input: str


class BundleCheck(msgspec.Struct, frozen=True, kw_only=True):
    """The report on a bundle. Show `line` first. For an invalid bundle, only `outcome` and `line` are set.

    Attributes:
        outcome: "valid", "valid_simulated", "unauthenticated" or "invalid". The report is true only for the first.
        line: The outcome and its reason, in one line.
        bundle: The id of the bundle.
        steps: The command line of each step.
        variables: The environment variables of the run, as NAME=value.
        runtime: The name of the runtime, with its edition.
        folder: The working directory of the run.
        clock_ms: The time at which the clock of the run starts, in milliseconds since 1970.
        code: The input files that count as code.
        data: The other input files, including the withheld ones, but without the placeholders.
        stdin_bytes: The size of the standard input.
        packages: The locked packages, with their sources.
        builds: The packages that are built from source, each with its origin and its release or commit.
        substitutes: What the run used in place of MATLAB, or of the format that a document asks for.
        stdout_bytes: The size of the standard output.
        outputs: The files that the run wrote, including the withheld ones.
        large_files: The files beside the zip, and whether each was checked.
        signers: Who has signed, and whether they got this result.
        receipts: The reports on the receipts of providers.
        copies: The outputs that have the same bytes as an input.
        failed: The processes that failed in the author's run. Like the fields below, this is the author's statement.
        placeholders: The inputs that stand only for a name or a size. Their content is empty or zeros.
        earlier_results: The paths of the inputs that are results of a run which the bundle does not repeat.
        unprobed: The paths of the inputs that were not tested for being such results.
        changed_versions: How the packages differ from those that the author's project asks for.
        warnings: Why the result may differ from that of another machine, or of a run without Quorate.
        plain_run: How the author's run without Quorate compared with this one. It is empty if none is recorded.
        log_bytes: The size of the bundle's file `log`, which has the standard error of the author's run.
        sources: For each step, the outputs that it wrote and the files that it read. It is empty if that is unknown.
        citation: The title, the authors, the licences and the DOI that the bundle claims, if any.
        has: The reader's files that were required to be results, each with the outputs that have its bytes.
        inner: The bundle's name in the archive or directory in which it was found. Nothing else there was checked.
    """

    outcome: Finding
    line: str
    bundle: str = ""
    steps: tuple[str, ...] = ()
    variables: tuple[str, ...] = ()
    runtime: str = ""
    folder: str = ""
    clock_ms: int = 0
    code: tuple[InputFile, ...] = ()
    data: tuple[InputFile, ...] = ()
    stdin_bytes: int = 0
    packages: tuple[Package, ...] = ()
    builds: tuple[BuiltPackage, ...] = ()
    substitutes: tuple[str, ...] = ()
    stdout_bytes: int = 0
    outputs: tuple[OutputFile, ...] = ()
    large_files: tuple[LargeFileCheck, ...] = ()
    signers: tuple[Signer, ...] = ()
    receipts: tuple[ReceiptCheck, ...] = ()
    copies: tuple[CopiedOutput, ...] = ()
    failed: tuple[FailedProcess, ...] = ()
    placeholders: tuple[InputFile, ...] = ()
    earlier_results: tuple[str, ...] = ()
    unprobed: tuple[str, ...] = ()
    changed_versions: tuple[VersionChange, ...] = ()
    warnings: tuple[str, ...] = ()
    plain_run: tuple[str, ...] = ()
    log_bytes: int = 0
    sources: tuple[ResultSource, ...] = ()
    citation: Citation | None = None
    has: tuple[MatchedFile, ...] = ()
    inner: str = ""

    def __bool__(self) -> bool:
        return self.outcome == "valid"

    def to_dict(self) -> dict[str, Any]:
        """Return the report as JSON-compatible dictionaries and tuples."""
        plain: dict[str, Any] = msgspec.to_builtins(self)
        return plain


NO_TRUST = ReaderTrust()


def verify_bundle(path: Path, trust: ReaderTrust = NO_TRUST) -> BundleCheck:
    """Verify the bundle at `path`, a zip or a directory, and return the report. An invalid bundle gives a report too.

    Raises UnreadableFile, InvalidField for a mistyped signer, and OtherVersion for a bundle that this release cannot
    verify. `trust` names the signers and the network that must confirm the bundle.
    """
    with find_bundle(path) as found:
        return verify_found(found, trust)


def verify_found(found: FoundBundle, trust: ReaderTrust) -> BundleCheck:
    """Verify a bundle that `find_bundle` has yielded, as `verify_bundle` does."""
    try:
        with open_bundle(found.path) as bundle:
            report = check_bundle(bundle, trust)
    except BadBundle as error:
        report = BundleCheck(outcome="invalid", line=printable(f"INVALID: {error}"))
    if not found.inner:
        return report
    line = printable(f"{report.line}; only the bundle {found.inner[-200:]!r} inside was checked")
    folder = locate_large_folder(Path(found.inner))  # `found.path` may be in a temporary directory.
    large_files = tuple(replace(one, place=str(folder / Path(one.place).name)) for one in report.large_files)
    return replace(report, line=line, inner=found.inner, large_files=large_files)


def check_bundle(bundle: Bundle, trust: ReaderTrust = NO_TRUST) -> BundleCheck:
    """Verify the recipe, the signatures and the receipts of an opened bundle, and return the report.

    Raises BadBundle if it is invalid, or OtherVersion. `trust` names the signers and the network that must confirm it.
    """
    required = list({keys.label: keys for keys in map(read_trusted_keys, trust.signers)}.values())
    if trust.id is not None and digest_named(trust.id.strip().lower(), "id").hex() != bundle.id:
        message = f"this is not the version that you named, but the bundle {bundle.id}"
        raise BadBundle(message, field="id", fix="get the version that the paper cites")
    recipe = bundle.recipe
    require_publishable(recipe)
    if bundle.large_files and not isinstance(recipe.runtime, NativeRuntime):
        raise BadBundle("the bundle is invalid, because a run in WebAssembly cannot have large files", field=RECIPE)
    for wheel in recipe.carried_wheels:
        require_no_startup_code_in_wheel(wheel.file_name, _list_members(bundle, WHEELS + wheel.file_name))
    signers = tuple(sorted((check_signature(bundle, name) for name in bundle.signatures), key=_signer_order))
    names = {did: name for keys in required for did, name in keys.names.items() if name}
    signers = tuple(replace(signer, name=names.get(signer.did, "")) for signer in signers)
    # If a job has several receipts, prefer a settled one.
    checked = sorted(_check_receipts(bundle, trust), key=lambda report: report.settled)
    receipts = tuple({report.job: report for report in checked}.values())
    outcome, reason = _decide_outcome(signers, receipts, trust, required)
    large_files = _check_large_files(bundle)
    if absent := sum(not file.is_checked for file in large_files):
        reason = reason.replace("the files are", "the files that are present are", 1)
        reason += f"; NOT CHECKED: {plural(absent, 'absent large file')}"
    report = bundle.outcome.report or NO_REPORT
    placeholders = _check_placeholders(bundle, set(report.placeholders))
    unlisted = {*placeholders, SEPARATE_STEPS_INPUT}
    inputs = [entry for entry in recipe.inputs if entry not in unlisted]
    present = (entry for entry in inputs if not entry.is_withheld)
    code = {entry.path for entry in present if is_code(entry.path, bundle.heads.get(INPUTS + entry.path, b""))}
    code |= list_step_paths(recipe)
    return BundleCheck(
        outcome=outcome,
        line=reason,
        bundle=bundle.id,
        steps=describe_steps(recipe),
        variables=recipe.variables,
        runtime=_describe_runtime(recipe),
        folder=read_start(recipe).folder,
        clock_ms=recipe.clock_ms,
        code=tuple(entry for entry in inputs if entry.path in code),
        data=tuple(entry for entry in inputs if entry.path not in code),
        stdin_bytes=recipe.stdin.size_bytes,
        packages=_list_packages(recipe),
        builds=recipe.builds,
        substitutes=_list_substitutes(recipe),
        stdout_bytes=bundle.outcome.stdout.size_bytes,
        outputs=bundle.outcome.files,
        large_files=large_files,
        signers=signers,
        receipts=receipts,
        copies=_find_copies(bundle, inputs),
        failed=report.failed,
        placeholders=placeholders,
        earlier_results=report.earlier_results,
        unprobed=report.unprobed,
        changed_versions=report.changed_versions,
        warnings=(
            *(text for text in report.warnings if not text.startswith(PLAIN_RUN_PREFIX)),
            *([REPEATED_READINGS] if recipe.has_readings and REPEATED_READINGS not in report.warnings else []),
        ),
        plain_run=tuple(
            one.removeprefix(PLAIN_RUN_PREFIX) for one in report.warnings if one.startswith(PLAIN_RUN_PREFIX)
        ),
        log_bytes=bundle.outcome.log.size_bytes if bundle.outcome.log else 0,
        sources=trace_sources(report.steps, code),
        citation=report.citation or None,
        has=tuple(match_result(path, bundle.outcome) for path in trust.has),
    )


def require_publishable(recipe: Recipe) -> None:
    """Reject a recipe that is invalid, withholds code, or could run hidden code. Raises BadBundle or OtherVersion."""
    require_valid_job(recipe)
    step_paths = list_step_paths(recipe)
    inputs = {file.path for file in recipe.inputs}
    for file in recipe.withheld:
        if file.path in step_paths or is_never_withheld(file.path, inputs):
            message = (
                f"{printable(name_of(file.path))} is code, which readers must be able to see, but the bundle does not "
                "contain it"
            )
            raise BadBundle(message, field=RECIPE, fix="withhold only data")
    require_no_startup_code(recipe)


def _check_placeholders(bundle: Bundle, paths: set[str]) -> tuple[InputFile, ...]:
    """Return the inputs that the author lists as placeholders. Raises BadBundle if one is withheld or not all zeros.

    Placeholders are listed neither as code nor as data, so an author could otherwise hide a file among them.
    """
    placeholders = tuple(file for file in bundle.recipe.inputs if file.path in paths)
    for file in placeholders:
        name = INPUTS + file.path
        if file.beside:  # It is a large file, stored beside the bundle. If absent, it is reported as not checked.
            blocks = bundle.large_copies[name].read_blocks() if name in bundle.large_copies else iter(())
        else:
            blocks = bundle.blocks(name)
        if file.is_withheld or any(block.count(0) != len(block) for block in blocks):
            raise BadBundle(f"the placeholder {file.path[:80]!a} is withheld or has content", field=OUTCOME)
    return placeholders


def _find_copies(bundle: Bundle, inputs: Sequence[InputFile]) -> tuple[CopiedOutput, ...]:
    """Return the outputs that have the digest of one of these inputs. Empty and withheld files do not count."""
    sources = {file.sha256: file.path for file in inputs if file.size_bytes}
    outputs = {STDOUT: bundle.outcome.stdout.sha256} | {OUTPUTS + one.path: one.sha256 for one in bundle.outcome.files}
    return tuple(CopiedOutput(name, sources[sha256]) for name, sha256 in outputs.items() if sha256 in sources)


def _check_large_files(bundle: Bundle) -> tuple[LargeFileCheck, ...]:
    """Return the status of each large file. Raises BadBundle if one is present but does not match its digest."""
    if not bundle.large_files:
        return ()
    untied = {INPUTS + path for name in bundle.receipts for path in list_untied_inputs(bundle, name)}
    return tuple(
        LargeFileCheck(
            name=name,
            size_bytes=file.size_bytes or 0,
            place=str(bundle.large_folder / name_large_file(file)),
            is_checked=name in bundle.large_copies,
            is_untied=name in untied,
        )
        for name, file in bundle.large_files.items()
    )


def _list_members(bundle: Bundle, wheel: str) -> list[str]:
    """Return the paths in a wheel that the bundle contains. Raises BadBundle if it is not a valid zip."""

    def refuse(problem: str, name: str, limit: str) -> BadBundle:
        """Return the error for a damaged wheel. `problem` and `limit` describe what is wrong with its entry `name`."""
        return BadBundle(
            printable(f"the file is not a valid wheel: {name[-200:] or 'it'} {problem}"), field=wheel, limit=limit
        )

    with tempfile.SpooledTemporaryFile(32 * MIB) as copy:
        for block in bundle.blocks(wheel):
            copy.write(block)
        return list(ZipReader(copy, ENTRIES_MAX, AMOUNT_MAX, refuse).sizes)


def list_step_paths(recipe: Recipe) -> set[str]:
    return {step.path for step in read_start(recipe).steps}


def describe_steps(recipe: Recipe) -> tuple[str, ...]:
    """Return each step of a bundle's recipe as a shell command line, for display."""
    first, *later = read_start(recipe).steps
    return tuple(map(shlex.join, [[*_build_command(first), *recipe.arguments], *map(_build_command, later)]))


def _build_command(step: RecipeStep) -> list[str]:
    program = {"make": ["make"], "module": ["-m", step.module]}.get(step.kind, [name_of(step.path)])
    # Show the interpreter if the file has no suffix that implies it.
    interpreter = [] if "." in step.path.rpartition("/")[2] else _INTERPRETERS.get(step.kind, [])
    return [*interpreter, *program, *step.arguments]


def _describe_runtime(recipe: Recipe) -> str:
    if isinstance(recipe.runtime, NativeRuntime):
        return f"native, {recipe.runtime.edition}"
    return f"{find_runtime(recipe.runtime).title} in WebAssembly"


def _list_packages(recipe: Recipe) -> tuple[Package, ...]:
    """Return the packages of a native recipe with their sources. A recipe for WebAssembly lists none."""
    if not isinstance(recipe.runtime, NativeRuntime):
        return ()
    carried = {wheel.file_name for wheel in recipe.carried_wheels}
    sources = {(build.origin, build.package) for build in recipe.carried_builds}
    packages = []
    for locked in build_lock(recipe.runtime).packages:
        source: str
        if isinstance(locked, Wheel):
            source = "bundle" if locked.file_name in carried else "index"
        elif isinstance(locked, SourceArchive):
            source = "bundle-source" if (locked.place, locked.package) in sources else locked.place
        else:
            source = "debian" if locked.is_debian else locked.channel
        packages.append(Package(name=locked.package, version=locked.version, source=source, sha256=locked.sha256.hex()))
    return tuple(packages)


def _list_substitutes(recipe: Recipe) -> tuple[str, ...]:
    """Return a sentence for each variable of `SUBSTITUTES` that the recipe sets."""
    variables = (entry.partition("=") for entry in recipe.variables)
    return tuple(SUBSTITUTES[name].format(value[:40]) for name, _, value in variables if value and name in SUBSTITUTES)


def _signer_order(signer: Signer) -> tuple[bool, str, str]:
    """Return the sort key that puts authors and exporters before those who reran the bundle."""
    return signer.action == "reran", signer.time, signer.did


def _check_receipts(bundle: Bundle, trust: ReaderTrust) -> list[ReceiptCheck]:
    """Verify each receipt against `trust`, and return the reports. Raises BadBundle if one is invalid."""
    reports = []
    for name in bundle.receipts:
        report = check_receipt(bundle, name, trust.network)
        if trust.review_receipt and report.outcome != "unauthenticated":
            report = trust.review_receipt(read_receipt(bundle, name)[0], report)
        if report.outcome == "invalid":
            raise BadBundle(report.line.partition("INVALID: ")[2], field=name)
        reports.append(report)
    return reports


def _require_signer(keys: TrustedKeys, signers: Sequence[Signer]) -> Signer:
    """Return the first signer with one of these keys. Raises BadBundle if there is none, or one got another result."""
    own = [signer for signer in signers if signer.did in keys.names]
    if other := next((signer for signer in own if not signer.agrees), None):
        message = f"the required signer {other.did} has run the recipe and got another result than the bundle records"
        raise BadBundle(message, field="signer")
    if own:
        return own[0]
    if reason := next((keys.excluded[signer.did] for signer in signers if signer.did in keys.excluded), ""):
        raise BadBundle(f"a key of {keys.label} has signed, but does not count, because {reason}", field="signer")
    subject = f"{keys.label} has not" if keys.label in keys.names else f"no key of {keys.label} has"
    raise BadBundle(f"{subject} signed this bundle", field="signer")


def _describe_signers(signers: Sequence[Signer]) -> str:
    """Return a phrase for the signers that the reader named, which says whether each made, reran or exported it."""
    roles = [f"{signer.name or ('one' if signers[1:] else 'who')} {_ROLES[signer.action]}" for signer in signers]
    return f"the {'signers' if signers[1:] else 'signer'} that you named ({', '.join(roles)})"


def _decide_outcome(
    signers: Sequence[Signer], receipts: Sequence[ReceiptCheck], trust: ReaderTrust, required: Sequence[TrustedKeys]
) -> tuple[Finding, str]:
    """Decide whether a bundle is valid or only unauthenticated, and return that with a summary line.

    `signers` and `receipts` are its verified signatures and receipts. Raises BadBundle if nobody confirms it, or if a
    `required` signer or the network of `trust` does not.
    """
    agreeing = {signer.did for signer in signers if signer.agrees}
    dissenting = {signer.did for signer in signers if not signer.agrees}
    if not agreeing and not receipts:
        raise BadBundle(
            "nobody has signed this outcome, so it or a signature was changed or removed from the bundle",
            field="bundle",
        )
    named = [_require_signer(keys, signers) for keys in required]
    trusted = [report for report in receipts if trust.network and report.network == trust.network.hex()]
    if trust.needs_network and not trusted:
        raise BadBundle("the bundle has no receipt of this network", field="network-id")
    verdicts = {report.outcome for report in trusted}
    warning = f"; {len(dissenting)} of its signers got ANOTHER RESULT" if dissenting else ""
    # Anybody can create a key or a network. So only signers and a network that the reader named make a bundle valid.
    confirmed = [_describe_signers(named)] if named else []
    confirmed += ["a receipt of your network"] if "valid" in verdicts else []
    confirmed += ["the id that you named"] if trust.id else []
    if trust.needs_network and not verdicts & {"valid", "valid_simulated"}:
        return "unauthenticated", f"consistent, unauthenticated: its receipt does not show the settlement yet{warning}"
    if confirmed and ("valid" in verdicts or not trust.needs_network):
        return "valid", f"valid: the files are unchanged, and confirmed by {' and '.join(confirmed)}{warning}"
    if "valid_simulated" in verdicts:
        return "valid_simulated", f"SIMULATED PARTS. valid: the files are those of a receipt of your network{warning}"
    line = (
        "consistent, unauthenticated: the files are as signed, but you have named no signer or network that you trust"
    )
    return "unauthenticated", line + warning
