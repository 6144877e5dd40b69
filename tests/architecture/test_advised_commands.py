"""Each command and option that a message names exists. tests/e2e/clients/test_typed_advice.py types them."""

from __future__ import annotations

import re
from collections.abc import Iterator
from functools import cache

import pytest
from cyclopts import App, Argument
from tests.support.advice import VALUE, list_texts

from quorate.cli.command_tree import app
from quorate.cli.options.option_checks import SCOPES, require_compatible, spell_option
from quorate.cli.terminal.confirmation import SWITCHES_OF_PUBLISH
from quorate.errors import UserError
from quorate.model.demands import allowed_parts
from quorate.publishing.private_data.secret_settings import SECRET_ARGUMENT

pytestmark = pytest.mark.slow

EVERYWHERE = ("--help", "--help-all", "--version", "--home", "--as")
MENTION = re.compile(r"(?<![\w./=-])(?<!import )(?<!from )(?<!executor )quorate (?=([a-z][^\n]*))")
OPTION = re.compile(r"(?<![\w-])--[a-z][a-z0-9-]*[a-z0-9]")
NO_COMMAND = re.compile(
    r"[a-z ]+ (v?\d|\[1-9).*|v1 \{\}|(app|client|chain receipt |cover (event|key|rule))|disclosure .*"  # names, formats
    r"|(that created|can read|compute loaded)\b.*"  # sentences
)
FOREIGN = (
    *("--explicit", "--format", "--head", "--max-memory", "--no-docs", "--no-test-load", "--platform", "--preclean"),
    *("--python", "--qos", "--root", "--standalone", "--translate-to-exnref", "--user"),
)
"""The options of other programs, such as pip and docker, that a fix names."""


def list_subcommands(command: App) -> list[str]:
    return [name for name in command if not name.startswith("-")]


@cache
def list_arguments(*path: str) -> dict[str, Argument]:
    command = app
    for name in path:
        command = command[name]
    arguments = command.assemble_argument_collection(parse_docstring=False) if command.default_command else ()
    return {name: argument for argument in arguments for name in argument.names if name.startswith("--")}


def list_paths(command: App, *path: str) -> Iterator[tuple[str, ...]]:
    yield path
    for name in list_subcommands(command):
        yield from list_paths(command[name], *path, name)


def find_fault(mention: str) -> str:
    """Return why the command at the start of this text cannot be typed, or "". It ends where a sentence goes on."""
    words = re.split(r"[;:,.)]( |$)|`| \(| [<>|#] | -- ", mention)[0].split()
    command, path = app, list[str]()
    while words and words[0] in list_subcommands(command):
        command = command[words[0]]
        path.append(words.pop(0))
    if not path or (not command.default_command and words and re.fullmatch("[a-z-]+", words[0])):
        return "" if words[0] in EVERYWHERE else f"no command {words[0]}"
    if words[:1] == [VALUE] and list_subcommands(command):
        return ""
    arguments, typed = list_arguments(*path), {}
    while words and not re.fullmatch("[a-z]+", words[0]):
        name, equals, value = words.pop(0).partition("=")
        if not OPTION.fullmatch(name) or name in EVERYWHERE:
            continue
        if name not in arguments:
            return f"no option {name}"
        if arguments[name].token_count()[0] and not equals and words and not words[0].startswith("--"):
            value = words.pop(0)
        typed[name] = value
        choices = arguments[name].get_choices(force=True)
        if choices and re.fullmatch("[a-z-]+", value) and value not in choices:
            return f"no value {value} of {name}"
    return find_conflict(typed) if path[0] in ("run", "submit", "quote") else ""


def find_conflict(typed: dict[str, str]) -> str:
    try:
        require_compatible({name: typed[spell_option(name)] for name in SCOPES if spell_option(name) in typed})
        if re.fullmatch("[a-z-]+", word := typed.get("--allow", "")) and word != SECRET_ARGUMENT:
            allowed_parts([word])
    except UserError as error:
        return error.message
    return ""


@pytest.mark.parametrize(
    "line",
    [
        "runn a.py",
        "node frob",
        "undo --all",
        "run a.py --proof none",
        "run --send-needed {} --skip-missing",
        "submit --allow anything",
        "result {} --allow old-data, or wait",
    ],
)
def test_a_wrong_command_is_found(line: str) -> None:
    assert find_fault(line)


def test_each_command_in_a_message_can_be_typed() -> None:
    mentions = {(one.place, mention) for one in list_texts() for mention in MENTION.findall(one.text)}
    assert len(mentions) > 500
    faults = [(place, mention, fault) for place, mention in mentions if (fault := find_fault(mention))]
    assert sorted(one for one in faults if not ("no command" in one[2] and NO_COMMAND.fullmatch(one[1]))) == []


def test_each_option_in_a_fix_exists() -> None:
    known = {*EVERYWHERE, *FOREIGN, *(name for path in list_paths(app) for name in list_arguments(*path))}
    named = {(one.place, option) for one in list_texts() if one.is_fix for option in OPTION.findall(one.text)}
    assert len(named) > 500
    assert sorted((place, option) for place, option in named if option not in known) == []


def test_the_switches_of_publish_are_known_to_its_advice() -> None:
    switches = {name for name, argument in list_arguments("publish").items() if not argument.token_count()[0]}
    assert {name for name in switches if not name.startswith(("--no-", "--empty-"))} <= {*SWITCHES_OF_PUBLISH}
