"""Describes a job of Snakemake as a *step*: the image, the files, the script and the limits of a container job."""

from __future__ import annotations

import glob
import hashlib
import inspect
import os
import re
import shlex
from collections.abc import Collection, Iterator
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from snakemake.resources import Resources

from quorate.scripts.excluded_files import is_left_out
from snakemake_executor_plugin_quorate.commands import STEP_DIRECTORY, build_command, choose_tmpdir, name_shell
from snakemake_executor_plugin_quorate.environment import list_changed_variables
from snakemake_executor_plugin_quorate.metadata import METADATA_SCRIPT, Metadata, guard_line, read_metadata
from snakemake_executor_plugin_quorate.refusals import is_below, is_inside, join_some, list_unchecked_logs, refuse
from snakemake_executor_plugin_quorate.settings import ExecutorSettings

RESERVED_NAMES = ("dev", "resume", "tmp", "usr")
"""A job can neither receive nor return a directory with one of these names, so it gets a link in its place."""
OUTSIDE_DIRECTORY = f"{STEP_DIRECTORY}/root"
"""The directory of a job that holds the files from outside the working directory, by their absolute paths."""
DONE_FILE = f"{STEP_DIRECTORY}/done"
"""The file on which a step without outputs is voted. A vote without patterns would cover its logs too."""
THREAD_VARIABLES = (
    *(f"{library}_NUM_THREADS" for library in ("OMP", "GOTO", "OPENBLAS", "MKL", "NUMEXPR")),
    "VECLIB_MAXIMUM_THREADS",
)
MIB = 2**20


@dataclass
class Step:
    """A container job. Local paths are relative to the working directory, unless they are outside it.

    `inputs` has the local path of each file by its path in the job, and `added` the files that the plugin has made.
    `script` is the standard input of `shell`. The digest omits `metadata`, because the stamps cover that of files, and
    Snakemake itself changes the date of a directory whenever it removes or prepares an output there. `notes` has
    warnings for the user by their topic.
    """

    rule: str
    image: str
    shell: str
    threads: int
    memory_bytes: int | None
    disk_bytes: int | None
    run_ms: int | None
    is_voted: bool
    environment: dict[str, str]
    outputs: list[str]
    logs: list[str]
    log_directories: list[str] = field(default_factory=list)
    inputs: dict[str, str] = field(default_factory=dict)
    added: dict[str, bytes] = field(default_factory=dict)
    metadata: list[Metadata] = field(default_factory=list, repr=False)
    notes: dict[str, str] = field(default_factory=dict, repr=False)
    script: str = ""

    @property
    def name(self) -> str:
        """A name that is the same for this step in every run of the workflow."""
        identity = repr((self.rule, self.outputs, self.logs, self.outputs or sorted(self.inputs)))
        return hashlib.sha256(identity.encode()).hexdigest()[:16]

    @property
    def patterns(self) -> list[str]:
        """The patterns of the vote."""
        return [*map(place_in_job, self.outputs)] or [DONE_FILE]

    def compute_digest(self) -> str:
        """Return a digest that changes with the command, the limits, a saved image, or any input."""
        stamps = [stamp_file(path) for path in (self.image, *self.inputs.values())]
        return hashlib.sha256(repr((self, stamps)).encode()).hexdigest()


def stamp_file(path: str) -> list[int]:
    """Return numbers that change with each write to the file, or none if it does not exist."""
    try:
        status = os.stat(path)
    except OSError:
        return []
    return [status.st_ino, status.st_size, status.st_mtime_ns, status.st_ctime_ns]


def place_in_job(path: str) -> str:
    """Return the path under which a local file is sent or returned."""
    if not is_inside(path):
        return f"{OUTSIDE_DIRECTORY}{os.path.abspath(path).replace('=', '%3D')}"
    path = os.path.relpath(path)
    return f"{STEP_DIRECTORY}/{path}" if path.split("/")[0] in RESERVED_NAMES else path


def locate_here(place: str) -> str:
    """Return the local path of the file that a job has at this place."""
    if place.startswith(f"{OUTSIDE_DIRECTORY}/"):
        return place.removeprefix(OUTSIDE_DIRECTORY).replace("%3D", "=")
    return place.removeprefix(f"{STEP_DIRECTORY}/")


def outline_step(job: Any, settings: ExecutorSettings) -> Step:
    """Return the job's step without its command and its inputs, which may not exist yet. Raises WorkflowError."""
    workflow = job.dag.workflow
    environment = dict.fromkeys(THREAD_VARIABLES, str(job.threads))
    environment |= dict.fromkeys(("TMPDIR", "TMP", "TEMPDIR", "TEMP"), choose_tmpdir(job))
    environment |= {name: os.environ[name] for name in sorted(workflow.envvars)}
    return Step(
        rule=job.name,
        image=_choose_image(job, settings),
        shell=choose_shell(job),
        threads=max(1, job.threads),
        memory_bytes=_read_resource(job, "mem", "mem_mib", MIB),
        disk_bytes=_read_resource(job, "disk", "disk_mib", MIB),
        run_ms=_read_resource(job, "runtime", "runtime", 60_000),
        is_voted=job.name not in settings.unchecked,
        environment=environment,
        outputs=list(dict.fromkeys(map(os.path.relpath, job.output))),
        logs=sorted(list_unchecked_logs(job)),
        log_directories=sorted(map(os.path.relpath, _list_log_directories(job))),
        notes=dict(_list_differences(job, environment)),
    )


def _list_log_directories(job: Any) -> list[Any]:
    logs = list_unchecked_logs(job)
    return [path for path in job.log if path.is_directory and os.path.relpath(path) in logs]


def _list_differences(job: Any, environment: dict[str, str]) -> Iterator[tuple[str, str]]:
    """Yield the topic and the note of each difference from a local run. None is a reason to refuse the rule, because
    its command may not read the variables, and may only check or print something."""
    for name in list_changed_variables():
        if name not in environment:
            fix = f"if a command needs it, let providers read it with `envvars: {name!r}`"
            yield f"variable {name}", f"the workflow has set the variable {name}, which jobs do not get; {fix}"
    if all(path in job.touch_output for path in job.output):
        cause = "has no outputs but those of touch()" if job.output else "has no outputs"
        fix = f"if it should, run it on this machine, with `localrules: {job.name}` or --quorate-local {job.name}"
        yield f"outputs of {job.name}", f"rule {job.name} {cause}, so its command changes nothing here; {fix}"


def choose_shell(job: Any) -> str:
    """Return the shell that runs this plugin's script."""
    return "bash" if name_shell(job) == "bash" else "sh"


def name_image(job: Any, settings: ExecutorSettings) -> str:
    """Return the name of the job's image, which is empty if it has none."""
    return settings.image if settings.force_image else str(job.container_img_url or settings.image)


def _choose_image(job: Any, settings: ExecutorSettings) -> str:
    image = name_image(job, settings)
    if not image:
        raise refuse(job, "has no image", "add `container:`, pass --quorate-image IMAGE")
    if image.endswith((".sif", ".simg")) or ("://" in image and not image.startswith("docker://")):
        fix = "pass --quorate-force-image with a docker:// name or a saved archive in --quorate-image"
        raise refuse(job, f"has the image {image}, which is not a Docker or OCI image", fix)
    return image


def _read_resource(job: Any, name: str, in_unit: str, unit: int) -> int | None:
    """Return a limit that the user has set. Snakemake's built-in defaults, such as 50 GB of disk, are only guesses."""
    amount = job.resources.get(in_unit)
    if not isinstance(amount, int) or amount <= 0:
        return None
    return None if _is_built_in(job.rule, name) else amount * unit


def _is_built_in(rule: Any, name: str) -> bool:
    """Return whether a resource has its built-in formula, of which only the function that evaluates it has a trace."""
    resource = rule.resources.get(f"{name}_mb")
    if name not in Resources.DEFAULTS["full"] or resource is None or not resource.is_evaluable():
        return False
    evaluate = inspect.unwrap(resource._evaluator)
    if not inspect.isfunction(evaluate):
        return False
    return inspect.getclosurevars(evaluate).nonlocals.get("value") is Resources.DEFAULTS["full"][name]


def build_step(job: Any, settings: ExecutorSettings, unchecked_logs: Collection[str]) -> Step:
    """Return the complete step of a job whose inputs exist. Raises WorkflowError."""
    step = outline_step(job, settings)
    command = build_command(job)
    step.added = {**command.files, f"{STEP_DIRECTORY}/command": command.text.encode()}
    other_logs = set(unchecked_logs) - set(step.logs)
    left_out: list[str] = []
    extras = [path for top in settings.files for path in _list_sendable(top, left_out)]
    paths = _select_paths(job, extras, command.text, other_logs)
    if left_out := sorted({*left_out, *extras}.difference(paths)):
        step.notes["left out"] = (
            f"--quorate-files leaves out {join_some(left_out)}, as hidden files, credentials, tool directories or "
            "unchecked files; name one there to send it"
        )
    directories = [choose_tmpdir(job), *filter(os.path.isdir, paths), *map(os.path.dirname, (*job.output, *job.log))]
    links = dict(command.links)
    for path in (*job.output, *job.log):
        if _may_be_elsewhere(path):
            directories.append(os.path.dirname(place_in_job(path)))
            # Through a link, a log is also returned if the command fails.
            if os.path.relpath(path) in step.logs and not path.is_directory:
                links[path] = place_in_job(path)
    for path in filter(os.path.isfile, paths):
        if os.path.relpath(path) not in step.logs:
            step.inputs[place_in_job(path)] = os.path.relpath(path) if is_inside(path) else os.path.abspath(path)
            if _may_be_elsewhere(path):
                links[path] = place_in_job(path)
    step.metadata = [entry for path in dict.fromkeys(paths) if _is_sent(path, step) for entry in _describe_input(path)]
    step.script = "\n".join(_write_script(job, directories, links)) + "\n"
    _check_unsent_files(job, step, command.text)
    return step


def _may_be_elsewhere(path: str) -> bool:
    """Return whether a path can lead out of the job's directory. An absolute path into the working directory does, if
    the image has a directory of its own there."""
    return os.path.isabs(path) or not is_inside(path)


def _is_sent(path: str, step: Step) -> bool:
    return place_in_job(path) in step.inputs or os.path.isdir(path)


def _describe_input(path: str) -> Iterator[Metadata]:
    """Yield the input's metadata for each path at which the command can find it."""
    if os.path.isdir(path):
        yield read_metadata(path, path, path)
        return
    if is_inside(path):
        yield read_metadata(path, place_in_job(path), place_in_job(path))
    if _may_be_elsewhere(path):
        yield read_metadata(path, path, place_in_job(path))


def _select_paths(job: Any, extras: list[str], command: str, other_logs: set[str]) -> list[str]:
    """Return the files and directories to send. Raise WorkflowError if the rule names one that is withheld, because
    its command might then succeed with another result."""
    paths = [path for top in job.input for path in _walk(str(top))]
    paths += [path for path in extras if not is_below(os.path.relpath(path), other_logs)]
    chosen = set(map(os.path.relpath, paths))
    # Few workflows declare their scripts as inputs.
    parameters = list(_list_strings(list(job.params)))
    words = {*parameters, *re.findall(r"[\w./+-]+", " ".join((command, *parameters)))}
    for path in sorted(word for word in words if _is_workflow_file(job, word)):
        if os.path.relpath(path) not in chosen and (_is_hidden(job, path) or is_left_out(Path(path), Path())):
            fix = f"let providers read it with --quorate-files {path}"
            raise refuse(job, f"names {path}, which is hidden or may hold a secret", fix)
        paths.append(path)
    for path in sorted(map(os.path.relpath, paths)):
        if is_below(path, other_logs):
            raise refuse(job, f"reads {path}, a log on which nobody votes", "make that file an output of its rule")
    return paths


def _list_sendable(top: str, left_out: list[str]) -> Iterator[str]:
    """Yield a path of --quorate-files and what may be sent below it, and add the rest to `left_out`."""
    yield top
    for name in sorted(os.listdir(top)) if os.path.isdir(top) else ():
        path = os.path.join(top, name)
        if name.startswith(".") or is_left_out(Path(path), Path(top)):
            left_out.append(path)
        else:
            yield from _list_sendable(path, left_out)


def _check_unsent_files(job: Any, step: Step, command: str) -> None:
    """Refuse a pattern that matches more files here than in the job. A directory that has more files here gets only a
    note, because a rule often names one just to write there."""
    known = set(map(os.path.relpath, (*step.inputs.values(), *step.outputs, *step.logs)))
    text = re.sub("[\"']", "", " ".join((command, *_list_strings(list(job.params))))).replace("[^", "[!")
    for word in filter(is_inside, sorted(set(re.findall(r"[\w./+*?!\[\]-]+", text)))):
        if _is_pattern(word) and _has_other_file(glob.iglob(word, recursive=True), known):
            fix = "declare them as inputs, pass them with --quorate-files"
            raise refuse(job, f"has the pattern {word}, which matches files that are not sent", fix)
        if os.path.isdir(word) and _has_other_file(glob.iglob(f"{word}/**", recursive=True), known):
            step.notes[f"directory of {job.name}"] = (
                f"rule {job.name} names the directory {word!r}, but does not see all files there; "
                "if it reads them, declare them as inputs or pass --quorate-files"
            )


def _is_pattern(word: str) -> bool:
    """A lone `*` is more often a multiplication, and a lone `[a-z]*` a regular expression."""
    return bool(set(word) & set("*?[") and re.search(r"\w", re.sub(r"\[.*?\]", "", word)))


def _has_other_file(paths: Iterator[str], known: set[str]) -> bool:
    return any(os.path.isfile(path) and os.path.relpath(path) not in known for path in paths)


def _walk(top: str) -> Iterator[str]:
    """Yield a path, and all files and directories below it."""
    yield top
    if os.path.isdir(top):
        for name in sorted(os.listdir(top)):
            yield from _walk(os.path.join(top, name))


def _list_strings(value: object) -> Iterator[str]:
    if isinstance(value, str | os.PathLike):
        yield str(value)
    elif isinstance(value, list | tuple | dict):
        for item in value.values() if isinstance(value, dict) else value:
            yield from _list_strings(item)


def _is_workflow_file(job: Any, path: str) -> bool:
    """Return whether the path names a file of the workflow. Other files of this machine are sent only as inputs."""
    return os.path.isfile(path) and bool(_list_workflow_paths(job, path))


def _is_hidden(job: Any, path: str) -> bool:
    return all("/." in f"/{name}" for name in _list_workflow_paths(job, path))


def _list_workflow_paths(job: Any, path: str) -> list[str]:
    """Return the path relative to each of the workflow's directories that contains it."""
    workflow = job.dag.workflow
    tops = (".", workflow.basedir, workflow.sourcecache.cache_path, workflow.sourcecache.runtime_cache_path)
    names = [os.path.relpath(path, top) for top in tops]
    return [name for name in names if name.split("/")[0] != ".."]


def _write_script(job: Any, directories: list[str], links: dict[str, str]) -> Iterator[str]:
    """Yield the lines that give the job the paths of this machine, run its command, and prepare its outputs."""
    quote = shlex.quote
    yield "set -e"
    yield 'link() { mkdir -p "${1%/*}/"; ln -sf "$PWD/$2" "$1"; }'
    yield from _provide_working_directory(job)
    tops = {os.path.relpath(path).split("/")[0] for path in (*job.input, *directories, *links) if path}
    reserved = sorted(tops.intersection(RESERVED_NAMES))
    for name in reserved:
        yield f"mkdir -p {STEP_DIRECTORY}/{name}; link ./{name} {STEP_DIRECTORY}/{name}"
    yield f"mkdir -p -- {shlex.join(sorted(set(filter(None, directories))))}"
    for path, target in links.items():
        yield guard_line(path, f"link {quote(path)} {quote(target)}")
    yield f". {METADATA_SCRIPT}"
    yield f"{quote(name_shell(job))} {STEP_DIRECTORY}/command </dev/null"
    returned = sorted((*job.output, *_list_log_directories(job)))
    for path in filter(_may_be_elsewhere, returned):
        yield from _collect_output(path)
    for output in job.output:
        yield from _touch_output(job, output)
    if not job.output:
        yield f": >{DONE_FILE}"
    # The job would report these as not returned.
    for path in (*filter(_may_be_elsewhere, returned), *reserved):
        yield guard_line(path, f"rm -rf -- {quote(path)}")


def _provide_working_directory(job: Any) -> Iterator[str]:
    """Yield the lines that link the path of this machine's working directory to the job's directory.

    If the image has that path, its files stay, because the command may need them. The lines that `guard_line` marks
    then put the rule's own files among them, after the image's files of the same names have been removed.
    """
    here = shlex.quote(os.getcwd())
    yield "if_occupied() { :; }"
    yield "unlink_here() { :; }"
    yield f"if [ ! -e {here} ]; then link {here} .; unlink_here() {{ rm -f {here}; }}"
    yield f'elif (cd -P {here} && [ "$PWD" != "$OLDPWD" ]); then if_occupied() {{ "$@"; }}'
    yield "fi"
    for path in (*job.input, *job.output, *job.log):
        if os.path.isabs(path) and is_inside(path) and os.path.relpath(path) != ".":
            yield guard_line(path, f"rm -rf {shlex.quote(path)}")


def _collect_output(output: str) -> Iterator[str]:
    """Yield the lines that bring an output from elsewhere to where the job returns it."""
    path, written = shlex.quote(f"./{place_in_job(output)}"), shlex.quote(output)
    yield f"if [ -e {written} ]; then"
    yield guard_line(output, f"rm -rf {path}")
    yield guard_line(output, f"cp -RP {written} {path}")
    yield "fi"


def _touch_output(job: Any, output: Any) -> Iterator[str]:
    """Yield the lines that create the files which Snakemake adds after a command."""
    path = shlex.quote(f"./{place_in_job(output)}")
    if output.is_directory:
        if output in job.touch_output:
            yield f"mkdir -p {path}"
        yield f"[ -L {path} ] || : >>{path}/.snakemake_timestamp"
    elif output in job.touch_output:
        yield f": >>{path}"
