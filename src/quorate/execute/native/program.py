"""The program of a native job: its bytes are the lock of its wheels, and its entry names all else that a result depends
on."""

from __future__ import annotations

from functools import cache

from quorate.crypto.digests import blob_digest, digest
from quorate.execute.native.rootfs import PYTHON_VERSION, root_digest
from quorate.execute.pins.pinning import pins_digest
from quorate.model.codec import decode, encode
from quorate.model.program import GIVEN, NATIVE, Program
from quorate.model.wheel_lock import WheelLock

MAKERS = ("amd", "intel")
NO_WHEELS = WheelLock(wheels=())


@cache
def entry(maker: str = "") -> str:
    """With `maker`, only providers with such a processor run the job."""
    edition = digest("native edition", root_digest(), pins_digest())
    return f"python {PYTHON_VERSION} {edition.hex()[:16]} {maker}".rstrip()


def native_program(lock: WheelLock, maker: str = "") -> tuple[Program, bytes]:
    description = encode(lock)
    program = Program(
        kind=NATIVE,
        digest=blob_digest(description),
        size_bytes=len(description),
        profile="command",
        entry=entry(maker),
        wasm_tier="none",
        dependencies=(),
        given=GIVEN,
    )
    return program, description


def lock_of(description: bytes) -> WheelLock:
    """Raises MalformedBytes."""
    return decode(description, WheelLock)
