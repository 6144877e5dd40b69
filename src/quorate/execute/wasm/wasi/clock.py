"""The WASI calls for time. The guest's clocks advance with the fuel that it uses, and a sleep advances them at once."""

from __future__ import annotations

import struct

from quorate.execute.wasm.wasi.abi import U64_MAX, CallRefused, Errno, Right
from quorate.execute.wasm.wasi.meter import VECTOR_FUEL, FuelMeter
from quorate.execute.wasm.wasi.session import WasiSession

CIVIL, MONOTONIC, PROCESS, THREAD = range(4)  # WASI's clock ids; CIVIL is the wall clock
MONOTONIC_START_NS = 10**9
"""Go's runtime crashes if the monotonic clock returns 0."""
RESOLUTION_NS = 1_000
SUBSCRIPTIONS_MAX = 4_096
_SUBSCRIPTION = struct.Struct("<QB7xI4xQ8xH6x")
_EVENT = struct.Struct("<QHB5xQ8x")
_TIMER, _READABLE, _WRITABLE = range(3)
_ABSOLUTE = 1  # the flag of a subscription whose time is a deadline, not a duration


def clock_time_get(session: WasiSession, clock: int, precision: int, time_at: int) -> None:
    session.write_number(time_at, read_clock_ns(session.meter, clock), 8)


def clock_res_get(session: WasiSession, clock: int, resolution_at: int) -> None:
    if clock > THREAD:
        raise CallRefused(Errno.INVAL)
    session.write_number(resolution_at, RESOLUTION_NS, 8)


def poll_oneoff(session: WasiSession, subscriptions_at: int, events_at: int, count: int, count_at: int) -> None:
    """Report the earliest events, and advance the clocks to them. Files and streams are always ready."""
    if not 0 < count <= SUBSCRIPTIONS_MAX:
        raise CallRefused(Errno.INVAL)
    session.meter.pay(VECTOR_FUEL * count)
    table = session.read(subscriptions_at, count * _SUBSCRIPTION.size)
    events = [_event(session, *fields) for fields in _SUBSCRIPTION.iter_unpack(table)]
    first_ns = min(wait_ns for wait_ns, _ in events)
    earliest = [event for wait_ns, event in events if wait_ns == first_ns]
    session.write(events_at, b"".join(earliest))
    session.write_number(count_at, len(earliest))
    session.meter.slept_ns += first_ns


def _event(
    session: WasiSession, userdata: int, awaited: int, source: int, time_ns: int, flags: int
) -> tuple[int, bytes]:
    """Return how long the guest must wait for a subscription, and the encoded event."""
    if awaited > _WRITABLE:
        raise CallRefused(Errno.INVAL)
    try:
        if awaited == _TIMER:
            now_ns = read_clock_ns(session.meter, source)
            return max(0, time_ns - now_ns) if flags & _ABSOLUTE else time_ns, _EVENT.pack(
                userdata, Errno.OK, awaited, 0
            )
        opened = session.descriptors.get(source, Right.POLL | (Right.READ if awaited == _READABLE else Right.WRITE))
    except CallRefused as refusal:
        return 0, _EVENT.pack(userdata, refusal.errno, awaited, 0)
    return 0, _EVENT.pack(userdata, Errno.OK, awaited, max(1, opened.inode.size - opened.offset))


def read_clock_ns(meter: FuelMeter, clock: int) -> int:
    if clock == CIVIL:
        return meter.civil_ns
    if clock == MONOTONIC:
        return min(MONOTONIC_START_NS + meter.worked_ns + meter.slept_ns, U64_MAX)
    if clock in (PROCESS, THREAD):
        return meter.worked_ns
    raise CallRefused(Errno.INVAL)
