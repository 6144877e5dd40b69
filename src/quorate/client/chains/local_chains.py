"""Runs a chain on this machine. Its state is stored like that of a batch, so the same command continues it."""

from __future__ import annotations

import contextlib
import dataclasses
import os
import shutil
import time
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import NamedTuple

from quorate import errors
from quorate.client.batches import batch_process
from quorate.client.batches.records import ID_CHARACTERS, Batch
from quorate.client.chains import rules
from quorate.client.chains.store import Chain, SegmentRow, create_tables
from quorate.client.draft import Draft
from quorate.client.drafting.segment_drafts import draft_next_segment
from quorate.client.drafting.unsent_files import RunAgain
from quorate.client.each.file_drafts import FileDrafts
from quorate.client.each.file_results import FileResults
from quorate.client.each.run_work import RunWork, StartedRuns
from quorate.client.functions.part_window import Part
from quorate.client.local.local_run import RanHere, pack_for_this_machine, runnable_here
from quorate.client.local.machine_limits import with_machine_limits
from quorate.client.records.run_record_check import RunRecord
from quorate.client.results.array_elements import Element
from quorate.client.results.large_files import LargeContent, list_contents
from quorate.client.results.remarks import Remark, describe_first_remark
from quorate.client.results.result_files import save_files
from quorate.client.wall_clock import now_ms
from quorate.crypto.digests import digest
from quorate.files.operating_system import sync_folder
from quorate.files.private import make_private_folder, sync_descriptor, world_error
from quorate.files.user_cache import cache_folder
from quorate.model.runs.large_files import LocalFile

Review = Callable[[RunRecord, Sequence[Element]], None]


class LocalEnd(NamedTuple):
    """The segment with which a local chain has succeeded or failed, and the sum of all its segments."""

    draft: Draft
    ran: RanHere
    joined: rules.JoinedRun


@contextlib.contextmanager
def open_local_chain(identity: str, *, is_forced: bool) -> Iterator[Chain]:
    """Yield the locked chain of a run in the current directory. It is removed if it is left without state."""
    name = digest("draft", identity.encode(), os.getcwdb()).hex()
    batch = Batch(cache_folder() / "chains" / name[: 2 * ID_CHARACTERS])
    try:
        make_private_folder(batch.folder)
    except OSError as error:
        raise world_error(error, batch.folder, "creating") from None
    with batch_process.try_lock(batch) as lock:
        if lock is None:
            message = "another command is running this chain"
            raise errors.WorldError(message, field=rules.FIELD, fix="wait until it ends, or interrupt it")
        create_tables(batch)
        chain = Chain(batch, name)
        if is_forced:
            chain.forget()
        try:
            yield chain
        except RunAgain:  # a chain with the missing files replaces it
            chain.forget()
            raise
        finally:
            if not chain.count_segments():
                shutil.rmtree(batch.folder, ignore_errors=True)


def run_segments(
    chain: Chain, asked: Draft, packages: str, exit_code: int, run: Callable[[Draft], RanHere], review: Review
) -> LocalEnd:
    """Run segments until the program succeeds or fails. The last is not stored, so deliver it first.

    `packages` is the digest that a new chain stores. `review` raises an error for a segment that has lacked something.
    """
    terms = runnable_here(pack_for_this_machine(rules.start_chain(asked, exit_code)))
    if chain.count_segments():
        rules.require_same_skipping(chain.read_draft(), terms)
    else:
        chain.begin(terms, packages)
    while True:
        draft = with_machine_limits(_with_current_inputs(chain, chain.draft_next(terms), terms), chain.batch.folder)
        began_s = time.monotonic()
        try:
            ran = run(draft)
            assert ran.output is not None
            element = rules.accept_removed_state(chain, ran.elements[0], ran.logs[0])
            record, seen = rules.read_record(chain, draft.origin, element, exit_code)
            review(record, [seen])
            rules.require_state(chain, record, ran.logs[0], has_next=seen.ok and not element.ok)
            chain.add_notes(rules.list_loss_notes(record, ran.logs[0]))
            if element.ok or not seen.ok:
                printed = rules.build_segment_output(element, ran.logs[0], ran.output)
                return LocalEnd(
                    draft, ran, rules.join_segments(element, [*chain.list_outputs(), printed], draft.origin)
                )
            with contextlib.closing(ran):
                _add_segment(chain, draft, ran, int(1000 * (time.monotonic() - began_s)))
        except errors.JobError as error:
            rules.advise_on_timeout(error, draft)
            raise rules.name_segment(error, draft.segment) from None


def _with_current_inputs(chain: Chain, draft: Draft, terms: Draft) -> Draft:
    """Take the places and dates of the user's large inputs from this command, which has the same content."""
    current = {file.path: file for file in terms.local_files}
    files = (
        file if Path(file.source).is_relative_to(chain.folder) else current.get(file.path, file)
        for file in draft.local_files
    )
    return dataclasses.replace(draft, local_files=tuple(files))


def _add_segment(chain: Chain, draft: Draft, ran: RanHere, elapsed_ms: int) -> None:
    assert ran.output is not None
    (element,) = ran.elements
    state = rules.digest_state(element, ran.output)
    rules.require_progress(chain, state, ran.output)
    folder = chain.folder / str(draft.segment)
    large = _store_large_files(element, folder)
    row = SegmentRow(draft.segment, "", 0, elapsed_ms, now_ms(), state, bool(large), is_last=False)
    following = draft_next_segment(draft, ran.output, local_state=large)
    chain.add_paths(element)
    chain.add_notes(rules.list_date_notes(draft, following))
    chain.add(row, rules.build_segment_output(element, ran.logs[0], ran.output), None, following, None)
    for older in set(chain.folder.glob("*")) - {folder}:
        shutil.rmtree(older, ignore_errors=True)


def _store_large_files(element: Element, folder: Path) -> list[LocalFile]:
    """Move a result's large files into `folder`, and write them to the disk before the chain refers to them."""
    large = {path: one for path, one in list_contents(element.files).items() if isinstance(one, LargeContent)}
    shutil.rmtree(folder, ignore_errors=True)  # an interrupted command may have left it
    # Numbers keep `save_files` from renaming or withholding a file because of its name.
    save_files({str(number): content for number, content in enumerate(large.values())}, folder)
    files = []
    try:
        for number, path in enumerate(large):
            with (folder / str(number)).open("rb") as file:
                sync_descriptor(file.fileno())
                facts = os.fstat(file.fileno())
            files.append(LocalFile(path, str(folder / str(number)), facts.st_size, facts.st_mtime_ns))
        for place in (folder, *folder.parents[:2]) if large else ():
            sync_folder(place)
    except OSError as error:
        raise world_error(error, folder, "syncing") from None
    return files


def _require_complete(record: RunRecord, parts: Sequence[Element]) -> None:
    record.require_complete(None)


class LocalChainWork(RunWork):
    """Runs that are each a chain on this machine."""

    def __init__(
        self, drafts: FileDrafts, results: FileResults, show: Callable[[str], None], *, exit_code: int, is_forced: bool
    ) -> None:
        super().__init__(drafts, results, show)
        self._show_note = show
        self._is_forced = is_forced
        self._exit_code = exit_code
        self._runs = drafts.runs
        self._packages = drafts.packages
        self._allows_arrays = False
        self._shown_causes: set[str] = set()

    def _keep_remarks(self, place: int, remarks: list[Remark]) -> None:
        """Keep none, because `_show_new_notes` has shown those of each segment."""

    def _show_new_notes(self, chain: Chain, place: int) -> None:
        for cause, note in chain.batch.read_segment_notes().items():
            if cause not in self._shown_causes:
                line = describe_first_remark(self._runs[place].name, note)
                self._shown_causes.add(cause)
                self.noted.add(line)
                self._show_note(line)

    def run_here(self, started: StartedRuns, run: Callable[[Draft], RanHere]) -> list[Part]:
        (place,) = started.part.places

        def run_segment(draft: Draft) -> RanHere:
            self._show_new_notes(chain, place)
            return run(draft)

        def run_chain(draft: Draft) -> RanHere:
            packages = self._packages[place]
            if chain.count_segments() and chain.read_packages() != packages:
                self._packages[place] = chain.read_packages()
                self.results.add_note(place, rules.KEPT_PACKAGES)
            try:
                end = run_segments(chain, draft, packages, self._exit_code, run_segment, _require_complete)
            finally:
                self._show_new_notes(chain, place)
            shown = chain.batch.read_segment_notes().values()
            for line in (*chain.batch.list_chain_notes(), *end.joined.list_notes()):
                if line not in shown:
                    self.results.add_note(place, line)
            return RanHere((end.joined.element,), (end.joined.log,), end.ran.fuel_used)

        with open_local_chain(self.drafts.names[place], is_forced=self._is_forced) as chain:
            again = super().run_here(started, run_chain)
            if self.results.endings[place].error is None:
                chain.forget()
        return again
