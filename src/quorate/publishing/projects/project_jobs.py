"""Turns a project run into one job for providers, and their result into the run's result.

File accesses in a provider's sandbox are not traced. So the job gets only the files that the user has agreed to send,
each of them counts as read, and its result never lets a later run skip a step.
"""

from __future__ import annotations

import dataclasses
from collections.abc import Sequence
from pathlib import Path

from msgspec.structs import replace

from quorate.client.draft import Draft
from quorate.client.local.local_run import RanHere, build_task
from quorate.client.results.array_elements import Element, packed, with_workspace
from quorate.errors import JobFailed
from quorate.execute.engine import Execution
from quorate.execute.native.edition_starter import settings_of
from quorate.execute.native.step_chain import (
    JobTree,
    StepChain,
    has_separate_steps,
    list_recorded,
    read_tree,
    with_tree,
)
from quorate.files.job_paths import name_of
from quorate.guest.starter import RECORD
from quorate.model.runs.run_settings import SEPARATE_STEPS_FILE
from quorate.model.runs.step_array import ARRAY_FILE
from quorate.model.runs.trap import RunStatus
from quorate.model.runs.workspace import RunFile
from quorate.publishing.project_record import ProjectRecord
from quorate.publishing.project_view import is_users_file, list_parents
from quorate.publishing.projects.project_results import ProjectRun
from quorate.publishing.projects.project_runs import name_step
from quorate.publishing.projects.step_results import StepInputs, StepRun


def draft_job(run: ProjectRun) -> Draft:
    """Return the job that reproduces the run. If the job lacks a file of the project, its record shows that."""
    usual = run.usual
    assert usual.origin is not None
    tree = _choose_files(run)
    settings = replace(settings_of(run.task.workspace), clock_ms=run.task.started_ms)
    task = with_tree(run.task, tree, settings)
    sent = (*run.view.drafted, *tree.files, *tree.folders, *tree.links, *run.view.hidden)
    return dataclasses.replace(
        usual,
        input=with_workspace(packed(usual.private, [task.stdin]), task.workspace, task.args),
        local_files=task.local_files,
        origin=replace(usual.origin, sent=sent, is_project=True),
    )


def add_result(run: ProjectRun, result: Element, record: ProjectRecord) -> ProjectRun:
    """Return the run with the providers' result. Raises JobFailed if a local run might have had a different result.

    The result does not show which step wrote a file, so its step from an earlier run is assumed, or else the first
    step.
    """
    if has_separate_steps(run.task) and list_recorded(_describe_execution(result, ()), "shared"):
        message = (
            "the result does not count, because a step leaves links or files in /tmp, which later ones did not get"
        )
        raise JobFailed(
            message, field="away", fix="let the steps leave only plain files in the project, or omit --away"
        )
    tree = _choose_files(run)
    inputs = frozenset(filter(is_users_file, tree.files))
    settings = settings_of(run.task.workspace)
    groups = StepChain(run.task).groups if result.ok else [settings.steps]
    named = {name_step(group[0]): group for group in groups}
    first = next(iter(named))
    known = {name: file.step for name, file in record.state.files.items() if file.step in named}
    steps = []
    for name, group in named.items():
        task = replace(run.task, args=run.task.args if name == first else ())
        task = with_tree(task, tree, replace(settings, steps=group, clock_ms=run.task.started_ms))
        written = [path for path in result.files if known.get(name_of(path), first) == name]
        ended = StepInputs(task, {}).describe_result(_describe_execution(result, written))
        steps.append(StepRun(name, task, tree, ended, inputs, lambda file: Path(file.path)))
    return run._replace(steps=tuple(steps), ran=RanHere((result,), (b"",), 0), is_from_providers=True)


def _choose_files(run: ProjectRun) -> JobTree:
    view = run.view
    sent = {*view.drafted, SEPARATE_STEPS_FILE, ARRAY_FILE}
    folders = {*read_tree(build_task(run.usual)).folders, *list_parents(view.hidden)}
    tree = view.tree.without(view.tree.files.keys() - sent)._replace(folders=view.tree.folders & folders)
    return tree._replace(links={link.path: link.target for link in tree.describe_inputs().symlinks})


def _describe_execution(result: Element, paths: Sequence[str]) -> Execution:
    """Return the result as an Execution with empty files. The job's own result delivers their content."""
    files = (*(RunFile(path, b"") for path in paths), RunFile(RECORD, result.record))
    return Execution(status=RunStatus(result.status), exit_code=result.exit_code, files=files)
