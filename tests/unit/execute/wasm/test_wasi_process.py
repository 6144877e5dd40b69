"""The clocks, random numbers, environment and listener of a guest."""

import struct

import pytest
from tests.support.programs.wasi_guest import ANSWER, BUFFER, TEXTS, CallingGuest

from quorate.crypto.digests import blob_digest
from quorate.execute.engine import Limits
from quorate.execute.wasm.wasi.clock import CIVIL, MONOTONIC, PROCESS

SECOND = 10**9


def seconds(guest):
    return [guest.ask("clock_time_get", clock, 0) // SECOND for clock in (CIVIL, MONOTONIC, PROCESS)]


def wait(guest, *subscriptions):
    """The places of those subscriptions (type, clock or descriptor, time, absolute) whose events came."""
    table = b"".join(struct.pack("<QQQQ8xQ", place, *fields) for place, fields in enumerate(subscriptions))
    guest.session.write(TEXTS, table)
    return list(guest.session.read(BUFFER, 32 * guest.ask("poll_oneoff", TEXTS, BUFFER, len(subscriptions)))[::32])


def test_time_starts_with_the_job_and_passes_with_calls_and_with_work():
    guest = CallingGuest(started_ms=100_000, limits=Limits(fuel=10**11))
    assert [guest.ask("clock_time_get", CIVIL, 0) - 100 * SECOND for _ in range(2)] == [1_000, 2_000]
    guest.fuel -= 10**10
    assert seconds(guest) == [102, 3, 2]


@pytest.mark.parametrize(
    ("clock", "time_s", "absolute", "slept_s"),
    [(MONOTONIC, 3600, 0, 3600), (MONOTONIC, 61, 1, 60), (CIVIL, 160, 1, 60), (CIVIL, 5, 1, 0)],
)
def test_a_sleep_moves_the_clocks_to_the_first_event(clock, time_s, absolute, slept_s):
    guest = CallingGuest(started_ms=100_000)
    assert wait(guest, (0, CIVIL, 9999 * SECOND, 0), (0, clock, time_s * SECOND, absolute)) == [1]
    assert seconds(guest) == [100 + slept_s, 1 + slept_s, 0]


def test_a_stream_is_ready_before_any_timer():
    guest = CallingGuest()
    assert wait(guest, (0, CIVIL, SECOND, 0), (1, 0, 0, 0), (2, 1, 0, 0)) == [1, 2]
    assert seconds(guest) == [0, 1, 0]


def test_the_clock_stops_at_its_largest_number():
    guest = CallingGuest(started_ms=2**62)
    wait(guest, (0, CIVIL, 2**64 - 1, 0))
    assert seconds(guest)[:2] == [2**64 // SECOND] * 2


def drawn(guest):
    guest.call("random_get", BUFFER, 16)
    return guest.session.read(BUFFER, 16)


def test_random_numbers_follow_from_program_and_input_and_not_from_the_date():
    guest = CallingGuest()
    first = drawn(guest)
    assert drawn(CallingGuest(started_ms=5)) == first != drawn(guest)
    changes = [{}, {"stdin": b"a"}, {"args": ("a=",)}, {"environment": ("a=",)}, {"digest": blob_digest(b"a")}]
    changes += [{"files": {"a": b"b"}}, {"files": {"ab": b""}}]
    assert len({drawn(CallingGuest(**change)) for change in changes}) == len(changes)


def test_the_environment_is_that_of_the_job():
    guest = CallingGuest(environment=("A=é", "B="))
    assert guest.ask("environ_sizes_get", TEXTS) == 8
    guest.call("environ_get", ANSWER, BUFFER)
    assert guest.session.read(ANSWER, 8) == struct.pack("<II", BUFFER, BUFFER + 5)
    assert guest.session.read(BUFFER, 8) == "A=é\0B=\0".encode()


class Clumsy(list):
    """A listener that notes what it hears, and then fails."""

    def wrote(self, *heard):
        self.append(heard)
        raise OSError

    progressed = wrote


def test_a_listener_hears_output_log_and_progress_and_changes_nothing():
    heard, ends = Clumsy(), []
    for listener in (heard, None):
        guest = CallingGuest(listener=listener, limits=Limits(log_bytes=2))
        guest.write(1, b"out")
        guest.save("dev/stderr", b"log")
        for report in (b"400", b"1001", b"-1", b"half", b"\n", b"500\n1000\n"):
            guest.save("dev/progress", report)
        ends.append(guest.end())
    assert heard == [(1, b"out"), (2, b"log"), (400,), (1000,)]
    assert ends[0] == ends[1]
    assert (ends[0].output, ends[0].log, ends[0].files) == (b"out", b"lg", ())


def test_a_full_log_keeps_its_beginning_and_its_end():
    guest = CallingGuest(limits=Limits(log_bytes=24))
    for data in (b"start", b"." * 100, b".", b"the reason"):
        guest.write(2, data)
    assert guest.end().log == b"start\n[...]\n..the reason"
