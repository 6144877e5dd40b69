"""Describes the program of a native job. Its bytes are the encoded package lock, and `entry` names its edition."""

from __future__ import annotations

from quorate.crypto.digests import blob_digest
from quorate.errors import MalformedBytes
from quorate.execute.native.editions import FIRST_EDITION, Edition
from quorate.model.locks.environment_lock import EnvironmentLock
from quorate.model.locks.source_lock import decode_lock
from quorate.model.locks.wheel_lock import WheelLock
from quorate.model.program import GIVEN, NATIVE, Program
from quorate.model.serialization.codec import decode, encode

NO_WHEELS = WheelLock(wheels=())
NO_PACKAGES = EnvironmentLock(conda=(), wheels=())


def native_program(
    lock: WheelLock | EnvironmentLock, maker: str = "", edition: Edition | None = None
) -> tuple[Program, bytes]:
    """Return the program and its bytes. An `EnvironmentLock` needs an `edition`. `maker` demands a processor vendor."""
    if isinstance(lock, WheelLock):
        edition = FIRST_EDITION  # no other edition supports a WheelLock
    assert edition is not None
    description = encode(lock)
    program = Program(
        kind=NATIVE,
        digest=blob_digest(description),
        size_bytes=len(description),
        profile="command",
        entry=edition.entry(maker),
        wasm_tier="none",
        dependencies=(),
        given=GIVEN,
    )
    return program, description


def lock_of(description: bytes) -> EnvironmentLock:
    """Decode the package lock from the bytes of a native program of any edition. Raises MalformedBytes."""
    try:
        return EnvironmentLock(conda=(), wheels=decode(description, WheelLock).wheels)
    except MalformedBytes:
        return decode_lock(description)
