"""Describes the properties of a script that determine the choice of its packages."""

from __future__ import annotations

from pathlib import Path
from typing import NamedTuple

from quorate.environments.projects.local_pythons import Environment, environments, is_from_index
from quorate.environments.version_options import VersionOptions
from quorate.model.text_encodings import as_utf8


class Importer(NamedTuple):
    """A script whose packages are to be chosen.

    `folder` is its directory. If that is None, only its `# /// script` block is used, and nothing on this machine.
    `is_running` means that its code already runs in this process. `own` has the user's top-level modules it imports.
    """

    path: str
    source: bytes
    folder: Path | None
    is_running: bool = False
    own: frozenset[str] = frozenset()
    versions: VersionOptions = VersionOptions()

    @property
    def has_block(self) -> bool:
        return b"# /// script" in map(bytes.rstrip, as_utf8(self.source).splitlines())

    def environments(self) -> list[Environment]:
        return environments(self.folder, is_running=self.is_running) if self.folder else []

    def has_release_of(self, module: str) -> bool:
        """Return whether the script's most likely Python has installed this top-level module from an index."""
        environment = next(iter(self.environments()), None)
        place = environment.place_of(module) if environment else None
        if not (environment and place and (place.is_file() or (place / "__init__.py").is_file())):
            return False
        from quorate.environments.pure.installed import owners_of  # importlib.metadata is slow to import

        records = (environment.records[name] for name in owners_of(place, environment))
        return any(map(is_from_index, records))
