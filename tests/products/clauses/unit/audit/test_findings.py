"""What follows from entries alone: orphans, the way to a payment, files that are due, and the first difference."""

from typing import Any

import pytest
from msgspec.structs import replace

from quorate.errors import BrokenLog, InvalidField
from quorate.model.runs.output import Output
from quorate.model.runs.workspace import RunFile
from quorate.products.clauses.agent.rerun import first_difference
from quorate.products.clauses.audit.file_retention import due_files
from quorate.products.clauses.audit.index import FileUse
from quorate.products.clauses.audit.lineage import links_of, links_through
from quorate.products.clauses.audit.orphan_entries import OrphanSearch
from quorate.products.clauses.rules import log_entries as told

LABELS = told.EntryLabels(clause="flood@1", region="TG", domain="water", risk="flood", model="-")
CLAUSE, EVENT, CODE, OUT, FILE = (digit * 64 for digit in "12345")


def paid_case() -> list[told.Entry]:
    at: dict[str, Any] = {"at_ms": 1, "labels": LABELS}
    of = at | {"case": "7c1e", "attempt": 1}
    allowed = {"allowed": True, "rule": "-", "policies": (), "question": FILE, "providers": 4, "left_out": {}}
    decision = told.StepJudged(**of, **allowed, step="loss", credentials=(), policy="", shadow=())
    rain = told.StepInput(name="rain", source="event.data", digest=FILE, salted=False)
    return [
        told.LogOpened(**at, origin="o", key="k", network="n", owner="w", binding=FILE),
        told.TextPublished(**at, text="clause", name="flood", version=1, digest=CLAUSE, envelope=FILE),
        told.CaseStarted(**of, clause=CLAUSE, trigger="event", source="rain", event_id="ev", event=EVENT),
        decision,
        told.StepSubmitted(**of, step="loss", job="aa", program=CODE, private=False, inputs=(rain,)),
        told.StepVoted(
            **of, step="loss", job="aa", verified=True, agreed=4, asked=4, receipt="6" * 64, output=OUT, reason=""
        ),
        replace(decision, step="pay"),
        told.PaymentAsked(**of, step="pay", contract="c", event="e", to="fund", amount_micro=7, trail="t"),
        told.PaymentApproved(**of, step="pay", witness="w", job="bb", receipt="7" * 64),
        told.PaymentMade(**of, step="pay", job="bb", to="fund", amount_micro=7),
        told.CaseEnded(**of, end="paid", reason=""),
    ]


def orphans_in(entries: list[told.Entry]) -> str:
    search = OrphanSearch()
    for place, entry in enumerate(entries):
        search.read(place, entry)
    return "\n".join(search.findings)


@pytest.mark.parametrize(
    ("left_out", "said"),
    [
        (0, "entry 0 opens the log"),
        (1, "no clause flood@1 was published"),
        (2, "no case 7c1e of flood@1 was started"),
        (3, "no decision has allowed step loss"),
        (4, "no job aa was submitted"),
        (6, "no decision has allowed step pay"),
        (7, "nothing was owed"),
    ],
)
def test_an_entry_without_its_cause_is_an_orphan(left_out: int, said: str) -> None:
    entries = paid_case()
    assert orphans_in(entries) == ""
    del entries[left_out]
    assert said in orphans_in(entries)


def test_an_entry_without_a_label_is_neither_made_nor_read() -> None:
    with pytest.raises(InvalidField, match=r"labels\.risk"):
        told.EntryLabels(clause="flood@1", region="TG", domain="water", risk="", model="-")
    for unlabelled in (b'"risk":""', b'"risks":"flood"'):
        with pytest.raises(BrokenLog, match="risk"):
            told.entry_of(told.entry_bytes(paid_case()[5]).replace(b'"risk":"flood"', unlabelled))


def test_a_payment_leads_back_to_its_trigger_and_a_program_on_to_the_payment() -> None:
    links = links_of(list(enumerate(paid_case()))[2:])
    whole = "clause trigger decision code input run proof output decision payment proof payment end"
    assert " ".join(link.role for link in links_through(links, "bb")) == whole
    assert (
        " ".join(link.role for link in links_through(links, CODE[:4]))
        == "code run proof output payment proof payment end"
    )


def test_a_file_is_due_when_its_last_case_has_been_over_for_as_long_as_the_clause_says() -> None:
    def due(now_ms: int, *uses: tuple[str, str, str]) -> bool:
        made = [FileUse(FILE, place, kind, 0, clause, case) for place, (kind, clause, case) in enumerate(uses)]
        return bool(list(due_files(made, {"ended": 100}, {"short@1": 10, "long@1": 1_000}, now_ms)))

    short, deleted = ("vote", "short@1", "ended"), ("deletion", "short@1", "")
    assert (due(109, short), due(110, short), due(10, ("event", "short@1", ""))) == (False, True, True)
    for other in (("vote", "long@1", "ended"), ("vote", "short@1", "open"), ("published", "short@1", ""), deleted):
        assert not due(1_000, short, other)
    assert due(110, ("vote", "long@1", "ended"), deleted, short)


@pytest.mark.parametrize(
    ("changes", "said"),
    [
        ({"exit_code": 3}, "now as success with exit code 3"),
        ({"stdout": b"depth\n0.8"}, "standard output differs at byte 8, in line 2"),
        ({"stdout": b"depth"}, "at byte 5, in line 1 (9 bytes then, 5 now)"),
        ({"files": (RunFile("map.csv", b"1,3"),)}, "the file 'map.csv' differs at byte 2"),
        ({"files": ()}, "the file 'map.csv' is missing now"),
    ],
)
def test_the_first_difference_is_named(changes: dict[str, Any], said: str) -> None:
    first = Output("success", 0, b"depth\n0.9", (RunFile("map.csv", b"1,2"),))
    assert said in first_difference(first, replace(first, **changes))
