"""Frames (MessagePack with a length prefix), and the messages between the pool and its workers.

The pool does not trust its workers. The size of a frame is limited, decoding is strict, and a worker that sends a wrong
frame is killed.
"""

from __future__ import annotations

from collections.abc import Iterator
from functools import cache
from typing import Any

import msgspec

from quorate.errors import MalformedBytes, QuorateError
from quorate.execute.engine import Limits, RunEnd
from quorate.model.runs.trap import RunStatus
from quorate.model.runs.workspace import RunFiles, Workspace
from quorate.model.units import KIB, MIB

FRAME_BYTES_MAX = 128 * MIB
UNANSWERED = 0
"""The number of frames that need no answer. No step has it."""
READ_BYTES = 64 * KIB
"""Small enough for the heap of the C library. A larger buffer would be mapped and unmapped at each read, which costs as
much as half of a small run."""
EXIT_REFUSED = 65
"""The exit code of a compiler process whose output is a RefusedTask."""
PREFIX_BYTES = 4
ANY_SIZE = 256**PREFIX_BYTES


class Frame(msgspec.Struct, frozen=True, array_like=True, tag=True, forbid_unknown_fields=True):
    """Base of every message. `number` names the step that it starts or ends."""


class Setup(Frame, frozen=True):
    """The first message to a worker: how to jail itself, and which engine runs bytecode contracts. `prepared` has the
    descriptors that the worker has inherited, by program and name. `shared_buffer` is a descriptor too."""

    parent: int
    data_bytes: int
    niceness: int
    contract_engine: str
    prepared: dict[bytes, dict[str, int]]
    shared_buffer: int


class CompileOrder(Frame, frozen=True):
    """The only message to a compiler process: how to jail itself, the size of the module that follows, and the
    newest `engine` that the module may need."""

    parent: int
    data_bytes: int
    niceness: int
    minimum: tuple[str, ...]
    cpu_s: float
    module_bytes: int
    engine: int
    threads: int


class LoadModule(Frame, frozen=True):
    """Load a module. `artefact` is compiled code that the pool has verified; if it is empty, the worker compiles the
    module. A load with the number UNANSWERED gets no answer."""

    number: int
    digest: bytes
    module: bytes
    artefact: bytes
    wants_artefact: bool


class RunTask(Frame, frozen=True):
    """Run a loaded module. `dependencies` has the digests of the other loaded modules that belong to the program."""

    number: int
    digest: bytes
    id: bytes
    profile: str
    entry: str
    args: tuple[str, ...]
    stdin: bytes
    world: bytes
    limits: Limits
    given: tuple[str, ...]
    dependencies: tuple[bytes, ...]
    workspace: Workspace
    started_ms: int
    is_stoppable: bool


class RunBatch(RunTask, frozen=True):
    """Run one program several times, in order, each time with another input. `stdin` is empty."""

    inputs: tuple[bytes, ...]


class Withdraw(Frame, frozen=True):
    """Do not start this run, unless it has already started."""

    number: int


class Forget(Frame, frozen=True):
    digest: bytes


class DataBlock(Frame, frozen=True):
    """The answer to `AskBlock`."""

    plaintext: bytes


class AskBlock(Frame, frozen=True):
    """The running guest waits for a block of the data set at `place` in its workspace."""

    number: int
    place: int
    block: int


class Saved(Frame, frozen=True):
    """The guest of a stoppable run has saved. If it is stopped now, this is how it has ended."""

    number: int
    end: RunEnd


class Repeating(Frame, frozen=True):
    """A guest has crashed, and the worker needs more time to find its bill. It says so once for each step."""

    number: int


class WorkerReady(Frame, frozen=True):
    """The first message from a worker: it is in its jail, and these layers are active."""

    layers: tuple[str, ...]
    engine_version: str
    artefact_kind: str


class Unfit(Frame, frozen=True):
    """Sent instead of WorkerReady if this machine cannot run workers."""

    message: str


class Loaded(Frame, frozen=True):
    """The module is compiled, or it is invalid. Runs of an invalid module are refused."""

    number: int
    artefact: bytes


class Withdrawn(Frame, frozen=True):
    number: int


class RefusedTask(Frame, frozen=True):
    """The run can never succeed. `kind` is the class of the UserError."""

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


class DoneBatch(Frame, frozen=True):
    """The results of the first inputs of a batch: at least one, maybe not all."""

    number: int
    ends: tuple[RunEnd, ...]
    memory_peak_bytes: int
    cpu_us: int
    wall_us: int


ToWorker = Setup | LoadModule | RunTask | RunBatch | Withdraw | Forget | DataBlock
FromWorker = (
    WorkerReady | Unfit | Loaded | Withdrawn | RefusedTask | DoneTask | DoneBatch | AskBlock | Saved | Repeating
)

_encoder = msgspec.msgpack.Encoder()


def refusal_of(number: int, fault: QuorateError, field: str) -> RefusedTask:
    return RefusedTask(number, type(fault).__name__, fault.message, field, fault.limit, fault.fix)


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
        """What the first frame lacks at least. Once this has returned 0, `take` the frame."""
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
        except (msgspec.MsgspecError, UnicodeDecodeError, RecursionError) as fault:
            raise MalformedBytes(
                f"a worker's message cannot be parsed: {fault}", field="frame", evidence=bytes(body[:256])
            ) from None
        finally:
            body.release()
            del self._buffer[: self._end]

    def feed(self, data: bytes) -> Iterator[Frame]:
        """Yields the frames that `data` completes."""
        self._buffer += data
        while self._buffer and not self.missing_bytes():
            yield self.take(self._decoder)
