"""Which seed a job gets, and what follows from a record about the clock or about secret random numbers."""

from types import SimpleNamespace

import pytest

from quorate.client.drafting.seeds import choose_seed, with_hidden_seed
from quorate.client.records.clock_and_seed_check import NO_SECRET
from quorate.client.records.draft_origin import Origin, accept_any_run
from quorate.client.records.run_record_check import RunRecord
from quorate.errors import BadScript
from quorate.scripts.request import RunRequest


def record_of(*records, **origin):
    parts = [SimpleNamespace(record=record, files={}) for record in records]
    return RunRecord(Origin(folder=b"", sent=(), read_ns=0, script="job.py", **origin), parts)


def seed_of(code, data_keys=(), **options):
    data = [SimpleNamespace(key=key) for key in data_keys]
    request, kind = with_hidden_seed(RunRequest(program="job.py", **options), code, data)
    return choose_seed(request, (), {"job.py": code}), kind


def test_a_run_that_overwrote_a_file_named_by_the_time_counts_only_if_the_user_accepts_it():
    overwritten = b"overwritten\0/run_1203.txt\0"
    with pytest.raises(BadScript, match=r"overwrote its own run_1203\.txt"):
        record_of(overwritten).require_complete(None)
    record_of(overwritten).require_complete(accept_any_run)
    accepted = record_of(overwritten, skips_missing=True)
    accepted.require_complete(None)
    assert "overwrote its own run_1203.txt" in accepted.notes()[0]


def test_secret_numbers_need_a_fresh_seed_or_get_a_note():
    drawn = b"random\0\0secret\0\0"
    with pytest.raises(BadScript, match="secret random numbers"):
        record_of(drawn, seed_kind="derived").require_complete(None)
    for kind, notes in (("fresh", []), ("known", [NO_SECRET])):
        record = record_of(drawn, seed_kind=kind)
        record.require_complete(None)
        assert record.notes() == notes


def test_runs_that_took_one_seed_from_the_clock_get_a_note():
    first, second = b"clock_seed\0" b"1700000000\0", b"clock_seed\0" b"1700000001\0"  # fmt: skip
    assert record_of(first, second).notes() == []
    assert record_of(first, second, first).notes()[0].startswith("2 runs took the same seed")


@pytest.mark.parametrize(
    ("code", "options", "kind"),
    [
        (b"import os, secrets", {}, "fresh"),
        (b"from random import SystemRandom", {}, "fresh"),
        (b"from cryptography.fernet import Fernet", {}, "fresh"),
        (b"open('secrets.toml')", {}, "derived"),
        (b"import secrets", {"seed": 1}, "known"),
        (b"import secrets", {"public": True}, "known"),
    ],
)
def test_only_a_sealed_script_that_asks_for_secrets_gets_a_new_seed_each_time(code, options, kind):
    first, again = seed_of(code, **options), seed_of(code, **options)
    assert (first[1], first != again) == (kind, kind == "fresh")


def test_the_default_seed_follows_the_data_sets_and_a_named_one_does_not():
    old, new = bytes(32), bytes([1]) * 32
    assert seed_of(b"", [old]) == seed_of(b"", [old]) != seed_of(b"", [new])
    assert seed_of(b"", [old], seed=1) == seed_of(b"", [new], seed=1)
