"""Which edition a text has, and what a clause of edition 2 makes of events and outputs."""

from __future__ import annotations

from pathlib import Path
from random import Random

import pytest
from tests.support.policy_texts import STAYS, authority, policy_text, rule

from quorate.client.user_text.signed_text_files import signatures_path
from quorate.errors import BadEvent, BadText
from quorate.policy.facts import Question
from quorate.policy.read import read_policy
from quorate.policy.rules import decide
from quorate.products.clauses.cli.editions import clause_with_edition, edition_notes, policy_with_edition, read_draft
from quorate.products.clauses.rules.clause import Clause
from quorate.products.clauses.rules.conditions import amount_of, goes_on, is_met, step_output
from quorate.products.clauses.rules.events import Event, read_event
from quorate.products.clauses.rules.parser import read_clause
from quorate.texts.cel import Fault
from quorate.texts.signed import CLAUSE_TYPE, POLICY_TYPE, sign

TEXT = """# A comment.
clause = "frost"
version = 1
region = "TG"
domain = "farming"
risk = "frost"
authorities = ["office"]
needed = 1
on = {{ event = "gauge", from = ["office"], when = "{when}" }}
step = [
  {{ name = "loss", run = "loss", go_on = "{go_on}" }},
  {{ name = "pay", pay = "cover", to = "fund", amount = "{amount}" }},
]
"""


def text(condition: str, amount: str = "1") -> bytes:
    """$ stands for the data of the event, or for the output."""
    when, go_on = (condition.replace("$", name) for name in ("event.data", "output"))
    return TEXT.format(when=when, go_on=go_on, amount=amount.replace("$", "steps.loss")).encode()


def clause(condition: str, amount: str = "1") -> Clause:
    return read_clause(b"conditions = 2\n" + text(condition, amount), unbound=[])


def event(data: str) -> Event:
    head = '"specversion": "1.0", "id": "1", "source": "gauge", "type": "t", "region": "TG"'
    return read_event(f'{{{head}, "time": "2030-06-01T06:00:00Z", "data": {data}}}'.encode())


def answer(asked: Clause, data: str) -> bool | None:
    """That of `when` and of `go_on`. None is a fault."""
    step = asked.steps[0]
    later = goes_on(step, event("{}"), {"loss": step_output(step, data.encode())})
    try:
        met = is_met(asked, event(data))
    except BadEvent:
        met = None
    assert met is (None if isinstance(later, Fault) else later)
    return met


def test_every_spelling_of_a_number_has_one_answer() -> None:
    rng, asked = Random(4), clause("string($.n) == $.s && type($.n) == int && $.n / 7 * 7 in [int($.s)]")
    for n in (2**53 + 1, 2**63 - 1, -(2**63), 2**63, 10**19, *(rng.randint(1, 1 << bits) for bits in range(1, 63, 3))):
        for spelled in (f"{n}", f"{n}.0", f"{n}00E-2"):
            assert answer(asked, f'{{"n": {spelled}, "s": "{n}"}}') is (True if n < 2**63 else None)


@pytest.mark.parametrize(
    ("condition", "right"),
    [
        ("true || $['text'] != 0", None),
        ("true || 1e2 != ($.list[0])", None),
        ("true || $.text in [1, 2]", None),
        ("true || $.lost + $.n > 2", None),
        ("has($.text) || $.text > 1", None),
        ("has($.lost) && $.lost.mm > 1", False),
        ("'lost' in $ && $['lost'] > 1", False),
        ("size($.list) > 1 && $.list[1] > 1", False),
        ("$.none != null && $.none > 1", False),
        ("type($.text) == double && $.text > 1", False),
        ("$.n == 0.1", True),
    ],
)
def test_a_field_beside_a_number_is_one_unless_the_text_asks(condition: str, right: bool | None) -> None:
    assert answer(clause(condition), '{"text": "0", "list": ["0"], "none": null, "n": 0.10000000000000001}') is right


@pytest.mark.parametrize(
    ("amount", "output", "right"),
    [
        ("$", b"9007199254740993.0", 9007199254740993),
        ("$ * 100", b"0.29", 29),
        ("$ * 0.8", b"999", 799),
        ("$ / 3 * 3", b"1e2", 100),
        ("$", b"12.5", None),
        ("$", b"true", None),
        ("$ * $", b"1e10", None),
    ],
)
def test_money_is_exact(amount: str, output: bytes, right: int | None) -> None:
    loss, pay = clause("true", amount).steps
    found = amount_of(pay, event("{}"), {"loss": step_output(loss, output)})
    assert isinstance(found, Fault) if right is None else found == right


def test_a_draft_is_read_as_it_will_be_signed_and_a_signed_clause_stays(tmp_path: Path) -> None:
    file, data, facts = tmp_path / "frost.toml", text("$.a / $.b > 0.5"), '{"a": 2, "b": 3}'
    marked = clause_with_edition(file, data)
    assert marked.startswith(b"# A comment.\nconditions = 2\n")
    assert clause_with_edition(file, marked) == marked
    assert answer(read_draft(file, data, []), facts) is answer(read_clause(marked, unbound=[]), facts) is True
    signatures_path(file).write_bytes(sign(CLAUSE_TYPE, data, authority("a")).to_bytes())
    assert clause_with_edition(file, data) == data
    assert answer(read_draft(file, data, []), facts) is answer(read_clause(data, unbound=[]), facts) is False
    assert clause_with_edition(file, data + b"# edited\n") == data + b"# edited\n"
    assert "edition 1" in edition_notes(read_draft(file, data, []), data)[0]
    with pytest.raises(BadText, match="conditions"):
        read_clause(b"conditions = 3\n" + data, unbound=[])


def test_an_unsigned_policy_gets_the_edition_if_it_matters(tmp_path: Path) -> None:
    file, data = tmp_path / "policy.toml", policy_text(rule("half", allow="job.replicas * 0.5 > 1.0"))
    whole = policy_text(rule("half", deny="job.replicas / 2 == 1"))
    assert policy_with_edition(file, whole) == whole
    policies = map(read_policy, (data, policy_with_edition(file, data)))
    assert [decide([one], Question("start", {"replicas": 3}, None)).allowed for one in policies] == [False, True]
    words = policy_text(rule("stays", deny=STAYS))
    assert policy_with_edition(file, words) == words
    signatures_path(file).write_bytes(sign(POLICY_TYPE, data, authority("a")).to_bytes())
    assert policy_with_edition(file, data) == data
