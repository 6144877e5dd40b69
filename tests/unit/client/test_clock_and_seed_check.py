"""What follows from a record about the clock or about secret random numbers."""

from types import SimpleNamespace

import pytest

from quorate.client.records.draft_origin import Origin
from quorate.client.records.run_record_check import RunRecord
from quorate.errors import BadScript


def record_of(*records, **origin):
    parts = [SimpleNamespace(record=record, files={}, cpu_ms=300, ok=True) for record in records]
    return RunRecord(Origin(folder=b"", sent=(), read_ns=0, script="job.py", **origin), parts)


def test_a_run_that_overwrote_a_file_named_by_the_time_counts_only_if_the_user_accepts_it():
    overwritten = b"overwritten\0/run_1203.txt\0"
    with pytest.raises(BadScript, match=r"overwrote its own run_1203\.txt"):
        record_of(overwritten).require_complete(None)
    accepted = record_of(overwritten, skips_missing=True)
    accepted.require_complete(None)
    assert "overwrote its own run_1203.txt" in accepted.notes()[0]


@pytest.mark.parametrize("kind", ["durations", "timeouts"])
def test_a_span_counts_only_if_it_is_longer_than_all_computing(kind):
    record_of(f"{kind}\0{512}\0".encode()).require_complete(None)
    for text in ("0", "300", "many"):
        record = f"{kind}\0{text}\0".encode()
        with pytest.raises(BadScript, match="leaves out the time of computing"):
            record_of(record).require_complete(None)
        record_of(record, allowed=("simulated-clock",)).require_complete(None)


def test_an_uploaded_or_copied_job_is_rejected_for_a_duration_too():
    record = record_of(b"durations\0" b"0\0")  # fmt: skip
    assert record.name_acceptance().for_command_line() == "--allow simulated-clock"
    assert record.lack_error("send it", "accept it").fix == "remove the measurement; or accept it"
    record.accept(["simulated-clock"], skips_missing=False)
    assert record.lack_error("send it", "accept it") is None


def test_secret_numbers_need_a_secret_seed():
    drawn = b"random\0\0secret\0\0"
    with pytest.raises(BadScript, match=r"secret random numbers.*allow=\['known-seed'\]"):
        record_of(drawn, seed_kind="derived").require_complete(None)
    record_of(b"random\0\0", seed_kind="derived").require_complete(None)
    record = record_of(drawn)
    record.require_complete(None)
    assert record.notes() == []


def test_runs_that_took_one_seed_from_the_clock_get_a_note():
    first, second = b"clock_seed\0" b"1700000000\0", b"clock_seed\0" b"1700000001\0"  # fmt: skip
    assert record_of(first, second).notes() == []
    assert record_of(first, second, first).notes()[0].startswith("2 runs took the same seed")
