"""The format of the machine code file that a worker maps: the engine's code, the module's outline (its declarations),
the outline's size, and a MAC. The engine reads only the code. With the outline, a worker never needs the module."""

from __future__ import annotations

import contextlib
import os
from collections.abc import Iterator

import msgspec

from quorate.execute import linux_calls
from quorate.execute.wasm.sections import Outline
from quorate.files.user_cache import forbids_execution
from quorate.model.program import FIRST_ENGINE

CODE = "code"
"""The name of this file among those that a worker for a large program inherits."""
MAC_BYTES = 32
_SIZE_BYTES = 4
_COPY_BYTES = 1 << 30


def trailer_of(outline: Outline) -> bytes:
    """Return the bytes between the code and the MAC: the encoded outline and its size."""
    fields = tuple(outline)
    if outline.engine == FIRST_ENGINE:  # earlier releases share the cache, and parse only these fields
        fields = fields[: Outline._fields.index("engine")]
    encoded = msgspec.msgpack.encode(fields)
    return encoded + len(encoded).to_bytes(_SIZE_BYTES, "little")


@contextlib.contextmanager
def executable_path(descriptor: int) -> Iterator[str]:
    """Yield a path from which the engine can map the code. On a `noexec` mount, it is that of a copy in memory."""
    if not forbids_execution(descriptor):
        yield f"/proc/self/fd/{descriptor}"
        return
    with open(linux_calls.memfd_create("machine code"), "wb", buffering=0) as copy:
        while os.sendfile(copy.fileno(), descriptor, copy.tell(), _COPY_BYTES):
            pass
        yield f"/proc/self/fd/{copy.fileno()}"


def outline_in(descriptor: int, has_functions: bool = True) -> Outline:
    """Read the outline from a file whose MAC was checked. Raises ValueError or OSError for another format. Without
    `has_functions`, the list of functions is skipped, as a runtime's list is slower to decode than its code to map."""
    end = os.fstat(descriptor).st_size - MAC_BYTES - _SIZE_BYTES
    size = int.from_bytes(os.pread(descriptor, _SIZE_BYTES, end), "little")
    try:
        encoded = os.pread(descriptor, min(size, end), end - size)
        if not has_functions:
            fields = zip(Outline._fields, msgspec.msgpack.decode(encoded, type=list[msgspec.Raw]), strict=False)
            encoded = msgspec.msgpack.encode([() if name in ("functions", "bodies") else raw for name, raw in fields])
        return msgspec.msgpack.decode(encoded, type=Outline)
    except msgspec.MsgspecError as error:
        raise ValueError(f"the machine code has no outline: {error}") from None
