"""Decides which packages a script needs, and which runtimes are right with them.

All that the script's block declares travels. Beyond that, only an import that no runtime has makes a package travel.
"""

from __future__ import annotations

import re
import sys
from collections.abc import Callable, Iterable, Sequence
from pathlib import Path
from typing import NamedTuple

from quorate.client.drafting.python.packages.environments import own_places, text_of
from quorate.client.drafting.python.packages.importing_script import Importer
from quorate.client.drafting.python.packages.known import PACKAGE_OF
from quorate.client.drafting.python.packages.project import COMPILED, Project, nearest_project, normalised
from quorate.client.drafting.python.preflight_checks import ImportedModule, ScriptFault
from quorate.client.drafting.python.source_analysis import Reach
from quorate.execute.runtimes.published import PublishedRuntime, published


class ChosenPackages(NamedTuple):
    """`files` belong into the job's packages. The best of `runtimes` is the last. `refused` says for a module why its
    package cannot travel."""

    files: dict[str, bytes]
    runtimes: list[PublishedRuntime]
    refused: dict[str, ScriptFault]


def packages_for(
    script: Importer, imported: Sequence[ImportedModule], runtimes: list[PublishedRuntime], note: Callable[[str], None]
) -> ChosenPackages:
    """`imported` has the imports that are not the user's own. `runtimes` has the smallest first. Raises a UserError if
    the block cannot be honoured."""
    strongest = {one.name: one for one in sorted(imported, key=lambda one: -one.reach)[::-1]}
    foreign = [one for name, one in strongest.items() if _is_foreign(name)]
    project = nearest_project(script.folder) if script.folder and not script.has_block else None
    chosen = ChosenPackages({}, runtimes, {})
    if script.has_block or any(may_be_found(one, script) for one in foreign if _is_in_none(one.name, runtimes)):
        from quorate.client.drafting.python.packages.collector import PackageGathering  # slow to import

        gathering = PackageGathering(script, project, runtimes)
        if script.has_block:
            compiled = {package_of(one.name) for one in foreign if one.reach is Reach.SURELY} & COMPILED
            gathering.add_block(compiled)
        gathering.runtimes = _having_most(foreign, gathering.runtimes, gathering.modules)
        lacking = [one for one in foreign if _is_in_none(one.name, gathering.runtimes)]
        refused = gathering.add_imports(lacking) if script.folder else {}
        gathering.report(note)
        chosen = ChosenPackages(gathering.files(), gathering.runtimes, refused)
    if "importlib" in strongest:
        chosen.files.update(own_metadata(script, project))
    if project:
        possible = _having_most(foreign, chosen.runtimes, {path.partition("/")[0] for path in chosen.files})
        chosen = chosen._replace(runtimes=_by_python(project, chosen.runtimes, possible, note))
        _note_versions(project, {package_of(one.name) for one in foreign if one.reach}, possible[-1], note)
    return chosen


def editable_places(script: Importer, modules: Iterable[str]) -> list[Path]:
    """Where the user's own code lies for those of `modules` that no runtime has."""
    unknown = {name for name in modules if _is_foreign(name) and _is_in_none(name, published())}
    return list(own_places(sorted(unknown), script.environments())) if unknown else []


def own_metadata(script: Importer, project: Project | None) -> dict[str, bytes]:
    """An installed project often asks `importlib.metadata` for its own version."""
    names = {*map(normalised, script.own), *([project.name] if project and project.name else [])}
    files = {}
    for environment in script.environments()[::-1] if names else ():
        for name in names & environment.records.keys():
            record = environment.records[name]
            if record.suffix == ".egg-info" or (record / "direct_url.json").is_file():
                about = text_of(record / "METADATA") or text_of(record / "PKG-INFO")
                files[f"{name.replace('-', '_')}.dist-info/METADATA"] = about.partition("\n\n")[0].encode()
    return files


def may_be_found(one: ImportedModule, script: Importer) -> bool:
    """Nothing is fetched for an import that may fail."""
    return bool(script.folder and (one.reach or any(each.place_of(one.name) for each in script.environments()[:1])))


def _is_foreign(module: str) -> bool:
    return module not in sys.stdlib_module_names and module not in ("quorate", "__main__")


def package_of(module: str) -> str:
    """Of a module that a runtime has."""
    return PACKAGE_OF.get(module, normalised(module))


def _is_in_none(module: str, runtimes: Iterable[PublishedRuntime]) -> bool:
    return not any(module in each.modules for each in runtimes)


def _having_most(
    imported: list[ImportedModule], runtimes: list[PublishedRuntime], brought: set[str]
) -> list[PublishedRuntime]:
    needed = {one.name for one in imported if one.reach} - brought
    return [each for each in runtimes if not any(needed - each.modules > needed - other.modules for other in runtimes)]


def _by_python(
    project: Project, runtimes: list[PublishedRuntime], possible: list[PublishedRuntime], note: Callable[[str], None]
) -> list[PublishedRuntime]:
    """A project's `requires-python` says which runtime is better. It refuses none: few scripts depend on it."""
    lowest = re.fullmatch(r"(?:>= *3\.(\d+)(?:\.0)?(?:, *<4(?:\.0)*)?)?", project.pythons)
    if lowest and int(lowest[1] or 0) <= int(possible[-1].runtime.version.partition(".")[2]):
        return runtimes  # the usual form, which is not worth the time to import `packaging`
    from packaging.specifiers import InvalidSpecifier, SpecifierSet

    try:
        allowed = [each for each in possible if SpecifierSet(project.pythons).contains(each.runtime.version)]
    except InvalidSpecifier:
        return runtimes
    if not allowed:
        note(f"pyproject.toml asks for Python {project.pythons}; the script runs on {possible[-1].title}")
    return sorted(runtimes, key=allowed.__contains__)


def _note_versions(project: Project, names: set[str], runtime: PublishedRuntime, note: Callable[[str], None]) -> None:
    """One line on the packages that the runtime has in another version than the project asks for."""
    others = []
    for name in sorted(names & runtime.packages.keys()):
        if any(re.search("[<>=]", line) for line in project.bound_lines(name)):
            from quorate.client.drafting.python.packages.package import allows, applies

            version, bounds = runtime.packages[name], project.bounds(name)
            unmet = [bound for bound in bounds if applies(bound, runtime) and not allows(bound, version)]
            others += [f"{name} {version} (not {bound.specifier})" for bound in unmet[:1]]
    if others:
        note(f"the runtime has other versions than your project asks for, and uses them: {', '.join(others)}")
