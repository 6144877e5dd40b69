"""Saves the results of a project run, records that they are not inputs, and reports old results that affected it."""

from __future__ import annotations

import contextlib
import os
import re
from collections.abc import Callable, Collection, Mapping, Sequence
from functools import cache, partial
from pathlib import Path
from typing import NamedTuple

from quorate.client.draft import Draft
from quorate.client.local.local_run import RanHere
from quorate.client.local.places import HERE, Place
from quorate.client.records.run_record_check import RunRecord
from quorate.client.results.large_files import list_contents
from quorate.client.results.result_files import SavedFile, save_files
from quorate.client.results.run_entries import list_entries
from quorate.client.results.tree_entries import Entry, Folder, Link, hash_entry
from quorate.crypto.digests import digest
from quorate.errors import Fix, InvalidField, Options, PolicyRefused
from quorate.execute.engine import Task
from quorate.execute.native.edition_starter import settings_of
from quorate.execute.native.step_chain import list_recorded
from quorate.execute.trees.result_trees import read_result_tree
from quorate.files.file_formatting import printable, some
from quorate.files.job_paths import name_of
from quorate.files.project_files import LOCK_FILE, SAVED_COMMAND_FILE
from quorate.files.undo import move_outdated
from quorate.files.user_notes import ImportantNote
from quorate.model.runs.large_files import LocalFile
from quorate.model.runs.step_array import ELEMENTS_FOLDER
from quorate.publishing.making import LocalRunner
from quorate.publishing.private_data.decisions import read_decisions
from quorate.publishing.progress import Progress
from quorate.publishing.project_record import ARGUMENTS_BYTES, STANDARD_INPUT, ProjectRecord, hash_file, hash_own_link
from quorate.publishing.project_view import ProjectView, list_parents
from quorate.publishing.projects.author_results import compare_results
from quorate.publishing.projects.project_lock import find_private_results
from quorate.publishing.projects.step_results import StepRun, match_patterns
from quorate.publishing.saved_permissions import remember_links, require_link_permission
from quorate.scripts.request import RunRequest
from quorate.scripts.tracked_files import list_tracked

_NUMBER_OF_COPY = re.compile(r"\.\d+(?=(\.[^./]*)?$)")


class ProjectRun(NamedTuple):
    """A run for which no file or package was missing. It may have failed.

    `usual` is its draft with the usual limits, and `draft` has those of this machine. `task` has the whole `view`.
    """

    usual: Draft
    draft: Draft
    task: Task
    view: ProjectView
    steps: tuple[StepRun, ...]
    ran: RanHere
    place: Place = HERE
    is_from_providers: bool = False

    @property
    def inputs(self) -> frozenset[str]:
        """The files of the user that a step has read."""
        return frozenset().union(*(step.inputs for step in self.steps))

    @property
    def input_names(self) -> set[str]:
        """The paths of the `inputs`, relative to the current directory."""
        return {os.path.relpath(self.view.sources[path]) for path in self.inputs if path in self.view.sources}

    @property
    def notebooks(self) -> set[str]:
        """The steps that are notebooks. Their executed versions are saved under other names, as Jupyter does."""
        return {step.name for step in self.steps if step.name.lower().endswith(".ipynb")}

    @property
    def changed_inputs(self) -> frozenset[str]:
        """The `inputs` that a step has rewritten or deleted."""
        (result,) = self.ran.elements
        files = self.view.tree.files
        written = (path for path, content in list_contents(result.files).items() if content != files.get(path))
        return self.inputs.intersection((*written, *read_result_tree(result.record).deleted)) - self.notebooks

    @property
    def overwrites_needed_files(self) -> bool:
        """Whether saving the results would change an input, or a file that a further run would read from the disk."""
        written = (self.view.tree.files.get(path) for path in self.ran.elements[0].files)
        return bool(self.changed_inputs) or any(isinstance(old, LocalFile) for old in written)

    @property
    def packages(self) -> Collection[str]:
        return (self.draft.origin.packages or ()) if self.draft.origin else ()

    @property
    def wall_ms(self) -> int:
        """The time that all steps took when they ran."""
        return sum(step.result.done.wall_ms for step in self.steps)

    def find_clock_ms(self, name: str = "") -> int:
        """Return the clock of the step that has written this result, or else that of the last step."""
        writers = (step for step in reversed(self.steps) if name in map(name_of, step.outputs))
        return settings_of(next(writers, self.steps[-1]).task.workspace).clock_ms

    def list_recorded(self, kind: str) -> list[str]:
        """Return what the starter has recorded under this kind in any step, sorted."""
        return sorted({text for step in self.steps for text in list_recorded(step.result.done, kind)})


def save_results(
    record: ProjectRecord, run: ProjectRun, runner: LocalRunner, checked: RunRecord, *, keeps_inputs: bool = False
) -> list[SavedFile]:
    """Save the results in place of the older files, which are kept for `quorate undo`.

    With `keeps_inputs`, the `changed_inputs` stay as they are, so that a repeated command changes them only once.
    """
    is_here = (runner.out or Path()).resolve() == Path.cwd()
    entries = list_entries(run.ran.elements[0], with_deleted=is_here)
    if keeps_inputs and is_here and (kept := run.changed_inputs):
        entries = {path: entry for path, entry in entries.items() if path not in kept}
        message = f"{some(sorted(map(name_of, kept)))} stays unchanged, because no bundle was written"
        runner.progress("note", printable(message))
    saved = _ResultSaver(record, run, runner, checked, entries).save()
    _move_other_elements(record, run, saved, runner)
    return [*saved, *(SavedFile(name, Path(name), "lost") for name in checked.list_unaccepted_losses())]


class _ResultSaver:
    def __init__(
        self, record: ProjectRecord, run: ProjectRun, runner: LocalRunner, checked: RunRecord, entries: dict[str, Entry]
    ) -> None:
        assert run.draft.origin is not None
        self._record = record
        self._run = run
        self._runner = runner
        self._checked = checked
        self._job = run.draft.origin.job
        (result,) = run.ran.elements
        self._entries = entries
        self._paths = {name_of(path): path for path in entries} | {path.removeprefix("."): path for path in entries}
        self._writers = {path: step.name for step in run.steps for path in _list_written(step)}
        self._commands = {step.name: _digest_arguments(step) for step in run.steps}
        self._read = run.input_names
        self._own: list[str] = []
        self._private: set[str] = set()
        self._disposable = {path for path in run.view.by_products if not path.endswith(".bbl")}  # people edit a .bbl
        unjudged = self._read | set(map(name_of, self._disposable))
        self._compared = compare_results(record, result, unjudged, run.packages, run.find_clock_ms)
        self._equivalent = {name for name, difference in self._compared.items() if not difference} - self._read
        for name, file in record.state.files.items():
            was_equivalent = file.equivalent and name in self._paths
            if was_equivalent and file.equivalent == (record.recognize(name), _hash(entries[self._paths[name]])):
                self._equivalent.add(name)
        self._failed = {*map(name_of, run.steps[-1].outputs)} if run.steps[-1].result.done.exit_code else set()
        self._sought = {place.lstrip("/") for place in run.list_recorded("missing")}

    def save(self) -> list[SavedFile]:
        record, view = self._record, self._run.view
        paths = (path for path, source in view.sources.items() if os.path.relpath(source) == name_of(path))
        sent = {*map(name_of, (*paths, *view.tree.folders, *view.tree.links))}
        usual = self._checked.choose_save_rules(is_local=not self._run.is_from_providers)
        notebooks = {*map(name_of, self._run.notebooks)}
        unseen = {*filter(self._may_lack_rows, self._paths), LOCK_FILE, SAVED_COMMAND_FILE}
        kept = notebooks | unseen | self._failed
        rules = usual._replace(
            is_own=self._is_own,
            equivalent=self._equivalent,
            is_private=lambda place: os.path.relpath(place) in self._private,
            allow_link=partial(require_link_permission, ask=self._runner.ask),
            may_replace_here=lambda name, place: name not in kept and usual.may_replace_here(name, place),
            is_sent=sent.__contains__,
        )
        right, is_expected = self._checked.right_to_replace, _expect_tracked_folders(self._checked)
        saved = save_files(self._entries, self._runner.out, right, is_expected, rules=rules, before=self._remember)
        for name in self._own:
            record.stamp_own_file(name)
        record.save()
        record.saved_paths.update(map(self._job.path_of, self._own))
        return [
            file._replace(
                difference=self._compared.get(file.path, ""),
                is_protected=file.is_protected or (file.how == "beside" and file.path in unseen),
                is_copy=file.path in notebooks,
            )
            for file in saved
        ]

    def _is_own(self, place: Path) -> bool:
        """Return whether the file is an old result that may be replaced. A failed step must not replace a good one."""
        name = os.path.relpath(place)
        if self._job.path_of(name) in self._disposable:
            return True
        is_kept = name in self._failed or name in self._equivalent
        return self._is_old_result(name) and not (is_kept or self._may_lack_rows(name))

    def _is_old_result(self, name: str) -> bool:
        path = self._job.path_of(name)
        return (path in self._run.view.hidden or path in self._record.saved_paths) and self._record.is_own_file(name)

    def _may_lack_rows(self, name: str) -> bool:
        """Return whether a step has looked in vain for the result of other arguments, perhaps to append to it."""
        if name not in self._sought or not self._is_old_result(name):
            return False
        file = self._record.state.files[name]
        writer = self._writers.get(self._job.path_of(name), file.step)
        return file.arguments[:ARGUMENTS_BYTES] != self._commands.get(writer)

    def _remember(self, planned: Sequence[SavedFile]) -> None:
        """Record the results before they are written, so that none is mistaken for a user's file after a crash."""
        record = self._record
        record.state.sources |= _list_sources(self._run)
        for file in planned:
            name = os.path.relpath(file.place)
            path = file.path if file.path in self._entries else self._paths[file.path]
            entry = self._entries[path]
            if file.how in ("withheld", "deleted", "undeleted") or name in self._read:
                continue
            writer = self._writers.get(path, self._run.steps[0].name)
            folders = list_parents([f"{name}/" if isinstance(entry, Folder) else name])
            record.state.folders |= {folder: writer for folder in folders if not os.path.lexists(folder)}
            if not isinstance(entry, Folder):
                sha256 = _hash(entry)
                # The user's equivalent file counts as an old result once the step writes different content.
                held = hash_file(name) if file.how == "equivalent" else sha256
                record.add_own_file(name, writer, held, self._commands[writer])
                record.state.files[name].equivalent = () if held == sha256 else (held, sha256)
                record.state.files[name].output = name_of(path)
                self._own.append(name)
        has_withheld = record.withheld or read_decisions().withheld
        self._private.update(find_private_results(record), self._read if has_withheld else ())
        record.save()


def _list_written(step: StepRun) -> list[str]:
    left = step.left
    return [*step.outputs, *left.links, *left.folders]


def _hash(entry: Entry) -> bytes:
    return hash_own_link(entry.target) if isinstance(entry, Link) else hash_entry(entry)


def _expect_tracked_folders(checked: RunRecord) -> Callable[[str], bool]:
    """Return the test whether a result may be saved at its path. Any directory that git tracks is allowed."""
    list_folders = cache(lambda: set(map(os.path.dirname, list_tracked())))
    return lambda path: checked.is_expected(path) or os.path.dirname(os.path.abspath(name_of(path))) in list_folders()


def _move_other_elements(
    record: ProjectRecord, run: ProjectRun, saved: Sequence[SavedFile], runner: LocalRunner
) -> None:
    """After an array, move away the unedited results of earlier ones, which `cat elements/*/*` would include."""
    if not (run.steps[0].folder and run.ran.elements[0].ok):
        return
    used = {*run.input_names, *(os.path.relpath(file.place) for file in saved)}
    top = Path(os.path.relpath((runner.out or Path()) / ELEMENTS_FOLDER))
    others = (name for name in record.state.files if top in Path(name).parents and name not in used)
    if places := [Path(name) for name in others if record.is_own_file(name)]:
        move_outdated(places, top)
        gone = {top / place.relative_to(top).parts[0] for place in places}.difference(
            *(Path(name).parents for name in used)
        )
        for folder in sorted((one for each in gone for one, _, _ in each.walk()), reverse=True):
            with contextlib.suppress(OSError):  # it has files of the user's
                folder.rmdir()
        names = some(sorted(map(str, places)), 3)
        runner.progress(
            "note", ImportantNote(printable(f"removed the outdated {names}; quorate undo brings that back"))
        )


def check_links(record: ProjectRecord, request: RunRequest, draft: Draft, runner: LocalRunner) -> None:
    """Get permission for symlinks to result directories before the run. Raises InvalidField.

    A refusal is an error only if earlier results show that a step writes there, and otherwise a note.
    """
    assert draft.origin is not None
    remember_links(request.folders)
    sent = {*map(name_of, draft.origin.sent)}
    written = list_parents([name for name, file in record.state.files.items() if file.step in sent])
    for name in sorted(written | (sent - list_parents(sent))) if runner.out is None else ():
        try:
            if os.path.islink(name) and os.path.isdir(name):
                require_link_permission(Path(name), runner.ask)
        except InvalidField as error:
            if name in written:
                raise
            runner.progress("note", ImportantNote(f"{error.message}; if a step writes there, {error.fix}"))


def review_old_results(record: ProjectRecord, run: ProjectRun, out: Path | None, progress: Progress) -> None:
    """Tell the user which earlier results a run has read, missed or left behind.

    Raises PolicyRefused if a step has looked for the result of a former step, because that may be meant as an input.
    """
    assert run.draft.origin is not None
    files = record.state.files
    paths = {name: run.draft.origin.job.path_of(name) for name in files}
    hidden = {name for name, path in paths.items() if path in run.view.hidden and record.is_own_file(name)}
    writers = _find_writers(run, out, hidden)
    left = hidden - writers.keys()
    wanted = _list_wanted(run, {name: paths[name] for name in hidden})
    is_complete = run.ran.elements[0].ok
    if is_complete:
        successors = {files[name].step: writers[name] for name in sorted(hidden - left)}
        for old, new in record.follow_renamed_scripts(successors).items():
            progress("note", printable(f"{old} is gone, so {new} takes over its results"))
    scripts = {step.name for step in run.steps} | run.view.named
    if names := sorted(name for name in wanted & left if files[name].step not in scripts):
        text = f"a step looks for {some(names)}, from {printable(files[names[0]].step)}, which is no longer a step"
        folder = os.path.commonpath(names) if names[1:] else ""
        option = Options(dirs=[folder]) if folder else Options(files=names[:1])
        fix = Fix("delete the old results, or make them inputs with ", option)
        if is_complete:
            raise PolicyRefused(text, fix=fix)
        progress("note", ImportantNote(f"{text}; {fix.for_command_line()}"))
    if not is_complete:
        return
    if run.steps[0].folder:  # an array reports its own directory
        left = {name for name in left if ELEMENTS_FOLDER not in Path(name).parts}
    if left:
        text = f"no step writes these old results any more, so the steps do not see them: {some(sorted(left))}"
        progress("note", ImportantNote(f"{text}; delete them, or pass an input with --file"))
    if names := sorted((wanted - left) & record.claimed):
        progress("note", ImportantNote(f"the steps did not see {some(names)}, which {LOCK_FILE} lists as old results"))
    if names := sorted(name for name, path in paths.items() if path in run.inputs and path not in run.view.named):
        progress("note", ImportantNote(f"an earlier run has written {some(names)}, which the steps read as input"))


def _find_writers(run: ProjectRun, out: Path | None, hidden: Collection[str]) -> dict[str, str]:
    """Return the step that writes each result, by the names under which it may be saved."""
    writers = {
        os.path.relpath(Path(folder, name)): step.name
        for folder in {out or Path(), Path()}
        for step in run.steps
        for path in _list_written(step)
        for name in (name_of(path), re.sub(r"^\.(?=outside/)", "", path))
    }
    for name in hidden:
        original = _NUMBER_OF_COPY.sub("", name, count=1)
        if name not in writers and original in writers and original not in hidden and os.path.lexists(original):
            writers[name] = writers[original]  # the user's file has the result's name
    return writers


def _list_wanted(run: ProjectRun, hidden: Mapping[str, str]) -> set[str]:
    """Return the hidden results that a step has looked for or would have listed. `hidden` has their paths by name."""
    folders = (list_parents(hidden.values()) & run.view.hidden) - list_parents(run.ran.elements[0].files)
    absent = {*hidden.values(), *folders}
    found: set[str] = set()
    for step in run.steps:
        found.update(match_patterns((*step.result.listings, *step.result.sought), absent))
        absent -= step.outputs.keys()  # the later steps have found the new file
    return {name for name, path in hidden.items() if path in found or not found.isdisjoint(list_parents([path]))}


def _list_sources(run: ProjectRun) -> dict[str, list[str]]:
    """Return the files that each step has read, tested for or listed, also through the results of earlier steps."""
    sources: dict[str, set[str]] = {}
    writers: dict[str, str] = {}
    for step in run.steps:
        result = step.result
        seen = {*result.read, *result.tested, *result.list_matches(result.visible)}
        if step.folder:  # an element's directory is named after its input
            seen |= run.view.sources.keys() & step.task.args
        names = sources.setdefault(step.name, set())
        names.update(map(name_of, seen), [STANDARD_INPUT] if step.task.stdin else [])
        names.update(os.fspath(run.view.sources[path]) for path in seen if path in run.view.sources)
        for writer in {writers[path] for path in seen if path in writers}:
            names |= sources[writer]
        writers |= dict.fromkeys((*step.outputs, *list_parents(step.outputs if step.folder else ())), step.name)
    return {step: sorted(names) for step, names in sources.items()}


def _digest_arguments(step: StepRun) -> bytes:
    arguments = [one.arguments for one in settings_of(step.task.workspace).steps]
    return digest("step arguments", repr((step.task.args, arguments)).encode())[:ARGUMENTS_BYTES]
