"""Turns "run this file with these files" into a job. The command line and `@quorate.job` both come through here.

draft = builder_of(RunRequest(program="words.wasm", files=["book.txt"])).build()
draft, quote = await client.fit(draft)    # what was left open now fits the network
job = await client.submit(draft)
"""

from __future__ import annotations

import os
import posixpath
import threading
import time
from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, NamedTuple

import msgspec

from quorate.client.draft import select_large_entries
from quorate.client.drafting.builder import Builder
from quorate.client.drafting.input_sources import module_of
from quorate.client.drafting.input_tree import add_executables, describe_input_tree
from quorate.client.drafting.large_inputs import GivenData, find_data, require_native, require_usable, split_large
from quorate.client.drafting.script_runtimes import (
    choices_of,
    has_runtime_choice,
    native_only_error,
    pack_for_webassembly,
    prepare_runtimes,
    refuse_native_options,
)
from quorate.client.drafting.seeds import choose_seed, refuse_seed, with_fresh_seed
from quorate.client.drafting.shell_commands import check_unsent_in_shell
from quorate.client.drafting.unsent_files import origin_of, send_unsent
from quorate.client.records.draft_origin import PulledImage
from quorate.client.script_variants import Choices, ScriptVariants
from quorate.errors import BadScript, ContradictoryOptions, InvalidField, NotWasm, UnreadableFile
from quorate.execute.functions.task import NAME
from quorate.execute.runtimes.published import PublishedRuntime, published
from quorate.execute.starter_packing import STARTER
from quorate.files.file_formatting import some
from quorate.files.job_paths import JobFolders
from quorate.files.script_source import command_source, python_source
from quorate.files.user_notes import ImportantNote, ProgressNote
from quorate.model.demands import PUBLIC_PASSWORD
from quorate.model.locks.environment_lock import PYTHON_2_VERSION
from quorate.model.runs.large_files import LocalFile
from quorate.model.runs.run_settings import STEPS_MAX
from quorate.model.runs.vote_patterns import require_patterns
from quorate.model.runs.workspace import InputTree, RunFile, Workspace, path_problem
from quorate.scripts.excluded_files import Sieve, require_no_password_in_code
from quorate.scripts.job_files import FoundFile, Named, gather_files, listed, placed, read_files
from quorate.scripts.languages.octave.language import OCTAVE_VARIABLE
from quorate.scripts.languages.python.entry_points import is_python, script_of, start_of
from quorate.scripts.languages.python.script import Script, read_script
from quorate.scripts.languages.python.starter import BARE_SEED, starter_file
from quorate.scripts.languages.python2.language import PYTHON_2_KIND
from quorate.scripts.languages.shell.language import MAKEFILES
from quorate.scripts.languages.table import COMMAND_TYPES
from quorate.scripts.request import RunRequest as RunRequest
from quorate.scripts.request import find_large_demand
from quorate.scripts.settings.file_variables import with_conda_variables, with_r_variables
from quorate.scripts.settings.host_settings import JobSurroundings, own_code, with_seed_part, world_parts
from quorate.scripts.settings.user_variables import with_named_variables
from quorate.scripts.steps.job_step import (
    MAKE,
    JobStep,
    command_kind,
    command_step,
    is_plain_command,
    is_step,
    require_program,
    split_command,
)
from quorate.scripts.steps.own_builds import with_build_step
from quorate.scripts.steps.plain_commands import read_command_step
from quorate.scripts.steps.step_files import SettledFiles, clean_started_scripts, settle_files
from quorate.scripts.steps.unsupported_programs import RENDER_VARIABLE, refuse_licensed_file
from quorate.scripts.working_folder import folders_for, usual_folders

if TYPE_CHECKING:
    from quorate.client.drafting.models import ModelStart

SLOW_BUILD_S = 3
PYTHONS = ("python", "python3")


class Runnable(NamedTuple):
    """A builder whose program is set. `name` is the program's first argument, and `files`, such as a script, are sent
    with it. A `pure` program needs no workspace. Scripts have `steps`; with `has_runtime_choice`, their runtime is not
    chosen yet, so `files` lacks their packages. A container's program is one of `choices`, and `image` holds its
    image if that is large. `pulled` describes an image from a registry."""

    builder: Builder
    name: str
    files: tuple[RunFile, ...] = ()
    pure: bool = False
    steps: tuple[JobStep, ...] = ()
    has_runtime_choice: bool = False
    private_packages: tuple[str, ...] = ()  # those among `files`
    image: tuple[LocalFile, ...] = ()
    pulled: PulledImage | None = None
    choices: Choices = ()
    named_choices: Choices = ()
    named_variables: Mapping[str, str] = {}
    is_in_image: Callable[[str], bool] = lambda path: False  # whether a container has its own file of this name
    takes_seed: bool = False  # whether a module or a container draws its random numbers from the workspace's seed


def builder_of(request: RunRequest, runnable: Runnable | None = None) -> Builder:
    """Return a builder with program, input and limits; the caller may add a proof, a budget and demands. Without
    `runnable`, the kind of program is detected from its name. Raises a UserError."""
    is_script = is_step(request.program, request.arguments) or _starts_command(request)
    if request.container or not is_script:
        refuse_script_options(request)
    if not (is_script and not request.container and has_runtime_choice(request)):
        refuse_native_options(request)
    request = _with_vote_patterns(request)
    if request.container:
        request, runnable = _container(request)
    else:
        _refuse_container_options(request)
    if runnable is None and is_model(request.program):
        refuse_seed(request)
        return model_builder(request, prepare_model(request))
    if runnable is None and is_script and has_runtime_choice(request):
        request = with_build_step(request)
    read_ns = time.time_ns()
    sees_project = request.is_observed and not request.files  # read before `settle_files` adds more files
    runnable = runnable or _read_runnable(request)
    if not (runnable.steps or runnable.takes_seed):
        refuse_seed(request)
    data = find_data(request)
    sieve = Sieve(keeps_packages=request.container)
    writes = list[str]()
    if runnable.steps:
        request, sieve, writes = _settle_inputs(request, runnable, data)
    named = () if runnable.steps else _arguments_in_folders(request)
    found = listed([*request.files, *named], request.folders, sieve)
    sieve.folders += data.folders
    files, data = _read_given_files(request, runnable, data, found)
    request = replace(request, local_files=data.local_files, sources={file.path: file.source for file in found})
    if request.container:
        _set_container_program(request, runnable, data)
    elif runnable.steps:
        request = with_named_variables(request, runnable.steps[0].path, runnable.files)
    builder = runnable.builder
    workspace, job, lanes = _build_workspace(with_fresh_seed(request), runnable, files, data, sieve)
    if not sees_project:
        _note_unsent(request, workspace)
    if not runnable.pure or workspace.files or workspace.environment or workspace.data or data.local_files:
        builder.workspace(workspace, runnable.name).local_files(data.local_files + runnable.image)
        script = runnable.steps[0].path if runnable.steps else ""
        origin = origin_of(request, workspace, runnable.steps, read_ns)
        sent = (*origin.sent, *filter(None, sieve.folders))
        origin = msgspec.structs.replace(
            origin,
            sent=sent,
            job=job,
            writes=tuple(writes),
            left_out=tuple(sieve.left_out),
            image=runnable.pulled,
            private_packages=runnable.private_packages,
            is_container=request.container,
            named_variables=runnable.named_variables,
        )
        if request.container and not request.is_uploaded:
            check_unsent_in_shell(request, workspace, sent, runnable.is_in_image)
        is_call = any(step.kind == "function" for step in runnable.steps)
        builder.drafted(origin, partial(send_unsent, request, workspace, script, is_function=is_call), lanes, request)
    if request.cores is not None:
        builder.resources(cpu_cores=request.cores)
    if request.public:
        builder.array(request.inputs)
    else:
        builder.private_array(request.inputs).with_ownership_proof()
    return builder.arguments(*request.arguments).without(*request.without).everyday(request.limits)


def _refuse_container_options(request: RunRequest) -> None:
    if request.entrypoint is not None:
        raise InvalidField("only a container has an entry point", field="entrypoint", fix="omit this option")
    if request.share_private_image:
        raise InvalidField("only a container has an image", field="share-private-image", fix="omit this option")
    if request.repeatable:
        raise InvalidField(
            "only a container needs --repeatable",
            field="repeatable",
            fix="omit --repeatable: other programs always get fixed values",
        )


def _settle_inputs(request: RunRequest, runnable: Runnable, data: GivenData) -> SettledFiles:
    """Add the files that the steps need, and the variables that the plain program gets from files."""
    own = {file.path: file.content for file in runnable.files}
    request = with_conda_variables(request, runnable.steps[0])  # these may name files
    settled = settle_files(request, runnable.steps, own, data.paths)
    return settled._replace(request=with_r_variables(settled.request, runnable.steps))


def _with_vote_patterns(request: RunRequest) -> RunRequest:
    """Return the request with its patterns in the form that providers accept, and with the vote that they imply."""
    if not request.vote_on:
        return request
    if isinstance(request.vote_on, str) or not all(isinstance(one, str) and one for one in request.vote_on):
        fix = "pass a path or a pattern such as 'out/*.csv'; in Python, pass a list of them"
        raise InvalidField("a pattern is empty, or the patterns are not a list of strings", field="vote_on", fix=fix)
    if len(request.inputs) > 1:
        message = "the runs of an array share one vote, which cannot be limited to named files"
        raise ContradictoryOptions(message, field="vote_on", fix="submit one job for each input, as --each does")
    paths = map(posixpath.normpath, request.vote_on)
    patterns = tuple(dict.fromkeys("*" if path == "." else path for path in paths))
    require_patterns(patterns)
    if request.container and any(pattern.split("/")[0] == ".." for pattern in patterns):
        fix = "have the command copy the files into its working directory, and name them there"
        raise InvalidField("a container returns no file above its working directory", field="vote_on", fix=fix)
    return replace(request, vote_on=patterns, repeatable=request.repeatable or request.container)


def refuse_script_options(request: RunRequest) -> None:
    """Raise InvalidField if the request, whose program is no script, has an option that only scripts can use."""
    for name, value in (
        ("runtime", request.runtime),
        ("fetch", request.fetch),
        ("then", request.then),
        ("render-to", request.environment.get(RENDER_VARIABLE)),
        ("octave", request.environment.get(OCTAVE_VARIABLE)),
        ("as-of", request.versions.as_of),
        ("nearest-versions", request.versions.nearest),
        ("packages-from", request.versions.packages_from or request.versions.takes_environment),
        ("package", request.versions.packages),
        ("python-version", request.versions.python),
        ("send-needed", request.needed == "send"),
        ("skip-missing", request.needed == "skip" and not request.container),
    ):
        if value:
            fix = "omit this option"
            if name in ("send-needed", "skip-missing"):
                fix += ", and pass the program's files with --file or --dir"
            raise InvalidField("this option applies only to scripts, notebooks and make", field=name, fix=fix)


def is_model(program: str | os.PathLike[str]) -> bool:
    return Path(program).suffix.lower() == MODEL_SUFFIX


def is_function(program: str | os.PathLike[str]) -> bool:
    """Return whether `program` names a function that providers sell: a plain word that is not a local file."""
    name = os.fspath(program)
    return bool(NAME.fullmatch(name)) and name not in PYTHONS and not os.path.lexists(name) and not command_kind(name)


def companions_of(request: RunRequest) -> dict[str, bytes]:
    """Return the companion files that were passed for a model, and reject options that a model cannot use."""
    from quorate.client.drafting.models import COMPANIONS

    files = {file.path: file.content for file in gather_files(request.files, ())}
    for name, given in (
        ("file", files.keys() - COMPANIONS),
        ("dir", request.folders),
        ("data", request.data),
        ("env", request.environment),
        ("arguments", request.arguments),
        ("array", len(request.inputs) != 1),
        ("without", request.without),
    ):
        if given:
            fix = "pass the model's input with --input; several arrays go into one .npz"
            raise ContradictoryOptions("this option does not apply to a model", field=name, fix=fix)
    return files


def prepare_model(request: RunRequest) -> ModelStart:
    """Validate the request's model, and read its input."""
    from quorate.client.drafting.models import model_start

    files, memory_bytes = companions_of(request), request.limits.memory_bytes or 0
    start = model_start(
        request.program, request.inputs[0], one_in=request.one_in, companions=files, memory_bytes=memory_bytes
    )
    if start.outline.is_random:
        request.note("the model draws random numbers, so no second run can check it")
    return start


def model_builder(request: RunRequest, start: ModelStart) -> Builder:
    return Builder().started_model(start, public=request.public).everyday(request.limits)


def _read_given_files(
    request: RunRequest, runnable: Runnable, data: GivenData, found: Sequence[FoundFile]
) -> tuple[tuple[RunFile, ...], GivenData]:
    """Return the user's files for the job's input, and `data` extended with the large files of a script or a
    container."""
    # Uploaded files are deleted before the job is submitted, so they must be in its input.
    if (runnable.steps or request.container) and not request.is_uploaded:
        found, large = split_large(request, found, runnable.files)
        if runnable.steps:
            require_native(request, large, has_runtime_choice=runnable.has_runtime_choice)
        data = data.with_files(large)
    require_usable(request, data, list({file.path for file in found} | {file.path for file in runnable.files}))
    return read_files(found), data


def _build_workspace(
    request: RunRequest, runnable: Runnable, given: Sequence[RunFile], data: GivenData, sieve: Sieve
) -> tuple[Workspace, JobFolders, ScriptVariants | None]:
    """Build the workspace: the job's files and variables. Also return its directories, and a script's forms for each
    runtime (`lanes`). A script gets every directory that the file filter `sieve` saw, even an empty one."""
    files = {file.path: file for file in given}
    sieve.tell(request.note)
    for file in runnable.files:
        sent = files.get(file.path, file)
        files[file.path] = file
        if sent != file and file.content not in (python_source(sent.content), command_source(sent.content)):
            fix = "give it another name: --file NAME=PATH"
            raise InvalidField(f"{file.path} would overwrite a file of the program", field="file", fix=fix)
    if request.public and request.readers and PUBLIC_PASSWORD not in request.allow:
        require_no_password_in_code(files.values())
    files |= clean_started_scripts(runnable.steps, files, request.arguments)
    files |= {path: RunFile(path, content) for path, content in request.downloads.items()}
    job, lanes = JobFolders(), None
    own = tuple(files.values())
    if tree := _describe_tree(request, runnable, own, data, sieve):
        request = replace(request, symlinks={link.path for link in tree.symlinks})
    surroundings = partial(_surroundings, runnable.steps, own, data, sieve)
    if runnable.has_runtime_choice:
        lanes = prepare_runtimes(request, runnable.steps, own, surroundings)
    elif runnable.steps and (start := runnable.steps[0].start):
        around = surroundings(request, False)
        job = around.folders
        files[STARTER] = starter_file(start, around.place, {**around.parts, **runnable.steps[0].parts}, own)
    environment = tuple(f"{name}={value}" for name, value in sorted(request.environment.items()))
    ordered = tuple(files[path] for path in sorted(files))
    name = STARTER if runnable.steps else runnable.name
    seed = choose_seed(request) if runnable.takes_seed else b""
    workspace = Workspace(name, environment, ordered, data.sets, vote_on=tuple(request.vote_on), seed=seed, tree=tree)
    return workspace, job, lanes


def _describe_tree(
    request: RunRequest, runnable: Runnable, files: Sequence[RunFile], data: GivenData, sieve: Sieve
) -> InputTree | None:
    """Return the tree of the inputs, or None for a job whose result has only the content of its files."""
    has_folder = runnable.steps or request.container or runnable.takes_seed
    if request.is_project or request.is_uploaded or not (has_folder and request.has_tree):
        return None
    sources = {step.path: step.source for step in runnable.steps if step.source} | dict(request.sources)
    tree = describe_input_tree(files, data.paths, sources, sieve)
    program = posixpath.normpath(runnable.name)  # the user has named it as the container's program
    return add_executables(tree, [program]) if request.container and program in sources else tree


def _surroundings(
    steps: Sequence[JobStep],
    files: Sequence[RunFile],
    data: GivenData,
    sieve: Sieve,
    request: RunRequest,
    is_native: bool,
) -> JobSurroundings:
    paths = [*(file.path for file in files), *data.paths]
    code = own_code(steps[0].path, files)
    job = folders_for(request, code, paths, is_native=is_native)
    empty = {*sieve.folders, *request.empty_folders} - {"", *map(posixpath.dirname, paths)}
    defaults = {"HOME": job.home, "MPLCONFIGDIR": "/tmp/.matplotlib"}  # keeps its cache out of the results
    variables = {name: value for name, value in defaults.items() if name not in request.environment}
    has_commands = any(not step.script for step in steps) or any(Path(path).name in MAKEFILES for path in paths)
    parts = world_parts(request, code, files, is_native=is_native, has_commands=is_native and has_commands)
    large_times = tuple((file.path, max(0, file.modified_ns)) for file in data.local_files if "file_times" in parts)
    if large_times and not is_native:
        names = some([file.path for file in data.local_files])
        request.note(ImportantNote(f"large files keep no modification time, so {names} will have the time of the job"))
    if request.hidden_seed is not None and steps[0].kind != "function":
        if is_native or "unseeded_random" in parts or b"random" in code:
            parts = with_seed_part(parts, request.hidden_seed)
        else:  # compiling that part would double the fuel of a short script
            parts[BARE_SEED] = request.hidden_seed
    seed_of_calls = request.hidden_seed if steps[0].kind == "function" else None
    return JobSurroundings(job, sorted(empty), variables, parts, seed_of_calls, large_times)


def _arguments_in_folders(request: RunRequest) -> list[str]:
    """Return the arguments that name files inside a sent directory. These files are sent whatever they contain."""
    tops = [
        Path(os.path.realpath(source)) for path, source in map(placed, request.folders) if path == placed(source)[0]
    ]
    words = (word.rpartition("=")[2] for word in request.arguments if tops)
    files = (word for word in words if not path_problem(word.removeprefix("./")) and os.path.isfile(word))
    return [word for word in files if any(map(Path(os.path.realpath(word)).is_relative_to, tops))]


def _note_unsent(request: RunRequest, workspace: Workspace) -> None:
    """Warn if an argument is a local file that is not sent. For example, `--file *.csv` sends only the first file and
    turns the other names into arguments."""
    if request.container or request.data or request.is_uploaded:  # the path may be inside an image or a data set
        return
    sent = {file.path for file in workspace.files} | {file.path for file in request.local_files}
    job = usual_folders(request)
    if unsent := [word for word in request.arguments if os.path.isfile(word) and job.path_of(word) not in sent]:
        request.note(f"the argument {unsent[0]} is not a file in the job; each file needs its own --file, or use --dir")


def _container(request: RunRequest) -> tuple[RunRequest, Runnable]:
    """Return the request with the image's arguments and environment added, and the container's program."""
    from quorate.client.drafting.containers import container_start  # tarfile and gzip are slow to import
    from quorate.client.drafting.registry_images import find_reference, pull_image

    pulled = None
    if reference := find_reference(os.fspath(request.program)):
        pulled, archive = pull_image(reference, request)
        request = replace(request, program=archive)
    start = container_start(request)
    name, *arguments = start.request.arguments
    runnable = Runnable(
        Builder(),
        name,
        image=start.local_files,
        pulled=pulled,
        choices=start.choices,
        named_choices=start.named_choices,
        named_variables=start.named_variables,
        is_in_image=start.is_in_image,
        takes_seed=request.repeatable,
    )
    return replace(start.request, arguments=arguments), runnable


def _set_container_program(request: RunRequest, runnable: Runnable, data: GivenData) -> None:
    """Give the builder the container's programs."""
    if data.paths and request.public:  # the kind allows a public job a data set, but only for its image
        message = f"{some(data.paths)} must be sent as a data set, whose key a public job would publish"
        raise ContradictoryOptions(message, field="public", fix="omit --public")
    if data.paths and request.readers:
        request.note(ImportantNote("while the job runs, its large files are stored unsealed on the providers' disks"))
    is_large = data.sets or find_large_demand(request)
    named = select_large_entries(runnable.named_choices) if is_large else runnable.named_choices
    runnable.builder.any_program(*runnable.choices).named_by(*named)


def _starts_command(request: RunRequest) -> bool:
    return request.is_project and is_plain_command(request.program, request.arguments)


def _read_runnable(request: RunRequest) -> Runnable:
    path = Path(request.program)
    if _starts_command(request):
        step = read_command_step(request, os.fspath(request.program), request.arguments)
        return _steps_runnable(request, step, published())
    if kind := _find_command_kind(request, request.program, request.arguments):
        return _steps_runnable(request, _command_step(request, kind, request.program, request.arguments), published())
    if is_function(request.program):
        return _function(request)
    if is_python(request.program):
        return python_runnable(request)
    refuse_licensed_file(os.fspath(request.program))
    return (_from_source if os.path.isdir(path) else BY_SUFFIX.get(path.suffix.lower(), _module))(request)


def _function(request: RunRequest) -> Runnable:
    for name, given in (("env", request.environment), ("without", request.without)):
        if given:
            raise ContradictoryOptions(
                "this option does not apply to a provider's function", field=name, fix="omit this option"
            )
    name = os.fspath(request.program)
    if name == MAKE:
        from quorate.execute.functions.installed import installed_functions  # slow to import

        if not any(one.name == MAKE for one in installed_functions()):
            raise UnreadableFile(
                "there is no Makefile in this directory", field=MAKE, fix="change to its directory, or add -f FILE"
            )
    return Runnable(Builder().function_named(name), name)


def _from_source(request: RunRequest) -> Runnable:
    path = Path(request.program)
    slow = threading.Timer(SLOW_BUILD_S, request.note, [ProgressNote(f"your compiler is building {path}")])
    slow.start()
    try:
        from quorate.client.drafting.toolchains import compile_module

        module = compile_module(path)
    finally:
        slow.cancel()
    return Runnable(Builder().wasm(module), path.resolve().stem, takes_seed=True)


def _module(request: RunRequest) -> Runnable:
    path = Path(request.program)
    if str(path) in PYTHONS and not path.exists():
        raise InvalidField(
            f"{path} is not a file; Quorate expects the script itself as the program, without the Python interpreter",
            field="program",
            fix="omit this argument, and put the script first",
        )
    module = module_of(path, "program")
    if path.suffix.lower() not in BY_SUFFIX and not module.startswith(b"\0asm"):
        fix = "put the program first; pass its data with --file; other programs need --container"
        commands = (one.suffixes[0] for one in COMMAND_TYPES.values() if one.suffixes and not one.file_names)
        limit = ", ".join((*SUFFIXES, *commands))
        raise NotWasm(f"{path} is not a kind of program that Quorate can run", field="program", limit=limit, fix=fix)
    from quorate.client.drafting.wasm_programs import is_command

    has_wasi = is_command(module)
    return Runnable(Builder().wasm(module), path.name, pure=not has_wasi, takes_seed=has_wasi)


def python_runnable(request: RunRequest, script: Script | None = None) -> Runnable:
    """Validate a Python script and collect its imports. `script` defaults to the request's program."""
    step = _python_step(request, script or script_of(request.program, request.arguments))
    if has_runtime_choice(request):
        return _steps_runnable(request, step, published())
    if error := native_only_error(request, step.kind):
        raise error
    assert step.read is not None
    files, runtimes, private = pack_for_webassembly(request, step.read, request.runtime, request.note)
    return _steps_runnable(request, step._replace(files=files, read=None), runtimes)._replace(private_packages=private)


def _steps_runnable(request: RunRequest, first: JobStep, runtimes: Sequence[PublishedRuntime]) -> Runnable:
    """Collect all steps of a script job. The builder uses `runtimes` until native or WebAssembly is chosen."""
    if len(request.then) >= STEPS_MAX:
        limit, fix = f"{STEPS_MAX} steps", "start them from a shell script"
        raise InvalidField(
            f"the job has {len(request.then) + 1} steps, which is too many", field="then", limit=limit, fix=fix
        )
    steps = (first, *(_later_step(request, command) for command in request.then))
    files: dict[str, bytes] = {}
    for path, content in (file for step in steps for file in step.files.items()):
        if files.setdefault(path, content) != content:
            fix = "run the command in a directory above both steps"
            raise InvalidField(
                f"two steps have different files called {path}, but all steps of a job share one directory",
                field="then",
                fix=fix,
            )
    builder = Builder().any_program(*choices_of(runtimes, request.limits.memory_bytes))
    packed = tuple(RunFile(*file) for file in files.items())
    return Runnable(builder, first.path, packed, steps=steps, has_runtime_choice=has_runtime_choice(request))


def _later_step(request: RunRequest, command: str) -> JobStep:
    program, arguments = split_command(command)
    if is_plain_command(program, arguments) and not request.is_uploaded:
        if not request.is_project:  # a saved command must also run on machines that lack its programs
            require_program(program, arguments, is_first=False)
        step = read_command_step(request, program, arguments)
    elif kind := _find_command_kind(request, program, arguments):
        step = _command_step(request, kind, program, arguments)
    else:
        step = _python_step(request, script_of(program, arguments))
    return step._replace(arguments=(*step.arguments, *arguments))


def _find_command_kind(request: RunRequest, program: Named, arguments: Sequence[str]) -> str | None:
    is_python_2 = request.versions.python == PYTHON_2_VERSION and Path(program).suffix.lower() == ".py"
    return PYTHON_2_KIND if is_python_2 else command_kind(program, arguments)


def _command_step(request: RunRequest, kind: str, program: Named, arguments: Sequence[str]) -> JobStep:
    if request.is_uploaded:
        raise BadScript("a form accepts only Python scripts and notebooks", field="program", fix="use quorate run")
    if not has_runtime_choice(request) and (error := native_only_error(request, kind)):
        raise error
    return command_step(kind, program, arguments)


def _python_step(request: RunRequest, script: Script) -> JobStep:
    if request.is_uploaded and script.module:
        fix = "import its modules by their names, or use quorate run"
        raise BadScript(
            "an uploaded script is not part of a package, so it cannot use a relative import",
            field=Path(script.path).name,
            fix=fix,
        )
    if request.is_uploaded:  # the upload directory may be below the current one, so drop its path
        script = script._replace(path=Path(script.path).name, project=None, is_alone=True, is_uploaded=True)
    script = script._replace(versions=request.versions)
    sent = [file.path for file in listed(request.files, request.folders)]
    read = read_script(script._replace(needs=(*script.needs, *request.modules)), sent, request.note)
    if has_runtime_choice(request):
        read.report(read.sources.problems_of(is_native=True), lambda line: None)  # these problems affect both runtimes
    start, parts = start_of(script, read.sources.own)
    kind = "python"
    if script.function or script.notebook or script.module:
        kind = "function" if script.function else "notebook" if script.notebook else "module"
    return JobStep(kind, script.path, None, read.sources.files, script=script, start=start, parts=parts, read=read)


BY_SUFFIX: Mapping[str, Callable[[RunRequest], Runnable]] = {
    ".wasm": _module,
    ".wat": _module,
    ".go": _from_source,
    ".rs": _from_source,
    ".py": python_runnable,
    ".ipynb": python_runnable,
}
"""The function that reads a program, by file suffix. A file with another suffix is read as a WebAssembly module."""
MODEL_SUFFIX = ".onnx"
SUFFIXES = sorted((*BY_SUFFIX, MODEL_SUFFIX))
