"""`clause new --describe` with a model that gives set answers, wrong ones too. The real one runs in models/e2e."""

from pathlib import Path

import pytest
from tests.support.terminal import cli_for

from quorate.cli.terminal import confirmation
from quorate.products.clauses.cli import describe
from quorate.products.clauses.cli.template_fields import FIELDS, proposed_values
from quorate.products.clauses.cli.templates import TEMPLATES, template_files
from quorate.products.clauses.rules.parser import read_clause


@pytest.mark.slow
@pytest.mark.parametrize(
    ("template", "description", "answer", "value"),
    [
        ("flood", "over 95.5mm", "rain: 95.5 mm", "95.5"),
        ("flood", "30 centimetres deep", "depth: 30 centimetres", "30"),
        ("flood", "up to 1,200 micro-credits.", "payment: 1,200 micro-credits", "1200"),
        ("flood", "in Sokodé", "place: Sokode", "sokode"),
        ("warning", "for Porto Novo", "place: Porto Novo", "porto-novo"),
        ("warning", "from 80 km/h", "wind: 80 km/h", "80"),
        ("warning", "2 days before", "lead: 2 days", "2d"),
        ("daily", "at 12:05 a.m.", "time: 12:05 a.m.", "5 0"),
        ("daily", "at 12 pm", "time: 12 pm", "0 12"),
        ("daily", "at 21:30", "time: 21:30", "30 21"),
        ("notice", "after the hail clause", "after: the hail clause", "hail"),
    ],
)
def test_a_quoted_value_reaches_a_clause_that_can_be_read(template, description, answer, value):
    name = answer.partition(":")[0]
    values = proposed_values(lambda *_: answer.encode(), template, description)
    assert values == {name: value}
    text, before = (template_files(template, {}, one)[f"{template}.toml"] for one in (values, {}))
    assert FIELDS[template][name].new.format(value).encode() in text
    ours, theirs = (read_clause(one, template, []) for one in (text, before))
    assert ours.name == theirs.name
    assert len(set(text.splitlines()) - set(before.splitlines())) == 1


def test_each_template_has_fields():
    assert FIELDS.keys() == TEMPLATES.keys()


@pytest.mark.slow
@pytest.mark.parametrize(
    ("template", "description", "answer"),
    [
        ("flood", "over 90 mm", "rain: 64 mm"),
        ("flood", "over 190 mm", "rain: 90 mm"),
        ("flood", "over 9.5 mm or 9,5 mm", "rain: 5 mm"),
        ("flood", "2 m deep", "depth: 2 cm"),
        ("flood", "2 m deep", "depth: 2 m"),
        ("flood", "pay 300 500 micro-credits", "payment: 500 micro-credits"),
        ("flood", "pay 0 micro-credits", "payment: 0 micro-credits"),
        ("flood", 'at a" # b', 'place: a" # b'),
        ("daily", "at 7:15 pm", "time: 7:15"),
        ("daily", "at 25:00", "time: 25:00"),
        ("notice", "after hail-cover", "after: hail"),
    ],
)
def test_a_value_that_is_invented_cut_or_in_another_unit_is_not_proposed(template, description, answer):
    assert proposed_values(lambda *_: answer.encode(), template, description) == {}


@pytest.fixture
def new(capfd, monkeypatch, tmp_path):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(describe, "_buy_answer", lambda *_: b"topic: rain\nplace: Oti\nrain: 90 mm\ndepth: 30 cm")
    cli = cli_for(capfd, monkeypatch, tmp_path / "home")

    def run(ask):
        monkeypatch.setattr(confirmation, "asker", lambda: ask)
        return cli("clause", "new", "--describe", "90 mm and 30 cm on the Oti")

    return run


def test_only_confirmed_values_are_written_and_the_others_are_named(new):
    done = new(lambda question: "depth" not in question)
    text = Path("flood.toml").read_text()
    assert "mm_24h > 90" in text
    assert "depth_cm > 40" in text
    assert "Mono" not in text
    assert "depth_cm > 40" in done.err
    assert '"rain/oti"' in Path("events.jsonl").read_text()
    assert "already exists" in new(lambda _: True).err


@pytest.mark.parametrize(
    ("ask", "said"),
    [
        (None, "needs an interactive terminal"),
        (lambda _: False, "name a template"),
        (lambda asked: "template" in asked, "no value"),
    ],
)
def test_nothing_is_written_without_a_yes(new, ask, said):
    done = new(ask)
    assert done.code
    assert said in done.err
    assert not Path("flood.toml").exists()
