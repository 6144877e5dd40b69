"""Frames (MessagePack with a length prefix), and the messages between the pool and its workers.

Workers are untrusted: frame size is limited, decoding is strict, and a worker that sends an invalid frame is killed.
"""

from __future__ import annotations

from collections.abc import Iterator
from functools import cache
from typing import Any

import msgspec

from quorate.errors import MalformedBytes, QuorateError
from quorate.execute.engine import Limits, RunEnd
from quorate.model.runs.output import RemovedPaths
from quorate.model.runs.trap import RunStatus
from quorate.model.runs.workspace import RunFiles, Symlinks, Workspace
from quorate.model.units import KIB, MIB

FRAME_BYTES_MAX = 128 * MIB
UNANSWERED = 0
"""The `number` of a request that needs no response. No step uses this number."""
READ_BYTES = 64 * KIB
"""The read size. A larger buffer would bypass the C heap, and mapping it at each read would slow down small runs."""
EXIT_REFUSED = 65
"""The exit code of a compiler process whose output is a RefusedTask."""
PREFIX_BYTES = 4
ANY_SIZE = 256**PREFIX_BYTES


class Frame(msgspec.Struct, frozen=True, array_like=True, tag=True, forbid_unknown_fields=True):
    """The base of all messages. A `number` field identifies the step (one load or run) that the message is about."""


class Setup(Frame, frozen=True):
    """The first message to a worker: its jail settings, and the engine for bytecode contracts. `prepared` holds the
    file descriptors that the worker has inherited, by program digest and name. `shared_buffer` is the descriptor of the
    shared memory that carries a run's progress to the pool, and stop notices to the worker."""

    parent: int  # the parent's process id
    data_bytes: int  # RLIMIT_DATA
    niceness: int
    contract_engine: str
    prepared: dict[bytes, dict[str, int]]
    shared_buffer: int


class CompileOrder(Frame, frozen=True):
    """A compiler's order: jail settings, the size of the module that follows, and the newest `engine` allowed."""

    parent: int  # the parent's process id
    data_bytes: int  # RLIMIT_DATA
    niceness: int
    minimum: tuple[str, ...]  # the jail layers that the compiler must have
    cpu_s: float
    module_bytes: int
    engine: int
    threads: int


class LoadModule(Frame, frozen=True):
    """A request to load a module. `artefact` is compiled code that the pool has verified; if it is empty, the worker
    compiles the module. A request with the number UNANSWERED gets no response."""

    number: int
    digest: bytes
    module: bytes
    artefact: bytes
    wants_artefact: bool


class RunTask(Frame, frozen=True):
    """A request to run a loaded module. `dependencies` holds the digests of the program's other loaded modules."""

    number: int
    digest: bytes
    id: bytes
    profile: str
    entry: str
    args: tuple[str, ...]
    stdin: bytes
    world: bytes  # for a contract call, an encoded `CallWorld`
    limits: Limits
    given: tuple[str, ...]
    dependencies: tuple[bytes, ...]
    workspace: Workspace
    started_ms: int  # the time at which the guest's clock begins, if it is given "clock"
    is_stoppable: bool


class RunBatch(RunTask, frozen=True):
    """A request to run one program once for each input, in order. `stdin` is empty."""

    inputs: tuple[bytes, ...]


class Withdraw(Frame, frozen=True):
    """A request to drop a queued run. It has no effect if the run has already started."""

    number: int


class Forget(Frame, frozen=True):
    """A request to unload a module."""

    digest: bytes


class DataBlock(Frame, frozen=True):
    """The response to `BlockRequest`."""

    plaintext: bytes


class BlockRequest(Frame, frozen=True, tag="AskBlock"):
    """A running guest's request for a block of the data set at index `place` in its workspace."""

    number: int
    place: int
    block: int


class Saved(Frame, frozen=True):
    """Reports that a stoppable guest has saved its state. `end` is the run's result if it is stopped now."""

    number: int
    end: RunEnd


class Repeating(Frame, frozen=True):
    """Requests more time to repeat a crashed run and measure its fuel. A worker sends it at most once per step."""

    number: int


class WorkerReady(Frame, frozen=True):
    """The first message from a worker. It reports that the worker is jailed, and which jail layers are active."""

    layers: tuple[str, ...]
    engine_version: str
    artefact_kind: str  # a key for everything that the worker's machine code depends on


class Unfit(Frame, frozen=True):
    """Sent instead of WorkerReady if this machine cannot run workers."""

    message: str


class Loaded(Frame, frozen=True):
    """The response to `LoadModule`, also for an invalid module. That error is reported when a run is requested."""

    number: int
    artefact: bytes


class Withdrawn(Frame, frozen=True):
    number: int


class RefusedTask(Frame, frozen=True):
    """Reports that the run can never succeed. `kind` is the class name of the UserError."""

    number: int
    kind: str
    message: str
    field: str
    limit: str
    fix: str


class DoneTask(Frame, frozen=True):
    number: int
    status: RunStatus
    exit_code: int
    output: bytes
    log: bytes
    fuel_used: int
    guest_memory_bytes: int
    memory_peak_bytes: int
    cpu_us: int
    wall_us: int
    files: RunFiles = ()
    removed: RemovedPaths = ()
    symlinks: Symlinks = ()


class DoneBatch(Frame, frozen=True):
    """The results of the first inputs of a batch: at least one, but not necessarily all."""

    number: int
    ends: tuple[RunEnd, ...]
    memory_peak_bytes: int
    cpu_us: int
    wall_us: int


ToWorker = Setup | LoadModule | RunTask | RunBatch | Withdraw | Forget | DataBlock
FromWorker = (
    WorkerReady | Unfit | Loaded | Withdrawn | RefusedTask | DoneTask | DoneBatch | BlockRequest | Saved | Repeating
)

_encoder = msgspec.msgpack.Encoder()


def refusal_of(number: int, error: QuorateError, field: str) -> RefusedTask:
    return RefusedTask(number, type(error).__name__, error.message, field, error.limit, error.fix)


def encode(frame: object) -> bytes:
    body = _encoder.encode(frame)
    return len(body).to_bytes(PREFIX_BYTES, "little") + body


@cache
def decoder_of(kind: Any) -> msgspec.msgpack.Decoder[Any]:
    return msgspec.msgpack.Decoder(kind)


class FrameReader:
    """Turns received bytes into frames. Raises MalformedBytes for a frame that is too large or malformed."""

    def __init__(self, kind: Any = Any, size_max: int = FRAME_BYTES_MAX) -> None:
        self._decoder = decoder_of(kind)
        self._size_max = size_max
        self._buffer = bytearray()
        self._end = 0

    def add(self, data: bytes) -> None:
        self._buffer += data

    def missing_bytes(self) -> int:
        """Return the minimum number of bytes that the next frame still needs. If that is 0, call `take`."""
        if len(self._buffer) < PREFIX_BYTES:
            return 1
        size = int.from_bytes(self._buffer[:PREFIX_BYTES], "little")
        if size > self._size_max:
            raise MalformedBytes(
                f"a worker's message has {size} bytes, which is too large",
                field="frame",
                limit=f"{self._size_max} bytes",
            )
        self._end = PREFIX_BYTES + size
        return max(0, self._end - len(self._buffer))

    def take(self, decoder: msgspec.msgpack.Decoder[Any]) -> Any:
        body = memoryview(self._buffer)[PREFIX_BYTES : self._end]
        try:
            return decoder.decode(body)
        except (msgspec.MsgspecError, UnicodeDecodeError, RecursionError) as error:
            raise MalformedBytes(
                f"a worker's message cannot be parsed: {error}", field="frame", evidence=bytes(body[:256])
            ) from None
        finally:
            body.release()
            del self._buffer[: self._end]

    def feed(self, data: bytes) -> Iterator[Frame]:
        """Buffer `data`, and yield each frame that is now complete."""
        self._buffer += data
        while self._buffer and not self.missing_bytes():
            yield self.take(self._decoder)
