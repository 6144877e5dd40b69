"""`quorate serve` refuses a wrong option by its name, before it asks any node."""

from __future__ import annotations

from pathlib import Path

import pytest

from quorate.cli.command_tree import app
from quorate.cli.options.global_options import PLAIN
from quorate.errors import UserError
from quorate.products.services.cli.output import say_line
from quorate.products.services.client.log_lines import MessageLine

pytestmark = pytest.mark.slow


@pytest.mark.parametrize(
    ("options", "field"),
    [
        ("", "name"),
        ("--name Book", "name"),
        ("--name book --members 3", "members"),
        ("--name book --days 0", "days"),
        ("--name book --spend-day 0", "spend-day"),
        ("--name book --copies 0..9", "copies"),
        ("--name book --copies many", "copies"),
        ("--name book --domain Shop.example", "domain"),
        ("--name book --every soon", "every"),
        ("--name book --env NOT_SET_ANYWHERE", "env"),
        ("--name book --port 80", "port"),
        ("--here --days 3", "days"),
        ("--here --port 70000", "port"),
    ],
)
def test_a_wrong_option_is_named(options: str, field: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("QUORATE_HOME", str(tmp_path))
    with pytest.raises(UserError) as refusal:
        app(["serve", "app.py", *options.split()])
    assert refusal.value.field == field


def test_a_visitor_gives_no_orders_to_a_terminal_behind_a_pipe(capsys: pytest.CaptureFixture[str]) -> None:
    say_line(MessageLine(1, 0, "visitor", "POST /\x9b2J", 200, "\x1b]52;c;cm0=\x07 \x1b[31mred"), PLAIN)
    assert capsys.readouterr().out.endswith("POST /?2J\n        ?]52;c;cm0=? \x1b[31mred\x1b[0m\n")
