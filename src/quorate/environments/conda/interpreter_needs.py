"""Describes what the code of one language other than Python needs from conda-forge."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from datetime import datetime

from quorate.environments.conda.r_description import SourceRequest
from quorate.environments.conda.requirement import Requirement
from quorate.errors import QuorateError


class InterpreterNeeds:
    """The conda needs of one language: by default only its interpreter. A language with packages overrides the methods.

    `title` is the name of the language, and `package` that of its interpreter on conda-forge. `is_in_environment` says
    whether the project's environment file lists either the interpreter or one of its packages.
    """

    def __init__(self, title: str, package: str, *, is_in_environment: bool) -> None:
        self.title = title
        self.package = package
        self.is_in_environment = is_in_environment
        self.warnings: list[str] = []
        self.snapshot: datetime | None = None
        """The date whose package versions the project requests. `--as-of` overrides it."""
        self.needs_compilers = False
        self.sources: dict[str, SourceRequest] = {}
        """The sources of the packages that the job may build, by conda name. `list_requirements` fills this in."""
        self.other_sources: list[SourceRequest] = []
        """Further sources that the project names. Their packages may be indirect dependencies, or have other names."""

    def add_sought(self, packages: Sequence[str]) -> None:
        """Add the R packages that an earlier run tried to load to the requirements."""

    def list_requirements(self) -> Iterable[Requirement]:
        """Return the interpreter and the packages that the code needs. Raises a UserError if the code cannot run."""
        return [Requirement(self.package, label=self.title)]

    def find_recorded_versions(self, requirements: Sequence[Requirement]) -> dict[str, str]:
        """Return, by path, the interpreter's minor version that each notebook records, if that should be used."""
        return {}

    def is_package(self, name: str) -> bool:
        """Return whether this package of conda-forge is a library for the language."""
        return False

    def list_origins(self, version: str, requirements: Sequence[Requirement]) -> list[str]:
        """Return the files, other than the environment file, that determined this `version` of the interpreter."""
        return []

    @property
    def default_origin(self) -> str:
        """The origin of the versions that the summary shows if no file determined them."""
        return "conda-forge"

    def give_way(self, fault: QuorateError) -> bool:
        """Stop requiring locally installed versions that may have caused the error. Return whether to retry."""
        return False

    def list_differences(self, versions: Mapping[str, str]) -> list[tuple[str, str, str]]:
        """Return (name, locked version, installed version) for each package whose two versions differ."""
        return []

    def warn_of_versions(self, versions: Mapping[str, str]) -> Iterable[str]:
        """Return warnings for the job's packages, built or not, whose versions differ from those installed here."""
        return ()

    def warn_of_lock(self, versions: Mapping[str, str], requirements: Sequence[Requirement]) -> Iterable[str]:
        """Return warnings about the `versions` from conda-forge, where they differ from what the user would run."""
        return ()
