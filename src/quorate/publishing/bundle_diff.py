"""Compares two bundles without running them. `quorate diff` calls this."""

from __future__ import annotations

import contextlib
import shlex
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Literal, NamedTuple, TypeAlias

import msgspec

from quorate import errors
from quorate.bundle import format as layout
from quorate.bundle.archives import find_bundle
from quorate.bundle.format import InputFile, NativeRuntime, OutputFile
from quorate.bundle.reader import Bundle, open_bundle
from quorate.bundle.verify import SEPARATE_STEPS_INPUT, BundleCheck, check_bundle
from quorate.bundle.wasm_starter import read_settings
from quorate.files.file_formatting import file_size, printable
from quorate.files.job_paths import name_of
from quorate.publishing.differences import STANDARD_OUTPUT, Difference, compare_contents
from quorate.texts.strict_parsers import time_text

State: TypeAlias = Literal["changed", "added", "removed", "unknown"]


class Change(msgspec.Struct, frozen=True):
    """A file, package or setting that is not known to be the same in both bundles.

    `old` and `new` have a value, a version or a size. `difference` is set if both contents of a file could be read.
    """

    name: str
    state: State
    old: str = ""
    new: str = ""
    difference: Difference | None = None


class Part(msgspec.Struct, frozen=True):
    """The changes in one part of the bundles, and the number of its items that are the same."""

    changes: tuple[Change, ...]
    same_count: int


class ComparedBundle(msgspec.Struct, frozen=True):
    """A bundle's id, its name inside an archive, the keys that made or exported it, and its absent large files."""

    bundle: str
    inner: str
    makers: tuple[str, ...]
    absent: tuple[str, ...]


class BundleDiff(msgspec.Struct, frozen=True):
    """The comparison of two bundles. `same` is true if no part has a change, not even one of state `unknown`."""

    same: bool
    old: ComparedBundle
    new: ComparedBundle
    parts: dict[str, Part]


class _Side(NamedTuple):
    bundle: Bundle
    report: BundleCheck
    inner: str
    placeholders: frozenset[InputFile]  # inputs whose content the bundle does not have, as the run never read it

    def list_files(self) -> dict[str, InputFile | OutputFile]:
        """Return the inputs and outputs by their names in the bundle. An empty standard stream does not count."""
        recipe = self.bundle.recipe
        files: dict[str, InputFile | OutputFile] = {}
        for name, title, stream in (
            (layout.STDIN, "standard input", recipe.stdin),
            (layout.STDOUT, STANDARD_OUTPUT, self.bundle.outcome.stdout),
        ):
            if stream.size_bytes:
                files[name] = InputFile(title, stream.sha256, stream.size_bytes)
        files |= {layout.INPUTS + file.path: file for file in recipe.inputs if file != SEPARATE_STEPS_INPUT}
        return files | {layout.OUTPUTS + file.path: file for file in self.report.outputs}

    def find_content(self, name: str, file: InputFile | OutputFile) -> bytes | Path | None:
        """Return the bytes of a small file, the path of a large file, or None if the large file is absent."""
        if not file.beside:
            return self.bundle.read(name)
        copy = self.bundle.large_copies.get(name)
        return copy.place if copy else None

    def describe(self) -> ComparedBundle:
        makers = {one.did for one in self.report.signers if one.agrees and one.action != "reran"}
        absent = (name_of(one.name.partition("/")[2]) for one in self.report.large_files if not one.is_checked)
        return ComparedBundle(self.bundle.id, self.inner, tuple(sorted(makers)), tuple(absent))


def diff_bundles(old_path: Path, new_path: Path) -> BundleDiff:
    """Check both bundles, and return what has changed. Raises a UserError that names the invalid bundle."""
    with contextlib.ExitStack() as stack:
        old = _open_side(old_path, stack)
        new = _open_side(new_path, stack)
        files = _compare_files(old, new)
        parts = {
            "code": files["code"],
            "data": files["data"],
            "packages": _compare_packages(old, new),
            "settings": _compare_values(_list_settings(old), _list_settings(new)),
            "citation": _compare_values(_list_citation(old.report), _list_citation(new.report)),
            "remarks": _compare_values(_list_remarks(old.report), _list_remarks(new.report)),
            "results": files["results"],
        }
        return BundleDiff(not any(part.changes for part in parts.values()), old.describe(), new.describe(), parts)


def _open_side(path: Path, stack: contextlib.ExitStack) -> _Side:
    try:
        found = stack.enter_context(find_bundle(path))
        bundle = stack.enter_context(open_bundle(found.path))
        bundle.require_size_of_job()
        report = check_bundle(bundle)
        return _Side(bundle, report, found.inner, frozenset(report.placeholders))
    except errors.QuorateError as error:
        if str(path) not in str(error):
            error.field = printable(f"{path}: {error.field}" if error.field else str(path))
        raise


def _compare_files(old: _Side, new: _Side) -> dict[str, Part]:
    code = {layout.INPUTS + file.path for file in (*old.report.code, *new.report.code)}
    unread = {layout.INPUTS + file.path for file in old.placeholders & new.placeholders}
    old_files = old.list_files()
    new_files = new.list_files()
    found: dict[str, list[Change | None]] = {"code": [], "data": [], "results": []}
    for name in sorted((old_files.keys() | new_files.keys()) - unread):
        part = "results" if name.startswith((layout.STDOUT, layout.OUTPUTS)) else "code" if name in code else "data"
        found[part].append(_compare_file(name, old, old_files.get(name), new, new_files.get(name)))
    return {part: Part(tuple(filter(None, changes)), changes.count(None)) for part, changes in found.items()}


def _compare_file(
    name: str, old: _Side, before: InputFile | OutputFile | None, new: _Side, after: InputFile | OutputFile | None
) -> Change | None:
    """Return the change of a file that at least one bundle has, or None if it is known to be the same."""
    title = next(name_of(file.path) for file in (before, after) if file)
    sizes = (_describe_size(before, old), _describe_size(after, new))
    if before is None or after is None:
        return Change(title, "added" if after else "removed", *sizes)
    if (before.sha256, before.size_bytes) == (after.sha256, after.size_bytes):
        return None
    # A withheld (private) file has a salted digest. Equal ones prove equal content. Unequal ones prove nothing, because
    # the salts may differ.
    if before.is_withheld or after.is_withheld or before in old.placeholders or after in new.placeholders:
        return Change(title, "unknown", *sizes)
    first = old.find_content(name, before)
    again = new.find_content(name, after)
    if first is None or again is None:
        return Change(title, "changed", *sizes)
    return Change(title, "changed", *sizes, compare_contents(printable(title), first, again))


def _describe_size(file: InputFile | OutputFile | None, side: _Side) -> str:
    if file is None:
        return ""
    if file.size_bytes is None:
        return "withheld"
    return "placeholder" if file in side.placeholders else file_size(file.size_bytes)


def _compare_values(old: Mapping[str, object], new: Mapping[str, object]) -> Part:
    changes = []
    names = {**old, **new}
    for name in names:
        if name not in old or name not in new or old[name] != new[name]:
            state: State = "added" if name not in old else "removed" if name not in new else "changed"
            changes.append(Change(name, state, _format_value(old.get(name, "")), _format_value(new.get(name, ""))))
    return Part(tuple(changes), len(names) - len(changes))


def _format_value(value: object) -> str:
    return value if isinstance(value, str) else ascii(value)


def _compare_packages(old: _Side, new: _Side) -> Part:
    """Compare the packages by their digests. A digest is shown only where the versions do not tell them apart."""
    before = set(_list_packages(old))
    after = set(_list_packages(new))
    rebuilt = {one[:2] for one in before - after} & {one[:2] for one in after - before}

    def list_versions(packages: set[tuple[str, str, str]]) -> dict[str, str]:
        versions: dict[str, list[str]] = {}
        for name, version, sha256 in sorted(packages):
            versions.setdefault(name, []).append(f"{version} build {sha256}" if (name, version) in rebuilt else version)
        return {name: " and ".join(listed) for name, listed in versions.items()}

    return _compare_values(list_versions(before), list_versions(after))


def _list_packages(side: _Side) -> Iterator[tuple[str, str, str]]:
    """Yield the name, version and digest of each package. A built package's digest covers its whole build record."""
    plain = (msgspec.structs.replace(one, carried=msgspec.UNSET) for one in side.report.builds)
    builds = {one.source.sha256: layout.sha256_of(msgspec.json.encode(one)) for one in plain}
    for package in side.report.packages:
        yield package.name, package.version, builds.get(package.sha256, package.sha256)


def _list_settings(side: _Side) -> dict[str, object]:
    """Return the recipe's settings by display name: everything except its files and packages."""
    recipe = side.bundle.recipe
    runtime = recipe.runtime
    settings: dict[str, object] = {"command": ", then ".join(side.report.steps), "runtime": side.report.runtime}
    if isinstance(runtime, NativeRuntime):
        details = msgspec.to_builtins(runtime.settings)
        steps = details.pop("steps")
        details["seed"] = _describe_seeds(runtime.settings)
        details.pop("later_starts", None)
        details["later_clocks"] = [time_text(one.clock_ms) for one in runtime.settings.later_starts if one.clock_ms]
        details.pop("withholds_seeds", None)
        details.pop("readings", None)
        details["modification_times"] = details.pop("file_times")
        details["step_kinds"] = [(step["kind"], *step["import_folders"]) for step in steps]
        details["build_tools"] = [(tool.file_name, tool.sha256) for tool in runtime.tools]
    else:
        details = read_settings(runtime) | {"program": runtime.program, "starter": runtime.starter}
        details["seed"] = details["parts"].pop("unseeded_random", None)
    settings["variables"] = shlex.join(recipe.variables)
    settings["clock"] = time_text(recipe.clock_ms)
    for name, tree in (("inputs", recipe.tree), ("results", side.bundle.outcome.tree)):
        details[f"executable {name}"] = list(tree.executables if tree else ())
        details[f"links among the {name}"] = [(link.path, link.target) for link in (tree.symlinks if tree else ())]
    details["empty directories among the results"] = list(left.folders if (left := side.bundle.outcome.tree) else ())
    details["separate_steps"] = SEPARATE_STEPS_INPUT in recipe.inputs
    details |= {f"limit on {name}": value for name, value in msgspec.structs.asdict(recipe.limits).items()}
    return settings | {name.replace("_", " "): value for name, value in details.items()}


def _describe_seeds(settings: layout.NativeSettings) -> str:
    if settings.withholds_seeds:
        return f"withheld, with the digest {settings.seed}"
    if later := [start.seed for start in settings.later_starts if start.seed]:
        return (
            f"{len(later) + 1:,} seeds, with the digest {layout.sha256_of(*map(str.encode, (settings.seed, *later)))}"
        )
    return settings.seed


def _list_citation(report: BundleCheck) -> dict[str, str]:
    if not (citation := report.citation):
        return {}
    fields = {
        "title": citation.title,
        "authors": "; ".join(f"{one.name} {one.orcid}".strip() for one in citation.authors),
        "licences": ", ".join(citation.licenses),
        "DOI": citation.doi,
        "version": citation.version,
    }
    return {name: text for name, text in fields.items() if text}


def _list_remarks(report: BundleCheck) -> dict[str, str]:
    """Return the caveats that the author reported about the run, which a comparison of files would not reveal."""
    fields = {
        "failed processes": [one.command for one in report.failed],
        "earlier results": [name_of(path) for path in report.earlier_results],
        "replaced versions": [one.text for one in report.changed_versions],
        "warnings": list(report.warnings),
        "plain run": list(report.plain_run),
    }
    return {name: "; ".join(texts) for name, texts in fields.items() if texts}
