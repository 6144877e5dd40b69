"""The public surface of each release is still there. It may only grow."""

from __future__ import annotations

from collections.abc import Iterable
from contextlib import nullcontext
from functools import cache
from typing import Annotated, Any, Literal

import pytest
from cyclopts import App, Parameter
from tests.releases.frozen.files import list_releases
from tests.releases.surface import commands, names, replay, routes
from tests.releases.surface.compare import RELEASES, contradicted, frozen, lost
from tests.releases.surface.forks import forked_quorate
from tests.support.ledger.cometbft import require_engine
from tests.support.long_mode import LARGE
from tests.support.programs.native import native_visible
from tests.support.repository import ROOT

from quorate.api.graphql.schema import schema_text
from quorate.api.openapi import document
from quorate.model.protocols import NEWEST, RULES

pytestmark = pytest.mark.slow

FROZEN = tuple(list_releases())
SHARING_A_REPLAY = (FROZEN[:1], FROZEN[1:]) if LARGE else (FROZEN,)
"""The last release of a group has the command lines of the others, in their order. So only its lines are run."""
WITHOUT_A_DOOR = "quorate localnet up --nodes 4 --json"
"""Only release 0.1.0 has this line. If that release shares a replay, the line runs in a home of its own."""
STEPS = ("run ", "step ")


@cache
def commands_and_routes() -> set[str]:
    lines = {*commands.lines(), *routes.lines(document(), unfolded=3), *routes.graphql_lines(schema_text())}
    # This default means "the newest protocol" in every release, so its number grows.
    upgrade = "command quorate network upgrade defaults --to="
    return lines | ({f"{upgrade}{protocol}" for protocol in RULES} if f"{upgrade}{NEWEST}" in lines else set())


def require_kept(release: str, before: list[str], now: Iterable[str]) -> None:
    """A contradiction that is none any more must go too, or it would hide the next loss."""
    gone, excused = lost(before, now), contradicted(release).intersection(before)
    missed, mended = [line for line in gone if line not in excused], sorted(excused.difference(gone))
    assert not missed, "\n".join([f"programs of {release} rely on these:", *missed])
    assert not mended, "\n".join(["these are there, so take them out of contradictions.toml:", *mended])


@pytest.mark.parametrize("release", FROZEN)
def test_no_name_flag_or_route_is_lost(release: str) -> None:
    before = [line for line in frozen(release) if not line.startswith(STEPS)]
    require_kept(release, before, {*names.lines_for(before), *commands_and_routes()})


def command_lines(release: str) -> dict[str, str]:
    """Returns the command line of each step by its number."""
    return dict(line.split(" ", 2)[1:] for line in frozen(release) if line.startswith("run "))


def replayed(release: str, only: str = "") -> list[tuple[str, int, list[Any]]]:
    """Runs the steps of a release, or `only` one line, and returns each line with its exit code and its JSON.

    The long mode starts a Python for each command.
    """
    before, ran = frozen(release), []
    steps = {number: line for number, line in command_lines(release).items() if only in ("", line)}
    with (
        nullcontext(":") if LARGE or only else forked_quorate() as definitions,
        replay.session(ROOT, definitions) as session,
    ):
        for number, line in steps.items():
            code, documents, said = session.run(line)
            assert f"step {number} exits with {code}" in before, f"{line}: {documents or said}"
            ran.append((line, code, documents))
    return ran


@pytest.mark.parametrize("releases", SHARING_A_REPLAY, ids=" and ".join)
def test_its_command_lines_end_and_print_as_they_did(releases: tuple[str, ...]) -> None:
    if any("network found" in line for line in command_lines(releases[-1]).values()):
        require_engine()
        with native_visible():  # only to skip the test on a machine without that runtime
            pass
    ran = replayed(releases[-1])
    for release in releases:
        remaining, now = iter(ran), set()
        for number, line in command_lines(release).items():
            is_apart = line == WITHOUT_A_DOOR and release != releases[-1]
            results = replayed(release, only=line) if is_apart else remaining
            code, documents = next((code, documents) for text, code, documents in results if text == line)
            now |= {f"run {number} {line}", *replay.lines(number, code, documents)}
        require_kept(release, [line for line in frozen(release) if line.startswith(STEPS)], now)


def test_every_frozen_surface_is_checked_and_only_the_first_has_contradictions() -> None:
    assert sorted(path.parent.name for path in RELEASES.glob("*/surface.txt")) == sorted(FROZEN)
    assert contradicted("0.1.0") <= set(frozen("0.1.0"))
    assert [release for release in FROZEN if contradicted(release)] == ["0.1.0"]


async def awaited(job: str, limit: int = 5) -> None: ...


@pytest.mark.parametrize(
    ("later", "is_kept"),
    [
        (lambda job, limit=5, *, more=1: None, True),
        (lambda job="", limit=5: None, True),
        (lambda job, limit=5, *, more: None, False),
        (lambda job, more=1, limit=5: None, False),
        (lambda job, *, limit=5: None, False),
        (lambda name, limit=5: None, False),
        (lambda job, limit=6: None, False),
        (awaited, False),
    ],
)
def test_a_function_may_only_take_more(later: Any, is_kept: bool) -> None:
    assert (not lost(names.signature("f", lambda job, limit=5: None), names.signature("f", later))) == is_kept


def first(job: str, *, by: Literal["price", "speed"] = "price") -> None: ...
def grown(name: Annotated[str, Parameter(alias="--job")] = "", *, by: Literal["price", "speed", "age"] = "price"): ...
def renamed(name: str, *, by: Literal["price", "speed"] = "price") -> None: ...
def narrowed(job: str, *, by: Literal["price"] = "price") -> None: ...
def demanding(job: str, *, by: Literal["price", "speed"] = "price", to: str) -> None: ...


@pytest.mark.parametrize("later", [grown, renamed, narrowed, demanding])
def test_a_command_may_only_take_more(later: Any) -> None:
    before, now = (commands.arguments(App(default_command=function), "quorate x") for function in (first, later))
    assert (not lost(before, now)) == (later is grown)


def door(sent: dict[str, str], needed: list[str], given: dict[str, str]) -> Iterable[str]:
    def body(name: str) -> dict[str, Any]:
        return {"content": {"application/json": {"schema": {"$ref": routes.SCHEMAS + name}}}}

    schemas = {
        name: {"type": "object", "properties": {key: {"type": kind} for key, kind in fields.items()}, "required": must}
        for name, fields, must in (("Asked", sent, needed), ("Told", given, list(given)))
    }
    operation = {"requestBody": body("Asked"), "responses": {"200": body("Told")}}
    return routes.lines({"paths": {"/x": {"post": operation}}, "components": {"schemas": schemas}})


@pytest.mark.parametrize(
    ("later", "is_kept"),
    [
        (({"a": "string", "c": "string"}, ["a"], {"b": "integer", "d": "string"}), True),
        (({"a": "string", "c": "string"}, ["a", "c"], {"b": "integer"}), False),
        (({"a": "string"}, ["a"], {"b": "string"}), False),
        (({"a": "string"}, ["a"], {"d": "integer"}), False),
    ],
)
def test_a_route_may_only_take_and_give_more(later: Any, is_kept: bool) -> None:
    assert (not lost(door({"a": "string"}, ["a"], {"b": "integer"}), door(*later))) == is_kept


@pytest.mark.parametrize("later", [[{"paid": 2, "more": 1}], [{"paid": "2"}], [{"paid": None}], [{}], []])
def test_json_may_only_have_more(later: list[Any]) -> None:
    gone = lost(replay.lines("1", 0, [{"jobs": [{"paid": 1}]}]), replay.lines("1", 0, [{"jobs": later}]))
    assert (not gone) == ("more" in str(later))
