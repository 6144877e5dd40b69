"""The native lane of this machine. `tests/conftest.py` hides it from tests that do not ask."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Iterator

import msgspec
import pytest
from tests.support.programs.runtimes import SHELF, runtimes_visible

from quorate.execute.engine import Execution, Limits, Task
from quorate.execute.native import host_requirements
from quorate.execute.native.editions import NEWEST_EDITION
from quorate.execute.native.engine import NativeScripts
from quorate.execute.native.program import NO_WHEELS, native_program
from quorate.execute.native.store import NativeStore
from quorate.model.program import NATIVE
from quorate.model.runs.workspace import NO_WORKSPACE, RunFile
from quorate.model.units import MIB

STORE = NativeStore(SHELF.folder / "native")


@contextlib.contextmanager
def native_visible(*runtimes: str) -> Iterator[None]:
    """Inside the block, this process and those that it starts see the lane and all runtimes. Skips the test without."""
    with runtimes_visible(*runtimes), pytest.MonkeyPatch.context() as patch:
        patch.delenv(host_requirements.VARIABLE, raising=False)
        if lack := host_requirements.lack():
            pytest.skip(str(lack))
        if not STORE.has_root():
            pytest.skip("the runtime native is not installed: quorate runtime add native")
        yield


def native_task(source, lock=NO_WHEELS, files=None, **limits) -> Task:
    """A script without the starter."""
    program, description = native_program(lock, edition=NEWEST_EDITION)
    sent = tuple(RunFile(*file) for file in sorted({"main.py": source.encode(), **(files or {})}.items()))
    return Task(
        id=b"job",
        module=description,
        digest=program.digest,
        profile=NATIVE,
        entry=program.entry,
        limits=Limits(**{"fuel": 10**13, "memory_bytes": 1024 * MIB, "run_ms": 600_000, **limits}),
        workspace=msgspec.structs.replace(NO_WORKSPACE, name="main.py", files=sent),
        started_ms=1_790_000_000_000,
    )


def run_native(source, lock=NO_WHEELS, files=None, **limits) -> Execution:
    async def story() -> Execution:
        engine = NativeScripts(STORE, 1)
        await engine.start()
        try:
            return await engine.run(native_task(source, lock, files, **limits))
        finally:
            await engine.close()

    with native_visible():
        return asyncio.run(story())
