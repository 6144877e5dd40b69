"""Converts a job into a recipe with its files (a `RecipeRun`), and a `RecipeRun` back into a job draft."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import NamedTuple

import msgspec
from packaging.version import Version

from quorate import __version__
from quorate.bundle.format import (
    FORMAT,
    RECIPE,
    InputFile,
    NativeRuntime,
    Recipe,
    RecipeLimits,
    RecipeStart,
    WasmRuntime,
    content_of,
    sha256_of,
)
from quorate.bundle.job_values import build_input, build_lock, describe_native_runtime, describe_tree, find_runtime
from quorate.bundle.large_folder import StampedFile
from quorate.bundle.signatures import Signer
from quorate.bundle.wasm_starter import split_starter, with_seed
from quorate.client.draft import Draft
from quorate.client.drafting.builder import Builder
from quorate.client.drafting.defaults import FUEL, AskedLimits
from quorate.crypto.digests import blob_digest
from quorate.errors import InvalidField, OtherVersion
from quorate.execute.kinds import kind_of
from quorate.execute.native.array_elements import named_seed
from quorate.execute.native.edition_starter import settings_of
from quorate.execute.native.editions import entry_has_starter, find_edition, require_edition
from quorate.execute.native.program import lock_of, native_program
from quorate.execute.runtimes.published import runtime_of
from quorate.execute.starter_packing import STARTER
from quorate.model.job import JobCore
from quorate.model.program import DEPENDENCIES_MAX, GIVEN, Program
from quorate.model.runs.large_files import INLINE_TOTAL_BYTES_MAX, LocalFile
from quorate.model.runs.workspace import RUN_INPUT, RunInput
from quorate.model.serialization.codec import decode
from quorate.model.units import HOUR_MS, Millis

_OWN_RECEIPT = "use the job's receipt to show the vote: quorate receipt JOB"


@dataclass(frozen=True)
class RecipeRun:
    """A recipe with all the files that it needs to run, except packages that can be downloaded.

    `files` includes the withheld inputs, and `large` has the large inputs by path. `sources` has the source archives
    that the bundle contains, by their SHA-256.
    """

    recipe: Recipe
    files: Mapping[str, bytes] = field(repr=False)
    stdin: bytes = field(repr=False)
    wheels: Mapping[str, bytes] = field(repr=False, default_factory=dict)
    large: Mapping[str, StampedFile] = field(repr=False, default_factory=dict)
    sources: Mapping[str, bytes] = field(repr=False, default_factory=dict)

    def require_unchanged_inputs(self) -> None:
        """Raise UnreadableFile if a large input has changed since its digest was computed."""
        for file in self.large.values():
            file.require_unchanged()

    def with_runtime(self, runtime: NativeRuntime | WasmRuntime) -> RecipeRun:
        return replace(self, recipe=msgspec.structs.replace(self.recipe, runtime=runtime))

    def with_limits(self, limits: RecipeLimits) -> RecipeRun:
        return replace(self, recipe=msgspec.structs.replace(self.recipe, limits=limits))

    def with_native_settings(self, **changes: object) -> RecipeRun:
        """Return the run with these settings of the native runtime changed. A WebAssembly run is returned unchanged."""
        runtime = self.recipe.runtime
        if not isinstance(runtime, NativeRuntime):
            return self
        settings = msgspec.structs.replace(runtime.settings, **changes)
        return self.with_runtime(msgspec.structs.replace(runtime, settings=settings))

    def with_seed(self, seed: int) -> RecipeRun:
        """Return the run as `quorate run --seed` would have made it."""
        if isinstance(self.recipe.runtime, WasmRuntime):
            return self.with_runtime(with_seed(self.recipe.runtime, seed))
        return self.with_only_seed(named_seed(seed))

    @property
    def starts(self) -> tuple[RecipeStart, ...]:
        """The start of each sandbox of a native run, as far as the recipe lists them."""
        assert isinstance(self.recipe.runtime, NativeRuntime)
        settings = self.recipe.runtime.settings
        return (RecipeStart(settings.seed, self.recipe.clock_ms, settings.readings), *settings.later_starts)

    def with_starts(self, starts: Sequence[RecipeStart]) -> RecipeRun:
        """Return the native run with a start for each sandbox, or with one start from which the others follow."""
        first, own = starts[0], self.starts[0]
        later = tuple(starts[1:]) if any(one.seed or one.clock_ms or one.readings for one in starts[1:]) else ()
        run = replace(self, recipe=msgspec.structs.replace(self.recipe, clock_ms=first.clock_ms or own.clock_ms))
        seed = first.seed or own.seed
        return run.with_native_settings(seed=seed, readings=first.readings, later_starts=later, withholds_seeds=False)

    def with_only_seed(self, seed: bytes) -> RecipeRun:
        """Return the native run with one seed from which all others follow. Its clocks stay."""
        later = (msgspec.structs.replace(start, seed=None) for start in self.starts[1:])
        return self.with_starts([RecipeStart(seed.hex(), 0, self.starts[0].readings), *later])


class JobParts(NamedTuple):
    """A job with its unencrypted `input`, and the bytes of its program."""

    core: JobCore
    module: bytes
    input: bytes


def require_bundle_terms(job: JobCore | Draft) -> None:
    """Raise InvalidField for a job that a recipe cannot describe."""
    program = job.program
    is_script = kind_of(program).has_wheels or runtime_of(program.digest) is not None
    # The data sets of a native job become large inputs. A run on this machine takes those as plain files.
    has_other_data = job.data and (isinstance(job, Draft) or not kind_of(program).has_wheels)
    for is_unfit, what, fix in (
        (not is_script or job.input_media != RUN_INPUT, "only runs of scripts, notebooks and make", _OWN_RECEIPT),
        (job.elements > 1, "only one run, not an array", "loop over the inputs in one script"),
        (has_other_data, "only plain files, not data sets", "pass the files with --file or --dir"),
        (program.given != GIVEN, "only runs that do not use --without", "omit --without"),
        (job.arguments, "only jobs without public arguments", "run the script again with quorate run"),
    ):
        if is_unfit:
            raise InvalidField(f"a bundle can record {what}", field="bundle", fix=fix)


def read_run(job: JobParts, large_inputs: Sequence[InputFile] = ()) -> RecipeRun:
    """Return the run of a job. It has neither wheels nor the content of `large_inputs` yet. Raises a UserError."""
    core = job.core
    require_bundle_terms(core)
    given = decode(job.input, RunInput)
    files = {file.path: file.content for file in given.workspace.files}
    first = files.pop(given.workspace.name, b"")
    clock_ms: int = core.started_ms
    is_native = kind_of(core.program).has_wheels
    runtime: NativeRuntime | WasmRuntime
    if large_inputs and not is_native:
        raise InvalidField(
            "only the native runtime can store large files beside a bundle", field="bundle", fix="omit --runtime"
        )
    if not is_native and given.workspace.name == STARTER:
        runtime = WasmRuntime(core.program.digest.hex(), *split_starter(first))
    elif is_native and entry_has_starter(core.program.entry):
        settings = settings_of(given.workspace)
        if settings.has_real_clock:
            message = "this job had the real clock, so no rerun would be the same"
            raise InvalidField(message, field="job", fix="run it again with the default proof")
        edition = " ".join(core.program.entry.split()[:2])
        runtime = describe_native_runtime(edition, lock_of(job.module), settings, frozenset())
        clock_ms = settings.clock_ms or clock_ms
    else:
        message = "this job includes its own startup code, which a bundle may not contain"
        fix = "run it as a script with quorate run, on providers of release 0.4.0 or later"
        raise InvalidField(message, field="bundle", fix=fix)
    inputs = [InputFile(path, sha256_of(content), len(content)) for path, content in files.items()]
    recipe = Recipe(
        format=FORMAT,
        runtime=runtime,
        arguments=given.arguments,
        variables=given.workspace.environment,
        clock_ms=clock_ms,
        limits=_describe_limits(core),
        stdin=content_of(given.inputs[0]),
        inputs=tuple(sorted([*inputs, *large_inputs], key=lambda file: file.path)),
        tree=describe_tree(given.workspace.tree) if given.workspace.tree else msgspec.UNSET,
    )
    return RecipeRun(recipe, files, given.inputs[0])


def _describe_limits(core: JobCore) -> RecipeLimits:
    return RecipeLimits(
        memory_bytes=core.limits.memory_bytes,
        cores=core.resources.cpu_cores,
        storage_bytes=core.resources.storage_bytes,
        output_bytes=core.limits.output_bytes,
        run_ms=core.limits.run_ms,
        fuel=core.limits.fuel,
    )


def require_known_edition(recipe: Recipe, signers: Sequence[Signer]) -> None:
    """Raise OtherVersion if this release lacks the recipe's edition. The error suggests the release that signed it."""
    if not isinstance(recipe.runtime, NativeRuntime) or find_edition(recipe.runtime.edition):
        return
    message = f"nothing was run, because this release does not have the runtime edition {recipe.runtime.edition!r}"
    # Anybody can add a signature, so quote its release in the error only if it is a plain version number.
    releases = (one.release for one in signers if one.agrees and re.fullmatch(r"[0-9]+(\.[0-9]+){2}", one.release))
    release = next(releases, "")
    fix = f"install Quorate {release}, which signed the bundle; this is {__version__}"
    if not release:
        fix = "ask the author which release of Quorate made the bundle, and install that"
    elif Version(release) <= Version(__version__):  # The signer or this machine runs a development build.
        fix = f"install the released Quorate {release}; if that lacks it too, ask the author to use a released version"
    raise OtherVersion(message, field=RECIPE, fix=fix)


def draft_run(run: RecipeRun, *, on_network: bool = False, budget_micro: int | None = None) -> Draft:
    """Return the draft of a sealed job that repeats the run. Raises a UserError.

    Its time, fuel and output limits are at least the defaults: a script cannot see them, and machines vary in speed.
    """
    recipe = run.recipe
    assert not recipe.withholds_seeds, "a digest of the seeds must not be taken for a seed"
    limits = run.recipe.limits
    given = build_input(recipe, run.files, run.stdin, started_ms=0)
    asked = AskedLimits(
        memory_bytes=limits.memory_bytes,
        fuel=limits.fuel if limits.fuel > FUEL else None,
        run_ms=limits.run_ms if limits.run_ms > HOUR_MS else None,
        output_bytes=limits.output_bytes if limits.output_bytes > INLINE_TOTAL_BYTES_MAX else None,
    )
    builder = Builder().program(*_find_program(recipe)).workspace(given.workspace).arguments(*given.arguments)
    builder.private_input(run.stdin).with_ownership_proof().everyday(asked)
    builder.resources(cpu_cores=limits.cores, storage_bytes=limits.storage_bytes or None)
    if on_network:
        builder.away()
    if budget_micro is not None:
        builder.budget(budget_micro)
    local_files = tuple(
        LocalFile(path, str(file.place.resolve()), file.size_bytes, file.modified_ns)
        for path, file in sorted(run.large.items())
    )
    draft = replace(builder.build(), local_files=local_files)
    if isinstance(recipe.runtime, WasmRuntime):
        return replace(draft, started_ms=Millis(recipe.clock_ms))
    return _attach_wheels(draft, run) if on_network else draft


def _find_program(recipe: Recipe) -> tuple[Program, bytes]:
    if isinstance(recipe.runtime, NativeRuntime):
        return native_program(build_lock(recipe.runtime), edition=require_edition(recipe.runtime.edition))
    known = find_runtime(recipe.runtime)
    return known.program, known.description


def _attach_wheels(draft: Draft, run: RecipeRun) -> Draft:
    """Return the draft with as many of the run's wheels as fit into a job, smallest first.

    Providers fetch the other wheels from a node on this machine.
    """
    from quorate.execute.wasm.compile_limits import DEFAULT as GUARD  # A local rerun need not load WebAssembly.

    sent: list[bytes] = []
    for wheel in sorted(run.wheels.values(), key=len)[:DEPENDENCIES_MAX]:
        if sum(map(len, sent)) + len(wheel) <= GUARD.module_bytes:
            sent.append(wheel)
    sent.sort(key=blob_digest)
    program = msgspec.structs.replace(draft.program, dependencies=tuple(map(blob_digest, sent)))
    return replace(draft, program=program, dependencies=tuple(sent))
