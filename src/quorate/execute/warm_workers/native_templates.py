"""Runs templates (processes that load a function, and fork its workers) in the native sandbox, where every machine
computes the same bits. Quorate's own modules run there too, so a worker has the same code, messages and inner jail as
outside."""

from __future__ import annotations

import contextlib
import functools
import io
import zipfile
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from quorate.errors import UnsupportedMachine
from quorate.execute import frames
from quorate.execute.child_process import ENVIRONMENT_DEFAULT, PYTHON
from quorate.execute.determinism.pinning import pinned
from quorate.execute.engine import FUEL_MAX, MEMORY_BYTES_MAX, Limits
from quorate.execute.limits.cpu_share import WHOLE_CORE
from quorate.execute.native import command, host_requirements
from quorate.execute.native.install import repair_runtime
from quorate.execute.native.store import NativeStore
from quorate.execute.sandbox.backend import find_backend
from quorate.execute.sandbox.command import JailCommand, JailMount
from quorate.execute.sandbox.messages import RunCommand
from quorate.execute.sandbox.supervisors import JailSupervisors
from quorate.execute.warm_workers.forking import IN_NATIVE_SANDBOX
from quorate.execute.warm_workers.templates import KILLED_FIX, ONE_THREAD, Template
from quorate.model.locks.wheel_lock import WheelLock

SUPERVISOR = (*PYTHON, "-X", "utf8", "-m", "quorate.execute.warm_workers.template_supervisor")
LIMITS = Limits(memory_bytes=MEMORY_BYTES_MAX, fuel=FUEL_MAX, run_ms=1_800_000)
ARCHIVE = "/dev/job/quorate.zip"
SOURCES = (
    "quorate/*.py",
    "quorate/crypto/*.py",
    "quorate/model/**/*.py",
    "quorate/execute/**/*.py",
    "quorate_models/*.py",
)
"""The modules to put into the sandbox. A worker's imports need the wheels of msgspec, blake3 and cbor2."""


def start_in_sandbox(template: Template, jailed: JailCommand, answers: Any) -> Any:
    """Start a template in the sandbox, and return its first message, of the type `answers`. Raises UnsupportedMachine
    or OSError."""
    base = NativeStore().folder
    order = RunCommand(jailed, find_backend(base), WHOLE_CORE)
    child = template.start(SUPERVISOR, ENVIRONMENT_DEFAULT, str(base))
    try:
        response = child.request_blocking(order, answers | frames.Unfit, LIMITS.run_ms / 1000)
    except (ConnectionError, TimeoutError):
        response = frames.Unfit("its process did not respond")
    if isinstance(response, frames.Unfit):
        raise UnsupportedMachine(f"the native runtime failed: {response.message}", field="runtime", fix=KILLED_FIX)
    return response


async def template_command(
    arguments: Sequence[str], lock: WheelLock, mounts: Sequence[JailMount], held: contextlib.ExitStack
) -> JailCommand:
    """Return the command that runs the native sandbox's Python with `arguments`. Missing wheels are downloaded, and
    protected from eviction until `held` is closed. Raises a UserError or a WorldError."""
    if lack := host_requirements.lack():
        raise UnsupportedMachine(str(lack), field="runtime")
    store = NativeStore()
    await repair_runtime(store)
    with JailSupervisors() as supervisors:
        async with store.environment(lock, supervisors) as (root,):
            store.cache.hold(Path(root.source).parts[0], held)
    variables = ONE_THREAD | {"PYTHONPATH": ARCHIVE, IN_NATIVE_SANDBOX: "1"}
    jailed = JailCommand(
        argv=(command.PYTHON, *arguments),
        limits=LIMITS,
        environment=(*command.ENVIRONMENT, *map("=".join, variables.items())),
        mounts=(root, *mounts),
        links=command.LINKS,
        system_files=command.ACCOUNTS | {ARCHIVE: source_archive()},
    )
    return pinned(jailed, b"")


@functools.cache
def source_archive() -> bytes:
    """Return `SOURCES` as a zip archive, because the jail's user may have no access to the installation."""
    top, packed = Path(__file__).parents[3], io.BytesIO()
    with zipfile.ZipFile(packed, "w") as archive:
        for path in sorted(path for pattern in SOURCES for path in top.glob(pattern)):
            archive.writestr(zipfile.ZipInfo(str(path.relative_to(top))), path.read_bytes())
    return packed.getvalue()
