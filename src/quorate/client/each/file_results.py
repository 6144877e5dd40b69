"""Saves the results of `--each`, and remembers them, so that the same command runs only what is missing."""

from __future__ import annotations

import contextlib
import os
import time
from collections.abc import Container, Iterable, Iterator, Sequence
from dataclasses import replace
from functools import cached_property
from pathlib import Path
from typing import NamedTuple, Protocol

import msgspec

from quorate.client.draft import Draft
from quorate.client.each.file_drafts import EachRun, digest_trees
from quorate.client.functions.map_journal import Journal
from quorate.client.records.run_record_check import RunRecord
from quorate.client.results.array_elements import Element
from quorate.client.results.large_files import list_contents, measure_content
from quorate.client.results.result_files import OwnRules, SavedFile, describe_unreplaced, save_files
from quorate.client.results.run_entries import list_entries, move_entries
from quorate.client.results.unchecked import Unchecked
from quorate.client.results.unchecked_saving import keep_unchecked
from quorate.crypto.digests import blob_digest
from quorate.errors import DiskFull, InvalidField, QuorateError, ReplaceFix, WorldError
from quorate.execute.native.array_elements import PRINTED_FILE
from quorate.files.disk_names import DiskNames
from quorate.files.file_formatting import printable, some
from quorate.files.operating_system import relative_path
from quorate.files.private import ProcessLock, make_private_folder, world_error
from quorate.files.undo import hash_place, keep_file, move_files, plan_backups
from quorate.files.user_cache import cache_folder
from quorate.model.runs.segments import list_folders_above
from quorate.model.runs.step_array import ELEMENTS_FOLDER

UNCHECKED_FOLDER = f"unchecked-{ELEMENTS_FOLDER}"
OUTDATED_FOLDER = f".outdated-{ELEMENTS_FOLDER}"
KEPT_S = 365 * 24 * 3600


class SavedRun(msgspec.Struct, frozen=True):
    """A run's saved results. `files` maps each path in the directory `part` to its size and modification time.

    `name` is the run's digest, or empty if the run has to be repeated. `settings` is the digest of its time zone and
    environment, which releases before 0.7.0 did not record. Only a chain has a digest of its `packages`, and records
    whether it `skips_missing` files. Release 0.8.0 named the `provisional_job` of a result that its
    batch could still correct, and noted the SHA-256 of each file that it was about to write in `unfinished`.
    `code` is the digest of what all runs of its command shared, and `inputs` has the absolute paths of its own files.
    `tree` is the digest of its inputs' modes and links, which releases before 0.9.0 did not record.
    """

    part: str
    name: str = ""
    files: dict[str, tuple[int, int]] = {}
    paid_micro: int = 0
    settings: str = ""
    packages: str = ""
    skips_missing: bool = False
    provisional_job: str = ""
    unfinished: dict[str, str] = {}
    code: str = ""
    inputs: tuple[bytes, ...] = ()
    tree: str = ""


class Ending(NamedTuple):
    """The outcome of one file's run. `element` is None if it has no result, and `job` is empty for a local run."""

    element: Element | None
    error: QuorateError | None
    job: str = ""


class NamedRuns(Protocol):
    """The runs, with their digests and that of their settings, as `FileDrafts` has them."""

    runs: Sequence[EachRun]
    template: Draft
    code: str
    settings: str
    packages: dict[int, str]
    skips_missing: bool

    @property
    def names(self) -> list[str]: ...


class FileResults:
    """The results in the directory `out`. `endings` holds the outcomes of this command's runs, by file index."""

    def __init__(self, drafts: NamedRuns, out: Path | None, journal: Journal[SavedRun]) -> None:
        self.endings: dict[int, Ending] = {}
        self.saved: list[SavedFile] = []
        self.notes: list[str] = []
        """A line for each file or log that a run has produced, but that was not returned or saved."""
        self.earlier_micro = 0
        """The cost of the results that earlier commands have produced."""
        self.prices_micro: dict[int, int] = {}
        """Each run's share of the price of the job that has given its result."""
        self.removed_count = 0
        """The number of earlier result files that were deleted for runs that have now failed."""
        self._drafts = drafts
        self._out = out
        self._journal = journal

    @cached_property
    def trees(self) -> list[str]:
        return digest_trees(self._drafts.template, self._drafts.runs)

    @cached_property
    def _rules(self) -> OwnRules:
        """Of the rules for a single job, those that say which inputs it had. A run's directory has no such file."""
        is_sent = RunRecord(self._drafts.template.origin, ()).choose_save_rules(is_local=False).is_sent
        return OwnRules(is_sent=is_sent, is_local=self._drafts.template.is_here)

    def has_other_tree(self, place: int) -> bool:
        """Return whether the run's saved result was made from inputs with other modes, links or empty directories."""
        run = self._journal.earlier.get(self._drafts.runs[place].folder)
        return bool(run and run.tree and self.trees[place] not in ("", run.tree))

    def list_missing(self, *, is_forced: bool, own_jobs: Container[str] = ()) -> list[int]:
        """Return the places of the runs that have no saved result, those with the largest files first.

        A provisional result counts only for the batch whose copies have agreed on it, in its `own_jobs`.
        """
        missing = []
        for place, wanted in enumerate(self._drafts.runs):
            run = self._journal.earlier.get(wanted.folder, SavedRun(wanted.folder))
            if is_forced:
                self._journal.add(msgspec.structs.replace(run, name=""))
            is_same = run.name == self._drafts.names[place] and run.settings in ("", self._drafts.settings)
            is_same &= run.packages == self._drafts.packages.get(place, "")
            is_same &= not self.has_other_tree(place)
            is_same &= self._drafts.skips_missing or not run.skips_missing
            is_same &= not run.provisional_job or run.provisional_job in own_jobs
            if is_forced or not is_same or len(self._list_intact(run)) < len(run.files):
                missing.append(place)
            else:
                self.earlier_micro += run.paid_micro
                self.prices_micro[place] = run.paid_micro
        return sorted(missing, key=lambda place: -self._drafts.runs[place].size_bytes)

    def move_outdated(self) -> None:
        """Move away the unedited results of other runs, if their input is gone or the program has changed since.

        The others stay, because they are paid for, and a command may add runs to those of an earlier one.
        """
        own = {run.folder for run in self._drafts.runs}
        others = (run for run in self._journal.earlier.values() if run.code and run.part not in own)
        outdated = (run for run in others if run.code != self._drafts.code or not all(map(os.path.lexists, run.inputs)))
        if places := [place for run in outdated for place in self._list_intact(run)]:
            # The cache of `quorate undo` deletes old files, and a result whose input is gone cannot be made again.
            top, aside = self._locate(ELEMENTS_FOLDER), self._locate(OUTDATED_FOLDER) / str(time.time_ns())
            move_files({place: aside / place.relative_to(top) for place in places}, top)
            self.notes.append(printable(f"moved the outdated {some(sorted(map(str, places)), 3)} into {aside}/"))

    def _locate(self, folder: str) -> Path:
        return (self._out or Path()) / folder

    def _list_intact(self, run: SavedRun) -> list[Path]:
        folder = self._locate(run.part)
        return [folder / name for name, stamp in run.files.items() if _stamp(folder / name) == stamp]

    def save(self, place: int, element: Element, error: QuorateError | None, job: str, paid_micro: int) -> None:
        """Replace the earlier results of a file, except those that the user has changed. Raises a UserError."""
        folder = self._drafts.runs[place].folder
        files = move_entries(list_entries(element), folder)
        printed = f"{folder}/{PRINTED_FILE}"
        while printed in files:
            printed += ".stdout"
        if element.written:
            files[printed] = element.written
        earlier = self._journal.earlier.get(folder, SavedRun(folder))
        _retire(intact := self._list_intact(earlier))
        if error and earlier.name:
            self.removed_count += len(intact)
        for name, sha256 in earlier.unfinished.items():
            if _hash_saved(path := self._locate(folder) / name) == sha256:
                path.unlink()
        fix = "make room there or pass --out another directory, and run the command again"
        own = {file.local.path: file.name for file in self._drafts.runs[place].files}
        rules = self._rules._replace(renamed_inputs=own)
        with ReplaceFix(DiskFull, InvalidField, fix=fix):
            saved = save_files(files, self._out, rules=rules)
        error = error or describe_unreplaced(saved, "run the command again with --out NEW_DIRECTORY")
        written = [file.place for file in saved if file.how != "withheld"]
        stamps = {relative_path(path, self._locate(folder)): _stamp(path) for path in written}
        # If a result could not be saved at its own path, the next command must repeat the run, unless the disk can
        # never give it that path.
        is_done = error is None and not any(file.how in ("withheld", "beside") and not file.is_folded for file in saved)
        name = self._drafts.names[place] if is_done else ""
        terms = (self._drafts.settings, self._drafts.packages.get(place, ""), self._drafts.skips_missing)
        run = SavedRun(folder, name, stamps, paid_micro, *terms)
        inputs = tuple(os.fsencode(os.path.abspath(file.name)) for file in self._drafts.runs[place].files)
        run = msgspec.structs.replace(run, code=self._drafts.code, inputs=inputs, tree=self.trees[place])
        self._journal.add(run)
        self.prices_micro[place] = paid_micro
        self.saved += saved
        if element.unchecked:
            self.keep_unchecked(place, element.unchecked, job)
        self.endings[place] = Ending(replace(element, written=b"", files={}, record=b"", unchecked=None), error, job)

    def settle_provisional(self, agreed_jobs: Container[str]) -> None:
        """Make the provisional results of these jobs final, and remove those of the other runs."""
        for run in (self._journal.earlier.get(wanted.folder) for wanted in self._drafts.runs):
            if run and run.provisional_job and run.provisional_job in agreed_jobs:
                self._journal.add(msgspec.structs.replace(run, provisional_job=""))
            elif run and run.provisional_job:
                _retire(self._list_intact(run))

    def add_note(self, place: int, line: str) -> None:
        self.notes.append(printable(f"for {self._drafts.runs[place].name}: {line}"))

    def keep_unchecked(self, place: int, unchecked: Unchecked, job: str) -> None:
        """Save what a run has left unchecked. Each job gets a directory of its own, because nothing is replaced."""
        prefix = f"{UNCHECKED_FOLDER}{self._drafts.runs[place].folder.removeprefix(ELEMENTS_FOLDER)}/"
        rest = keep_unchecked(unchecked, self._out, prefix, job)
        for line in (*([rest.describe()] if unchecked.is_unfinished and rest.saved else []), *rest.list_notes()):
            self.add_note(place, line)


@contextlib.contextmanager
def open_results(drafts: NamedRuns, out: Path | None) -> Iterator[FileResults]:
    """Yield the results in `out`, which no other command can change meanwhile. Raises WorldError."""
    results = (out or Path()) / ELEMENTS_FOLDER
    _require_separate_folders(drafts.runs, out or Path())
    path = cache_folder() / "each" / blob_digest(os.fsencode(os.path.realpath(results))).hex()
    make_private_folder(path.parent)
    try:
        lock = ProcessLock(path.with_suffix(".lock"))
    except WorldError:
        fix = "wait until it ends, or pass --out another directory"
        raise WorldError(f"another command is writing its results to {results}/", field="out", fix=fix) from None
    try:
        journal = Journal(path, SavedRun, KEPT_S)
        with journal.writing():
            yield FileResults(drafts, out, journal)
    finally:
        lock.release()


def _require_separate_folders(runs: Sequence[EachRun], out: Path) -> None:
    """Raise InvalidField if the disk would take the directories of two runs for one. Raises WorldError."""
    names = DiskNames(out)
    inputs = {folder: run.name for run in runs for folder in (*list_folders_above(run.folder), run.folder)}
    try:
        merged = [name for folder, name in inputs.items() if not names.reserve(folder)]
    except OSError as error:
        raise world_error(error, out, "writing") from None
    if merged:
        message = f"the results' disk cannot tell the path of {printable(merged[0])} from that of another input"
        raise InvalidField(message, field="each", fix="rename it, or pass --out with a disk that distinguishes case")


def list_other_results(results: Path, own: Iterable[str]) -> list[str]:
    """Return a note if the directory `results` has more than the subdirectories `own`, or else nothing.

    A later `cat elements/*/...` would include them.
    """
    known = set(own)
    above = {parent for folder in known for parent in list_folders_above(folder)}
    entries = (entry for parent in ("", *above) for entry in (results / parent).glob("*"))
    known |= above
    others = sorted(str(entry) for entry in entries if str(entry.relative_to(results)) not in known)
    if not others:
        return []
    return [f"not from this run: {some(others)}; move or delete such earlier results before you combine the others"]


def measure_results(elements: Sequence[Element]) -> int:
    """Return the size of all that the runs have printed and written."""
    contents = (content for one in elements for content in (one.written, *list_contents(one.files).values()))
    return sum(map(measure_content, contents))


def _retire(places: Sequence[Path]) -> None:
    """Remove a run's earlier results, and keep those that fit for `quorate undo`."""
    files = [place for place in places if place.is_symlink() or not place.is_dir()]
    backups = plan_backups(dict.fromkeys(files, b""), needed=())
    for place in files:
        if place in backups:
            keep_file(place, backups[place])
        else:
            place.unlink()
    for place in {*places}.difference(files):
        if not os.listdir(place):
            place.rmdir()


def _hash_saved(path: Path) -> str | None:
    with contextlib.suppress(OSError):
        return found.hex() if (found := hash_place(path)) else None
    return None


def _stamp(path: Path) -> tuple[int, int]:
    with contextlib.suppress(OSError):
        facts = path.lstat()
        return facts.st_size, facts.st_mtime_ns
    return -1, -1
