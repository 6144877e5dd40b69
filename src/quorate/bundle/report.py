"""Formats the report on a checked bundle for a terminal. `quorate verify` and `quorate-verify` both use it."""

from __future__ import annotations

import os
import shlex
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence

from msgspec.structs import replace

from quorate.bundle.code_files import is_serialized
from quorate.bundle.format import OUTPUTS, STDOUT, WITHHELD_STDOUT, BuiltPackage, Citation, FailedProcess, InputFile
from quorate.bundle.signatures import Signer
from quorate.bundle.sources import ResultSource
from quorate.bundle.verify import BundleCheck, CopiedOutput, LargeFileCheck, Package
from quorate.files.file_formatting import file_size, plural, printable
from quorate.files.job_paths import name_of
from quorate.model.locks.source_lock import ORIGIN_TITLES
from quorate.model.runs.workspace import PACKAGES
from quorate.texts.strict_parsers import time_text

NAMES_SHOWN = 12
"""Limits lists of data, outputs and conda packages. Code and wheels are listed in full, as they decide what runs."""
REMARKS_SHOWN = 3
COMMAND_CHARACTERS_SHOWN = 80
REMARK_CHARACTERS_SHOWN = 800
CHARACTERS_SHOWN = 4000
NO_PLAIN_RUN = "the bundle records no comparison with a run without Quorate"
_ACTIONS = {"made": "made it", "reran": "reran it", "exported": "exported it from a job"}


def list_fields(report: BundleCheck, *, is_terminal: bool = False) -> list[tuple[str, str]]:
    """Return the label and the text of each line that describes a verified bundle. An invalid bundle has none.

    Only a terminal is told that there was no plain run, because scripts compare the output for existing bundles.
    """
    if report.outcome == "invalid":
        return []
    if report.has:
        return [(name, printable(text)) for name, text in (*_describe_matches(report), *list_remarks(report))]
    fields = [
        ("claims", describe_citation(report.citation) if report.citation else ""),
        ("ran", _cut(", then ".join(report.steps))),
        ("env", _cut(shlex.join(report.variables))),
        ("code", _describe_code(report.code)),
        ("data", _describe_data(report)),
        ("runtime", f"{report.runtime}; its clock starts at {time_text(report.clock_ms // 1000 * 1000)}"),
        *_describe_packages(report.packages),
        ("outputs", _describe_outputs(report)),
        *(("source", _describe_source(source, report)) for source in report.sources if source.outputs),
        *list_remarks(report),
        ("plain", NO_PLAIN_RUN if is_terminal and not report.plain_run else ""),
        *_describe_large_files(report.large_files),
        *(("signer", _describe_signer(signer)) for signer in report.signers),
        *(("receipt", f"job {one.job[:8]} of network {one.network}: {one.line}") for one in report.receipts),
        ("id", report.bundle),
    ]
    return [(name, printable(text)) for name, text in fields if text]


def list_remarks(report: BundleCheck) -> list[tuple[str, str]]:
    """Return (label, text) for each caveat that matching outputs would not reveal. A rerun prints these too."""

    def list_names(paths: Iterable[str]) -> str:
        return _shorten([name_of(path) for path in paths], REMARKS_SHOWN)

    lines = [("built", _describe_builds(report.builds))] if report.builds else []
    for change in report.changed_versions:
        more = " (--json lists all)" if change.details else ""
        lines.append(("versions", f"not the project's: {_cut(change.text, REMARK_CHARACTERS_SHOWN)}{more}"))
    lines += [("instead", text) for text in report.substitutes]
    lines += [("warning", _cut(text, REMARK_CHARACTERS_SHOWN)) for text in report.warnings]
    lines += [("plain", _cut(text, REMARK_CHARACTERS_SHOWN)) for text in report.plain_run]
    if report.failed:
        failures = _shorten([_describe_failure(process) for process in report.failed], REMARKS_SHOWN)
        lines.append(("failed", f"in the author's run: {failures}"))
    earlier = []
    if report.earlier_results:
        earlier.append(f"results of a run that the bundle does not repeat: {list_names(report.earlier_results)}")
    if report.unprobed:
        earlier.append(f"not tested for being old results: {list_names(report.unprobed)}")
    if earlier:
        lines.append(("earlier", "; ".join(earlier)))
    if report.copies:
        lines.append(("copies", _shorten([_describe_copy(copy) for copy in report.copies], REMARKS_SHOWN)))
    if report.placeholders:
        names = list_names(file.path for file in report.placeholders)
        lines.append(("unread", f"placeholders with only a name or a size: {names}"))
    if report.log_bytes:
        lines.append(("log", f"the author's standard error ({file_size(report.log_bytes)}) is the bundle's file `log`"))
    return [(name, printable(text)) for name, text in lines]


def describe_citation(citation: Citation) -> str:
    """Return the title, the first authors, the version, the licences and the DOI, as one line."""
    authors = [f"{one.name} (ORCID {one.orcid})" if one.orcid else one.name for one in citation.authors]
    facts = {"version": citation.version, "licence": " or ".join(citation.licenses), "DOI": citation.doi}
    parts = [f'"{citation.title}" by {_shorten(authors)}', *(f"{name} {text}" for name, text in facts.items() if text)]
    return _cut("; ".join(parts))


def _describe_source(source: ResultSource, report: BundleCheck) -> str:
    """Return one line that names a step, its outputs and what it read."""

    def list_names(*paths: str) -> str:
        return _shorten([*map(name_of, paths)])

    step = f"step {source.step} ({_cut(report.steps[source.step - 1], COMMAND_CHARACTERS_SHOWN)})"
    read = {"code": source.code, "data": source.data, "results": source.results}
    parts = [f"{kind}: {list_names(*paths)}" for kind, paths in read.items() if paths]
    if source.earlier_steps:
        numbers = ", ".join(map(str, source.earlier_steps))
        steps = "steps" if source.earlier_steps[1:] else "step"
        parts.append(f"through {steps} {numbers}: {list_names(*source.earlier_data) or 'no data'}")
    return "; ".join([f"{step} wrote {list_names(*source.outputs)}", *parts])


def _describe_matches(report: BundleCheck) -> Iterator[tuple[str, str]]:
    """Yield (label, text) lines that name the result and the step that match each file passed with `--has`."""
    for match in report.has:
        paths = [name.removeprefix(OUTPUTS) for name in match.outputs if name != STDOUT]
        what = f"the result {_shorten([*map(name_of, paths)])}" if paths else "the standard output"
        yield "has", f"{match.file} has the bytes of {what}"
        for source in report.sources:
            if own := sorted({*paths} & {*source.outputs}):
                yield "source", _describe_source(replace(source, outputs=tuple(own)), report)
    if not report.sources:
        yield "source", "the bundle does not record what each step read"


def _describe_builds(builds: Sequence[BuiltPackage]) -> str:
    """Return one line that lists the packages which are built from source, grouped by origin.

    Anybody can publish a git repository, so packages from git come first, and none is left out. A source archive that
    is included in the bundle may be any file, so its origin is worded as the author's claim.
    """
    from_git = []
    released: dict[str, list[str]] = {}
    for build in builds:
        name, title = f"{build.package} {build.version}", ORIGIN_TITLES[build.origin]
        title = f"said to be from {title}" if build.carried else f"from {title}"
        repository, _, commit = build.reference.rpartition("/")
        if repository:
            from_git.append(f"{title} {f'{repository}/{build.folder}'.rstrip('/')} at {commit}: {name}")
        else:
            release = build.reference if build.origin == "bioconductor" else ""
            released.setdefault(f"{title} {release}".rstrip(), []).append(name)
    return "; ".join([*from_git, *(f"{origin}: {_shorten(names)}" for origin, names in released.items())])


def _describe_failure(process: FailedProcess) -> str:
    command = process.command[:COMMAND_CHARACTERS_SHOWN] + ("..." if process.command[COMMAND_CHARACTERS_SHOWN:] else "")
    return f"`{command}` (step {process.step}, exit code {process.exit_code})"


def _describe_copy(copy: CopiedOutput) -> str:
    """Return a phrase that names an output and the input with the same bytes."""
    output = "standard output" if copy.output == STDOUT else name_of(copy.output.removeprefix(OUTPUTS))
    return f"{output} equals the input {name_of(copy.input)}"


def list_advice(report: BundleCheck) -> list[str]:
    """Return hints about what verifying a bundle does not show, and what to do next. An invalid bundle has none."""
    if report.outcome == "invalid":
        return []
    lines = []
    if report.outcome == "unauthenticated":
        option = "--signer DID or --network-id ID" if report.receipts else "--signer DID or --id ID"
        lines.append(f"anybody can make a key; to authenticate it, add {option} from someone you trust")
    elif report.line.partition("confirmed by ")[2].startswith("the id"):
        lines.append("the id confirms the files, but not their signers; for those, add --signer")
    unchecked = ", and the packages were not compared with an index" if report.packages else ""
    return [*lines, f"nothing was run{unchecked}; `quorate rerun` checks the result without trusting anybody"]


def _cut(text: str, length: int = CHARACTERS_SHOWN) -> str:
    """Return the text, cut to `length` characters with a hint that --json has the rest."""
    return f"{text[:length]} ... (cut off; --json has all)" if text[length:] else text


def _shorten(names: Sequence[str], count: int = NAMES_SHOWN) -> str:
    """Return the first `count` names separated by commas, followed by the number of the others."""
    more = f" and {len(names) - count:,} more (--json lists all)" if names[count:] else ""
    return ", ".join(names[:count]) + more


def _describe_code(files: Sequence[InputFile]) -> str:
    """Return one line that lists a bundle's code files. Those below `PACKAGES` are only counted, by top directory."""
    own = [name_of(file.path) for file in files if not file.path.startswith(PACKAGES)]
    carried = Counter(file.path.split("/")[1] for file in files if file.path.startswith(PACKAGES))
    packages = (f"{PACKAGES}{top}" + (f" ({count:,} files)" if count > 1 else "") for top, count in carried.items())
    return ", ".join([*own, *packages]) or "none"


def _describe_data(report: BundleCheck) -> str:
    """Return one line that lists a bundle's data files, beginning with those that are withheld or can contain code."""
    marked = []
    plain = []
    for file in report.data:
        if file.is_withheld:
            marked.append(f"{name_of(file.path)} (withheld)")
        elif is_serialized(file.path):
            marked.append(f"{name_of(file.path)} (can contain code)")
        else:
            plain.append(name_of(file.path))
    stdin = [f"standard input ({file_size(report.stdin_bytes)})"] if report.stdin_bytes else []
    return _shorten([*stdin, *marked, *plain]) or "none"


def _describe_packages(packages: Sequence[Package]) -> Iterator[tuple[str, str]]:
    """Yield the label and the text of a line for each source of packages."""

    def list_names(source: str) -> list[str]:
        """Return the name and the version of each package from `source`, with Python and R first."""
        chosen = [package for package in packages if package.source == source]
        chosen.sort(key=lambda package: (package.name not in ("python", "r-base"), not package.name.startswith("r-")))
        return [f"{package.name} {package.version}" for package in chosen]

    yield "wheels", ", ".join(list_names("index"))
    kinds = {
        "bundle": "the author's own wheels, from no index",
        "bundle-source": "the author's copies in sources/, which may differ from the files of their origins",
    }
    yield "carried", "; ".join(f"{', '.join(list_names(one))}: {kinds[one]}" for one in kinds if list_names(one))
    yield "conda", _shorten(list_names("conda-forge"))
    yield "bioconda", _shorten(list_names("bioconda"))
    if from_debian := list_names("debian"):
        yield "latex", f"TeX Live, from {len(from_debian)} packages of Debian"


def _describe_outputs(report: BundleCheck) -> str:
    """Return one line that gives the size of a bundle's standard output, and lists its files, withheld ones first."""
    files = [file for file in report.outputs if not (file.is_withheld and file.path == WITHHELD_STDOUT)]
    stdout = f"standard output ({'withheld' if len(files) < len(report.outputs) else file_size(report.stdout_bytes)})"
    if not files:
        return stdout
    names = [f"{name_of(file.path)} (withheld)" for file in files if file.is_withheld]
    names += [name_of(file.path) for file in files if not file.is_withheld]
    return f"{stdout} and {plural(len(names), 'file')}: {_shorten(names)}"


def _describe_large_files(files: Sequence[LargeFileCheck]) -> Iterator[tuple[str, str]]:
    """Yield (label, text) lines for the large files that were checked, are absent, or could not be compared with a
    receipt."""

    def list_names(chosen: Sequence[LargeFileCheck]) -> str:
        return _shorten([f"{name_of(one.name.partition('/')[2])} ({file_size(one.size_bytes)})" for one in chosen])

    if checked := [file for file in files if file.is_checked]:
        yield "large", f"checked in {os.path.dirname(checked[0].place)}: {list_names(checked)}"
    if absent := [file for file in files if not file.is_checked]:
        yield "absent", f"NOT CHECKED, because they are not in {os.path.dirname(absent[0].place)}: {list_names(absent)}"
    if untied := [file for file in files if file.is_untied]:
        warning = "NOT CHECKED whether the providers read these inputs, because their data set is incomplete"
        yield "untied", f"{warning}: {list_names(untied)}"


def _describe_signer(signer: Signer) -> str:
    """Return one line about who signed a bundle, what they did and when, and whether they got another result."""
    result = "" if signer.agrees else " and got ANOTHER RESULT"
    name = f" ({signer.name})" if signer.name else ""
    return f"{signer.did}{name} {_ACTIONS[signer.action]}{result} on {signer.time[:10]}"
