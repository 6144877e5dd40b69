"""Runs the calls of a detached map in its feeder, in the way in which the files of any batch run."""

from __future__ import annotations

import os
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path

from quorate import errors
from quorate.client.batches.map_store import MapStore
from quorate.client.batches.records import Batch
from quorate.client.blocking import Quorate
from quorate.client.draft import Draft
from quorate.client.each.run_work import Explain, OpenedRuns, RunEndings, RunWork, StartedRuns
from quorate.client.functions.call_drafts import add_calls
from quorate.client.functions.map_parts import save_receipt
from quorate.client.functions.part_window import Part
from quorate.client.functions.return_values import end_of_call
from quorate.client.functions.stored_calls import LIST_FILES
from quorate.client.results.array_elements import Element
from quorate.client.results.chunk_ends import CallRun
from quorate.client.results.result import Result
from quorate.guest.calling import RETURNED
from quorate.model.runs.large_files import LocalFile

RAISE_BUDGET = "call spawn_map again with a higher budget=, or with more credits; it runs only what is missing"


class StoredDrafts:
    """Drafts the jobs of a detached map from what was stored at its start."""

    may_share_jobs = True

    def __init__(self, store: MapStore) -> None:
        self._store = store
        self._offsets = store.read_facts().offsets
        self._drafts = store.read_drafts()
        self.template = self._drafts[0]
        self.identity = self.template.fingerprint
        self.names: list[str] = []

    def measure(self, place: int) -> int:
        return self._offsets[place + 1] - self._offsets[place]

    def draft(self, places: Sequence[int]) -> Draft:
        """Return the job for these calls. Raises a UserError if they do not fit into one job."""
        for file in self.template.local_files:
            _require_unchanged(file)
        draft = next((draft for draft in self._drafts if draft.elements >= len(places)), None)
        if draft is None:
            raise errors.TooLarge(f"the limits of {len(places)} calls are too high for one job", field="map")
        calls = [self._store.read_arguments(self._offsets[place], self._offsets[place + 1]) for place in places]
        return add_calls(replace(draft, elements=len(places)), calls)


def _require_unchanged(file: LocalFile) -> None:
    """Raise UnreadableFile if a large file has changed. Unlike small files, it is not a part of the stored draft."""
    facts = os.stat(file.source) if os.path.isfile(file.source) else None
    if facts is None or (facts.st_size, facts.st_mtime_ns) != (file.size_bytes, file.modified_ns):
        message = f"{file.source} has changed since the map began"
        raise errors.UnreadableFile(message, field="files", fix="call spawn_map again, which starts a new map")


class CallWork(RunWork):
    """The calls of a detached map."""

    def __init__(self, batch: Batch) -> None:
        self._store = MapStore(batch.folder)
        self._facts = self._store.read_facts()
        super().__init__(StoredDrafts(self._store), RunEndings())

    def explain_refusal(self, error: errors.UnaffordableJob) -> errors.UnaffordableJob:
        error.fix = RAISE_BUDGET
        return error

    def read(self, compute: Quorate, started: StartedRuns, result: Result) -> OpenedRuns:
        with errors.ReplaceFix(errors.UnsentFiles, fix=LIST_FILES):
            return super().read(compute, started, result)

    def accept(self, compute: Quorate, started: StartedRuns, runs: OpenedRuns, *, has_budget: bool) -> list[Part]:
        if self._facts.receipts:
            save_receipt(compute, started.job, Path(os.fsdecode(self._facts.receipts)))
        return super().accept(compute, started, runs, has_budget=has_budget)

    def _keep(
        self,
        started: StartedRuns,
        elements: Sequence[Element],
        logs: Sequence[bytes],
        explain: Explain,
        paid_micro: int,
    ) -> list[Part]:
        """Store the results. They are on disk before the batch records that their calls have ended."""
        again = super()._keep(started, elements, logs, self._explain, paid_micro)
        repeated = {place for part in again for place in part.places}
        for place, index in zip(started.part.places, started.elements, strict=True):
            if place not in repeated:
                run = CallRun(elements[index], logs[index])
                self._store.write_call(place, run, started.job, is_shrunk=started.draft.hold == "shrunk")
        return again

    def _explain(self, element: Element, log: bytes) -> errors.QuorateError | None:
        """Return the error of a call. Its value is not decoded here, because that may need the user's classes."""
        if element.ok and RETURNED in element.files:
            return None
        is_native = self._facts.origin is not None and self._facts.origin.is_native
        error = end_of_call("", element, log, is_native=is_native).error
        return errors.JobFailed(error.message, field="job", fix=error.fix) if error else None
