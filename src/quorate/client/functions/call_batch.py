"""The calls of a function that were started together: waits for them, and runs the failed ones again."""

from __future__ import annotations

import contextlib
import dataclasses
import sys
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any, Generic, TypeVar

from quorate.api.error_codes import error_named
from quorate.client.array_elements import Element
from quorate.client.blocking import connect
from quorate.client.draft import Draft
from quorate.client.drafting.unsent_files import RunAgain
from quorate.client.formatting.run_endings import blame_hold
from quorate.client.functions.options import FunctionOptions
from quorate.client.functions.return_values import FunctionEnd, FunctionFailed, end_of_call
from quorate.client.local_run import in_lane_here, run_here
from quorate.client.missing_file_reruns import PRICE_WAIT_S, RunAllowance
from quorate.client.result_files import save_files
from quorate.client.run_record_check import RunRecord
from quorate.errors import InvalidField, JobError, WorldError
from quorate.model.outcome import Receipt
from quorate.model.views import JobView

R = TypeVar("R")


class FunctionCalls(Generic[R]):
    """What `submit` and `submit_map` return. `jobs` has the id of the first job, and of each retry."""

    def __init__(
        self,
        name: str,
        inputs: Sequence[bytes],
        options: FunctionOptions,
        draft_of: Callable[[Sequence[bytes], FunctionOptions], Draft],
        class_named: Callable[[str], type] | None = None,
    ) -> None:
        self._class_named = class_named
        self.jobs: list[str] = []
        self._name = name
        self._inputs = inputs
        self._options = options
        self._draft_of = draft_of
        self._ends: dict[int, FunctionEnd] = {}
        self._awaited: Sequence[int] = ()
        self._is_shrunk = False
        self._begin(range(len(inputs)))

    @property
    def job(self) -> str:
        """The id of the newest job, for the client and for commands such as `quorate logs`."""
        if not self.jobs:
            raise InvalidField("nothing was sent to a network", field="job", fix="leave `here` out")
        return self.jobs[-1]

    def status(self) -> JobView:
        with connect(self._options.home) as compute:
            return compute.status(self.job)

    def cancel(self) -> JobView:
        with connect(self._options.home) as compute:
            return compute.cancel(self.job)

    def receipt(self) -> Receipt:
        with connect(self._options.home) as compute:
            compute.wait_settled(self.job)
            return compute.receipt(self.job)

    def result(self, timeout_s: float | None = None) -> R:
        """The value of a single call."""
        if len(self._inputs) != 1:
            raise InvalidField(f"{len(self._inputs)} calls", field="result", fix="use results()")
        return self.results(timeout_s)[0]

    def results(self, timeout_s: float | None = None) -> list[R]:
        """The values in the order of the calls. Raises the error of the first call that failed; its `calls` is this
        object, so nothing that was paid for is lost."""
        self._wait(timeout_s)
        for error in self.failed().values():
            raise error
        return list(self.succeeded().values())

    def succeeded(self) -> dict[int, R]:
        """The values of the calls that succeeded, by their places."""
        self._wait()
        return {place: end.value for place, end in sorted(self._ends.items()) if end.error is None}

    def failed(self) -> dict[int, FunctionFailed]:
        """The errors of the calls that failed, by their places."""
        self._wait()
        return {place: end.error for place, end in sorted(self._ends.items()) if end.error is not None}

    def files(self, place: int = 0) -> dict[str, bytes]:
        """The files that a call made or changed."""
        self._wait()
        return self._ends[place].files

    def retry(self, **options: Any) -> FunctionCalls[R]:
        """Starts one job with only the calls that failed. The same call fails the same way, so change something: a
        limit among the `options`, or a file."""
        try:
            places: Sequence[int] = list(self.failed())
        except JobError:  # the whole job ended without a result
            places = self._awaited
        self._options = self._options.changed(options)
        self._begin(places)
        return self

    @property
    def _is_native(self) -> bool:
        return self._origin is not None and self._origin.is_native

    def _begin(self, places: Sequence[int]) -> None:
        self._budget_micro = self._options.budget
        self._reruns = RunAllowance(self._options.budget, self._options.files, self._options.dirs)
        self._start(places)

    def _start(self, places: Sequence[int]) -> None:
        if not places:
            return
        options = self._options.changed({"budget": self._budget_micro})
        draft = self._draft_of([self._inputs[place] for place in places], options)
        self._on_unsent = draft.on_unsent
        if self._options.here:
            draft = in_lane_here(draft)
            self._origin = draft.origin
            ran = run_here(draft, self._options.home)
            self._keep(places, ran.elements, ran.logs)
            return
        with connect(self._options.home) as compute:
            draft, quote = compute.fit(dataclasses.replace(draft, name=f"{self._name}()"))
            if quote.error:
                raise error_named(quote.error, quote.detail)
            self._origin = draft.origin
            self.jobs.append(compute.submit(draft))
            self._is_shrunk = draft.hold == "shrunk"
        self._awaited = places

    def _wait(self, timeout_s: float | None = None) -> None:
        while self._awaited:
            self._wait_once(timeout_s)

    def _wait_once(self, timeout_s: float | None) -> None:
        try:
            with connect(self._options.home) as compute:
                elements = compute.wait(self.job, timeout_s, final=False).elements()
                logs = compute.element_logs(self.job)
                view = compute.status(self.job) if self._is_native else None
        except KeyboardInterrupt as interrupt:
            interrupt.add_note(f"The job goes on. To stop it: quorate cancel {self.job[:16]}")
            raise
        if view and "gave another result" in view.setbacks:
            print(f"quorate: {self._name}: {view.vote_line}", file=sys.stderr)
        self._keep(self._awaited, elements, logs)

    def _keep(self, places: Sequence[int], elements: Sequence[Element], logs: Sequence[bytes]) -> None:
        record = RunRecord(self._origin, elements)
        try:
            record.require_complete(self._on_unsent)
        except RunAgain as again:
            if self._options.budget and not self._options.here:
                self._reruns.paid_micro.append(self._price())
            self._budget_micro = self._reruns.next_budget(again.request)
            self._options = self._options.changed({"files": again.request.files, "dirs": again.request.folders})
            self._start(places)
            return
        for line in record.notes(in_python=True):
            print(f"quorate: {self._name}: {line}", file=sys.stderr)
        for place, element, log in zip(places, elements, logs, strict=True):
            name = self._name if len(self._inputs) == 1 else f"{self._name}, call {place}"
            end = self._ends[place] = end_of_call(name, element, log, self._class_named, is_native=self._is_native)
            sys.stdout.write(end.printed)
            sys.stderr.write(end.logged)
            if end.error is not None:
                end.error.calls = self
                if self._is_shrunk and element.status == "out_of_fuel":
                    blame_hold(end.error, "budget=")
        self._awaited = ()
        self._save(self._files_of(places), record)

    def _price(self) -> int | None:
        with connect(self._options.home) as compute, contextlib.suppress(WorldError):
            return compute.wait_settled(self.job, PRICE_WAIT_S).paid_micro
        return None

    def _files_of(self, places: Sequence[int]) -> dict[str, bytes]:
        """If two calls wrote different files of one name, each call gets a folder, as the runs of `--array` do."""
        made = {place: end.files for place, end in self._ends.items() if end.error is None}
        versions = {file for files in made.values() for file in files.items()}
        apart = len(versions) > len(dict(versions))
        return {
            f"{place}/{path}" if apart else path: content
            for place in places
            for path, content in made.get(place, {}).items()
        }

    def _save(self, files: dict[str, bytes], record: RunRecord) -> None:
        # Never the current folder unless the user names it: this program imports from there.
        unsaved, fix = sorted(files), 'out="FOLDER"'
        if self._options.out is not None:
            saved = save_files(files, Path(self._options.out), record.right_to_replace, record.is_expected)
            unsaved = [file.path for file in saved if file.how == "withheld"]
            for file in saved:
                if file.how == "beside":
                    print(f"quorate: kept your {file.path!r}, and wrote {str(file.place)!r}", file=sys.stderr)
            fix = "only an out= folder in which you do not work"
        if unsaved:
            print(f"quorate: {self._name} wrote {unsaved[0][:80]!r}; {fix} saves such files", file=sys.stderr)
