"""Reads what is installed in the virtual, conda or pixi environment that the user has activated."""

from __future__ import annotations

import base64
import csv
import hashlib
import os
import re
import sys
from collections import Counter
from collections.abc import Collection, Iterator
from contextlib import suppress
from functools import cached_property
from importlib.metadata import PathDistribution
from pathlib import Path
from typing import NamedTuple

import msgspec

from quorate.crypto.digests import digest
from quorate.environments.projects.local_pythons import (
    Environment,
    environment_at,
    is_from_index,
    text_of,
)
from quorate.environments.projects.project import OWN_NAME, normalised
from quorate.execute.packages.user_pythons import list_activated_prefixes

_METADATA_FOLDER = re.compile(r"(?:^|/)site-packages/([^/]+\.(?:dist|egg)-info)(?:/|$)")
_OF_INSTALLER = re.compile(r"\.pyc$|\.(dist|egg)-info(/|$)")
"""Installers and Python itself write these files again."""


class _CondaFile(msgspec.Struct):
    path: str = msgspec.field(name="_path")
    sha256: str | None = None
    sha256_in_prefix: str | None = None


class _CondaFiles(msgspec.Struct):
    paths: list[_CondaFile] = []


class CondaRecord(msgspec.Struct, dict=True):
    """One file in `conda-meta`. conda, mamba and pixi write the same fields."""

    name: str
    version: str
    build: str
    subdir: str = ""
    url: str = ""
    sha256: str | None = None
    md5: str | None = None
    size: int = 0
    files: list[str] = []
    paths_data: _CondaFiles = msgspec.field(default_factory=_CondaFiles)

    @cached_property
    def metadata_folders(self) -> set[str]:
        """The names of the .dist-info and .egg-info that the package has installed."""
        return {found[1] for path in self.files if "-info" in path and (found := _METADATA_FOLDER.search(path))}


class Distribution(NamedTuple):
    """An installed Python package. `record` is its .dist-info or .egg-info."""

    name: str
    version: str
    record: Path

    @property
    def is_direct(self) -> bool:
        """Whether it was installed from a directory, a repository or a file, and not by its name."""
        return not is_from_index(self.record) or not self.record.parent.name.endswith("-packages")

    @property
    def is_editable(self) -> bool:
        is_marked = re.search(r'"editable": *true', text_of(self.record / "direct_url.json"))
        return bool(is_marked) or (self.record.suffix == ".egg-info" and self.is_direct)

    @property
    def was_compiled_here(self) -> bool:
        """Whether the wheel was built locally, which shows in a platform tag that no index accepts."""
        return bool(re.search(r"(?m)^Tag: \S+-linux_x86_64\s*$", text_of(self.record / "WHEEL")))

    def list_files(self) -> list[list[str]]:
        """Return the path, the digest and the size of each file, as its installer has recorded them."""
        with suppress(csv.Error):
            return [row for row in csv.reader(text_of(self.record / "RECORD").splitlines()) if len(row) == 3]
        return []

    def list_entry_points(self) -> list[tuple[str, str, str]]:
        """Return the group, the name and the top-level module of each entry point."""
        with suppress(ValueError, TypeError):
            points = PathDistribution(self.record).entry_points
            return [(one.group, one.name, re.split(r"[.:\s]", one.value)[0]) for one in points]
        return []

    def find_changed_files(self) -> Iterator[str]:
        """Yield the files that were edited or removed after the installation."""
        rows = (row for row in self.list_files() if not (row[0].startswith("../") or _OF_INSTALLER.search(row[0])))
        for path, stated, size in rows:
            file = self.record.parent / path
            if stated.startswith("sha256=") and not _is_unchanged(file, self.record / "RECORD", stated[7:], size):
                yield path


class ActivatedEnvironment:
    """The environment at `prefix`. `imports` finds its modules."""

    def __init__(self, prefix: Path) -> None:
        self.prefix = prefix
        self.name = prefix.name
        self.imports: Environment = environment_at(prefix)
        self._conda_paths = sorted(prefix.glob("conda-meta/*.json"))
        self._records: dict[Path, CondaRecord | None] = {}

    @property
    def full_python(self) -> str:
        """The full version of its Python, or only the minor version if no more is recorded."""
        found = re.search(r"(?m)^version(?:_info)? *= *(\d+\.\d+\.\d+)", text_of(self.prefix / "pyvenv.cfg"))
        return found[1] if found else self.conda_versions.get("python", self.imports.python)

    @property
    def is_conda(self) -> bool:
        return bool(self._conda_paths)

    @property
    def has_this_process(self) -> bool:
        return os.path.realpath(self.prefix) == os.path.realpath(sys.prefix)

    @property
    def is_shared(self) -> bool:
        """Whether it is conda's `base`, which a shell activates by itself, or includes the system's packages."""
        is_open = re.search(r"(?mi)^include-system-site-packages *= *true", text_of(self.prefix / "pyvenv.cfg"))
        return bool(is_open) or (self.is_conda and os.path.isdir(self.prefix / "condabin"))

    @cached_property
    def conda_versions(self) -> dict[str, str]:
        """The version of each conda package, read from the file names of the records."""
        parts = (path.stem.rsplit("-", 2) for path in self._conda_paths)
        return {one[0]: one[1] for one in parts if len(one) == 3 and one[0] != OWN_NAME}

    @cached_property
    def conda_records(self) -> dict[Path, CondaRecord]:
        """The readable records by their paths, without those of packages that pip has replaced or removed."""
        records = ((path, self._read_conda_record(path)) for path in self._conda_paths)
        return {path: one for path, one in records if one and one.name != OWN_NAME and not self._is_replaced(one)}

    @cached_property
    def distributions(self) -> dict[str, Distribution]:
        """The Python packages, without Quorate and the `~` directories that an interrupted pip leaves behind."""
        records = self.imports.records.items()
        names = (one for one in records if one[0] != OWN_NAME and re.fullmatch(r"[a-z0-9][\w-]*", one[0]))
        return {name: Distribution(name, _read_version(record), record) for name, record in names}

    @cached_property
    def conda_distributions(self) -> dict[str, CondaRecord]:
        """The conda package of each Python package that conda has installed."""
        owners = {folder: one for one in self.conda_records.values() for folder in one.metadata_folders}
        return {name: owners[one.record.name] for name, one in self.distributions.items() if one.record.name in owners}

    def is_of_conda(self, place: Path) -> bool:
        """Return whether a conda package has installed this top-level module."""
        ending = re.compile(rf"site-packages/{re.escape(place.name)}(/|$)")
        paths = (path for one in self.conda_records.values() for path in one.files)
        return place.is_relative_to(self.prefix.resolve()) and any(map(ending.search, paths))

    def list_loose_start_files(self) -> list[str]:
        """Return the files that run code at Python's start and belong to no package, except virtualenv's own."""
        sites = [folder for folder in self.imports.folders if folder.name.endswith("-packages")]
        paths = [path for site in sites for path in site.glob("*.pth") if re.search(r"(?m)^import\s", text_of(path))]
        names = {path.name for path in (*paths, *(path for site in sites for path in site.glob("sitecustomize.py")))}
        names.discard("_virtualenv.pth")
        if names:
            names -= {path for one in self.distributions.values() for path, *_ in one.list_files()}
            names -= {os.path.basename(path) for one in self.conda_records.values() for path in one.files}
        return sorted(names)

    def compute_digest(self) -> str:
        """Return a short digest of all names and versions. It is the same for each copy of the environment."""
        listed = (
            self.imports.python,
            self.conda_versions,
            {name: one.version for name, one in self.distributions.items()},
        )
        return digest("activated environment", msgspec.json.encode(listed, order="sorted")).hex()[:16]

    def find_broken(self) -> list[str]:
        """Return the packages whose records cannot be read, or that are installed in two versions."""
        broken = [path.stem.rsplit("-", 2)[0] for path in self._conda_paths if not self._read_conda_record(path)]
        for folder in self.imports.folders:
            counts = Counter(normalised(path.name.partition("-")[0]) for path in folder.glob("*.dist-info"))
            broken += [name for name in self.distributions.keys() - self.conda_distributions.keys() if counts[name] > 1]
        for name, one in self.distributions.items():
            if one.record.suffix == ".dist-info" and not os.path.isfile(one.record / "METADATA"):
                broken.append(name)
        return sorted(set(broken))

    def find_edited_files(self, names: Collection[str]) -> dict[str, str]:
        """Return an edited file in site-packages for each of these packages that has one.

        A file that is missing, as stripped tests are, does not count. Nor does one that several packages install,
        because the order of installation decides its content.
        """
        changed = list(self._find_changed_conda_files(names))
        for name in sorted(self.distributions.keys() - self.conda_distributions.keys()):
            one = self.distributions[name]
            changed += [(name, one.record.parent / path) for path in one.find_changed_files()] if name in names else []
        if not changed:
            return {}
        wheels = (one for name, one in self.distributions.items() if name not in self.conda_distributions)
        owners = Counter(one.record.parent / path for one in wheels for path, *_ in one.list_files())
        owners.update(self.prefix / path for one in self.conda_records.values() for path in one.files)
        return {name: path.name for name, path in changed if owners[path] < 2 and os.path.isfile(path)}

    def _find_changed_conda_files(self, names: Collection[str]) -> Iterator[tuple[str, Path]]:
        for path, record in self.conda_records.items():
            files = (one for one in record.paths_data.paths if re.match(r"lib/python[\d.]+/site-packages/", one.path))
            files = (one for one in files if not _OF_INSTALLER.search(one.path))
            for file in files if record.metadata_folders and record.name in names else ():
                stated = file.sha256_in_prefix or file.sha256
                if stated and not _is_unchanged(self.prefix / file.path, path, stated):
                    yield record.name, self.prefix / file.path

    def _is_replaced(self, record: CondaRecord) -> bool:
        folders = record.metadata_folders
        if not folders or any(os.path.exists(site / name) for site in self.imports.folders for name in folders):
            return False
        return not any(os.path.exists(self.prefix / path) for path in record.files if _METADATA_FOLDER.search(path))

    def _read_conda_record(self, path: Path) -> CondaRecord | None:
        if path not in self._records:
            self._records[path] = None
            with suppress(OSError, msgspec.MsgspecError):
                self._records[path] = msgspec.json.decode(path.read_bytes(), type=CondaRecord)
        return self._records[path]


def find_activated_environment() -> ActivatedEnvironment | None:
    """Return the activated environment, or None."""
    prefixes = list_activated_prefixes()
    if not prefixes:
        return None
    environment = ActivatedEnvironment(prefixes[0])
    return environment if environment.is_conda or environment.imports.python else None


def _read_version(record: Path) -> str:
    """Return the version from a metadata directory's name or, for an editable .egg-info, from its PKG-INFO."""
    version = record.stem.partition("-")[2].partition("-")[0]
    found = None if version else re.search(r"(?m)^Version: *(\S+)", text_of(record / "PKG-INFO"))
    return found[1] if found else version


def _is_unchanged(file: Path, record: Path, stated: str, size: str = "") -> bool:
    """Return whether a file has the `stated` SHA-256, in hex or base64.

    For speed, a file is read only if it is newer than the record, which installers write last, or its `size` differs.
    """
    try:
        status = os.stat(file)
        if status.st_mtime_ns < os.stat(record).st_mtime_ns and size in ("", str(status.st_size)):
            return True
        found = hashlib.sha256(file.read_bytes()).digest()
    except OSError:
        return False
    return stated in (found.hex(), base64.urlsafe_b64encode(found).decode().rstrip("="))
