"""Synchronizes a project's local record with `quorate.lock`, leaving out results that derive from withheld data."""

from __future__ import annotations

import contextlib
import os
import re
from collections.abc import Collection, Iterator
from functools import cache
from pathlib import Path

from quorate.environments.projects.project import folders_above
from quorate.errors import UserError
from quorate.files.project_files import LOCK_FILE, SAVED_COMMAND_FILE
from quorate.files.user_notes import ImportantNote
from quorate.publishing.lock_file import FORMAT, ZONE_NAME, Entries, Result, parse_lock, read_lock, write_lock
from quorate.publishing.private_data.decisions import read_decisions
from quorate.publishing.private_data.derived_outputs import is_among
from quorate.publishing.progress import Progress
from quorate.publishing.project_record import (
    ARGUMENTS_BYTES,
    STANDARD_INPUT,
    OwnFile,
    ProjectRecord,
    hash_file,
    is_gone,
    open_record,
)
from quorate.publishing.project_view import list_parents
from quorate.publishing.saved_command import SavedCommand, read_command
from quorate.scripts.settings.host_settings import name_own_zone
from quorate.scripts.tracked_files import ask_git

COMMITS_MAX = 20
SOUGHT_DIGESTS_MAX = 500


@contextlib.contextmanager
def open_project_record(progress: Progress) -> Iterator[ProjectRecord]:
    """Yield the record merged with the lock, and update the lock when the block ends. Raises a UserError."""
    with open_record(progress) as record:
        listed = _read_into(record)
        try:
            yield record
        finally:
            if os.path.lexists(SAVED_COMMAND_FILE) or os.path.lexists(LOCK_FILE):
                _write_from(record, listed, progress)


def _write_from(record: ProjectRecord, listed: Entries, progress: Progress) -> None:
    try:
        write_lock(_list_entries(record, listed))
    except (OSError, UserError) as error:
        reason = error.message if isinstance(error, UserError) else error.strerror
        message = f"{LOCK_FILE} was not updated ({reason}), so other copies of the project do not know this run"
        progress("warning", ImportantNote(message))
    record.save()


def _read_into(record: ProjectRecord) -> Entries:
    """Add the results of the lock to the record, and return the lock's entries."""
    state = record.state
    listed = Entries()
    top = _find_top()
    successors = {}
    predecessors = {}
    for line in read_lock():
        listed.time_zone = listed.time_zone or line.time_zone
        listed.common_clock_ms = listed.common_clock_ms or line.common_clock_ms
        listed.steps += line.steps
        listed.folder |= line.folder
        listed.packages |= line.packages
        listed.start |= line.start
        for name, result in line.result.items():
            if not _is_in_project(name, top):
                continue
            listed.result[name] = result
            file = state.files.setdefault(name, OwnFile(result.step, b"", [], is_only_listed=True))
            successors[file.step] = result.step
            if file.step != result.step:
                predecessors[result.step] = file.step
            file.step = result.step
            file.arguments = bytes.fromhex(result.arguments)
            if (sha256 := bytes.fromhex(result.sha256)) not in file.digests:
                file.digests.insert(0, sha256)
                record.claimed.add(name)
    state.files = {name: file for name, file in state.files.items() if name in listed.result or not file.is_only_listed}
    record.follow_renamed_scripts(successors)
    # A merge may bring back entries from before a step was renamed.
    record.follow_renamed_scripts({old: new for old, new in predecessors.items() if new in listed.steps})
    _add_committed_contents(record, listed.result.keys())
    state.steps = listed.steps or state.steps
    state.starts = listed.start
    state.clock_ms = listed.common_clock_ms or state.clock_ms
    if os.path.lexists(LOCK_FILE):
        record.packages = listed.packages
        state.time_zone = listed.time_zone
    parents = list_parents(listed.result)
    state.folders |= {name: step for name, step in listed.folder.items() if name in parents}
    return listed


def _add_committed_contents(record: ProjectRecord, names: Collection[str]) -> None:
    """Recognise results whose content only another commit of the lock has.

    That happens after a merge that took the lock from one side and the results from the other.
    """
    unknown = {}
    for name in names:
        if os.path.isfile(name) and not record.is_own_file(name):
            with contextlib.suppress(OSError):
                unknown[name] = hash_file(name).hex()
    if not unknown:
        return
    pattern = "|".join(list(unknown.values())[:SOUGHT_DIGESTS_MAX])
    search = ("log", f"-n{COMMITS_MAX}", "--full-history", "-m", "--patch", "--unified=0", "--format=", f"-G{pattern}")
    plain = ("--no-ext-diff", "--no-textconv", "--no-show-signature", "--no-color")
    for line in ask_git(Path(), *search, *plain, "--", LOCK_FILE).split("\n"):
        if not line.startswith(("+result.", "-result.")):
            continue
        with contextlib.suppress(UserError):
            for name, result in parse_lock(f"format = {FORMAT}\n{line[1:]}")[-1].result.items():
                if unknown.get(name) == result.sha256:
                    record.state.files[name].digests.insert(0, bytes.fromhex(unknown.pop(name)))
                    record.claimed.add(name)


def choose_time_zone(record: ProjectRecord) -> str:
    """Return the time zone for the lock. The first run's zone is kept, because it affects the dates in results."""
    name = record.state.time_zone or name_own_zone()
    return name if re.match(ZONE_NAME, name) else ""


def _list_entries(record: ProjectRecord, listed: Entries) -> Entries:
    """Return the entries for the results that are here, and the `listed` ones that only other copies may have."""
    state = record.state
    entries = Entries(time_zone=choose_time_zone(record), steps=state.steps, packages=record.packages or {})
    entries.common_clock_ms = state.clock_ms
    entries.start = {name: published for name, published in state.starts.items() if not is_gone(published.step)}
    top = _find_top()
    private = _find_private(record, listed)
    for name in private & state.files.keys():  # these leave the lock, so the record must keep them
        state.files[name].is_only_listed = False
    for name, file in state.files.items():
        if file.stamp and not os.path.lexists(name):  # it was here, so the user has deleted it
            file.stamp = ()
        elif name in private or not _is_in_project(name, top):
            continue
        elif sha256 := record.recognize(name):
            entries.result[name] = Result(file.step, sha256.hex(), file.arguments[:ARGUMENTS_BYTES].hex())
        elif name in listed.result:
            entries.result[name] = listed.result[name]
    parents = list_parents(entries.result)
    entries.folder = {name: step for name, step in state.folders.items() if name in parents}
    return entries


def find_private_results(record: ProjectRecord) -> set[str]:
    """Return the names of the results that only their owner may read."""
    listed = {name: result for line in read_lock() for name, result in line.result.items()}
    return _find_private(record, Entries(result=listed))


def _find_private(record: ProjectRecord, listed: Entries) -> set[str]:
    """Return the results that are withheld, or that derive from withheld files and are not disclosed."""
    state = record.state
    decisions = read_decisions()
    tops = {Path(os.path.realpath(os.path.expanduser(name))) for name in (*decisions.withheld, *record.withheld)}
    if not (tops or decisions.private_outputs):
        return set()

    @cache
    def is_withheld(name: str) -> bool:
        place = Path(os.path.realpath(name))
        is_named = is_among(name, decisions.private_outputs)
        return is_named or name == STANDARD_INPUT or not tops.isdisjoint((place, *place.parents))

    # A record of release 0.5.0 does not list the files that a step has read.
    unknown = {name for name, file in state.files.items() if file.step not in state.sources} - listed.result.keys()
    steps = {step for step, names in state.sources.items() if any(map(is_withheld, names))}
    while True:
        derived = {name for name, file in state.files.items() if file.is_derived or file.step in steps} | unknown
        further = {step for step, names in state.sources.items() if not derived.isdisjoint(names)} - steps
        if not further:
            break
        steps |= further
    for name in derived - unknown:  # the mark must outlast an edit after which the step reads other files
        state.files[name].is_derived = True
    outputs = {name: file.output or name for name, file in state.files.items()}
    disclosed = {*decisions.public_outputs, *map(os.path.normpath, (read_command() or SavedCommand()).disclose)}
    private = {name for name in derived if not is_among(outputs[name], disclosed)}
    return private.union(name for name, output in outputs.items() if is_withheld(name) or is_withheld(output))


def _find_top() -> Path:
    *_, top = folders_above(Path.cwd())
    return top if os.path.lexists(top / ".git") else Path.cwd()


def _is_in_project(name: str, top: Path) -> bool:
    is_plain = name == os.path.relpath(name) and name not in (LOCK_FILE, SAVED_COMMAND_FILE)
    return is_plain and (not name.startswith("../") or Path(os.path.abspath(name)).is_relative_to(top))
