"""Converts between a bundle's recipe and the values of a job.

A receipt commits to the bytes of those values, so converting a job to a recipe and back must give identical bytes.
"""

from __future__ import annotations

from collections.abc import Mapping

import msgspec

from quorate.bundle.format import (
    RECIPE,
    BuildWheel,
    BuiltPackage,
    CondaFile,
    Content,
    NativeRuntime,
    NativeSettings,
    Recipe,
    RecipeFileTime,
    RecipeLink,
    RecipeStart,
    RecipeStep,
    RecipeTree,
    WasmRuntime,
    WheelFile,
)
from quorate.bundle.wasm_starter import build_starter
from quorate.errors import BadBundle, OtherVersion, QuorateError
from quorate.execute.runtimes.published import PublishedRuntime, runtime_of
from quorate.execute.trees.result_trees import ResultTree, read_result_tree
from quorate.model.job_parts.dataset import DataSet
from quorate.model.locks.environment_lock import CondaPackage, EnvironmentLock
from quorate.model.locks.source_lock import PackageBuild, SourceLock, decode_lock, make_source
from quorate.model.locks.wheel_lock import Wheel
from quorate.model.runs.run_settings import SETTINGS_FILE, FileTime, RunSettings, Step, StepStart
from quorate.model.runs.workspace import InputTree, RunFile, RunInput, Symlink, Workspace
from quorate.model.serialization.codec import decode, encode
from quorate.model.units import Millis

_CONVERTED_FIELDS = ("steps", "seed", "later_starts", "withholds_seeds", "file_times")
_PLAIN_FIELDS = tuple(name for name in NativeSettings.__struct_fields__ if name not in _CONVERTED_FIELDS)


def describe_native_runtime(
    edition: str, lock: EnvironmentLock, settings: RunSettings, carried: frozenset[bytes]
) -> NativeRuntime:
    """Convert a native job's environment to the form in a bundle's recipe, from which the run can be repeated.

    `edition` names the version of the native runtime, and `lock` lists the packages. `carried` has the SHA-256 of each
    wheel that the bundle will contain.
    """
    return NativeRuntime(
        edition=edition,
        conda=tuple(map(_describe_conda, lock.conda)),
        tools=tuple(map(_describe_conda, lock.tools)) if isinstance(lock, SourceLock) else (),
        builds=tuple(map(_describe_build, lock.builds)) if isinstance(lock, SourceLock) else (),
        wheels=tuple(
            WheelFile(entry.file_name, entry.sha256.hex(), entry.size_bytes, entry.sha256 in carried)
            for entry in lock.wheels
        ),
        settings=NativeSettings(
            steps=tuple(RecipeStep(**msgspec.structs.asdict(step)) for step in settings.steps),
            seed=settings.seed.hex(),
            later_starts=tuple(map(describe_start, settings.later_starts)),
            file_times=tuple(RecipeFileTime(entry.path, str(entry.modified_ns)) for entry in settings.file_times),
            **{name: getattr(settings, name) for name in _PLAIN_FIELDS},
        ),
    )


def describe_start(start: StepStart) -> RecipeStart:
    return RecipeStart(start.seed.hex() if start.seed else None, start.clock_ms, start.readings)


def _build_start(start: RecipeStart) -> StepStart:
    return StepStart(bytes.fromhex(start.seed) if start.seed else None, start.clock_ms, start.readings)


def build_lock(runtime: NativeRuntime) -> EnvironmentLock:
    """Convert the conda packages and wheels that a bundle lists into the package lock that a native job needs."""
    conda = tuple(map(_read_conda, runtime.conda))
    wheels = tuple(Wheel(entry.file_name, bytes.fromhex(entry.sha256), entry.size_bytes) for entry in runtime.wheels)
    if not (runtime.builds or runtime.tools):
        return EnvironmentLock(conda=conda, wheels=wheels)
    tools = tuple(map(_read_conda, runtime.tools))
    return SourceLock(conda, wheels, runtime.edition, tools, tuple(map(_read_build, runtime.builds)))


def _describe_conda(package: CondaPackage) -> CondaFile:
    return CondaFile(package.subdir, package.file_name, package.sha256.hex(), package.size_bytes, package.is_bioconda)


def _read_conda(entry: CondaFile) -> CondaPackage:
    return CondaPackage(entry.subdir, entry.file_name, bytes.fromhex(entry.sha256), entry.size_bytes, entry.is_bioconda)


def _describe_build(build: PackageBuild) -> BuiltPackage:
    source = build.source
    content, result = (Content(one.sha256.hex(), one.size_bytes) for one in (source, build))
    place = (source.place, source.package, source.version, source.reference, source.folder)
    wheels = tuple(BuildWheel(one.file_name, one.sha256.hex(), one.size_bytes) for one in build.wheels)
    return BuiltPackage(*place, content, build.needs, result, wheels)


def _read_build(entry: BuiltPackage) -> PackageBuild:
    names = (entry.package, entry.version, entry.reference, entry.folder)
    source = make_source(entry.origin, names, bytes.fromhex(entry.source.sha256), entry.source.size_bytes)
    wheels = tuple(Wheel(one.file_name, bytes.fromhex(one.sha256), one.size_bytes) for one in entry.wheels)
    return PackageBuild(source, entry.needs, wheels, bytes.fromhex(entry.result.sha256), entry.result.size_bytes)


def build_settings(settings: NativeSettings, clock_ms: int) -> RunSettings:
    """Convert the run settings that a bundle stores into those of a native job.

    `clock_ms` is the Unix time in milliseconds at which the script's clock starts, or 0 for the job's own start.
    """
    return RunSettings(
        steps=tuple(Step(**msgspec.structs.asdict(step)) for step in settings.steps),
        seed=bytes.fromhex(settings.seed),
        later_starts=tuple(map(_build_start, settings.later_starts)),
        clock_ms=Millis(clock_ms),
        preloaded_modules=(),
        file_times=tuple(FileTime(entry.path, int(entry.modified_ns)) for entry in settings.file_times),
        **{name: getattr(settings, name) for name in _PLAIN_FIELDS},
    )


def build_input(
    recipe: Recipe, files: Mapping[str, bytes], stdin: bytes, started_ms: int, data: tuple[DataSet, ...] = ()
) -> RunInput:
    """Rebuild the input of a job from a bundle's recipe, to rerun it or to compare it with a receipt.

    `files` has the content of the input files by path, and `data` the data sets with the large ones. `started_ms` is
    the job's start time, in Unix milliseconds.
    """
    if isinstance(recipe.runtime, NativeRuntime):
        clock_ms = 0 if started_ms == recipe.clock_ms else recipe.clock_ms
        first = RunFile(SETTINGS_FILE, encode(build_settings(recipe.runtime.settings, clock_ms)))
    else:
        first = build_starter(recipe.runtime)
    contents = {**files, first.path: first.content}
    ordered = tuple(RunFile(path, contents[path]) for path in sorted(contents))
    tree = None if recipe.tree is msgspec.UNSET else _build_tree(recipe.tree)
    workspace = Workspace(name=first.path, environment=recipe.variables, files=ordered, data=data, tree=tree)
    return RunInput(workspace=workspace, arguments=recipe.arguments, inputs=(stdin,))


def describe_tree(tree: InputTree) -> RecipeTree:
    links = tuple(RecipeLink(link.path, link.target) for link in tree.symlinks)
    return RecipeTree(tree.executables, tree.folders, links)


def describe_result_tree(record: bytes) -> RecipeTree | msgspec.UnsetType:
    """Return the `tree` of an outcome from its run's record. Raises MalformedBytes.

    It omits what has happened to inputs, because a bundle has only those that its run needs.
    """
    tree = read_result_tree(record)
    links = tuple(RecipeLink(*pair) for pair in sorted(tree.links.items()))
    return (
        RecipeTree(tree.executables, tree.folders, links)
        if tree.executables or tree.folders or links
        else msgspec.UNSET
    )


def build_result_tree(tree: RecipeTree | msgspec.UnsetType) -> ResultTree:
    if not tree:
        return ResultTree()
    return ResultTree(tree.executables, folders=tree.folders, links={link.path: link.target for link in tree.symlinks})


def _build_tree(tree: RecipeTree) -> InputTree:
    return InputTree(tree.executables, tree.folders, tuple(Symlink(link.path, link.target) for link in tree.symlinks))


def find_runtime(runtime: WasmRuntime) -> PublishedRuntime:
    """Return the published runtime that the recipe names. Raises OtherVersion if this release does not know it.

    An unknown program could be the author's own code, which would run before the script.
    """
    known = runtime_of(bytes.fromhex(runtime.program))
    if known is None:
        message = f"this release does not know the runtime {runtime.program[:16]}"
        raise OtherVersion(message, field=RECIPE, fix="upgrade Quorate")
    return known


def require_valid_job(recipe: Recipe) -> None:
    """Raise BadBundle unless a bundle's recipe describes a valid job.

    Raises OtherVersion if this release does not know its runtime or its startup script.
    """
    try:
        if isinstance(recipe.runtime, NativeRuntime):
            decode_lock(encode(build_lock(recipe.runtime)))
            decode(encode(build_settings(recipe.runtime.settings, recipe.clock_ms)), RunSettings)
        else:
            find_runtime(recipe.runtime)
        build_input(
            recipe, dict.fromkeys((file.path for file in recipe.inputs), b""), stdin=b"", started_ms=recipe.clock_ms
        )
    except (OtherVersion, BadBundle):
        raise
    except QuorateError as error:
        raise BadBundle(f"the recipe describes no valid job: {error.field}: {error.message}", field=RECIPE) from None
