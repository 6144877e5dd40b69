"""Types for ids and amounts. Field names end with their unit.

A `Digest` is 32 bytes of BLAKE3-256, a `NodeId` is the digest of a public key bundle, and amounts are unsigned
integers. Use the annotated types for the fields of values, so that the decoder rejects out-of-range data from peers.
"""

from __future__ import annotations

from typing import Annotated, NewType, TypeAlias

import msgspec

from quorate.errors import InvalidField

Digest = NewType("Digest", bytes)
NodeId = NewType("NodeId", bytes)
JobId = NewType("JobId", bytes)
MicroCredits = NewType("MicroCredits", int)
Fuel = NewType("Fuel", int)
Millis = NewType("Millis", int)

AMOUNT_MAX = 2**63 - 1
"""The largest amount, so that SQLite and 64-bit peers hold every value exactly."""
DIGEST_BYTES = 32
KIB = 1 << 10
MIB = 1 << 20
LARGE_MEMORY_BYTES_MAX = 1 << 44
"""The most memory of a native job of the second edition: 16 TiB."""
MINUTE_MS = 60_000
HOUR_MS = 3_600_000
DAY_MS = 24 * HOUR_MS
LOG_BYTES_MAX = 65_536
"""How many bytes of the error output of one run are kept."""
ROSTER_MAX = 4096  # providers in a roster, the list of a job's candidates
COHORT_MAX = 64
"""The maximum number of members in one round."""
LEDGER_KEYS_MAX = 64
"""The maximum number of validators of one ledger."""
ROUNDS_MAX = 3
"""The maximum number of rounds of one job (protocol rule R7)."""
CLOCK_SKEW_MS_MAX = 300_000
"""How far the clocks of two machines may be apart."""

_32 = msgspec.Meta(min_length=32, max_length=32)
_UP = msgspec.Meta(ge=0, le=AMOUNT_MAX)  # the range of an unsigned amount
_SHORT = msgspec.Meta(max_length=128)

Hash: TypeAlias = Annotated[Digest, _32]
Node: TypeAlias = Annotated[NodeId, _32]
Job32: TypeAlias = Annotated[JobId, _32]
Bytes32: TypeAlias = Annotated[bytes, _32]
Micro: TypeAlias = Annotated[MicroCredits, _UP]
FuelAmount: TypeAlias = Annotated[Fuel, _UP]
Ms: TypeAlias = Annotated[Millis, _UP]
Count: TypeAlias = Annotated[int, _UP]
Small: TypeAlias = Annotated[int, msgspec.Meta(ge=0, le=2**31 - 1)]
"""A small count. It is a number in JSON, where a plain `int` is a string."""
Word: TypeAlias = Annotated[str, _SHORT]
"""A short text: a name, a label, a version."""
KeyBytes: TypeAlias = Annotated[bytes, msgspec.Meta(max_length=4096)]
"""A public key, an encapsulation or a proof."""
Measurement: TypeAlias = Annotated[bytes, msgspec.Meta(max_length=64)]
"""The digest of the code in an enclave."""
Members: TypeAlias = Annotated[tuple[Node, ...], msgspec.Meta(max_length=COHORT_MAX)]


def digest_named(text: str, field: str = "digest") -> Digest:
    """Parse a digest from 64 hexadecimal characters, or raise InvalidField."""
    if len(text) != 2 * DIGEST_BYTES or text.strip("0123456789abcdef"):
        limit = f"{2 * DIGEST_BYTES} characters of 0-9a-f"
        raise InvalidField(
            f"{text[:80]!r} is not a valid digest", field=field, limit=limit, fix="pass the complete digest"
        )
    return Digest(bytes.fromhex(text))


def format_roughly(span_ms: int) -> str:
    """Return a span of time, rounded to whole seconds, minutes, hours or days, such as `3 h`."""
    if span_ms < MINUTE_MS:
        return f"{round(span_ms / 1000)} s"
    if span_ms < 2 * HOUR_MS:
        return f"{round(span_ms / MINUTE_MS)} min"
    if span_ms <= 36 * HOUR_MS:
        return f"{round(span_ms / HOUR_MS)} h"
    return f"{round(span_ms / DAY_MS)} days"
