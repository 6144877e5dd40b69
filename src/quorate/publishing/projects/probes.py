"""Distinguishes a step's real input data from its old results, which observing a single run cannot do.

Files that a run has overwritten are all hidden from its confirmation, the second run that checks it. For the other
inputs, a *probe* runs a step with some of them hidden, and checks whether the step then writes them.
"""

from __future__ import annotations

import hashlib
import os
from collections import Counter
from collections.abc import Collection, Iterable, Iterator
from typing import Literal, NamedTuple, TypeAlias

import msgspec
from msgspec.structs import replace

from quorate import errors
from quorate.bundle.code_files import is_code
from quorate.client.records.run_record_check import RunRecord
from quorate.client.results.array_elements import element_of
from quorate.crypto.digests import digest
from quorate.execute.engine import Execution, Task
from quorate.execute.native.edition_starter import settings_of
from quorate.execute.native.step_chain import JobTree, list_outputs, list_recorded, with_tree
from quorate.files.file_formatting import printable, some
from quorate.files.job_paths import name_of
from quorate.guest.starter.matplotlib_files import MATPLOTLIB_CONFIG
from quorate.model.runs.large_files import LargeFile, LocalFile
from quorate.model.runs.trap import RunStatus
from quorate.publishing.project_record import hash_file
from quorate.publishing.project_view import list_parents
from quorate.publishing.projects.project_results import ProjectRun
from quorate.publishing.projects.step_results import StepInputs, StepRun

SINGLE_PROBES_MAX = 6
"""This many inputs of each step are hidden one at a time, newest first. One more probe hides all the rest."""
FURTHER_PROBES_MAX = 16
"""If the step fails without all the rest, at most this many further probes hide those files separately. A limit on
time would make the bundle, which lists the untested files, depend on the machine's load."""
CODE_PROBES_MAX = 3
FOLDER_PROBES_MAX = 4
EXTRA_MS = 60_000
"""A step may wait for a missing file forever, so a probe times out after four times the step's time plus this."""

Finding: TypeAlias = Literal["data", "unknown", "earlier result"]


class _Choice(NamedTuple):
    """The files that a probe hides. A "mixed group" has all the data files that get no probe of their own. If a run
    without it fails, that proves nothing about any one file, so its `parts` are probed next."""

    files: tuple[str, ...]
    kind: Literal["data", "mixed group", "code", "folder"]
    folder: str = ""
    parts: tuple[tuple[str, ...], ...] = ()


class Probe(NamedTuple):
    """A run of `step` without the files of `choice`."""

    key: bytes
    step: StepRun
    task: Task
    choice: _Choice


def list_old_results(run: ProjectRun) -> set[str]:
    """Return the user's files that the run overwrote, except those that the user named or an earlier step read."""
    files = run.view.tree.files
    kept = set(run.view.named)
    old: set[str] = set()
    for step in run.steps:
        outputs = step.outputs
        # Keep a file to which the step appended, such as a log. Without it, the confirmation would always differ.
        kept.update(path for path in step.inputs if _is_extended(files.get(path), outputs.get(path)))
        old |= (outputs.keys() & files.keys()) - kept
        kept |= step.inputs
    return old


def assume_absent(run: ProjectRun, old: set[str]) -> ProjectRun:
    """Return the run as if it had given the same bytes without its `old` results. Only a confirmation can show that."""
    view = run.view._replace(tree=_hide_files(run.view.tree, old))
    steps = []
    for step in run.steps:
        read = {path: state for path, state in step.result.read.items() if path not in old}
        tested = {path: state for path, state in step.result.tested.items() if path not in old}
        result = replace(step.result, read=read, tested=tested)
        steps.append(step._replace(tree=_hide_files(step.tree, old), result=result, inputs=step.inputs - old))
        old = old - step.outputs.keys()  # Later steps read the new version of these files.
    return run._replace(view=view, steps=tuple(steps))


def _hide_files(tree: JobTree, paths: Collection[str]) -> JobTree:
    """Return the tree without these files. Their directories stay, because a step may write the files there."""
    return tree.without(paths)._replace(folders=tree.folders | list_parents(paths))


def _is_extended(old: object, new: object) -> bool:
    return isinstance(old, bytes) and isinstance(new, bytes) and new != old and new.startswith(old)


def list_probes(run: ProjectRun, step: StepRun, published: Collection[str]) -> Iterator[Probe]:
    """Yield probes for the `published` files that the step read, tested or listed, except those that the user named."""
    tree = step.tree
    states = _describe_states(run, step)
    heads = {path: content if isinstance(content := tree.files[path], bytes) else b"" for path in states}
    code = _describe_code(step)
    originals = (path for path in states if path in published and tree.files[path] == run.view.tree.files.get(path))
    # Skip fonts: each font file would cost a whole run, and would use up one of the single-file probes.
    originals = (path for path in originals if not path.startswith(f"{MATPLOTLIB_CONFIG}/"))
    unnamed = sorted(set(originals) - run.view.named, key=lambda path: (-tree.times_ns.get(path, 0), path))
    suspects = [path for path in unnamed if not is_code(path, heads[path])]
    # make runs with --always-make, so it regenerates its generated code in any case.
    programs = [] if step.name == "make" else [path for path in unnamed if is_code(path, heads[path])]
    modules = [path for path in programs if path in code][:CODE_PROBES_MAX]
    # A step that compiles may only test whether its program exists, and leave it to a later step to run it.
    modules += [path for path in programs if path in step.result.tested and path not in code][:CODE_PROBES_MAX]
    choices = [
        *_choose_data(step, suspects),
        *(_Choice((path,), "code") for path in modules),
        *_choose_folders(run, step, suspects),
    ]
    yield from _build_probes(run, step, choices)


def list_further_probes(run: ProjectRun, probe: Probe) -> Iterator[Probe]:
    """Yield probes for the parts of an inconclusive mixed group. Their number is limited, so the order matters.

    The rarest types of file come first: a cache among many raw data files usually has another directory or suffix.
    """
    counts = Counter(_kind_of(part[0]) for part in probe.choice.parts)
    chosen = sorted(probe.choice.parts, key=lambda part: counts[_kind_of(part[0])])[:FURTHER_PROBES_MAX]
    return _build_probes(run, probe.step, [_Choice(part, "data") for part in chosen])


def _describe_states(run: ProjectRun, step: StepRun) -> dict[str, object]:
    """Return the state of each file that the step has read, tested or listed."""
    listed = dict.fromkeys(step.result.list_matches(step.tree.files.keys() & run.inputs), b"")
    return {**listed, **step.result.tested, **step.result.read}


def _describe_code(step: StepRun) -> dict[str, bytes]:
    """Return the state of each code file that the step has read."""
    heads = {path: content if isinstance(content := step.tree.files[path], bytes) else b"" for path in step.result.read}
    return {path: state for path, state in step.result.read.items() if is_code(path, heads[path])}


def _build_probes(run: ProjectRun, step: StepRun, choices: Iterable[_Choice]) -> Iterator[Probe]:
    tree = step.tree
    states = _describe_states(run, step)
    code = _describe_code(step)
    settings = settings_of(step.task.workspace)
    limits = replace(step.task.limits, run_ms=min(step.task.limits.run_ms, 4 * step.result.done.wall_ms + EXTRA_MS))
    for choice in choices:
        hidden, _, folder, _ = choice
        given = (settings.steps, step.task.args, code, folder, [(path, states[path]) for path in hidden])
        without = _hide_files(tree, hidden)
        gone = {path for path in (*tree.files, *without.folders) if folder and f"{path}/".startswith(f"{folder}/")}
        without = without.without(gone)._replace(folders=without.folders - gone)
        task = with_tree(replace(step.task, limits=limits, is_observed=True), without, settings)
        # The key covers all file names, because a new file may be the raw data that an earlier probe lacked.
        key = digest("probe", msgspec.msgpack.encode((given, sorted(tree.files)), order="deterministic"))
        yield Probe(key, step, task, choice)


def _choose_data(step: StepRun, suspects: list[str]) -> Iterator[_Choice]:
    """Yield the data files to hide. Files of one type that the step found by listing a directory are hidden together,
    because the step would not miss a single one."""
    listed = set(() if step.name == "make" else step.result.list_matches(suspects))
    groups: dict[tuple[str, ...], list[str]] = {}
    for path in suspects:
        key = _kind_of(path) if path in listed else (path,)
        groups.setdefault(key, []).append(path)
    ordered = tuple(map(tuple, groups.values()))
    yield from (_Choice(paths, "data") for paths in ordered[:SINGLE_PROBES_MAX])
    others = ordered[SINGLE_PROBES_MAX:]
    if len(others) > 1:
        yield _Choice(tuple(path for paths in others for path in paths), "mixed group", parts=others)
    elif others:
        yield _Choice(others[0], "data")


def _choose_folders(run: ProjectRun, step: StepRun, suspects: list[str]) -> list[_Choice]:
    """Return the directories to hide. A step may skip its work if its result directory exists, even an empty one."""
    needed = {"", *list_parents(step.inputs.difference(suspects))}
    active = list_parents([*step.result.read, *step.result.tested, *list_outputs(step.result.done)])
    originals = {*run.view.tree.folders, *list_parents([*run.view.tree.files, *run.view.tree.folders])}
    idle = (step.result.used & originals) - active - list_parents(step.result.used) - run.view.named
    idle -= set(step.result.list_matches(idle))
    inner = [one for one in (*sorted(idle), *map(os.path.dirname, suspects)) if one not in needed]
    tops = [min({one, *list_parents([one])} - needed, key=len) for one in inner]
    folders = [*dict.fromkeys(one for pair in zip(inner, tops, strict=True) for one in pair)]
    return [
        _Choice(tuple(path for path in suspects if path.startswith(f"{folder}/")), "folder", folder)
        for folder in folders[:FOLDER_PROBES_MAX]
    ]


def judge_probe(run: ProjectRun, probe: Probe, done: Execution) -> Finding | list[str]:
    """Return the finding about the hidden files, or the paths of those that the step rewrote with the same bytes.

    These paths include the hidden directory, if any. Raises PolicyRefused if the step wrote a hidden file with other
    bytes, and the old file may affect a result.
    """
    hidden, kind, folder, _ = probe.choice
    first = probe.step.result.done
    before = list_outputs(first)
    after = list_outputs(done)
    written = [path for path in hidden if path in after]
    if folder and not hidden and done.status is RunStatus.SUCCESS:
        return _judge_idle_folder(run, probe.step, folder, done)
    if done.status is not RunStatus.SUCCESS:
        if any(after[path] for path in written):  # SQLite and downloads leave an empty file.
            return "earlier result"
        is_clear = done.status is RunStatus.NONZERO_EXIT and kind != "mixed group"
        # Code needs no further check: readers can inspect it, and a tool that misses code searches many other paths.
        return (
            "data" if is_clear and (kind == "code" or not _has_sought_other_files(run, probe.step, done)) else "unknown"
        )
    if not written:
        return "data" if kind == "code" else _judge_unwritten(probe.step, hidden, done)
    rest = [{path: one for path, one in files.items() if path not in written} for files in (before, after)]
    if before.keys() >= set(written) and (first.output, rest[0]) == (done.output, rest[1]):
        # R reads a file before overwriting it. Other bytes mean that the step updates it, like a database.
        is_replaced = all(_hash(before[path]) == _hash(after[path]) for path in written)
        return [*written, *filter(None, [folder])] if is_replaced else "earlier result"
    return [*require_reproduced(probe.step, written, done), *filter(None, [folder])]


def _judge_unwritten(step: StepRun, hidden: tuple[str, ...], done: Execution) -> Finding:
    """Return the finding about hidden files that the step did not write, although it succeeded without them."""
    first = step.result.done
    after = list_outputs(done)
    folders = set(map(os.path.dirname, hidden))
    if any(os.path.dirname(path) in folders for path in after.keys() - list_outputs(first).keys()):
        return "earlier result"  # A cache file may get a new name each time.
    if (first.output, list_outputs(first)) == (done.output, after):
        return "data"
    # The files may be checkpoints: a step deletes those when done, or lists numbered ones from an earlier run.
    is_removed = not {*map(name_of, hidden)}.isdisjoint(place.lstrip("/") for place in list_recorded(first, "removed"))
    kinds = {_kind_of(path) for path in step.result.list_matches(hidden)}
    return "unknown" if is_removed or not kinds.isdisjoint(map(_kind_of, after)) else "data"


def _kind_of(path: str) -> tuple[str, ...]:
    return os.path.dirname(path), os.path.splitext(path)[1]


def _judge_idle_folder(run: ProjectRun, step: StepRun, folder: str, done: Execution) -> Finding | list[str]:
    """Return the finding about a directory in which the step touched nothing, given a successful run without it."""
    new = sorted(list_outputs(done).keys() - list_outputs(step.result.done).keys())
    if not new:
        return "data"
    if all(path in step.tree.files and path in run.inputs for path in new):
        return [*require_reproduced(step, new, done), folder]
    name = name_of(folder)
    message = (
        f"no bundle was written, because {printable(step.name)} writes {some([*map(name_of, new)])} only if the "
        f"directory {printable(name)} is missing"
    )
    fix = errors.Fix("if it is an old result, move it away; if it is an input, add ", errors.Options(dirs=[name]))
    raise errors.PolicyRefused(message, field="bundle", fix=fix)


def require_reproduced(step: StepRun, paths: list[str], done: Execution) -> list[str]:
    """Return `paths`, which the step wrote when they were hidden. Raises PolicyRefused if the user's copies differ."""
    outputs = list_outputs(done)
    if stale := [name_of(path) for path in paths if _hash(outputs[path]) != _hash(step.tree.files[path])]:
        message = (
            f"no bundle was written, because {printable(step.name)} uses {some(stale)} if it exists, and otherwise "
            "writes it with other bytes"
        )
        options = errors.Options(files=stale[:5])
        fix = errors.Fix("if it is an old result, move it away with all others; if it is an input, add ", options)
        raise errors.PolicyRefused(message, field="bundle", fix=fix)
    return paths


def _has_sought_other_files(run: ProjectRun, step: StepRun, done: Execution) -> bool:
    """Return whether a failed probe used or looked for files that the first run did not, such as a cache's raw data.

    The step may then have tried to compute the hidden file, and failed for another reason.
    """
    probed = StepInputs(step.task, {}).describe_result(done)
    first = step.result
    if {*probed.read, *probed.tested} - {*first.read, *first.tested}:
        return True
    assert run.draft.origin is not None
    origin = replace(run.draft.origin, skips_missing=False, sent=(*run.draft.origin.sent, *run.view.sources))
    # Compare with the first run: results saved since then may make even that run appear to have lacked files.
    before, after = (
        RunRecord(origin, [element_of(0, str(one.status), one.exit_code, one.output, one.files)]).unsent()
        for one in (first.done, done)
    )
    return not set(after) <= set(before)


def _hash(content: bytes | LargeFile | LocalFile) -> bytes:
    if isinstance(content, LocalFile):
        return hash_file(content.source)
    return content.sha256 if isinstance(content, LargeFile) else hashlib.sha256(content).digest()
