"""Stores a detached map in the directory of its batch: the drafts of its jobs, its arguments, and each call's result.

The feeder cannot import the user's module, so the drafts are complete but for the calls. A result is stored as the
bytes that the providers have agreed on, and is decoded only by the process that reads it. Nothing is pickled.
"""

from __future__ import annotations

import dataclasses
import functools
import typing
from collections.abc import Sequence
from itertools import accumulate
from pathlib import Path
from typing import Any, TypeVar

import msgspec

from quorate import errors
from quorate.client.draft import Draft
from quorate.client.drafting.defaults import CONFIRM
from quorate.client.records.draft_origin import Origin
from quorate.client.results.array_elements import Element
from quorate.client.results.chunk_ends import CallRun
from quorate.files.private import make_private_folder, open_private_replacement, replace_file, world_error
from quorate.model.units import AMOUNT_MAX

SPAWN_AGAIN = "call spawn_map again with the same arguments; it runs only what is missing"
_UNSTORED_FIELDS = ("on_unsent", "lanes", "request", "split")
"""The first three hold code that drafts the job again, and only the job of a model has the last."""
_Stored = TypeVar("_Stored")


class MapFacts(msgspec.Struct, frozen=True):
    """`offsets` has the start of each call in the file of the arguments, and the end of the last. `receipts` is the
    directory in which to save the receipts, if there is one."""

    offsets: list[int]
    origin: Origin | None
    receipts: bytes | None


class StoredCall(msgspec.Struct, frozen=True):
    """The result of one call in `job`. `is_shrunk` is set if a low balance has reduced that job's fuel."""

    job: str
    status: str
    exit_code: int
    written: bytes
    files: dict[str, bytes]
    record: bytes
    log: bytes
    is_shrunk: bool

    def rebuild(self) -> CallRun:
        return CallRun(Element(0, self.status, self.exit_code, self.written, self.files, self.record), self.log)


def list_stored_fields(draft: Draft) -> dict[str, Any]:
    names = (field.name for field in dataclasses.fields(Draft) if field.name not in _UNSTORED_FIELDS)
    return {name: getattr(draft, name) for name in names}


@functools.cache
def define_stored_draft() -> type[msgspec.Struct]:
    """Return the type that decodes what `list_stored_fields` returns. Each field is optional."""
    types = typing.get_type_hints(Draft, localns={"RunRequest": Any})
    fields = [(name, kind, msgspec.UNSET) for name, kind in types.items() if name not in _UNSTORED_FIELDS]
    return msgspec.defstruct("StoredDraft", [*fields, ("copies", int, msgspec.UNSET)])


def read_stored_fields(stored: msgspec.Struct) -> dict[str, Any]:
    values = {name: value for name, value in msgspec.structs.asdict(stored).items() if value is not msgspec.UNSET}
    if copies := values.pop("copies", 0):  # release 0.8.0 stored the draft of one unchecked copy
        values["proof"] = msgspec.structs.replace(CONFIRM, replicas=copies)
        values["budget_micro"] = min(AMOUNT_MAX, copies * values["budget_micro"])
    return values


class MapStore:
    """The files of the map in `folder`. Only the process that holds the batch's lock may write them."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder

    def write_map(self, drafts: Sequence[Draft], calls: Sequence[bytes], receipts: bytes | None) -> None:
        """Store a draft for each size of job, and the calls. Raises WorldError."""
        try:
            make_private_folder(self._folder / "calls")
            with open_private_replacement(self._folder / "arguments") as file:
                file.writelines(calls)
        except OSError as error:
            raise world_error(error, self._folder, "write") from None
        stored = [list_stored_fields(draft) for draft in drafts]
        for larger in stored[1:]:  # the code and the files are the same for each size
            del larger["input"], larger["module"], larger["dependencies"]
        replace_file(self._folder / "drafts", msgspec.msgpack.encode(stored))
        facts = MapFacts(list(accumulate(map(len, calls), initial=0)), drafts[0].origin, receipts)
        replace_file(self._folder / "facts", msgspec.msgpack.encode(facts))

    def _read(self, name: str, kind: type[_Stored]) -> _Stored:
        path = self._folder / name
        try:
            return msgspec.msgpack.decode(path.read_bytes(), type=kind)
        except (FileNotFoundError, msgspec.DecodeError):
            raise errors.UnreadableFile(f"{path} is missing or damaged", field="map", fix=SPAWN_AGAIN) from None
        except OSError as error:
            raise world_error(error, path, "read") from None

    def read_facts(self) -> MapFacts:
        return self._read("facts", MapFacts)

    def read_drafts(self) -> list[Draft]:
        """Return the drafts without calls, the smallest first."""
        optional = define_stored_draft()
        drafts = []
        values: dict[str, Any] = {}
        for stored in self._read("drafts", list[optional]):  # type: ignore[valid-type]
            values |= read_stored_fields(stored)
            drafts.append(Draft(**values))
        return drafts

    def read_arguments(self, start: int, end: int) -> bytes:
        path = self._folder / "arguments"
        try:
            with path.open("rb") as file:
                file.seek(start)
                content = file.read(end - start)
        except FileNotFoundError:
            content = b""
        except OSError as error:
            raise world_error(error, path, "read") from None
        if len(content) != end - start:
            raise errors.UnreadableFile(f"{path} is missing or damaged", field="map", fix=SPAWN_AGAIN)
        return content

    def write_call(self, place: int, run: CallRun, job: str, *, is_shrunk: bool) -> None:
        element, log = run
        files = dict(element.files)  # this downloads large files, which the node keeps only for a while
        call = StoredCall(
            job, element.status, element.exit_code, element.written, files, element.record, log, is_shrunk
        )
        replace_file(self._folder / "calls" / str(place), msgspec.msgpack.encode(call))

    def read_call(self, place: int, job: str) -> StoredCall | None:
        """Return the call's result in this job. Return None if the job gave none, or if its file was lost."""
        try:
            call = self._read(f"calls/{place}", StoredCall)
        except errors.UnreadableFile:
            return None
        return call if call.job == job else None
