"""Creates the tasks that run Quorate's own scripts, with a fixed clock and seed."""

from __future__ import annotations

import os

from quorate.crypto.digests import blob_digest
from quorate.execute.determinism.pinning import FOLDER
from quorate.execute.engine import FUEL_MAX, Limits, Task
from quorate.execute.native.editions import SECOND_EDITION
from quorate.model.locks.environment_lock import EnvironmentLock
from quorate.model.program import NATIVE
from quorate.model.runs.run_settings import SETTINGS_FILE, RunSettings, Step
from quorate.model.runs.workspace import RunFile, Workspace
from quorate.model.serialization.codec import encode
from quorate.model.units import Millis

CLOCK_MS = Millis(1_700_000_000_000)
_PROCESSOR_SCRIPT = b"""import ctypes
sums = (ctypes.c_uint32 * 3)()
ctypes.CDLL("./instructions.bin").measure(sums)
print(*(f"{one:08x}" for one in sums))
"""


def make_processor_task() -> Task:
    """Return a task that prints checksums of the instructions whose results differ between processors."""
    library = RunFile("instructions.bin", (FOLDER / "instructions.bin").read_bytes())
    files = (RunFile("ask.py", _PROCESSOR_SCRIPT), library)
    return make_own_task(SECOND_EDITION.entry(), EnvironmentLock(conda=(), wheels=()), files, (), Limits(fuel=FUEL_MAX))


def make_own_task(
    edition: str, lock: EnvironmentLock, files: tuple[RunFile, ...], arguments: tuple[str, ...], limits: Limits
) -> Task:
    """Return a task that runs the first of `files` as a Python script. `files` must be sorted by path."""
    settings = RunSettings(
        steps=(Step("python", files[0].path, "", arguments, ()),),
        seed=bytes(32),
        clock_ms=CLOCK_MS,
        folder="/build",
        home="/tmp",
        empty_folders=(),
        root_names=(),
        import_folders=(),
        preloaded_modules=(),
        patterns=(),
        zone_name="",
        zone=b"",
        file_times=(),
        observers=(),
        findings=(),
        skips_missing=True,  # in a package build, `configure` probes for many optional programs
    )
    module = encode(lock)
    files = (RunFile(SETTINGS_FILE, encode(settings)), *files)
    return Task(
        id=os.urandom(16),
        module=module,
        digest=blob_digest(module),
        profile=NATIVE,
        entry=edition,
        limits=limits,
        workspace=Workspace(name=SETTINGS_FILE, environment=(), files=files, data=()),
        started_ms=CLOCK_MS,
    )
