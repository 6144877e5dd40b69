"""Finds the rules that cannot run as a Quorate job."""

from __future__ import annotations

import os
from collections.abc import Iterator
from typing import Any

from snakemake.io import is_flagged
from snakemake_interface_common.exceptions import WorkflowError
from snakemake_interface_executor_plugins.settings import DeploymentMethod

PATTERN_CHARACTERS = frozenset("*?[]{}\\")
OUTPUTS_MAX = 63  # a job can have 64 patterns, and the plugin needs one
NAMES_SHOWN = 8
SPECIAL_RESOURCES = ("gpu", "gpus", "nvidia_gpu", "gpu_model", "mpi")


def refuse(job: Any, cause: str, other_fix: str = "") -> WorkflowError:
    """Return the error for a job whose rule cannot be served. `cause` continues the words "it"."""
    local = f"run it on this machine, with `localrules: {job.name}` or --quorate-local {job.name}"
    fix = f"{other_fix}, or {local}" if other_fix else local
    return WorkflowError(f"rule {job.name} cannot run on Quorate, because it {cause}; fix: {fix}")


def join_some(names: list[str]) -> str:
    shown = ", ".join(map(repr, names[:NAMES_SHOWN]))
    return f"{shown} and {len(names) - NAMES_SHOWN} more" if len(names) > NAMES_SHOWN else shown


def is_inside(path: str) -> bool:
    """Return whether the path is in the workflow's working directory."""
    return os.path.relpath(path).split("/")[0] != ".."


def require_servable(job: Any) -> None:
    """Raise WorkflowError if the job needs something that a container job lacks."""
    if job.rule.group is not None:
        raise WorkflowError(f"rule {job.name} cannot run on Quorate, because it is in a group; fix: remove the group")
    for cause, other_fix in _list_obstacles(job):
        raise refuse(job, cause, other_fix)


def _list_obstacles(job: Any) -> Iterator[tuple[str, str]]:
    workflow = job.dag.workflow
    methods = workflow.deployment_settings.deployment_method
    if not (job.is_shell or job.is_script or job.is_wrapper):
        yield "has no `shell:`, `script:` or `wrapper:`", ""
    if job.is_pipe or job.is_service or any(map(job.is_pipe_or_service_input, job.input)):
        yield "uses a pipe or a service", "use a file"
    if job.rule.conda_env and DeploymentMethod.CONDA in methods:
        yield "has a conda environment", "put its tools into the image and turn conda off"
    if job.rule.env_modules and DeploymentMethod.ENV_MODULES in methods:
        yield "has environment modules", "put its tools into the image and turn the modules off"
    if workflow.workflow_settings.cache is not None and job.rule.cache and job.rule.cache.output:
        yield "is cached between workflows", "omit --cache"
    for name in filter(job.resources.get, SPECIAL_RESOURCES):
        yield f"needs the resource {name}", ""
    if len(job.output) > OUTPUTS_MAX:
        yield f"has more than {OUTPUTS_MAX} outputs", "declare their directory() instead"
    for path in (*job.output, *job.log):
        if set(os.path.relpath(path).split("/")) <= {".", ".."}:
            yield f"writes {path}, which contains the working directory", "change that path"
    places: dict[str, str] = {}
    for path in (*job.input, *job.output, *job.log):
        # A job starts in /work, so ../name and ../../name are the same file there.
        other = places.setdefault(os.path.normpath(os.path.join("/work", path)), path)
        if os.path.abspath(other) != os.path.abspath(path):
            yield f"has {other} and {path}, which are the same file in a job", "rename one of them"
    for path in job.output:
        if PATTERN_CHARACTERS.intersection(os.path.relpath(path) if is_inside(path) else os.path.abspath(path)):
            yield f"writes {path}, and a vote cannot name a path with one of *?[]{{}}\\", "rename the file"
        if os.path.isdir(path) and os.listdir(path) and not path.is_directory:  # the result would replace it
            yield f"has the output {path}, which is an existing directory", "mark it with directory()"
        if is_flagged(path, "update"):
            yield f"updates {path} in place", ""
    for producer, paths in job.dag.dependencies[job].items():
        for path in list_unchecked_logs(producer).intersection(map(os.path.relpath, paths)):
            yield f"reads {path}, a log on which nobody votes", f"make that file an output of rule {producer.name}"


def is_below(path: str, tops: Any) -> bool:
    """Return whether a normalized path, or a directory above it, is in the collection `tops`."""
    names = path.split("/")
    return any("/".join(names[:count]) in tops for count in range(1, len(names) + 1))


def list_unchecked_logs(job: Any) -> set[str]:
    """Return the job's logs that come from a single provider. A log among the outputs is voted on."""
    if job.is_local:
        return set()
    outputs = set(map(os.path.relpath, job.output))
    return {path for path in map(os.path.relpath, job.log) if not is_below(path, outputs)}
