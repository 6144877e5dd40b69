"""Chooses the packages for a copy of a job whose code was changed. No package of the original changes its version."""

from __future__ import annotations

import re
import sys
from collections.abc import Callable, Iterable, Mapping
from typing import NamedTuple

from quorate.crypto.digests import blob_digest
from quorate.environments.projects.known_packages import PACKAGE_OF
from quorate.errors import MissingPackage
from quorate.execute.starter_packing import GUEST_PACKAGE, STARTER
from quorate.model.environment_lock import EnvironmentLock
from quorate.model.run_settings import SETTINGS_FILE
from quorate.model.workspace import PACKAGES, RunFile
from quorate.scripts.steps.job_packages import JobNeeds, LockedPackages

_START_ANEW = "save the job's files with quorate team files, and use quorate run"


class OriginalPackages(NamedTuple):
    """The packages of the native job that is copied.

    `carried` are the packages among its files, and `code` is the text of its own sources.
    """

    lock: EnvironmentLock
    carried: Mapping[str, bytes]
    dependencies: tuple[bytes, ...]
    code: bytes

    def lock_for_copy(self, needs: JobNeeds, note: Callable[[str], None]) -> LockedPackages:
        """Lock the packages of the copy.

        An index is asked only if the new code imports something that the original lacks. Raises a UserError.
        """
        (read,) = needs.steps
        files = {**self.carried, **{PACKAGES + path: content for path, content in read.guest_files().items()}}
        kept = LockedPackages(self.lock, tuple(RunFile(*file) for file in files.items()), self.dependencies)
        modules = {*(one.name for one in read.foreign), *needs.modules, *(["IPython"] if read.script.notebook else [])}
        if lacking := sorted(name for name in modules if not self._provides(name)):
            kept = self._add_packages(kept, lacking[0], needs, note)
        else:
            note("the copy has the same packages as the original")
        return kept._replace(versions={one.package: one.version for one in kept.lock.packages})

    def _provides(self, module: str) -> bool:
        """Guess whether the original has `module`, since a lock does not name the modules of its packages.

        After a wrong yes, the import fails at run time, so no result comes from other packages.
        """
        if module in sys.stdlib_module_names or module in ("quorate", "__main__") or module in _top_names(self.carried):
            return True
        package = PACKAGE_OF.get(module, module.lower().replace("_", "-"))
        if any(one.package == package for one in self.lock.packages):
            return True
        is_imported = re.search(rb"\b(import|from) [^\n]*\b%b\b" % re.escape(module.encode()), self.code)
        return bool(is_imported) and module != "IPython"  # a notebook of release 0.3.0 had only a stand-in for it

    def _add_packages(
        self, kept: LockedPackages, module: str, needs: JobNeeds, note: Callable[[str], None]
    ) -> LockedPackages:
        from quorate.scripts.steps.locking import lock_packages  # slow to import

        lack = f"the new code needs {module}, which the original job does not have"
        if self.lock.conda or self.carried:
            said = f"{lack}, and a copy cannot add to conda packages or to the sender's own packages"
            raise MissingPackage(said, field="file", fix=_START_ANEW)
        fresh = lock_packages(needs, note)
        if fresh.lock.conda:
            raise MissingPackage(f"{lack}, and it needs conda packages", field="file", fix=_START_ANEW)
        wheels = {wheel.package: wheel for wheel in self.lock.wheels}
        for package, version in fresh.versions.items():
            if package in wheels and wheels[package].version != version:
                said = f"{lack}; adding it would change {package} from {wheels[package].version} to {version}"
                raise MissingPackage(said, field="file", fix=_START_ANEW)
        added = [f"{package} {version}" for package, version in sorted(fresh.versions.items()) if package not in wheels]
        note(f"the copy has the packages of the original, and adds {', '.join(added) or 'none'}")
        wheels = {wheel.package: wheel for wheel in fresh.lock.wheels} | wheels
        return fresh._replace(
            lock=EnvironmentLock(conda=(), wheels=tuple(wheels[package] for package in sorted(wheels))),
            dependencies=tuple(sorted({*kept.dependencies, *fresh.dependencies}, key=blob_digest)),
        )


def carried_packages(files: Iterable[RunFile]) -> dict[str, bytes]:
    """Return those files of a job that belong to packages, without the ones that Quorate itself adds."""
    return {
        file.path: file.content
        for file in files
        if file.path.startswith(PACKAGES)
        and not file.path.startswith(GUEST_PACKAGE)
        and file.path not in (STARTER, SETTINGS_FILE)
    }


def keep_carried_packages(original: Iterable[RunFile], fresh: tuple[RunFile, ...]) -> tuple[RunFile, ...]:
    """Return the `fresh` files, with the packages of the original if any of them would differ.

    This is for a copy in WebAssembly, whose packages are all among its files. Raises MissingPackage if the original's
    do not suffice.
    """
    old = carried_packages(original)
    new = carried_packages(fresh)
    changed = [path for path in new if _top_names([path]) <= _top_names(old) and old.get(path) != new[path]]
    if not changed:
        return fresh
    if lacking := _top_names(new) - _top_names(old):
        (other,) = _top_names(changed[:1])
        said = (
            f"the new code needs {min(lacking)}, which the original job does not have; adding it would change {other}"
        )
        raise MissingPackage(said, field="file", fix=_START_ANEW)
    files = {file.path: file.content for file in fresh if file.path not in new} | old
    return tuple(RunFile(*file) for file in sorted(files.items()))


def _top_names(paths: Iterable[str]) -> set[str]:
    """Return the top-level names of package files. `six.py` and `six-1.17.0.dist-info` count as one name."""
    return {re.split(r"[/.-]", path.removeprefix(PACKAGES))[0] for path in paths}
