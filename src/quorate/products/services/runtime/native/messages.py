"""The messages between a member and the supervisor of a native app. The app itself never reaches their socket."""

from __future__ import annotations

from typing import TypeAlias

from quorate.execute import frames
from quorate.execute.sandbox.backend import JailBackend
from quorate.execute.sandbox.command import JailCommand
from quorate.model.units import Digest
from quorate.products.services.runtime.piece_exchange import PieceFound, PiecesMade, PieceWanted

IMPORT_MS = 120_000
"""The CPU time for an import, or for the import and the migration of a start together."""
WALL_FACTOR = 3
"""By the clock, the app may take this many times its CPU time, because members share their processors."""
READ_GRACE_S = 1.0
"""A read that has run for so long is ended if a write waits."""
INTERRUPTED = 503
"""The `status` of such a read."""

SentFiles: TypeAlias = tuple[tuple[str, bytes], ...]


class NativeSetup(frames.Frame, frozen=True):
    """The first message. `files` is the folder of the release, and the jail has `room_bytes` for all of its files.
    The inherited descriptor `write_signal` is readable while a write waits."""

    command: JailCommand
    backend: JailBackend
    files: Digest
    entry: str
    state_bytes: int
    room_bytes: int
    write_signal: int


class RunNativeCall(frames.Frame, frozen=True):
    """One call on the state `folder`. The harness gets `request`, and may answer with `output_bytes_max`."""

    folder: Digest
    size_bytes: int
    request: bytes
    output_bytes_max: int
    is_read: bool
    is_start: bool
    migrate: str


class NativeCallEnded(frames.Frame, frozen=True):
    """What a call has left. If `failure` has a sentence, the state is as before. A supervisor that `is_leaving` takes
    no further call. `output` is empty unless the app has answered. The idle jail holds about `held_bytes`."""

    folder: Digest
    size_bytes: int
    output: bytes = b""
    log: bytes = b""
    events: SentFiles = ()
    letters: SentFiles = ()
    failure: str = ""
    status: int = 500
    pieces: tuple[bytes, ...] = ()
    is_leaving: bool = False
    held_bytes: int = 0


ToNativeSupervisor: TypeAlias = NativeSetup | RunNativeCall | PieceFound
FromNativeSupervisor: TypeAlias = frames.WorkerReady | frames.Unfit | PieceWanted | PiecesMade | NativeCallEnded
