"""Converts between a recipe and the values of a job. A receipt commits to the bytes of those values, so a job that
becomes a recipe and then a job again must have exactly the same bytes."""

from __future__ import annotations

from collections.abc import Mapping

import msgspec

from quorate.bundle.format import (
    RECIPE,
    CondaFile,
    NativeRuntime,
    NativeSettings,
    Recipe,
    RecipeFileTime,
    RecipeStep,
    WasmRuntime,
    WheelFile,
)
from quorate.bundle.wasm_starter import build_starter
from quorate.errors import BadBundle, OtherVersion, QuorateError
from quorate.execute.runtimes.published import PublishedRuntime, runtime_of
from quorate.model.codec import decode, encode
from quorate.model.dataset import DataSet
from quorate.model.environment_lock import CondaPackage, EnvironmentLock
from quorate.model.run_settings import SETTINGS_FILE, FileTime, RunSettings, Step
from quorate.model.units import Millis
from quorate.model.wheel_lock import Wheel
from quorate.model.workspace import RunFile, RunInput, Workspace

_CONVERTED_FIELDS = ("steps", "seed", "file_times")
_PLAIN_FIELDS = tuple(name for name in NativeSettings.__struct_fields__ if name not in _CONVERTED_FIELDS)


def describe_native_runtime(
    edition: str, lock: EnvironmentLock, settings: RunSettings, carried: frozenset[bytes]
) -> NativeRuntime:
    """`carried` has the SHA-256 of each wheel that the bundle will contain."""
    return NativeRuntime(
        edition=edition,
        conda=tuple(CondaFile(one.subdir, one.file_name, one.sha256.hex(), one.size_bytes) for one in lock.conda),
        wheels=tuple(
            WheelFile(one.file_name, one.sha256.hex(), one.size_bytes, one.sha256 in carried) for one in lock.wheels
        ),
        settings=NativeSettings(
            steps=tuple(RecipeStep(**msgspec.structs.asdict(step)) for step in settings.steps),
            seed=settings.seed.hex(),
            file_times=tuple(RecipeFileTime(one.path, str(one.modified_ns)) for one in settings.file_times),
            **{name: getattr(settings, name) for name in _PLAIN_FIELDS},
        ),
    )


def build_lock(runtime: NativeRuntime) -> EnvironmentLock:
    return EnvironmentLock(
        conda=tuple(
            CondaPackage(one.subdir, one.file_name, bytes.fromhex(one.sha256), one.size_bytes) for one in runtime.conda
        ),
        wheels=tuple(Wheel(one.file_name, bytes.fromhex(one.sha256), one.size_bytes) for one in runtime.wheels),
    )


def build_settings(settings: NativeSettings, clock_ms: int) -> RunSettings:
    return RunSettings(
        steps=tuple(Step(**msgspec.structs.asdict(step)) for step in settings.steps),
        seed=bytes.fromhex(settings.seed),
        clock_ms=Millis(clock_ms),
        preloaded_modules=(),
        file_times=tuple(FileTime(one.path, int(one.modified_ns)) for one in settings.file_times),
        **{name: getattr(settings, name) for name in _PLAIN_FIELDS},
    )


def build_input(
    recipe: Recipe, files: Mapping[str, bytes], stdin: bytes, started_ms: int, data: tuple[DataSet, ...] = ()
) -> RunInput:
    """Return the input of a job that has these `files` and `data` sets, and whose own clock starts at `started_ms`."""
    if isinstance(recipe.runtime, NativeRuntime):
        clock_ms = 0 if started_ms == recipe.clock_ms else recipe.clock_ms
        first = RunFile(SETTINGS_FILE, encode(build_settings(recipe.runtime.settings, clock_ms)))
    else:
        first = build_starter(recipe.runtime)
    contents = {**files, first.path: first.content}
    ordered = tuple(RunFile(path, contents[path]) for path in sorted(contents))
    workspace = Workspace(name=first.path, environment=recipe.variables, files=ordered, data=data)
    return RunInput(workspace=workspace, arguments=recipe.arguments, inputs=(stdin,))


def find_runtime(runtime: WasmRuntime) -> PublishedRuntime:
    """Raises OtherVersion. An unknown program could be the author's own code, which would run before the script."""
    known = runtime_of(bytes.fromhex(runtime.program))
    if known is None:
        said = f"this release does not know the runtime {runtime.program[:16]}"
        raise OtherVersion(said, field=RECIPE, fix="upgrade Quorate")
    return known


def require_valid_job(recipe: Recipe) -> None:
    """Raises BadBundle unless the recipe obeys the rules of a job's values, and OtherVersion."""
    try:
        if isinstance(recipe.runtime, NativeRuntime):
            decode(encode(build_lock(recipe.runtime)), EnvironmentLock)
            decode(encode(build_settings(recipe.runtime.settings, recipe.clock_ms)), RunSettings)
        else:
            find_runtime(recipe.runtime)
        build_input(recipe, dict.fromkeys((file.path for file in recipe.inputs), b""), b"", recipe.clock_ms)
    except (OtherVersion, BadBundle):
        raise
    except QuorateError as fault:
        raise BadBundle(f"describes no valid job: {fault.field}: {fault.message}", field=RECIPE) from None
