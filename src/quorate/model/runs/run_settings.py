"""The settings that a job of the second native edition passes to the starter, the script that launches its steps.

The starter belongs to the edition, so a job cannot replace it. These settings contain no code. They are one file of the
job's input, so a private job seals them.
"""

from typing import Annotated, Literal, TypeAlias

import msgspec

from quorate.errors import InvalidField
from quorate.model.protocols import Since
from quorate.model.runs.step_array import ELEMENTS_MAX
from quorate.model.runs.workspace import FILES_MAX, PACKAGES, SEED_PROTOCOL, FilePath, FilePaths, Texts
from quorate.model.serialization.codec import Part, Value
from quorate.model.units import KIB, MIB, Bytes32, Count, Ms

SETTINGS_FILE = PACKAGES + "settings"
"""The path of the settings among the files of the job. It is also the `name` of its workspace."""
SEPARATE_STEPS_FILE = PACKAGES + "separate-steps"
"""If a job has this empty file, each of its steps runs in its own sandbox."""
STEPS_MAX = 64
STARTS_MAX = STEPS_MAX + ELEMENTS_MAX
CLOCK_MS_MAX = 2**62 // 10**6
"""The determinism shim, which simulates the job's clock, counts nanoseconds in 64 bits."""

READINGS_BYTES_MAX = 64 * KIB
Readings: TypeAlias = Annotated[bytes, msgspec.Meta(max_length=READINGS_BYTES_MAX)]
"""The true times at which an earlier run's own code has read the clock (`execute/determinism/c/true_time.c`)."""

StepKind: TypeAlias = Literal[
    "python", "module", "notebook", "function", "r", "r_markdown", "r_notebook", "shell", "make"
]
Observer: TypeAlias = Literal["processor_count", "unseeded_random", "variables"]
Finding: TypeAlias = Literal["random", "zone"]


class Step(Part, frozen=True):
    """One program of a job. `path` is its file, and is empty for `make`. A step of the kind `module` runs `module` as
    `python -m` does. Python looks in `import_folders` first. The first step also gets the job's arguments."""

    kind: StepKind
    path: FilePath
    module: FilePath
    arguments: Texts
    import_folders: FilePaths

    def __post_init__(self) -> None:
        """No string has a NUL byte."""
        if "\0" in "".join((self.path, self.module, *self.arguments, *self.import_folders)):
            raise InvalidField(
                "a step contains a NUL byte in the path, module name, arguments or import directories of the script "
                "that it runs",
                field="steps",
            )


class FileTime(Part, frozen=True):
    """The modification time that a file or directory of the job has on the user's machine."""

    path: FilePath
    modified_ns: Count


class StepStart(Part, frozen=True):
    """The `seed` and the `clock_ms` with which one sandbox starts. Each follows from the job's if it is null or 0."""

    seed: Bytes32 | None
    clock_ms: Annotated[int, msgspec.Meta(ge=0, le=CLOCK_MS_MAX)]
    readings: Annotated[Readings, Since(SEED_PROTOCOL)] = b""

    @property
    def changes(self) -> dict[str, object]:
        """The fields of `RunSettings` that this start replaces."""
        return {name: value for name, value in msgspec.structs.asdict(self).items() if value}


NO_START = StepStart(None, 0)


class RunSettings(Value, frozen=True, tag="run_settings"):
    """The settings of one run. The `steps` run in order until one fails. Their random numbers derive from `seed`, the
    job's arguments and the standard input. Their clock starts at `clock_ms`, or if that is 0 at the job's `started_ms`.

    The job's files are moved to `folder`. `home` and `empty_folders` are created, and each of the `root_names` can also
    be opened as `/NAME`. Python looks in `import_folders` after the installed packages. `preloaded_modules` are
    imported once for all calls of a function. `patterns` are the file patterns that the user's code contains.
    `zone_name` and the TZif file `zone` give the time zone; both are empty for UTC. Without `file_times`, all files
    have the clock's time, so `make` rebuilds every target. `observers` names optional checks that add to the run's
    record, and `findings` are copied into it. A missing package fails the job, unless `skips_missing` is set.
    If the steps have separate sandboxes, `later_starts` may have the start of each sandbox after the first.
    """

    size_max = 16 * MIB

    steps: Annotated[tuple[Step, ...], msgspec.Meta(min_length=1, max_length=STEPS_MAX)]
    seed: Bytes32
    clock_ms: Ms
    folder: FilePath
    home: FilePath
    empty_folders: FilePaths
    root_names: FilePaths
    import_folders: FilePaths
    preloaded_modules: FilePaths
    patterns: FilePaths
    zone_name: FilePath
    zone: Annotated[bytes, msgspec.Meta(max_length=256 * KIB)]
    file_times: Annotated[tuple[FileTime, ...], msgspec.Meta(max_length=2 * FILES_MAX)]
    observers: Annotated[tuple[Observer, ...], msgspec.Meta(max_length=3)]
    findings: Annotated[tuple[Finding, ...], msgspec.Meta(max_length=2)]  # what was found in the code before the run
    skips_missing: bool
    has_real_clock: Annotated[bool, Since(SEED_PROTOCOL)] = False
    """Whether the run gets the machine's clock, so that no other run gives the same bytes."""
    later_starts: Annotated[tuple[StepStart, ...], msgspec.Meta(max_length=STARTS_MAX), Since(SEED_PROTOCOL)] = ()
    readings: Annotated[Readings, Since(SEED_PROTOCOL)] = b""

    def __post_init__(self) -> None:
        """`folder` and `home` are absolute paths. `clock_ms` is before the year 2116."""
        if not (self.folder.startswith("/") and self.home.startswith("/")):
            raise InvalidField("the working directory and the home directory must be absolute paths", field="folder")
        if self.clock_ms > CLOCK_MS_MAX:
            raise InvalidField(
                "the start time of the job's clock is too far in the future", field="clock_ms", limit=str(CLOCK_MS_MAX)
            )
