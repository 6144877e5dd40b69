"""Saves the results of a project run, and remembers that they are no inputs."""

from __future__ import annotations

import os
from collections.abc import Sequence
from functools import cache
from pathlib import Path

from quorate.client.records.run_record_check import RunRecord
from quorate.client.results.large_files import hash_content, list_contents
from quorate.client.results.result_files import SavedFile, save_files
from quorate.crypto.digests import digest
from quorate.execute.native.edition_starter import settings_of
from quorate.execute.native.step_chain import list_recorded
from quorate.files.job_paths import name_of
from quorate.publishing.project_record import ProjectRecord
from quorate.publishing.project_runs import ProjectRun
from quorate.publishing.project_view import list_parents
from quorate.publishing.step_results import StepRun
from quorate.scripts.tracked_files import list_tracked


def save_results(record: ProjectRecord, run: ProjectRun, out: Path | None, checked: RunRecord) -> list[SavedFile]:
    """Save the result files. They replace those that the same steps saved earlier, unless the user changed them."""
    contents = list_contents(run.ran.elements[0].files)
    writers = {path: step.name for step in run.steps for path in step.outputs}
    read = {os.path.relpath(run.view.sources[path]) for path in run.inputs if path in run.view.sources}
    job = run.draft.origin.job if run.draft.origin else None
    paths = {name_of(path): path for path in contents} | {path.removeprefix("."): path for path in contents}
    own: list[str] = []

    commands = {step.name: _digest_arguments(step) for step in run.steps}
    failed = {*map(name_of, run.steps[-1].outputs)} if run.steps[-1].result.done.exit_code else set()
    sought = {place.lstrip("/") for step in run.steps for place in list_recorded(step.result.done, "missing")}

    def is_own(place: Path) -> bool:
        """A failed step must not replace its good results, nor a step the rows that other arguments appended."""
        name = os.path.relpath(place)
        if not (job and job.path_of(name) in {*run.view.hidden, *record.saved_paths} and record.is_own_file(name)):
            return False
        file = record.state.files[name]
        return name not in failed and (name not in sought or file.arguments == commands.get(file.step))

    def remember(planned: Sequence[SavedFile]) -> None:
        """This comes first, so that no interruption leaves a result that passes for the user's own file."""
        for file in planned:
            name = os.path.relpath(file.place)
            path = file.path if file.path in contents else paths[file.path]
            if file.how != "withheld" and name not in read:
                record.add_own_file(name, writers[path], hash_content(contents[path]), commands[writers[path]])
                new = (folder for folder in list_parents([name]) if not os.path.lexists(folder))
                record.state.folders |= dict.fromkeys(new, writers[path])
                own.append(name)
        record.save()

    def is_expected(path: str) -> bool:
        """A result may go into any directory that git tracks, such as `../figures`."""
        folder = os.path.dirname(os.path.abspath(name_of(path)))
        return checked.is_expected(path) or folder in list_tracked_folders()

    list_tracked_folders = cache(lambda: set(map(os.path.dirname, list_tracked())))
    saved = save_files(contents, out, checked.right_to_replace, is_expected, is_own=is_own, before=remember)
    for name in own:
        record.stamp_own_file(name)
    record.save()
    record.saved_paths.update(map(job.path_of, own) if job else ())
    return saved


def _digest_arguments(step: StepRun) -> bytes:
    arguments = [one.arguments for one in settings_of(step.task.workspace).steps]
    return digest("step arguments", repr((step.task.args, arguments)).encode())
