"""The flood clause of the template, changed in every way that must be refused, and the events that it takes."""

from __future__ import annotations

import json
import os
from typing import Any

import pytest
from tests.support.repository import ROOT

from quorate.crypto.signing import Identity
from quorate.errors import BadEvent, BadText, StaleText, TooFewSignatures
from quorate.model.signing.identity import DEFAULT_SUITE
from quorate.model.units import DAY_MS, HOUR_MS
from quorate.model.users.grant import did_of
from quorate.products.clauses.rules.clause import Clause
from quorate.products.clauses.rules.conditions import amount_of, answer_words, goes_on, is_met, output_of
from quorate.products.clauses.rules.cover import event_key
from quorate.products.clauses.rules.events import checked_event, read_event, require_labels, signed_event
from quorate.products.clauses.rules.name_bindings import pinned
from quorate.products.clauses.rules.parser import checked_clause, read_clause
from quorate.products.clauses.rules.triggers import after_event, due_event, start_ms
from quorate.texts.cel import Fault
from quorate.texts.signed import CLAUSE_TYPE, EVENT_TYPE, SignedText, sign
from quorate.texts.strict_parsers import time_ms, time_text

KEYS = {name: Identity.generate(DEFAULT_SUITE, os.urandom) for name in ("office", "insurer", "ministry", "met-office")}
NAMES = {name: did_of(key.node_id) for name, key in KEYS.items()} | {"cover": "c" * 64, "farmers-fund": "f" * 64}
FILES = dict.fromkeys(("flood.py", "loss.py", "terrain.csv", "parcels.csv"), "0" * 64)
FLOOD = pinned((ROOT / "examples/flood/flood.toml").read_bytes(), NAMES, FILES, "flood.toml").decode()
ON_RAIN = FLOOD[FLOOD.index('event = "rain') : FLOOD.index('keep = "')]
NOW_MS = time_ms("2030-06-01T06:00:00Z", "now")
RAIN = {"specversion": "1.0", "id": "ev-118", "source": "rain/mono", "type": "rain", "region": "TG"}


def text(*changes: str) -> bytes:
    """`changes` are pairs of old and new."""
    changed = FLOOD
    for old, new in zip(changes[::2], changes[1::2], strict=True):
        assert old in changed
        changed = changed.replace(old, new, 1)
    return changed.encode()


def flood(*changes: str) -> Clause:
    return read_clause(text(*changes), "flood.toml")


def signed(data: bytes, *names: str) -> SignedText:
    return sign(CLAUSE_TYPE, data, *(KEYS[name] for name in names))


def rain(**fields: Any) -> bytes:
    return json.dumps(RAIN | {"time": time_text(NOW_MS), "data": {"mm_24h": 143}} | fields).encode()


def envelope(payload: bytes, sender: str = "met-office") -> bytes:
    return sign(EVENT_TYPE, payload, KEYS[sender]).to_bytes()


@pytest.mark.parametrize(
    ("old", "new", "said"),
    [
        ("version = 1", "version = " + "[" * 5000, "nested too deeply"),
        ("needed = 2", "needed = 2\ncolour = 1", "unknown key `colour`; fix: use only clause, version, "),
        ("private = true", "privat = true", r"step\[1\]: unknown key `privat`"),
        ('risk = "flood"\n', "", "missing key `risk`; fix: add risk$"),
        ("needed = 2", "needed = 4", "needed: the number of required signatures is 4"),
        ("needed = 2", "needed = true", "needed: expected `int`"),
        ('"ministry"]', f'"{NAMES["office"]}"]', "twice"),
        ('"ministry"]', '"nobody"]', r"under \[names\]"),
        ("event.data.mm_24h > 120", "size(event.data)", "on.when: the expression must give a yes or no"),
        ("output.depth_cm > 40", "'deep'", "go_on: the expression must give a yes or no"),
        ("steps.loss.total", "1.5", "no whole number"),
        ("steps.loss.total", "steps.los.total", "not an earlier step"),
        ('from = ["met-office"]\n', "", "the key `from` is missing"),
        ('late = "2d"', 'missed = "last"', "on.missed: the key `missed` has no meaning"),
        ('late = "2d"', 'every = "0 6 * * *"', "exactly one of"),
        ('keep = "10y"', 'keep = "1d"', "not longer than"),
        (ON_RAIN, 'every = "0 6 30 2 *"\nmissed = "last"\n', "never matches a date"),
        (ON_RAIN, 'every = "0 6 * * *"\n', "the key `missed` is missing from the clause file; fix: add missed = "),
        (ON_RAIN, 'every = "1m"\n', "is not a valid schedule"),
        (ON_RAIN, 'after = "flood"\n', "never end"),
        ('run = "flood.py"', 'run = "flood.qasm"', "not a supported kind"),
        ('run = "flood.py"', 'run = "../flood.py"', "not a supported kind"),
        ('"terrain.csv" = "file"', '"../key" = "file"', "not a valid name for an input"),
        ('"terrain.csv" = "file"', '"terrain.csv" = "steps.loss"', "not a valid source"),
        ("private = true", "private = false", "would publish it"),
        ("private = true", 'private = true\nproof = "trust"', "proof"),
        ('name = "loss"', 'name = "flood"', "used twice"),
        ("at_most = 500_000", "private = true", "has no meaning with `pay`"),
        ("[names]", '[[step]]\nname = "more"\nrun = "loss.py"\n[names]', "comes after the payment"),
        ("[names]", '[late]\nrun = "loss.py"\ninput = { a = "steps.flood" }\n[names]', "not a valid source"),
        (
            'pay = "cover" ',
            'call = "cover.add"\narguments = [".steps.loss.total"]\n[[step]]\npay = "cover"',
            "the arguments of a call are public",
        ),
        (f'"loss.py" = "{"0" * 64}"\n', "", "loss.py has no digest"),
        ("# Pays", "# \u202ePays", "invisible character"),
    ],
    ids=lambda value: ascii(value[:12]),  # short of the first digit of an id, which differs in each process
)
def test_a_bad_text_is_refused_by_its_key(old: str, new: str, said: str) -> None:
    with pytest.raises(BadText, match=rf"^flood\.toml.*{said}"):
        flood(old, new)


def test_every_kind_of_step_is_read() -> None:
    more = '[[step]]\nname = "zip"\nrun = "squeeze"\n'
    more += '[[step]]\nname = "again"\nrun = "loss.py"\ncredentials = [{ type = "model", from = ["ministry"] }]\n'
    more += '[[step]]\nname = "note"\ncall = "cover.add"\narguments = ["steps.flood.depth_cm"]\n[[step]]\nname = "pay"'
    clause = flood('[[step]]\nname = "pay"', more)
    assert [step.kind for step in clause.steps] == ["script", "script", "function", "script", "call", "pay"]
    assert clause.step("again").credentials[0].issuers == (NAMES["ministry"],)
    assert (flood().cost_micro_max, clause.cost_micro_max) == (200_000, None)
    with pytest.raises(BadText, match=r"flood\.py: the file differs"):
        clause.require_files(dict.fromkeys([*FILES, "parcels.csv"], b"other"))


def test_a_new_version_needs_the_old_authorities_too() -> None:
    with pytest.raises(TooFewSignatures, match="1 of 3"):
        checked_clause(signed(text(), "office", "met-office"))
    standing, _ = checked_clause(signed(text("version = 1", "version = 2"), "office", "insurer"))
    for stale in (text(), text("version = 1", "version = 2", "> 120", "> 1")):
        with pytest.raises(StaleText):
            checked_clause(signed(stale, "office", "insurer"), standing=standing)
    coup = text("version = 1", "version = 3", '"office", "insurer", "ministry"', '"office"', "needed = 2", "needed = 1")
    with pytest.raises(TooFewSignatures, match="flood@2 must also sign"):
        checked_clause(signed(coup, "office"), standing=standing)
    assert checked_clause(signed(coup, "office", "ministry"), standing=standing)[0].id == "flood@3"


def test_a_fork_has_its_own_name_and_takes_the_events_of_its_own_region() -> None:
    togo, moved = flood(), ('region = "TG"', 'region = "BJ"')
    with pytest.raises(BadText, match='clause = "flood-bj"'):
        checked_clause(signed(text(*moved, "version = 1", "version = 2"), "office", "insurer"), standing=togo)
    benin = flood(*moved, 'clause = "flood"', f'clause = "flood-bj"\nfork_of = "{togo.digest}"')
    require_labels(benin, event := read_event(rain(region="BJ")))
    with pytest.raises(BadEvent, match="region"):
        require_labels(togo, event)


BAD_EVENTS = {
    "is not signed": rain(),
    "event: the event is not signed": SignedText(EVENT_TYPE, rain()).to_bytes(),
    "is not valid for this document": SignedText(
        EVENT_TYPE, rain(), sign(EVENT_TYPE, b"{}", KEYS["met-office"]).signatures
    ).to_bytes(),
    "not the expected one": signed(rain(), "met-office").to_bytes(),
    "accepts no events from office": envelope(rain(), "office"),
    "region: the event's region is BJ": envelope(rain(region="BJ")),
    "domain: the event's domain is health": envelope(rain(domain="health")),
    "source: the event's source is rain/oti": envelope(rain(source="rain/oti")),
    "specversion": envelope(rain(specversion="0.3")),
    "mm_24h is missing": envelope(rain(data={})),
    "mm_24h is no number": envelope(rain(data={"mm_24h": "143"})),
    "NaN": envelope(rain(data={"mm_24h": float("nan")})),
    "given twice": envelope(rain().replace(b"143", b'1, "mm_24h": 143')),
    "too old": envelope(rain(time=time_text(NOW_MS - 2 * DAY_MS - 1))),
    "in the future": envelope(rain(time=time_text(NOW_MS + HOUR_MS))),
    "16,384 bytes": envelope(rain(subject="x" * 20_000)),
}


@pytest.mark.slow
@pytest.mark.parametrize("said", BAD_EVENTS)
def test_a_bad_event_is_refused(said: str) -> None:
    with pytest.raises(BadEvent, match=said):
        is_met(flood(), checked_event(BAD_EVENTS[said], flood(), NOW_MS))


def test_an_event_is_known_by_its_content() -> None:
    sent = signed_event(json.dumps(RAIN | {"data": {"mm_24h": 143}}).encode(), KEYS["met-office"], NOW_MS - 5)
    event, dry = checked_event(sent.to_bytes(), flood(), NOW_MS), read_event(rain(data={"mm_24h": 120}))
    assert (event.at_ms, is_met(flood(), event), is_met(flood(), dry)) == (NOW_MS - 5, True, False)
    assert answer_words(flood(), dry, met=False) == "120 mm in 24 h, not over 120"
    assert read_event(rain()).content == event.content != dry.content


@pytest.mark.parametrize(
    "when", ["event.data.mm_24h != 0", "!(0 == event.data.mm_24h)", "event.data.mm_24h > 1 || true"]
)
def test_no_wording_lets_a_bad_reading_pass(when: str) -> None:
    for data in ({}, {"mm_24h": "143"}):
        with pytest.raises(BadEvent):
            is_met(flood("event.data.mm_24h > 120", when), read_event(rain(data=data)))
    assert not is_met(flood('when = "', 'when = "has(event.data.mm_24h) && '), read_event(rain(data={})))


def test_only_a_whole_amount_is_paid_and_no_more_than_the_most() -> None:
    first, _, pay = flood().steps
    event = read_event(rain())

    def amount(output: bytes) -> int | Fault:
        return amount_of(pay, event, {"loss": output_of(output)})

    assert (amount(b'{"total": 412000}'), amount(b'{"total": 900000}')) == (412_000, 500_000)
    for odd in (b'{"total": -1}', b'{"total": 1.5}', b'{"total": "1"}', b'{"total": 1, "total": 2}', b"Traceback"):
        assert isinstance(amount(odd), Fault)
    assert isinstance(goes_on(first, event, {"flood": {}}), Fault)


def test_a_forecast_starts_before_its_time_or_not_at_all() -> None:
    clause = flood('event = "rain/mono"', 'forecast = "rain/mono"\nat = "peak"\nlead = "6h"')

    def start(ahead_ms: int) -> int:
        return start_ms(clause, read_event(rain(data={"peak": time_text(NOW_MS + ahead_ms)})), NOW_MS) - NOW_MS

    assert (start(DAY_MS), start(HOUR_MS)) == (18 * HOUR_MS, 0)
    with pytest.raises(BadEvent, match="has already passed"):
        start(0)


@pytest.mark.parametrize(("missed", "made_up"), [("last", "2030-06-01T06:00:00Z"), ("none", None)])
def test_a_schedule_makes_up_what_the_clause_says(missed: str, made_up: str | None) -> None:
    clause = flood(ON_RAIN, f'every = "0 6 * * *"\nmissed = "{missed}"\n')
    on_time, late = (due_event(clause, NOW_MS - 3 * DAY_MS, NOW_MS + after_ms) for after_ms in (0, HOUR_MS))
    assert (on_time and on_time.at_ms, late and late.id) == (NOW_MS, made_up)
    assert due_event(clause, NOW_MS, NOW_MS - DAY_MS) is None


def test_two_schedules_that_are_due_at_once_are_two_events_for_a_cover() -> None:
    daily = ON_RAIN, 'every = "0 6 * * *"\nmissed = "last"\n'
    clauses = flood(*daily), flood(*daily, 'clause = "flood"', 'clause = "drought"')
    events = [due_event(clause, NOW_MS - DAY_MS, NOW_MS) for clause in clauses]
    assert len({event_key(event.source, event.id) for event in events if event}) == 2


def test_the_end_of_a_case_tells_no_private_output() -> None:
    notice = flood(ON_RAIN, 'after = "flood"\n', 'clause = "flood"', 'clause = "notice"')
    event = after_event(notice, flood(), "7c1e", "paid", NOW_MS, {"flood": {"depth_cm": 89}, "loss": {"total": 1}})
    assert event
    assert event.data["steps"] == {"flood": {"depth_cm": 89}}
    assert after_event(notice, flood(), "7c1e", "failed", NOW_MS, {}) is None
