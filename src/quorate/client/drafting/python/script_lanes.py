"""Prepares both lanes of a script. The user's files are read at once; packages are sought when a lane is packed."""

from __future__ import annotations

import re
import sys
from collections.abc import Callable, Iterable, Sequence
from dataclasses import replace
from functools import cache, partial

from quorate.client.drafting.python.host_settings import works_against_time
from quorate.client.drafting.python.packages.choice import may_be_found
from quorate.client.drafting.python.packages.known import PACKAGE_OF
from quorate.client.drafting.python.script import ReadScript, packed_for
from quorate.client.drafting.request import RunRequest
from quorate.client.job_paths import JobFolders
from quorate.client.lanes import Choices, Packing, ScriptLane, ScriptLanes
from quorate.errors import ContradictoryOptions, InvalidField, UserError
from quorate.execute.native import host_requirements
from quorate.execute.native.program import MAKERS, NO_WHEELS, native_program
from quorate.execute.runtimes.published import PublishedRuntime, published
from quorate.model.program import NATIVE
from quorate.model.units import MIB
from quorate.model.workspace import PACKAGES, RunFile

Starting = tuple[JobFolders, Callable[[Sequence[RunFile]], RunFile]]
"""The folders of a job, and what makes its starter once the files of its packages are known."""
_OF_THE_JOB = ("quorate", "__main__")
_NEEDS_SYSTEM = ("ctypes", "mmap", "subprocess")
"""WebAssembly can import these, but they can do little there."""
_SAVES = re.compile(r"quorate\.saved?\(")
_PICKLED = re.compile(rb"(numpy|pandas|pyarrow|scipy|sklearn|statsmodels|networkx|sympy|xgboost|lightgbm)\.[a-z_]")


def has_lanes(request: RunRequest) -> bool:
    """Whether the script of the request may run natively. Raises a UserError."""
    if request.runtime == NATIVE and host_requirements.is_hidden():
        raise InvalidField(f"native is hidden by {host_requirements.VARIABLE}=off", field="runtime", fix="unset that")
    names = ("", NATIVE, *(each.name for each in published()))
    if request.runtime not in names and not host_requirements.is_hidden():
        what = f"no runtime is called {request.runtime[:40]!r}"
        raise InvalidField(what, field="runtime", limit=", ".join(names[1:]), fix="choose one of them")
    return request.runtime in ("", NATIVE) and not host_requirements.is_hidden()


def refuse_native_options(request: RunRequest) -> None:
    """For a program that cannot run as a native script."""
    has_cores = (request.cores or 1) > 1 and not request.container
    for name, is_given in (("cores", has_cores), ("same-processor", request.same_processor)):
        if is_given:
            raise ContradictoryOptions("it is for scripts in the runtime native", field=name, fix="leave it out")


def choices_of(runtimes: Sequence[PublishedRuntime], memory_bytes: int | None) -> Choices:
    fitting = [each for each in runtimes if memory_bytes is None or memory_bytes >= each.runtime.memory_bytes_min]
    return tuple((one.program, one.description) for each in fitting or runtimes[-1:] for one in each.editions)


def lanes_of(
    request: RunRequest, read: ReadScript, files: Iterable[RunFile], starting: Callable[[RunRequest, bool], Starting]
) -> ScriptLanes:
    """`files` are those of the job. `starting` is told whether the lane is native."""
    makers = MAKERS if request.same_processor else ("",)
    modules = _pickled(files)

    def native(note: Callable[[str], None]) -> Packing:
        from quorate.client.drafting.python.native.packing import native_packing  # slow to import

        return native_packing(read, note, makers, modules)

    def webassembly(note: Callable[[str], None]) -> Packing:
        packed, runtimes, _ = packed_for(read, "", note)
        packages = tuple(RunFile(*file) for file in packed.items() if file[0].startswith(PACKAGES))
        return Packing(choices_of(runtimes, request.limits.memory_bytes), packages)

    def lane(pack: Callable[[Callable[[str], None]], Packing], probes: Choices) -> ScriptLane:
        notes: list[str] = []
        start: Starting | UserError
        try:
            start = starting(replace(request, note=notes.append), pack is native)
        except UserError as fault:
            start = fault
        return ScriptLane(cache(partial(_started, partial(pack, notes.append), start, notes)), probes)

    forced_by = "--runtime native" if request.runtime else "--same-processor" if request.same_processor else ""
    return ScriptLanes(
        native=lane(native, tuple(native_program(NO_WHEELS, maker) for maker in makers)),
        webassembly=lane(webassembly, choices_of(published()[::-1], None)),
        note=cache(partial(request.note)),  # a draft may be fitted more than once
        prefers_native=bool(forced_by or request.cores or modules) or _prefers_native(read),
        forced_by=forced_by,
        is_anonymous=request.anonymous,
    )


def _started(pack: Callable[[], Packing], start: Starting | UserError, notes: list[str]) -> Packing:
    if isinstance(start, UserError):
        raise start
    job, starter = start
    packing = pack()
    return packing._replace(files=(*packing.files, starter(packing.files)), job=job, notes=tuple(notes))


def _prefers_native(read: ReadScript) -> bool:
    """Whether the script needs more than the part of the standard library that works in WebAssembly."""
    if works_against_time(read.code) or _SAVES.search(read.code):
        return False
    for one in read.foreign:
        if one.name in sys.stdlib_module_names:
            is_lacking = not one.name.startswith("_") and not any(one.name in each.modules for each in published())
            if one.name in _NEEDS_SYSTEM or (one.reach and is_lacking):
                return True
        elif one.name not in _OF_THE_JOB and (one.reach or one.name in PACKAGE_OF or may_be_found(one, read.importer)):
            return True
    obstacles = {str(fault.error) for fault in read.sources.problems if fault.reach and fault.error.fix}
    return bool(obstacles and obstacles - {str(fault.error) for fault in read.sources.problems_of(is_native=True)})


def _pickled(files: Iterable[RunFile]) -> list[str]:
    """The libraries that loading the job's pickles would import."""
    pickles = (file.content[:MIB] for file in files if re.match(rb"\x80[\2-\5]", file.content))
    return sorted({name.decode() for content in pickles for name in _PICKLED.findall(content)})
