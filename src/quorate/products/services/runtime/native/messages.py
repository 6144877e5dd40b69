"""The messages between a member and the supervisor that runs a native app's jail. The app cannot reach them."""

from __future__ import annotations

from typing import TypeAlias

from quorate.execute import frames
from quorate.execute.sandbox.backend import JailBackend
from quorate.execute.sandbox.command import JailCommand
from quorate.model.units import Digest
from quorate.products.services.runtime.piece_exchange import PieceFound, PiecesMade, PieceWanted

IMPORT_MS = 120_000
"""The CPU time limit for importing the app. At a deployment, it covers the import and the migration together."""
WALL_FACTOR = 3
"""The wall-clock limit as a multiple of the CPU time limit. It is higher because processors are shared."""
READ_GRACE_S = 1.0
"""A read that has run this long is interrupted if a write is waiting."""
INTERRUPTED = 503
"""The `status` of an interrupted read."""

SentFiles: TypeAlias = tuple[tuple[str, bytes], ...]


class NativeSetup(frames.Frame, frozen=True):
    """The first message. `files` is the release's root directory, and `room_bytes` the jail's total file space.
    The inherited descriptor `write_signal` is readable while a write is waiting.
    """

    command: JailCommand
    backend: JailBackend
    files: Digest
    entry: str
    state_bytes: int
    room_bytes: int
    write_signal: int


class RunNativeCall(frames.Frame, frozen=True):
    """Requests a call on the state `folder`. Our code in the jail gets `request`, and may output up to
    `output_bytes_max`."""

    folder: Digest
    size_bytes: int
    request: bytes
    output_bytes_max: int
    is_read: bool
    is_start: bool  # the call starts the app, and serves no request
    migrate: str  # the release's migration if this call starts the app, or else ""


class NativeCallEnded(frames.Frame, frozen=True):
    """The result of a call. If `failure` is set, the state is unchanged. A supervisor that `is_leaving` accepts no
    further call. `output` is empty unless the app has responded. The idle jail uses about `held_bytes` of memory."""

    folder: Digest
    size_bytes: int
    output: bytes = b""
    log: bytes = b""
    events: SentFiles = ()
    letters: SentFiles = ()  # messages to other services
    failure: str = ""
    status: int = 500
    pieces: tuple[bytes, ...] = ()  # chunks of the new state, for the runner to store
    is_leaving: bool = False
    held_bytes: int = 0


ToNativeSupervisor: TypeAlias = NativeSetup | RunNativeCall | PieceFound
FromNativeSupervisor: TypeAlias = frames.WorkerReady | frames.Unfit | PieceWanted | PiecesMade | NativeCallEnded
