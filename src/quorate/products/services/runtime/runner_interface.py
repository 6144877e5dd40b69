"""The interface of the runner of a service's requests, with its calls and results."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Protocol

import msgspec

from quorate.hosting.merkle_dag import Pieces
from quorate.model.services.service_release import Release
from quorate.model.services.service_slot import MessageOrigin
from quorate.model.services.web import WebReply, WebRequest
from quorate.model.units import Digest

IMPORT_FAILED = "the app does not start: "
"""The prefix of the reply to a request for which the app could not be imported."""


class AppCall(msgspec.Struct, frozen=True):
    """One request. The app's clock shows `time_ms`, and its random numbers are derived from `seed`. A read has the
    `number` of the last message (a request that may write), and whatever it writes or sends is discarded.

    A call that `is_start` deploys a Python app of edition 2 or later: instead of serving its request, it imports the
    app and runs the release's `migrate`, with a higher fuel limit (`TAKEOVER_FUEL`). Any reply but 200 has a one-line
    reason.
    """

    request: WebRequest
    origin: MessageOrigin
    number: int
    time_ms: int
    seed: bytes
    is_read: bool = False
    is_start: bool = False
    upload_bytes: int = 0
    """The release's upload limit, which also limits the reply to a read. Get the request's body with `read_body`."""


class AppState(msgspec.Struct, frozen=True):
    """The digest of the directory `/state`, and its size as `put_listing` counts it."""

    folder: Digest
    size_bytes: int


class AppEnd(msgspec.Struct, frozen=True):
    """The result of a request, identical on every machine. If the app fails, the reply is 500 or 507 with one sentence,
    the state is unchanged, and nothing is sent. `events` and `letters` are the files of `/out/stream` and `/out/send`,
    sorted by name. `wrote` is set if a read changed `/state`; that change is discarded."""

    reply: WebReply
    state: AppState
    fuel: int = 0
    log: bytes = b""
    events: tuple[tuple[str, bytes], ...] = ()
    letters: tuple[tuple[str, bytes], ...] = ()
    wrote: bool = False


class AppRunner(Protocol):
    """Runs apps; calls may overlap. `pieces` must have all chunks of the release and the state, and receives the new
    ones. An app's failure never raises an exception. A WorldError means that this machine cannot run the app now."""

    def lacks(self, release: Release) -> str:
        """Return why this machine can never run the release, or ""."""

    async def trial(self, release: Release, pieces: Pieces) -> str:
        """Return why the release does not start, or "". The result is the same on every machine."""

    async def run(self, release: Release, state: AppState, calls: Sequence[AppCall], pieces: Pieces) -> list[AppEnd]:
        """Run the calls in order, each on the state that the previous one has left."""

    async def close(self) -> None:
        """Stop all processes. The next call starts them again."""
