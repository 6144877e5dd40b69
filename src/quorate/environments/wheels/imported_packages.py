"""Finds the packages that provide the imports of a native script.

An installed pure package that is not well known is *carried*: it is sent among the job's files, as for WebAssembly. It
may be private or locally modified, and an index may have a stranger's package of the same name.
"""

from __future__ import annotations

import os
import re
from collections.abc import Collection
from contextlib import suppress
from dataclasses import replace
from difflib import SequenceMatcher
from pathlib import Path
from urllib.parse import unquote, urlsplit

import msgspec
from packaging.requirements import Requirement
from packaging.version import Version

from quorate.environments.import_reach import Reach
from quorate.environments.projects.known_packages import EDITIONS, HEADLESS, LESS_USED, PACKAGE_OF, WELL_KNOWN
from quorate.environments.projects.local_pythons import Environment, is_from_index, text_of
from quorate.environments.projects.own_modules import is_own_module
from quorate.environments.projects.project import normalised
from quorate.environments.pure.installed import files_below, installed, owners_of, with_files
from quorate.environments.pure.package import Package, described, name_of
from quorate.environments.version_options import NEAREST, UnmetPin
from quorate.environments.wheels.declared_packages import DeclaredPackages
from quorate.errors import Fix, MissingPackage
from quorate.model.units import MIB

CARRIED_BYTES_MAX = 8 * MIB
"""The size limit for a carried package. Its files are sent with every job, but a wheel is fetched only once."""
GUESSES_MAX = 8  # the most packages that are added for one module of unknown origin
_OTHER_EXTRAS = re.compile(
    r"(.*-)?(all|full|complete|dev|docs?|test(s|ing)?|lint|typing|build|clipboard|gui|qt\w*|aws|s3|gcp|gcs|azure|jupyter)"
)
"""Matches the extras that do not affect computations: catch-all, developer, desktop and network extras."""
_UNDECLARED_OPTIONS = {"pandas": ("bottleneck", "numexpr")}
"""Optional dependencies that older versions use when they are installed, without declaring them."""


class WantedPackages:
    """Collects the packages that a native job needs.

    `extras` maps each package to lock to its extras; the script can run without the `optional` ones. The `carried`
    packages are sent as files. `records` has the metadata directories of the installed copies that are used. Of the
    user's Python `environments`, the job follows the `trusted` ones, and `preferred` has their versions. The others are
    used only for a module that nothing else provides. `may_have_any` means that conda packages may provide any module.
    `unopened` are the user's own packages that an earlier run did not open; they are never added.
    """

    def __init__(
        self,
        declared: DeclaredPackages,
        environments: list[Environment],
        trusted: list[Environment],
        *,
        may_have_any: bool = False,
        unopened: Collection[str] = (),
    ) -> None:
        self.declared = declared
        self.unopened = unopened
        self.provided: Collection[str] = ()
        """The packages that the job gets in another way, and that are therefore never added."""
        self.is_exact = False
        """Whether the packages are copied from a working environment, so that none is added by guessing."""
        self.extras: dict[str, set[str]] = {}
        self.optional: set[str] = set()
        self.for_runner: set[str] = set()
        """The packages that are needed to run a notebook or a command. The project need not list them."""
        self.carried: dict[str, Package] = {}
        self.records: dict[str, Path] = {}
        self.preferred: dict[str, str] = {}
        self.named = list(declared.block)
        """The packages that the script itself declares or is certain to import."""
        self.warnings: list[str] = []
        self._environments = environments
        self._trusted = trusted
        self._may_have_any = may_have_any
        self._imported_from: dict[str, Environment] = {}
        for name in declared.block:
            self.add(name)

    def add_import(self, module: str, reach: Reach) -> bool:
        """Add the packages that provide an imported module, and return whether any is known. Raises MissingPackage.
        `reach` says how surely a failure of the import would stop the run.
        """
        environment, place = self._place_of(module, reach)
        owners = owners_of(place, environment) if environment and place else []
        owners = [HEADLESS.get(name, name) for name in owners]
        usual = [PACKAGE_OF[module]] if module in PACKAGE_OF else []
        alike = [form.format(normalised(module)) for form in ("{}", "py{}", "python-{}")]
        named = [name for name in (*EDITIONS.get(module, ()), *owners, *(usual or alike)) if self._is_named(name)]
        if environment not in self._trusted and (named or usual or module in LESS_USED or self._may_have_any):
            environment = None
            place = None
            owners = []
        if place and not (owners or named or usual):
            if (name := normalised(module)) not in self.unopened:
                self.carried[name] = with_files(Package(name), place.parent, list(files_below(place)))
            return True
        if environment in self._trusted and not self.declared.is_closed:
            self.preferred = list_installed_versions(environment) | self.preferred
            self._imported_from |= dict.fromkeys(owners if environment.name else (), environment)
        names = named or owners or usual or self._less_used(module)
        for name in names[:1] if module in EDITIONS else names:
            self.add(name, environment, is_optional=reach is not Reach.SURELY)
            self.named += [name] if reach is Reach.SURELY else []
        return bool(names)

    def add_required(self) -> None:
        """Add all packages that the project installs, as a library may use one that no step imports. Raises
        UnmetPin."""
        for name in self.declared.required:
            self._add_listed(name, is_optional=False)

    def add_locked_needs(self) -> None:
        """Add the dependencies that the lock lists for the wanted packages. Raises UnmetPin."""
        if self.is_exact:
            return
        declared = self.declared
        sure = declared.with_locked_needs({*self.extras, *self.carried, *declared.required} - self.optional)
        for name in sorted(declared.with_locked_needs({*self.extras, *sure})):
            self._add_listed(name, is_optional=name not in sure)
        if "ipython" in declared.entries.keys() & self.extras.keys() and "pexpect" not in declared.entries:
            self.add_for_runner("pexpect", is_optional=True)  # a lock from Windows lacks it
        if self.extras and Version(declared.python) < Version("3.12") and "setuptools" not in self.extras:
            # Before Python 3.12, virtual environments had setuptools, so old packages import pkg_resources undeclared.
            declared.bounds.setdefault("setuptools", [Requirement("setuptools<81")])
            self.add_for_runner("setuptools", is_optional=True)

    def add_for_runner(self, name: str, *, is_optional: bool) -> None:
        self.for_runner.add(name)
        self.add(name, is_optional=is_optional)

    def add_optional_dependencies(self) -> None:
        """Add the installed optional dependencies of the imported packages and of their required dependencies.

        The optional dependencies of these additions are left out, as they would bring in most of a large environment.
        """
        environment_of = dict(self._imported_from)
        names = list(environment_of)
        for name in names:
            environment = environment_of[name]
            record = environment.records.get(name)
            needs = described(text_of(record / "METADATA")).needs if record else ()
            needed = {name_of(need) for need in needs if self.declared.holds(need.marker)} & environment.records.keys()
            names += sorted(needed - environment_of.keys())
            environment_of = dict.fromkeys(needed, environment) | environment_of
            options = {name_of(need) for need in needs if _is_for_computing(str(need.marker))}
            for other in sorted(options.union(_UNDECLARED_OPTIONS.get(name, ())) & environment.records.keys() - needed):
                self._add_option(other, environment)

    def _add_option(self, name: str, environment: Environment) -> None:
        own = None if is_from_index(environment.records[name]) else environment
        if self._is_named(name) or not self.declared.hashes:
            with suppress(MissingPackage):
                self.add(HEADLESS.get(name, name), own, is_optional=True)

    def _add_listed(self, name: str, *, is_optional: bool) -> None:
        declared = self.declared
        having = (each for each in self._trusted if name in each.records and not is_from_index(each.records[name]))
        try:
            self.add(name, next(having, None), is_optional=is_optional)
        except MissingPackage as error:
            address = declared.addresses.get(name, "")
            is_own_folder = address.startswith("file:") and os.path.isdir(unquote(urlsplit(address).path))
            # Do not fall back to the index, because its package of that name may be a stranger's.
            if is_optional or is_own_folder or declared.nearest:
                self.warnings.append(f"{name} is not installed in the job: it has only the modules that a step imports")
            else:
                fix = Fix(error.advice, "; or leave it out with ", NEAREST)
                raise UnmetPin(error.message, field=declared.places.get(name, "dependencies"), fix=fix) from None

    def add_mentioned(self, code: str) -> None:
        """Add, as optional, the listed packages that a string in the code names, such as an engine or a driver."""
        words = set(map(normalised, re.findall(r"""["'+]([a-z]\w{3,})(?:["']|://)""", code)))
        for name in self.declared.project.lines if self.declared.project else ():
            if words & {name, name.removeprefix("python-"), name.removesuffix("py"), name.removesuffix("-engine")}:
                with suppress(MissingPackage):
                    self.add(name, is_optional=True)

    def add_if_used_here(self, name: str) -> None:
        """Add a package as optional if the user's own runs seem to have it.

        This is for a package whose mere presence changes another package's results. A project with pins already lists
        all its packages, so in that case the package is added only if the project's own environment has it.
        """
        declared = self.declared
        if declared.entries or any(map(declared.pin, declared.required)):
            is_used = not declared.hashes and any(each.name and name in each.records for each in self._trusted)
        else:
            is_used = self._is_named(name) or name in self.preferred
        if is_used:
            self.add(name, is_optional=True)

    def guess(self, module: str) -> bool:
        """Add the listed packages that may provide a module of unknown origin. Return whether the job may have it."""
        project = self.declared.project
        if project and is_own_module(module, project.folder):
            return False
        word = normalised(module)
        names = [name for name in self.declared.names if name not in WELL_KNOWN and self._is_named(name)]
        is_open = self._may_have_any or bool(self.declared.with_locked_needs(self.declared.required) - WELL_KNOWN)
        names = [name for name in names if word in name] or ([] if is_open else names)
        names.sort(key=lambda name: -SequenceMatcher(None, word, name).ratio())
        for name in names[:GUESSES_MAX]:
            with suppress(MissingPackage):
                self.add(name, is_optional=True)
        return is_open or bool(names)

    def add(self, name: str, environment: Environment | None = None, *, is_optional: bool = False) -> None:
        """Add a package, to be locked or sent as files. `environment` is the Python in which it is installed."""
        if name in self.carried or name in self.unopened or name in self.provided or name == "quorate":
            return
        if name not in self.extras:
            record = environment.records.get(name) if environment and name not in self.declared.block else None
            if record and environment and self._takes_installed(name, record, environment):
                return
            if not is_wheel(self.declared.addresses.get(name, ".whl")):
                self._carry_source(name)
                return
            self.optional.add(name)
        self.extras[name] = self.declared.extras_of(name)
        if not is_optional:
            self.optional.discard(name)

    def add_files(self, package: Package, record: Path) -> None:
        """Send the files of an installed package instead of a wheel. `record` is its metadata directory."""
        self.carried[package.name] = package
        self.records[package.name] = record
        self.extras.pop(package.name, None)

    def carry(self, name: str) -> bool:
        """Send the user's installed pure copy of a package in place of a wheel. Return whether a copy was added."""
        is_settled = self.declared.pin(name) or name in self.declared.addresses
        among = self._environments if is_settled else self._trusted
        return name not in self.carried and any(self._carry_from(name, each) for each in among)

    def _less_used(self, module: str) -> list[str]:
        """Return the less common package that is known for the module, or an empty list if it may be the wrong one.

        A project that lists other packages may have the module from one of those.
        """
        name = LESS_USED.get(module, "")
        declared = self.declared
        is_own = declared.folder and is_own_module(module, declared.folder)
        has_other = any(normalised(module) in other for other in declared.names if other != name)
        return [name] if name and (name in declared.names or not (is_own or has_other or declared.hashes)) else []

    def _is_named(self, name: str) -> bool:
        project = self.declared.project
        return name in self.declared.names and not (project and name == project.name)

    def _place_of(self, module: str, reach: Reach) -> tuple[Environment | None, Path | None]:
        """Return the first environment that has the module, and the module's path there.

        An import that may fail harmlessly is looked up only in the Python in which the user most likely runs the
        script.
        """
        for environment in self._environments[: None if reach else 1]:
            if place := environment.place_of(module):
                return environment, place
        return None, None

    def _takes_installed(self, name: str, record: Path, environment: Environment) -> bool:
        if name in WELL_KNOWN:
            return False
        listed = text_of(record / "RECORD")
        is_small = sum(map(int, re.findall(r"(?m),(\d+)$", listed))) <= CARRIED_BYTES_MAX
        if is_small and ".so," not in listed and self._carry_from(name, environment):
            return True
        self.records[name] = record
        if name not in self.declared.bounds:  # pin it, as another version may be another author's
            with suppress(ValueError):
                self.declared.bounds[name] = [Requirement(f"{name}=={_version(record)}")]
            with suppress(msgspec.DecodeError, LookupError, TypeError):
                if text_of(record / "INSTALLER").strip() != "conda":  # conda records its build directory there
                    self.declared.addresses[name] = msgspec.json.decode(text_of(record / "direct_url.json"))["url"]
        return False

    def _carry_source(self, name: str) -> None:
        if not self.carry(name):
            what = f"{name} is installed from a directory or a repository, and a job cannot build it"
            fix = f"build it with `pip wheel`, and specify that file: {name} @ file:PATH.whl"
            raise MissingPackage(what, field="dependencies", fix=fix)

    def _carry_from(self, name: str, environment: Environment) -> bool:
        try:
            package = installed(name, environment)
        except MissingPackage:
            return False
        if package is None or not self.declared.allows(name, package.version):
            return False
        self.carried[name] = package = replace(package, extras=frozenset(self.declared.extras_of(name)))
        self.records[name] = environment.records[name]
        self.extras.pop(name, None)
        for need in package.needs:
            other = name_of(need)
            # Skip dependencies that are not installed, because the user's Python runs without them too.
            if self.declared.holds(need.marker, package.extras) and other in environment.records:
                if need.extras:
                    self.declared.bounds.setdefault(other, []).append(need)
                self.add(HEADLESS.get(other, other), environment)
        return True


def _is_for_computing(marker: str) -> bool:
    return any(not _OTHER_EXTRAS.fullmatch(extra) for extra in re.findall(r'extra == "([^"]+)"', marker))


def is_wheel(address: str) -> bool:
    return re.split("[#?]", address)[0].endswith(".whl") and not address.startswith("git+")


def list_installed_versions(environment: Environment) -> dict[str, str]:
    versions = {HEADLESS.get(name, name): _version(record) for name, record in environment.records.items()}
    return {name: version for name, version in versions.items() if version and re.fullmatch(r"\w[\w-]*", name)}


def _version(record: Path) -> str:
    """Return the version in a metadata directory's name, without a local suffix, or "" if it is not standard."""
    found = re.search(r"-(\d+(\.\d+)*((a|b|rc|\.post|\.dev)\d+)*)($|[-+])", record.stem)
    return found[1] if found else ""
