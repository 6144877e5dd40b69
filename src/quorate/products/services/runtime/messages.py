"""The messages between an app's worker process and its parent, and the checks of a release that both sides use."""

from __future__ import annotations

import re
from typing import Annotated, TypeAlias

import msgspec

from quorate.errors import MissingEntry, TooLarge
from quorate.execute import frames
from quorate.execute.engine import MEMORY_BYTES_MAX, WASM_PAGE_BYTES
from quorate.execute.runtimes.published import runtime_of
from quorate.execute.wasm.compile_limits import DEFAULT as GUARD
from quorate.hosting.merkle_dag import Branch, Pieces, build_item_branch, read_file, read_listing
from quorate.model.services.service_release import NATIVE_FUEL, RUN_MS_MAX, RUN_MS_MIN, Release
from quorate.model.services.service_slot import MESSAGE_LOG_BYTES_MAX, SENT_MAX, SentBytes
from quorate.model.services.web import WebReply
from quorate.model.units import MIB, Count, Hash, Word
from quorate.products.services.runtime.piece_exchange import PieceFound, PiecesMade, PieceWanted
from quorate.products.services.runtime.runner_interface import AppCall, AppState

START_FUEL = 6 * 10**10
"""The fuel limit for importing a Python app."""
REQUEST_FUEL_MIN, REQUEST_FUEL_MAX = 10**5, 10**11
TAKEOVER_FUEL = REQUEST_FUEL_MAX
"""The fuel limit for deploying a version: its import on the real state, and its migration."""
ANSWER_BYTES_MAX = 8 * MIB
_ENTRY = re.compile(r"[\w.-]+:[\w.]+(\(\))?", re.ASCII)
_ENTRY_WITH_ARGUMENTS = re.compile(r"[\w.-]+:[\w.]+(\([^\0\n]*\))?", re.ASCII)

_Sent: TypeAlias = Annotated[tuple[tuple[Word, SentBytes], ...], msgspec.Meta(max_length=SENT_MAX)]


class AppSetup(frames.Frame, frozen=True):
    """The first message to a worker. `files` names the descriptors that the worker was given."""

    release: Release
    files: tuple[str, ...]
    niceness: int


class MakeAppImage(frames.Frame, frozen=True):
    """Requests the image, a snapshot of the app's memory. The worker sends its parts in order, then `AppImageMade`."""


class AppImagePart(frames.Frame, frozen=True):
    data: bytes


class AppImageMade(frames.Frame, frozen=True):
    """Ends an image. `failure` is empty or the reason why the app does not start, and `log` a failed app's output."""

    failure: Annotated[str, msgspec.Meta(max_length=1024)]
    log: Annotated[bytes, msgspec.Meta(max_length=MESSAGE_LOG_BYTES_MAX)] = b""


class RunAppCalls(frames.Frame, frozen=True):
    """Requests a batch of calls. The worker sends an `AppCallEnded` for each, pausing only to fetch chunks."""

    state: AppState
    calls: tuple[AppCall, ...]


class AppCallEnded(frames.Frame, frozen=True):
    """A call's result (see `AppEnd`), with its remaining new chunks in `pieces` and any error message in `failure`.
    `body` is a separate field, because it may exceed the limit of a `WebReply`.
    """

    reply: WebReply
    folder: Hash
    size_bytes: Count
    fuel: Count
    log: Annotated[bytes, msgspec.Meta(max_length=MESSAGE_LOG_BYTES_MAX)]
    events: _Sent  # the files of `/out/stream`
    letters: _Sent  # the files of `/out/send`: messages to other services
    wrote: bool  # a read changed `/state` or tried to send something, and that was discarded
    failure: Annotated[str, msgspec.Meta(max_length=1024)]
    pieces: tuple[bytes, ...]
    body: bytes


ToAppWorker: TypeAlias = AppSetup | MakeAppImage | RunAppCalls | PieceFound
FromAppWorker: TypeAlias = (
    frames.WorkerReady | frames.Unfit | AppImagePart | AppImageMade | PieceWanted | PiecesMade | AppCallEnded
)


def find_release_problem(release: Release) -> str:
    """Return why an app's release is invalid on every machine, or "". This does not apply to static sites."""
    known = runtime_of(release.runtime or b"")
    if not REQUEST_FUEL_MIN <= release.fuel <= REQUEST_FUEL_MAX:
        return f"the fuel of a request must be from {REQUEST_FUEL_MIN:,} to {REQUEST_FUEL_MAX:,}"
    if not WASM_PAGE_BYTES <= release.memory_bytes <= MEMORY_BYTES_MAX:
        return f"its memory must be from {WASM_PAGE_BYTES:,} to {MEMORY_BYTES_MAX:,} bytes"
    if any(entry.find("=") < 1 or "\0" in entry for entry in release.environment):
        return "each entry of its environment must be NAME=value, without NUL bytes"
    if release.kind != "python":
        return (
            "a WASI program has no runtime, and no NUL in its name" if release.runtime or "\0" in release.entry else ""
        )
    if release.is_native:
        if not RUN_MS_MIN <= release.run_ms <= RUN_MS_MAX:
            return f"the time of a request must be from {RUN_MS_MIN:,} to {RUN_MS_MAX:,} ms"
        if release.fuel < NATIVE_FUEL:
            return f"a request to a native app must be billed at least {NATIVE_FUEL:,} fuel"
        if release.inherits_state:
            return "a native app cannot use a state that edition 1 has written; serve a copy of it as a new service"
    elif known is None or known.runs_chunks or known.preloading or not known.runtime.prelude:
        return "it names no runtime that can keep an image of an app"
    form = _ENTRY if release.edition == 1 else _ENTRY_WITH_ARGUMENTS
    return "" if form.fullmatch(release.entry) else "its entry must be module:name or module:name()"


def module_branch(release: Release, pieces: Pieces) -> Branch:
    """Return the chunk tree of a WASI program's module file. Raises a UserError or MalformedBytes."""
    found = [item for item in read_listing(pieces, release.files) if item.name == release.entry and not item.is_folder]
    if not found:
        raise MissingEntry("the deployed version of the service has no such file as its entry program", field="entry")
    if found[0].size_bytes > GUARD.module_bytes:
        raise TooLarge(
            f"the service's WebAssembly module has {found[0].size_bytes:,} bytes, which is too large",
            field="module",
            limit=f"{GUARD.module_bytes:,} bytes",
        )
    return build_item_branch(found[0])


def module_in(release: Release, pieces: Pieces) -> bytes:
    return b"".join(read_file(pieces, module_branch(release, pieces)))
