"""Edition 2: exact numbers, one order, no zone files, and a bound on cost."""

from __future__ import annotations

import operator
from fractions import Fraction
from random import Random
from typing import Any

import pytest

from quorate.errors import BadText
from quorate.texts.cel import Condition, Expression, Fault, FirstYes

FACTS = {"n": 143.0, "zero": "0", "none": None, "l": [1, 2.0, 2.5], "odd": [7, "9"], "t": "2030-06-01T23:30:00Z"}
SIGNS = {"+": operator.add, "-": operator.sub, "*": operator.mul, "/": operator.truediv}


def value(text: str, facts: Any = FACTS) -> Any:
    return Expression(text, ["e"], "when", 2).value({"e": facts})


@pytest.mark.parametrize(
    "text",
    [
        "0.1 + 0.2 == .3 && 254 / 25.4 == 10 && size(e.l) / 4 > 0.5 && double(e.n) * 2 == 286u",
        "int(-7 / 2) == -3 && -7 % 2 == -1 && 7.5 % 2 == 1.5 && 0x1E == 3e1",
        "string(e.n) == '143' && string(1e-7) == '0.0000001' && string(e.l[2]) == '2.5'",
        "type(e.n) == int && type(e.n) == double && type(e.l[2]) != int && type(e.zero) == string",
        "e.l[e.l[1]] == 2.5 && e.n in [143] && {143: true}[e.n] && e.l == [1.0, 2, 2.5]",
        "e.n != null && e.n != 'n/a' && !(e.zero in [0, 'n/a']) && double(e.zero) == 0",
        "uint('18446744073709551615') == 18446744073709551615u && size({true: 1, 1: 2}) == 2",
        "e.l.exists_one(e, e > 2 && .e.n > 0) && (e.lost || true) && !has(e.lost)",
        "timestamp(e.t).getHours('+01:00') == 0 && timestamp(e.t).getMinutes('-00:10') == 20",
        "timestamp(e.t) + duration('1ns') > timestamp(e.t) && timestamp(1.5) - timestamp(0) == duration('1.5s')",
        r"size(string(b'a\000b')) == 3 && e.t.matches('^2[0-9]{3}-')",
    ],
)
def test_it_means_what_it_says(text: str) -> None:
    assert value(text) is True


@pytest.mark.parametrize(
    "text",
    ["e.zero != e.n", "e.none != 0", "!(e.zero in [0])", "7 in e.odd", "e.odd != [7, 9]", "e.odd.exists(x, x == 7)"],
)
def test_what_meets_a_number_must_be_one(text: str) -> None:
    assert "no number" in value(f"{text} || true").reason


@pytest.mark.parametrize(
    ("text", "said"),
    [
        ("timestamp(e.t).getHours('localtime')", "named time zones"),
        ("e.n == 9007199254740993.0", "last digits"),
        ("e.n < 1e999", "infinity"),
        ("timestamp('2030-06-01')", "no timestamp"),
        ("e.t.matches('(')", "no pattern"),
        (r"e.t.matches(r'\pL{400}')", "operations"),
        ("e.`a//b`.map(x, x)", "uses map"),
        ("1.5 + 'a'", "1:5: found no matching overload"),
    ],
)
def test_what_could_never_work_is_refused_at_once(text: str, said: str) -> None:
    with pytest.raises(BadText, match=said):
        value(text)


def test_a_sender_cannot_name_a_zone() -> None:
    assert "named time zones" in value("timestamp(0).getHours(e)", "Asia/Tokyo").reason


def test_the_order_of_keys_changes_neither_answer_nor_fault() -> None:
    rng, pairs = Random(1), [("d", {"v": 0}), ("b", {}), ("c", {"v": 4}), ("a", {"v": 2})]
    for _ in range(10):
        rng.shuffle(pairs)
        assert value("e.filter(k, has(e[k].v))", dict(pairs)) == ["a", "c", "d"]
        assert value("e.all(k, 1 / e[k].v > 0)", dict(pairs)) == Fault("e[k].v is missing")


def test_arithmetic_is_that_of_fractions() -> None:
    rng = Random(2)
    for _ in range(60):
        cents = [rng.choice([-100, -1, 1, 100]) * rng.randint(1, 999) for _ in range(4)]
        text, right = "e[0]", Fraction(cents[0], 100)
        for place in (1, 2, 3):
            sign = rng.choice(list(SIGNS))
            text = f"({text} {sign} {rng.choice([f'e[{place}]', f'{cents[place]}e-2'])})"
            right = SIGNS[sign](right, Fraction(cents[place], 100))
        for facts in ([one / 100 for one in cents], [one / 100 if one % 100 else one // 100 for one in cents]):
            assert value(f"{text} == {right.numerator} / {right.denominator}", facts) is True


def test_logic_and_its_faults_agree_with_the_library() -> None:
    rng = Random(3)
    atoms = [
        "true",
        "e.lost",
        "e.n < 5",
        "'n' in e",
        "e.l.all(x, x < 2)",
        "e.l.exists(x, x > 2 || e.lost)",
        "e.t < 'a'",
    ]
    forms = ["({} && {})", "({} || {})", "!({})", "({} ? {} : {})", "(({}) == ({}))"]
    for _ in range(60):
        text = rng.choice(forms).format(*(rng.choice(forms).format(*rng.choices(atoms, k=3)) for _ in range(3)))
        ours, theirs = value(text), Condition(text, ["e"], "when").answer({"e": FACTS})
        assert ours is theirs or type(ours) is type(theirs) is Fault, text


def test_cost_ends_at_the_same_item_in_any_spelling(monkeypatch: pytest.MonkeyPatch) -> None:
    """Signed texts rest on the charges, so these lengths must never change."""
    monkeypatch.setattr("quorate.texts.cel_values.OPERATIONS_MAX", 1000)
    for one in (1, 1.0):
        assert value("e.all(x, x in e) || true", [one] * 29) is True
        assert "operations" in value("e.all(x, x in e) || true", [one] * 30).reason


def test_the_first_yes_hides_only_the_faults_of_later_denials() -> None:
    first = FirstYes([Condition(f"e[{place}] / 2 > 0", ["e"], "rule", 2) for place in range(3)], 1)
    assert [first.place({"e": each}) for each in ([1], [0, 1], [0, 1, 1], [0, 0, 0])] == [0, None, 1, -1]
