"""Records where on this machine a job was drafted, and which files were sent. The record stays with the client."""

from __future__ import annotations

import shlex
from collections.abc import Callable, Mapping, Sequence
from typing import Literal, NamedTuple, TypeAlias

import msgspec

from quorate.files.job_paths import JobFolders
from quorate.model.demands import C_LOCALE, LOST_FILES, MISSING_PACKAGES, NO_NETWORK, SIMULATED_CLOCK

ORIGIN_BYTES_MAX = 2**25
ARGUMENTS_CHARACTERS_MAX = 1_000
SeedKind: TypeAlias = Literal["known", "derived", "fresh"]
"""fresh: secret. derived: others can compute it, so a run that draws secrets fails. known: the user allows that."""


class PulledImage(msgspec.Struct, frozen=True, kw_only=True):
    """An image from a registry. `name` is what the user has typed, and `digest` identifies the manifest of the image
    that was taken. `platform` is set if the name has images for several processors."""

    name: str
    repository: str
    digest: str
    platform: str = ""

    @property
    def reference(self) -> str:
        return f"{self.repository}@{self.digest}"


def image_as_data(image: PulledImage | None) -> dict[str, object]:
    """Return the fields for --json that describe a pulled image."""
    return {"image": msgspec.structs.asdict(image)} if image else {}


class Origin(msgspec.Struct, frozen=True, kw_only=True):
    """Where a job was drafted, and what was sent with it.

    `folder` is the working directory, or empty for uploads. `sent` has the paths of the job's files, which were read
    after `read_ns`; those in `renamed` have another path here. `left_out` lists the exclusions that the user saw.

    For a script, `script_folder` is its directory if that is outside `folder` and the script uses `__file__`. `job` has
    its directories inside the job, and `writes` has patterns for the files that it writes outside `folder`. With
    `skips_missing`, its result is accepted even if it looked for files that were not sent.
    """

    folder: bytes
    sent: tuple[str, ...]
    read_ns: int
    renamed: tuple[str, ...] = ()
    left_out: tuple[str, ...] = ()
    script: str = ""
    arguments: str = ""
    """The beginning of the script's arguments, quoted as for a shell. They tell the jobs of one script apart."""
    script_folder: bytes = b""
    module_folders: tuple[bytes, ...] = ()
    """The directories above the working directory that supplied single modules which use `__file__`."""
    job: JobFolders = JobFolders()
    writes: tuple[str, ...] = ()
    skips_missing: bool = False
    seed: str = ""
    seed_kind: SeedKind = "known"
    unsent_seeds: Mapping[str, str] = {}
    """See `RunRequest.unsent_seeds`."""
    is_input_pending: bool = False
    """See `RunRequest.is_input_pending`."""
    is_trial: bool = False  # unused, but stored origins have it
    is_project: bool = False
    packages: Mapping[str, str] | None = None
    """The versions of the packages of a native script. None for any other program."""
    private_packages: tuple[str, ...] | None = None
    """The packages from a private index, which no bundle may publish without consent. None if that is unknown."""
    spare: tuple[str, ...] = ()
    """The R packages that are added to the job only if its run checks whether they are installed."""
    sites: tuple[bytes, ...] = ()
    """The package directories of the activated environment, or of the project's own environment."""
    seen_modules: tuple[str, ...] = ()
    """The modules that the sources import by name. Drafting has already chosen and reported their packages."""
    lookups: Mapping[str, tuple[str, ...]] = {}
    """For each package of the activated environment that is sent only on demand, the searches by a run (such as "name
    NAME" or "program NAME") that show a need for it."""
    unchecked_imports: tuple[str, ...] = ()
    """The modules that the steps always import. Set if the job copies a whole environment, which may lack them."""
    allowed: tuple[str, ...] | None = None
    """The words of --allow. None if 0.8.0 or an earlier release has stored this."""
    foreign: tuple[str, ...] | None = None
    """For a job with a tree: the files in `sent` that may not be those of the same names in `folder`."""
    unsent_variables: tuple[str, ...] = ()
    """The names of the user's variables that the script must not look for."""
    image: PulledImage | None = None
    """The container's image, if it came from a registry."""
    is_container: bool = False
    named_variables: Mapping[str, str] = {}
    """The values that a container's variables had up to release 0.8.0, where they differ now. They name the job."""
    chain: str = ""
    """The id of the batch, if the job is a segment of one of its chains."""

    @property
    def is_native(self) -> bool:
        return self.packages is not None

    def list_allowed(self) -> tuple[str, ...]:
        """Return the words of --allow for the losses with which the result still counts."""
        return list_formerly_allowed(skips_missing=self.skips_missing) if self.allowed is None else self.allowed

    def runtime_as_data(self) -> dict[str, object]:
        return {"runtime": "native", "packages": self.packages} if self.is_native else image_as_data(self.image)


def list_formerly_allowed(*, skips_missing: bool) -> tuple[str, ...]:
    """Return the words of --allow for what releases up to 0.8.0 accepted, with or without --skip-missing."""
    return (C_LOCALE, NO_NETWORK, MISSING_PACKAGES, LOST_FILES, SIMULATED_CLOCK) if skips_missing else (C_LOCALE,)


def format_arguments(arguments: Sequence[str]) -> str:
    """Return the text for `Origin.arguments`."""
    text = shlex.join(arguments).encode(errors="backslashreplace").decode()
    return text if len(text) <= ARGUMENTS_CHARACTERS_MAX else text[:ARGUMENTS_CHARACTERS_MAX] + "…"


class Unsent(NamedTuple):
    """Something that a run lacked. For a file or directory, `path` is its path in the job, and `source` is local."""

    path: str
    source: str
    is_empty: bool = False
    """Whether the run needs only the directory itself, without its contents."""
    is_module: bool = False
    """Whether `source` is the name of a module in the user's environment. It has no `path` then."""
    network: Literal["", "url", "host"] = ""
    """Set if the run tried to reach `source`: "url" for a plain GET request, and "host" for any other attempt."""
    tool: Literal["", "program", "r_package", "module", "console_script", "package", "unopened"] = ""
    """Set if `source` names a program, an R package or a Python module. `console_script` is a program that conda-forge
    is not known to have. `package` is a missing package of the activated environment. `unopened` is the opposite: a
    package of the user's that the job had but the run did not use."""
    is_variable: bool = False
    """Whether `source` is the name of one of the user's environment variables."""
    is_probe: bool = False
    """Whether the run only looked for the tool, and succeeded without it."""


OnUnsent: TypeAlias = Callable[[Sequence[Unsent]], None]
"""A handler for what a run lacked. It raises an error unless the result is acceptable anyway."""
