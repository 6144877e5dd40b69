"""Turns "run this file with these files" into a job. The command line and `@quorate.job` both come through here.

draft = builder_of(RunRequest(program="words.wasm", files=["book.txt"])).build()
draft, quote = await client.fit(draft)    # what was left open now fits the network
job = await client.submit(draft)
"""

from __future__ import annotations

import os
import threading
import time
from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, NamedTuple

import msgspec

from quorate.client.drafting.builder import Builder
from quorate.client.drafting.excluded_files import Sieve
from quorate.client.drafting.files import gathered, listed, placed
from quorate.client.drafting.input_sources import module_of, python_source
from quorate.client.drafting.python.entry_points import is_python, script_of, start_of
from quorate.client.drafting.python.file_needs import settled
from quorate.client.drafting.python.host_settings import own_code, world_parts
from quorate.client.drafting.python.script import ReadScript, Script, packed_for, read_script
from quorate.client.drafting.python.script_lanes import Starting, choices_of, has_lanes, lanes_of, refuse_native_options
from quorate.client.drafting.python.starter import STARTER, Start, starter_file
from quorate.client.drafting.python.working_folder import folders_for, usual_folders
from quorate.client.drafting.request import RunRequest as RunRequest
from quorate.client.drafting.unsent_files import origin_of, send_unsent
from quorate.client.job_paths import JobFolders
from quorate.client.keyring import keyring_of
from quorate.client.lanes import ScriptLanes
from quorate.errors import BadScript, ContradictoryOptions, InvalidField, NotWasm
from quorate.execute.functions.task import NAME
from quorate.execute.runtimes.published import published
from quorate.model.dataset import DataSet
from quorate.model.workspace import RunFile, Workspace, path_fault
from quorate.node.config import home_folder

if TYPE_CHECKING:
    from quorate.client.drafting.models import ModelStart

SLOW_BUILD_S = 3
PYTHONS = ("python", "python3")


class Runnable(NamedTuple):
    """A builder that has its program. `name` is the program's first argument, and `files` travel with it, such as a
    script. A `pure` program has no use for a workspace. The rest is for a script."""

    builder: Builder
    name: str
    files: tuple[RunFile, ...] = ()
    pure: bool = False
    start: Start | None = None
    parts: Mapping[str, object] = {}
    script: Script | None = None
    read: ReadScript | None = None
    """Of a script whose lane is open. `files` then lacks its packages."""


def builder_of(request: RunRequest, runnable: Runnable | None = None) -> Builder:
    """A builder with program, input and limits. The caller may add a proof, a budget and demands. Without `runnable`,
    the name of the program says what it is. Raises a UserError."""
    if request.runtime and not is_python(request.program):
        raise InvalidField("only a Python script has a runtime", field="runtime", fix="leave it out")
    if not (is_python(request.program) and not request.container and has_lanes(request)):
        refuse_native_options(request)
    if request.container:
        request, runnable = _container(request)
    elif request.repeatable:
        raise InvalidField(
            "only a container needs it", field="repeatable", fix="leave it out: other programs are voted on without it"
        )
    if runnable is None and is_model(request.program):
        refuse_script_options(request.needed, request.seed)
        return model_builder(request, started(request))
    read_ns = time.time_ns()
    runnable = runnable or _runnable(request)
    data = _data_sets(request.data)
    sieve = Sieve(keeps_packages=request.container)
    writes = list[str]()
    if runnable.script:
        own = {file.path: file.content for file in runnable.files}
        request, sieve, writes = settled(request, runnable.script, own, _paths_in(data))
    else:
        refuse_script_options(request.needed, request.seed)
    builder, (workspace, job, lanes) = runnable.builder, _workspace(request, runnable, data, sieve)
    _note_unsent(request, workspace)
    if not runnable.pure or workspace.files or workspace.environment or workspace.data:
        builder.workspace(workspace, runnable.name)
        script = runnable.start.script if runnable.start else ""
        origin = origin_of(request, workspace, script, read_ns)
        sent = (*origin.sent, *filter(None, sieve.folders))
        origin = msgspec.structs.replace(
            origin, sent=sent, job=job, writes=tuple(writes), left_out=tuple(sieve.left_out)
        )
        builder.drafted(origin, partial(send_unsent, request, workspace, script), lanes)
    if request.cores is not None:
        builder.resources(cpu_cores=request.cores)
    if request.public:
        builder.array(request.inputs)
    else:
        builder.private_array(request.inputs).with_ownership_proof()
    return builder.arguments(*request.arguments).without(*request.without).everyday(request.limits)


def refuse_script_options(needed: str, seed: int | None) -> None:
    """For a program that is no script."""
    for name, is_given in (("send-needed", needed == "send"), ("skip-missing", needed == "skip")):
        if is_given:
            fix = "leave it out, and name the program's files with --file or --dir"
            raise InvalidField("Quorate finds only the files of an ordinary Python script", field=name, fix=fix)
    if seed is not None:
        raise InvalidField("only an ordinary Python script has a seed", field="seed", fix="leave it out")


def is_model(program: str | os.PathLike[str]) -> bool:
    return Path(program).suffix.lower() == MODEL_SUFFIX


def is_function(program: str | os.PathLike[str]) -> bool:
    """A plain word that names no file here. `./word` is always a file."""
    name = os.fspath(program)
    return bool(NAME.fullmatch(name)) and name not in PYTHONS and not os.path.lexists(name)


def companions_of(request: RunRequest) -> dict[str, bytes]:
    """The files that are given for a model. Refuses what a model cannot use."""
    from quorate.client.drafting.models import COMPANIONS

    files = {file.path: file.content for file in gathered(request.files, ())}
    for name, given in (
        ("file", files.keys() - COMPANIONS),
        ("dir", request.folders),
        ("data", request.data),
        ("env", request.environment),
        ("arguments", request.arguments),
        ("array", len(request.inputs) != 1),
        ("without", request.without),
        ("seed", request.seed is not None),
    ):
        if given:
            fix = "give its input with --input; several arrays go into one .npz"
            raise ContradictoryOptions("a model has no use for it", field=name, fix=fix)
    return files


def started(request: RunRequest) -> ModelStart:
    """Checks the model of the request, and reads its input."""
    from quorate.client.drafting.models import model_start

    files, memory_bytes = companions_of(request), request.limits.memory_bytes or 0
    start = model_start(
        request.program, request.inputs[0], one_in=request.one_in, companions=files, memory_bytes=memory_bytes
    )
    if start.is_cut:
        request.note("the text is longer than the model takes, so its end is left out")
    if start.outline.is_random:
        request.note("the model draws random numbers: only --proof quorum checks it, and each job then draws the same")
    return start


def model_builder(request: RunRequest, start: ModelStart) -> Builder:
    return Builder().started_model(start, public=request.public).everyday(request.limits)


def _workspace(
    request: RunRequest, runnable: Runnable, data: tuple[DataSet, ...], sieve: Sieve
) -> tuple[Workspace, JobFolders, ScriptLanes | None]:
    """A script finds each folder that `sieve` has listed, even if no file lies in it."""
    named = () if runnable.script else _arguments_in_folders(request)
    files = {file.path: file for file in gathered([*request.files, *named], request.folders, sieve)}
    sieve.tell(request.note)
    for file in runnable.files:
        sent = files.get(file.path, file)
        files[file.path] = file
        if sent != file and python_source(sent.content) != file.content:
            fix = "give it another name: --file NAME=PATH"
            raise InvalidField(f"{file.path} would cover a file of the program", field="file", fix=fix)
    job, lanes = JobFolders(), None
    starting = partial(_starting, runnable, tuple(files.values()), data, sieve)
    if runnable.read:
        lanes = lanes_of(request, runnable.read, files.values(), starting)
    elif runnable.start:
        job, starter = starting(request, False)
        files[STARTER] = starter(())
    environment = tuple(f"{name}={value}" for name, value in sorted(request.environment.items()))
    ordered = tuple(files[path] for path in sorted(files))
    name = STARTER if runnable.start else runnable.name
    return Workspace(name=name, environment=environment, files=ordered, data=data), job, lanes


def _starting(
    runnable: Runnable,
    files: Sequence[RunFile],
    data: Sequence[DataSet],
    sieve: Sieve,
    request: RunRequest,
    is_native: bool,
) -> Starting:
    start = runnable.start
    assert start is not None
    paths, code = [*(file.path for file in files), *_paths_in(data)], own_code(start.script, files)
    job = folders_for(request, code, paths, is_native=is_native)
    empty = {*sieve.folders, *request.empty_folders} - {"", *map(os.path.dirname, paths)}
    defaults = {"HOME": job.home, "MPLCONFIGDIR": "/tmp/.matplotlib"}  # a cache must not come back
    variables = {name: value for name, value in defaults.items() if name not in request.environment}
    place = {"folder": job.folder, "home": job.home, "empty": sorted(empty), "environment": variables}
    parts = {**world_parts(request, code, files, is_native=is_native), **runnable.parts}
    return job, lambda packages: starter_file(start, place, parts, (*files, *packages), is_native=is_native)


def _paths_in(data: Sequence[DataSet]) -> list[str]:
    return [file.path for each in data for file in each.files]


def _arguments_in_folders(request: RunRequest) -> list[str]:
    """A file of a sent folder that an argument names is read, whatever it holds."""
    tops = [
        Path(os.path.realpath(source)) for path, source in map(placed, request.folders) if path == placed(source)[0]
    ]
    words = (word.rpartition("=")[2] for word in request.arguments if tops)
    files = (word for word in words if not path_fault(word.removeprefix("./")) and os.path.isfile(word))
    return [word for word in files if any(map(Path(os.path.realpath(word)).is_relative_to, tops))]


def _note_unsent(request: RunRequest, workspace: Workspace) -> None:
    """After `--file *.csv`, all names but the first are arguments, and a sum over the files would be too small."""
    if request.container or request.data or request.is_uploaded:  # the path may be one of the image or of a data set
        return
    sent, job = {file.path for file in workspace.files}, usual_folders(request)
    if unsent := [word for word in request.arguments if os.path.isfile(word) and job.path_of(word) not in sent]:
        request.note(f"the argument {unsent[0]} is no file in the job; each file needs its own --file, or use --dir")


def _data_sets(given: Sequence[str | DataSet]) -> tuple[DataSet, ...]:
    keyring = keyring_of(home_folder())
    return tuple(dict.fromkeys(keyring.data(one).data if isinstance(one, str) else one for one in given))


def _container(request: RunRequest) -> tuple[RunRequest, Runnable]:
    """Also returns the request, with the arguments and the environment that the image adds."""
    from quorate.client.drafting.containers import container_start  # other jobs should not wait for tarfile and gzip

    start = container_start(
        request.program, request.arguments, request.environment, repeatable=request.repeatable, note=request.note
    )
    request.note("the image is not sealed; it runs on the provider's kernel, and the kernel is the wall")
    builder = Builder().any_program(*start.choices) if start.choices[1:] else Builder().program(*start.choices[0])
    runnable = Runnable(builder, start.command[0])
    return replace(request, arguments=start.command[1:], environment=start.environment), runnable


def _runnable(request: RunRequest) -> Runnable:
    path = Path(request.program)
    if is_function(request.program):
        return _function(request)
    if is_python(request.program):
        return python_runnable(request)
    return (_from_source if os.path.isdir(path) else BY_SUFFIX.get(path.suffix.lower(), _module))(request)


def _function(request: RunRequest) -> Runnable:
    for name, given in (("env", request.environment), ("without", request.without)):
        if given:
            raise ContradictoryOptions("a function has no use for it", field=name, fix="leave it out")
    name = os.fspath(request.program)
    return Runnable(Builder().function_named(name), name)


def _from_source(request: RunRequest) -> Runnable:
    path = Path(request.program)
    slow = threading.Timer(SLOW_BUILD_S, request.note, [f"your compiler is building {path}"])
    slow.start()
    try:
        from quorate.client.drafting.toolchains import built

        module = built(path)
    finally:
        slow.cancel()
    return Runnable(Builder().wasm(module), path.resolve().stem)


def _module(request: RunRequest) -> Runnable:
    path = Path(request.program)
    if str(path) in PYTHONS and not path.exists():
        raise InvalidField(f"{path} is no file", field="program", fix="leave this word out, and name the script first")
    module = module_of(path, "program")
    if path.suffix.lower() not in BY_SUFFIX and not module.startswith(b"\0asm"):
        fix = "name the program first; its data goes behind --file, and other programs need --container"
        raise NotWasm(f"{path} is of no known kind", field="program", limit=", ".join(SUFFIXES), fix=fix)
    from quorate.client.drafting.wasm_programs import is_command

    return Runnable(Builder().wasm(module), path.name, pure=not is_command(module))


def python_runnable(request: RunRequest, script: Script | None = None) -> Runnable:
    """A checked script with what it imports. Without `script`, it is the program of the request."""
    script = script or script_of(request.program, request.arguments)
    if request.is_uploaded and script.module:
        fix = "import its modules by their names, or use quorate run"
        raise BadScript(
            "an uploaded script is in no package for a relative import", field=Path(script.path).name, fix=fix
        )
    if request.is_uploaded:  # the folder of the uploads may lie below the current one
        script = script._replace(path=Path(script.path).name, project=None, is_alone=True, is_uploaded=True)
    sent = [file.path for file in listed(request.files, request.folders)]
    read = read_script(script, sent, request.note)
    if is_open := has_lanes(request):
        read.report(read.sources.problems_of(is_native=True), lambda line: None)  # no lane can run these
        files, runtimes = read.sources.files, list(published())
    else:
        files, runtimes, _ = packed_for(read, request.runtime, request.note)
    builder = Builder().any_program(*choices_of(runtimes, request.limits.memory_bytes))
    start, parts = start_of(script, read.sources.own)
    packed = tuple(RunFile(*file) for file in files.items())
    return Runnable(
        builder, script.path, packed, start=start, parts=parts, script=script, read=read if is_open else None
    )


BY_SUFFIX: Mapping[str, Callable[[RunRequest], Runnable]] = {
    ".wasm": _module,
    ".wat": _module,
    ".go": _from_source,
    ".rs": _from_source,
    ".py": python_runnable,
    ".ipynb": python_runnable,
}
"""How a file becomes a program. A file with another suffix is read as a module."""
MODEL_SUFFIX = ".onnx"
SUFFIXES = sorted((*BY_SUFFIX, MODEL_SUFFIX))
