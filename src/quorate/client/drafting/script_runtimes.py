"""Prepares both runtimes ("lanes") of a script. Files are read at once; packages are resolved when one is packed."""

from __future__ import annotations

import re
import sys
from collections.abc import Callable, Iterable, Sequence
from dataclasses import replace
from functools import cache, partial
from itertools import chain

from quorate.client.drafting.large_inputs import read_pickle_heads
from quorate.client.script_variants import Choices, Packing, ScriptVariant, ScriptVariants
from quorate.environments.projects.known_packages import PACKAGE_OF
from quorate.environments.projects.python_requests import PythonRequest
from quorate.errors import BadScript, ContradictoryOptions, InvalidField, QuorateError, UserError
from quorate.execute.native import host_requirements
from quorate.execute.native.editions import MAKERS
from quorate.execute.native.program import NO_WHEELS, native_program
from quorate.execute.runtimes.published import PublishedRuntime, published
from quorate.files.user_notes import ProgressNote
from quorate.model.program import NATIVE
from quorate.model.runs.workspace import PACKAGES, RunFile
from quorate.model.units import MIB
from quorate.scripts.languages.python.pure_packages import may_be_found
from quorate.scripts.languages.python.script import ReadScript, packed_for
from quorate.scripts.languages.python.starter import describe_current_starter, starter_file
from quorate.scripts.languages.table import COMMAND_TYPES
from quorate.scripts.request import RunRequest, find_large_demand
from quorate.scripts.settings.host_settings import JobSurroundings, may_measure_time, runs_until_deadline
from quorate.scripts.steps.job_step import JobStep

Surroundings = Callable[[RunRequest, bool], JobSurroundings]
"""Returns a job's directories, variables and settings. Its second argument is true for the native runtime."""
_BUILT_IN_MODULES = ("quorate", "__main__")
_NEEDS_SYSTEM = ("ctypes", "mmap", "subprocess")
"""Modules that WebAssembly can import, but that barely work there."""
_SAVES = re.compile(r"quorate\.saved?\(")
_PICKLED = re.compile(rb"(numpy|pandas|pyarrow|scipy|sklearn|statsmodels|networkx|sympy|xgboost|lightgbm)\.[a-z_]")


def has_runtime_choice(request: RunRequest) -> bool:
    """Return whether the request's script may run natively as well as in WebAssembly. Raises a UserError."""
    if request.runtime == NATIVE and host_requirements.is_hidden():
        raise InvalidField(
            f"the native runtime is disabled by {host_requirements.VARIABLE}=off",
            field="runtime",
            fix="unset that variable",
        )
    names = ("", NATIVE, *(each.name for each in published()))
    if request.runtime not in names and not host_requirements.is_hidden():
        what = f"no runtime is called {request.runtime[:40]!r}"
        raise InvalidField(what, field="runtime", limit=", ".join(names[1:]), fix="choose one of them")
    return request.runtime in ("", NATIVE) and not host_requirements.is_hidden()


def refuse_native_options(request: RunRequest) -> None:
    """Reject the options that apply only to native scripts. Call this for any other program."""
    has_cores = (request.cores or 1) > 1 and not request.container
    for name, is_given in (("cores", has_cores), ("same-processor", request.same_processor)):
        if is_given:
            raise ContradictoryOptions(
                "this option applies only to scripts in the runtime native", field=name, fix="omit this option"
            )
    if request.vote_on and not request.container:
        raise ContradictoryOptions(
            "this option applies only to containers, and to scripts in the runtime native",
            field="vote_on",
            fix="omit this option",
        )


def choices_of(runtimes: Sequence[PublishedRuntime], memory_bytes: int | None) -> Choices:
    fitting = [each for each in runtimes if memory_bytes is None or memory_bytes >= each.runtime.memory_bytes_min]
    starter = describe_current_starter()
    editions = (one for each in fitting or runtimes[-1:] for one in each.editions_for(starter))
    return tuple((one.program, one.description) for one in editions)


def prepare_runtimes(
    request: RunRequest, steps: Sequence[JobStep], files: Sequence[RunFile], surroundings: Surroundings
) -> ScriptVariants:
    """Prepare both runtimes for a job with these `steps` and `files`, without packing either yet."""
    makers = MAKERS if request.same_processor else ("",)
    modules = [*_list_pickled_libraries(chain(files, read_pickle_heads(request.local_files))), *request.modules]
    first = steps[0]
    obstacle = native_only_error(request, first.kind)

    def native(around: JobSurroundings, note: Callable[[str], None]) -> Packing:
        from quorate.client.drafting.native_packing import NativeJob  # slow to import

        return NativeJob(request, steps, files, modules).pack(around, makers, note)

    def webassembly(around: JobSurroundings, note: Callable[[str], None]) -> Packing:
        if obstacle:
            raise obstacle
        assert first.read is not None
        assert first.start is not None
        packed, runtimes, private = pack_for_webassembly(request, first.read, "", note)
        packages = tuple(RunFile(*file) for file in packed.items() if file[0].startswith(PACKAGES))
        starter = starter_file(first.start, around.place, {**around.parts, **first.parts}, (*files, *packages))
        return Packing(
            choices_of(runtimes, request.limits.memory_bytes), (*packages, starter), job=around.folders, private=private
        )

    def lane(pack: Callable[[JobSurroundings, Callable[[str], None]], Packing], probes: Choices) -> ScriptVariant:
        notes: list[str] = []
        around: JobSurroundings | UserError
        try:
            around = surroundings(replace(request, note=notes.append), pack is native)
        except UserError as error:
            around = error
        failure_notes: list[str] = []
        packer = partial(_pack_variant, pack, around, notes, failure_notes, request.note)
        return ScriptVariant(cache(packer), probes, failure_notes)

    forced_by = "--runtime native" if request.runtime else "--same-processor" if request.same_processor else ""
    forced_by = forced_by or ("--vote-on" if request.vote_on else find_large_demand(request))
    is_native_better = bool(obstacle or forced_by or request.cores or modules)
    return ScriptVariants(
        native=lane(native, tuple(native_program(NO_WHEELS, maker) for maker in makers)),
        webassembly=lane(webassembly, choices_of(published()[::-1], None)),
        note=cache(partial(request.note)),  # shows each note once, as a draft may be fitted repeatedly
        prefers_native=is_native_better or (first.read is not None and _prefers_native(first.read)),
        forced_by=forced_by,
        is_anonymous=request.anonymous,
        native_loss="" if is_native_better or first.read is None else _native_loss(first.read, request.has_real_clock),
        may_measure_time=first.read is not None and may_measure_time(first.read.code),
    )


def native_only_error(request: RunRequest, kind: str) -> BadScript | None:
    """Return the reason why WebAssembly cannot run a job whose first step is of this kind, if there is one."""
    title = COMMAND_TYPES[kind].title if kind in COMMAND_TYPES else ""
    names_packages = request.versions.packages_from or request.versions.takes_environment
    for field, is_given, what in (
        ("program", title, f"WebAssembly cannot run {title}"),
        ("then", request.then, "a job in WebAssembly has only one step"),
        ("as-of", request.versions.as_of, "the packages of WebAssembly have fixed versions"),
        ("package", request.versions.packages, "the packages of WebAssembly are fixed"),
        ("packages-from", names_packages, "the packages of WebAssembly have fixed versions"),
    ):
        if is_given:
            return BadScript(what, field=field, fix="use the runtime native")
    return None


def _pack_variant(
    pack: Callable[[JobSurroundings, Callable[[str], None]], Packing],
    around: JobSurroundings | UserError,
    notes: list[str],
    failure_notes: list[str],
    note: Callable[[str], None],
) -> Packing:
    """Pack the job for one runtime. Progress notes are shown at once; other notes only if this runtime is chosen.

    On a failure, they are copied to `failure_notes`, and not shown yet, because the other runtime may still succeed.
    """
    try:
        if isinstance(around, UserError):
            raise around
        packing = pack(around, lambda line: note(line) if isinstance(line, ProgressNote) else notes.append(line))
    except QuorateError:
        failure_notes[:] = notes
        raise
    older = tuple(one._replace(notes=tuple(notes)) for one in packing.older)
    return packing._replace(notes=tuple(notes), older=older)


def _native_loss(read: ReadScript, has_real_clock: bool = False) -> str:
    """Return what the script would lose by running natively, or ""."""
    if _SAVES.search(read.code):
        return "quorate.save cannot keep its work when the job is preempted"
    return "computing does not advance its clock" if runs_until_deadline(read.code) and not has_real_clock else ""


def _prefers_native(read: ReadScript) -> bool:
    """Return whether the script needs another Python version, or modules beyond WebAssembly's standard library."""
    if _native_loss(read):
        return False
    recorded = read.recorded_python
    python = PythonRequest(read.script.versions.python or (recorded.versions if recorded else ""), "")
    if python.plain and not any(python.allows(each.runtime.version) for each in published()):
        return True
    for one in read.foreign:
        if one.name in sys.stdlib_module_names:
            is_lacking = not one.name.startswith("_") and not any(one.name in each.modules for each in published())
            if one.name in _NEEDS_SYSTEM or (one.reach and is_lacking):
                return True
        elif one.name not in _BUILT_IN_MODULES and (
            one.reach or one.name in PACKAGE_OF or may_be_found(one, read.importer)
        ):
            return True
    obstacles = {str(issue.error) for issue in read.sources.problems if issue.reach and issue.error.fix}
    return bool(obstacles and obstacles - {str(issue.error) for issue in read.sources.problems_of(is_native=True)})


def _list_pickled_libraries(files: Iterable[RunFile]) -> list[str]:
    pickles = (file.content[:MIB] for file in files if re.match(rb"\x80[\2-\5]", file.content))
    return sorted({name.decode() for content in pickles for name in _PICKLED.findall(content)})


def pack_for_webassembly(
    request: RunRequest, read: ReadScript, runtime: str, note: Callable[[str], None]
) -> tuple[dict[str, bytes], list[PublishedRuntime], tuple[str, ...]]:
    """Return a script's files, its runtimes and its private packages. Raises a UserError."""
    private: list[str] = []
    files, runtimes, _ = packed_for(read, runtime, note, private)
    if private:
        from quorate.scripts.steps.private_packages import require_consent_if_public  # slow to import

        require_consent_if_public(request, private)
    return files, runtimes, tuple(private)
