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
"""The beginning of the reply to a request for which the app could not be imported."""


class AppCall(msgspec.Struct, frozen=True):
    """One request. The app's clock shows `time_ms`, and its random numbers follow from `seed`. A read has the `number`
    of the last message, and whatever it writes or sends is dropped.

    A call that `is_start` is the takeover of a Python app of edition 2. It imports the app and runs the release's
    `migrate`, with `TAKEOVER_FUEL`. Its request is not served. Any reply but 200 says in one line why it has failed."""

    request: WebRequest
    origin: MessageOrigin
    number: int
    time_ms: int
    seed: bytes
    is_read: bool = False
    is_start: bool = False
    upload_bytes: int = 0
    """That of the release. The reply to a read may be as large. Get the request's body with `read_body`."""


class AppState(msgspec.Struct, frozen=True):
    """The folder `/state`, and its size as `put_listing` counts it."""

    folder: Digest
    size_bytes: int


class AppEnd(msgspec.Struct, frozen=True):
    """How a request has ended. All of it is the same on every machine. If the app fails, the reply is 500 or 507 with
    one sentence, the state is as before, and nothing is sent. `events` and `letters` are the files of `/out/stream`
    and `/out/send`, sorted by name. A read that `wrote` has changed `/state` in vain."""

    reply: WebReply
    state: AppState
    fuel: int = 0
    log: bytes = b""
    events: tuple[tuple[str, bytes], ...] = ()
    letters: tuple[tuple[str, bytes], ...] = ()
    wrote: bool = False


class AppRunner(Protocol):
    """Several calls may be under way at once. `pieces` has all pieces of the release and of the state, and gets those
    of each new state. Nothing that an app does raises an error. A WorldError says that this machine cannot run now."""

    def lacks(self, release: Release) -> str:
        """Why this machine can never run the release, or an empty text."""

    async def trial(self, release: Release, pieces: Pieces) -> str:
        """Why the release does not start, or an empty text. It is the same on every machine."""

    async def run(self, release: Release, state: AppState, calls: Sequence[AppCall], pieces: Pieces) -> list[AppEnd]:
        """Runs the calls in their order, each on the state that the one before it has left."""

    async def close(self) -> None:
        """Ends all processes. The next call starts them again."""
