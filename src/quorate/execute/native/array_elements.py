"""Defines the input of one element of an array job, and where its output goes. Any change here changes job results."""

from __future__ import annotations

from collections.abc import Mapping

from msgspec.structs import replace

from quorate.crypto.digests import digest
from quorate.execute.engine import Task
from quorate.files.job_paths import OUTSIDE
from quorate.model.runs.large_files import LargeFile
from quorate.model.runs.step_array import PLACEHOLDER, StepArray

PRINTED_FILE = "printed-output.txt"
SEED_VARIABLE = "SLURM_ARRAY_TASK_ID"
"""Scripts that were written for a Slurm cluster read their element's number from this variable."""


def named_seed(seed: int) -> bytes:
    """Return the random seed for `--seed`. It depends on no file, so a rerun draws the author's random numbers."""
    return digest("job seed", str(seed).encode())


def specialise(task: Task, array: StepArray, index: int) -> Task:
    """Return the task with the arguments and the variables of one element."""
    if array.rows:
        return replace(task, args=array.rows[index].arguments)
    value = array.values[index]
    arguments = tuple(word.replace(PLACEHOLDER, value) for word in task.args)
    if array.inputs:
        return replace(task, args=arguments if arguments != task.args else (*arguments, value))
    others = (entry for entry in task.workspace.environment if not entry.startswith(f"{SEED_VARIABLE}="))
    variables = sorted((*others, f"{SEED_VARIABLE}={value}"), key=lambda entry: entry.partition("=")[0])
    return replace(task, args=arguments, workspace=replace(task.workspace, environment=tuple(variables)))


def move_path(path: str, folder: str, *, has_tree: bool = True) -> str:
    """Return a step's output path in the job's result. An element's goes in `folder`, with `.outside/` unhidden. If
    the job has a tree, a reserved name such as `tmp/` stays as the program wrote it."""
    if not folder:
        return path
    if has_tree:
        path = path.removeprefix(f"{OUTSIDE}0/")
    return f"{folder}/{path[1:] if path.startswith(OUTSIDE) else path}"


def move_outputs(
    outputs: Mapping[str, bytes | LargeFile], printed: bytes, folder: str, *, has_tree: bool = True
) -> dict[str, bytes | LargeFile]:
    """Return the files that a step adds to the job's result, including an array element's `printed` output."""
    moved: dict[str, bytes | LargeFile] = {f"{folder}/{PRINTED_FILE}": printed} if folder and printed else {}
    for path, content in outputs.items():
        place = move_path(path, folder, has_tree=has_tree)
        moved[place] = content if isinstance(content, bytes) else replace(content, path=place)
    return moved
