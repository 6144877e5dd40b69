"""Stores held runs: runs on real data that stay in private directories until checkers decide what to release.

A run is written into a draft directory, which one rename turns into a held run. So a held run is always complete.
"""

from __future__ import annotations

import contextlib
import difflib
import os
import shutil
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from functools import cached_property
from pathlib import Path
from typing import Literal

from quorate.bundle.format import (
    INPUTS,
    Amount,
    Document,
    RecipeLimits,
    Sha256,
    decode_document,
    encode_document,
    sha256_of,
)
from quorate.bundle.large_folder import stamp_file
from quorate.bundle.writer import write_bundle
from quorate.client.results.large_files import FileContent, LargeContent
from quorate.errors import InvalidField, PolicyRefused
from quorate.files.file_formatting import printable
from quorate.files.operating_system import sync_folder
from quorate.files.private import (
    create_private_file,
    lock_folder,
    make_private_folder,
    replace_file,
    sync_descriptor,
    world_error,
)
from quorate.home.config import home_folder
from quorate.products.requests.client.request_files import OpenedRequest, open_request
from quorate.products.requests.rules.documents import LOG_NAME, STDOUT_NAME

RUN_FILE = "run.json"
_REQUEST_ZIP = "request.zip"
_DRAFT_PREFIX = ".draft-"


class HeldOutput(Document, frozen=True):
    name: str
    sha256: Sha256
    size_bytes: Amount


class HeldFacts(Document, frozen=True):
    """The private record of a run on real data. `seed` is the secret seed in hex, and `salt` salts its digest.
    `failure` is the reason why the run failed, or empty if it succeeded. `outputs` includes `stdout` and `log`."""

    format: Literal["quorate held run 1"]
    request_sha256: Sha256
    description_sha256: Sha256
    analyst: str
    ran_ms: Amount
    seed: str
    salt: Sha256
    limits: RecipeLimits
    failure: str
    outputs: tuple[HeldOutput, ...]


@dataclass(frozen=True)
class HeldRun:
    """A run on real data, in its private directory. Later steps may keep their own files there."""

    folder: Path
    facts: HeldFacts

    @property
    def id(self) -> str:
        """The name by which commands refer to the run."""
        return self.folder.name

    @property
    def outputs(self) -> dict[str, HeldOutput]:
        """All outputs by name, including those that the request does not ask for."""
        return {output.name: output for output in self.facts.outputs}

    @cached_property
    def request(self) -> OpenedRequest:
        """The request that was run. Raises a UserError or BadBundle if its copy was changed."""
        opened = open_request(self.folder / _REQUEST_ZIP)
        if opened.sha256 != self.facts.request_sha256:
            raise PolicyRefused(f"the request in {self.folder} is not the one that was run", field="held")
        return opened

    def locate_output(self, name: str) -> Path:
        """Return the path at which a checker can look at an output."""
        return _locate_output(self.folder, name)

    def read_output(self, name: str) -> bytes:
        """Return the content of an output. Raises a UserError if there is none, or if it was edited or is a link."""
        if (output := self.outputs.get(name)) is None:
            fix = f"quorate request show {self.id} lists its outputs"
            raise InvalidField(f"the run has no output {name[:200]!a}", field="file", fix=fix)
        place = self.locate_output(name)
        is_plain = place.resolve() == _locate_output(self.folder.resolve(), name) and place.is_file()
        if is_plain and (stamped := stamp_file(place)).size_bytes == output.size_bytes:
            content = b"".join(stamped.read_blocks())
            if sha256_of(content) == output.sha256:
                return content
        message = printable(f"the held file {name} was edited, removed or replaced by a link after the run")
        raise PolicyRefused(message, field="file", fix="restore it, or run the request anew with --again")


def find_held_folder() -> Path:
    """Return the directory that has all held runs of this user."""
    return home_folder() / "requests" / "held"


def list_held() -> list[HeldRun]:
    """Return all held runs, the oldest first."""
    runs = (_read_held(path.parent) for path in find_held_folder().glob(f"[!.]*/{RUN_FILE}"))
    return sorted(runs, key=lambda run: (run.facts.ran_ms, run.id))


def open_held(id_prefix: str) -> HeldRun:
    """Return the one held run whose id begins with `id_prefix`. Raises InvalidField."""
    folders = (path.parent for path in find_held_folder().glob(f"[!.]*/{RUN_FILE}"))
    found = [folder for folder in folders if id_prefix and folder.name.startswith(id_prefix)]
    if len(found) != 1:
        message = f"{'more than one' if found else 'no'} held run has an id that begins with {id_prefix[:80]!a}"
        raise InvalidField(message, field="id", fix="quorate request list shows the ids")
    return _read_held(found[0])


def _read_held(folder: Path) -> HeldRun:
    data = b"".join(stamp_file(folder / RUN_FILE).read_blocks())
    return HeldRun(folder, decode_document(data, HeldFacts, str(folder / RUN_FILE)))


def _locate_output(folder: Path, name: str) -> Path:
    return folder / name if name in (STDOUT_NAME, LOG_NAME) else folder / "out" / name


@contextlib.contextmanager
def draft_held_run() -> Iterator[Path]:
    """Yield a private directory for a new run, under a lock, after removing the drafts of killed runs."""
    parent = find_held_folder()
    draft = parent / f"{_DRAFT_PREFIX}{os.urandom(8).hex()}"
    with lock_folder(parent), contextlib.ExitStack() as stack:
        try:
            for left in parent.glob(f"{_DRAFT_PREFIX}*"):
                shutil.rmtree(left, ignore_errors=True)
            make_private_folder(draft)
        except OSError as error:
            raise world_error(error, parent, "writing") from None
        stack.callback(shutil.rmtree, draft, ignore_errors=True)
        yield draft


def write_outputs(draft: Path, contents: Mapping[str, FileContent]) -> None:
    """Store the outputs of a run in its draft directory. Raises DiskFull or WorldError."""
    try:
        for name, content in contents.items():
            _write_output(_locate_output(draft, name), content)
    except OSError as error:
        raise world_error(error, draft, "writing") from None


def commit_held_run(draft: Path, request: OpenedRequest, facts: HeldFacts) -> HeldRun:
    """Turn `draft`, which has the outputs, into a held run. Raises DiskFull or WorldError."""
    folder = draft.with_name(os.urandom(6).hex())
    try:
        os.close(create_private_file(draft / _REQUEST_ZIP))  # the zip that replaces this file keeps its mode
        write_bundle(draft / _REQUEST_ZIP, request.files)
        replace_file(draft / RUN_FILE, encode_document(facts))
        draft.rename(folder)
        sync_folder(folder.parent)
    except OSError as error:
        raise world_error(error, draft, "writing") from None
    return HeldRun(folder, facts)


def _write_output(place: Path, content: FileContent) -> None:
    make_private_folder(place.parent)
    with os.fdopen(create_private_file(place), "wb") as file:
        if isinstance(content, LargeContent):
            content.write_into(file)
        else:
            file.write(content)
        file.flush()
        sync_descriptor(file.fileno())
    sync_folder(place.parent)


def find_previous_run(request: OpenedRequest, before: HeldRun | None = None) -> HeldRun | None:
    """Return the newest run of another request by the same analyst. With `before`, consider only earlier runs."""
    runs = [run for run in list_held() if before is None or run.facts.ran_ms <= before.facts.ran_ms]
    own = (run for run in reversed(runs) if run.facts.analyst == request.analyst)
    return next((run for run in own if run.facts.request_sha256 != request.sha256), None)


def diff_requests(old: OpenedRequest, new: OpenedRequest) -> list[str]:
    """Return a unified diff of everything that can affect a run. The caller must escape the lines for display."""
    before, after = _list_texts(old), _list_texts(new)
    lines: list[str] = []
    for name in sorted(before.keys() | after.keys()):
        lines += difflib.unified_diff(before.get(name, []), after.get(name, []), name, name, lineterm="")
    return lines


def _list_texts(request: OpenedRequest) -> dict[str, list[str]]:
    report = request.report
    settings = [
        *(f"step {step}" for step in report.steps),
        *(f"variable {variable}" for variable in report.variables),
        *(f"package {package.name} {package.version} {package.sha256[:16]}" for package in report.packages),
        *(f"file {file.path} {file.sha256[:16]}" for file in report.data),
        *(f"asks for {name}" for name in request.request.asked),
    ]
    code = request.read_code().items()
    return {"settings": settings} | {
        INPUTS + path: data.decode(errors="backslashreplace").split("\n") for path, data in code
    }
