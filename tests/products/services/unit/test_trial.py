"""What a trial says of migrations and pages. SQLite runs here on the host, in a folder with the state."""

from __future__ import annotations

import asyncio
import sqlite3
from collections.abc import Sequence
from contextlib import closing
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest
from msgspec.structs import replace
from tests.support.apps import UnjailedApps
from tests.support.values import made
from tests.world.releases import world_app

from quorate.errors import InvalidField
from quorate.hosting.head_chain import first_head
from quorate.hosting.keys import ServiceKey
from quorate.hosting.merkle_dag import HeldPieces, Pieces, files_under, put_folder, put_release
from quorate.model.service_admin_calls import TrialShown
from quorate.model.service_release import Release
from quorate.model.units import Digest
from quorate.model.web import WebHeader, WebReply, sentence
from quorate.products.services.client.import_salt import SALT_PATH, salted
from quorate.products.services.client.release_builder import packed
from quorate.products.services.client.replay import write_folder
from quorate.products.services.guest.tables import survey
from quorate.products.services.rules.slot_execution import ServiceProgram
from quorate.products.services.rules.trial import Trial
from quorate.products.services.runtime.runner_interface import AppCall, AppEnd, AppState

FIRST = """create table item(price); insert into item values (1), (2), (3);
create table "o""ld"(x); insert into "o""ld" values (cast(x'ff' as text)); select save('[1, 2]')"""
LINKS = (
    "".join(f'<a href="/page/{number}">' for number in range(30)) + "<a href='//far/'> <a class=x href='list?a&amp;b'>"
)
PAGES = {"/": WebReply(302, (WebHeader("location", "http://shop.localhost/in/"),), b""), "/in/": sentence(200, LINKS)}


class SqlApps(UnjailedApps):
    """The environment of a release is the SQL of its start, and that of its list."""

    async def trial(self, release: Release, pieces: Pieces) -> str:
        return ""

    async def run(self, release: Release, state: AppState, calls: Sequence[AppCall], pieces: Pieces) -> list[AppEnd]:
        (call,) = calls
        if call.origin == "visitor" and call.request.target != "/in/list?a&b":
            return [AppEnd(PAGES.get(call.request.target, sentence(404, "")), state)]
        with TemporaryDirectory() as name:
            write_folder(pieces, state.folder, folder := Path(name))
            if call.request.target == "/_quorate/tables":
                return [AppEnd(WebReply(200, (), survey(name)), state)]
            with closing(sqlite3.connect(folder / "data")) as db:
                db.create_function("save", 1, (folder / "notes.json").write_text)
                try:
                    db.executescript("pragma synchronous = off;" + release.environment[not call.is_start])
                except sqlite3.Error as fault:
                    return [AppEnd(sentence(500, str(fault)), state)]
            files = {path.name: path.read_bytes() for path in folder.iterdir()}
        return [AppEnd(sentence(200, ""), AppState(*put_folder(pieces, files)))]


async def tried(migrate: str, start: str, page: str = "", *, is_first: bool = False) -> TrialShown:
    program = ServiceProgram(ServiceKey(bytes(32)), SqlApps(), pieces := HeldPieces())
    first = made(Release, kind="python", edition=2, migrate="db:init", environment=(FIRST, "select price from item"))
    head, old = first_head(Digest(bytes(32))), put_release(pieces, first)
    if not is_first:
        state = (await program.start(head, old, 0)).state
        head = replace(head, release=old, state=state.folder, state_bytes=state.size_bytes)
    new = put_release(pieces, replace(first, migrate=migrate, environment=(start, page)))
    before = set(pieces)
    shown = await Trial(program, "shop", head, new, 0).run()
    assert set(pieces) == before
    return shown


@pytest.mark.parametrize(
    ("migrate", "sql", "verdict", "said"),
    [
        ("db:init", "drop table item; create table item(price)", "harmful", "deletes rows: 3 of 3 in item"),
        ("", "delete from item where price = 2", "harmful", "deletes rows: 1 of 3 in item"),
        ("db:next", 'drop table "o""ld"', "harmful", 'drops the table o"ld of data (rows: 1)'),
        ("db:next", "alter table item rename to article", "good", "drops the table item"),
        ("db:next", "update item set price = price * 100", "good", ""),
        ("db:init", "update item set price = price * 100", "harmful", "changes rows each time"),
        ("db:init", "insert into item values (1)", "harmful", "changes rows each time"),
        ("db:init", "select save('[]')", "harmful", "now cuts notes.json"),
        ("db:init", "create table if not exists tag(x); pragma user_version = 2", "good", ""),
        ("db:init", "alter table item add note", "good", ""),
        ("db:next", "delete from item; select nothing_ from item", "failed", "no such column"),
    ],
)
def test_no_migration_loses_or_doubles_rows_unasked(migrate: str, sql: str, verdict: str, said: str) -> None:
    shown = asyncio.run(tried(migrate, sql))
    assert shown.verdict == verdict
    assert said in shown.lines[0] if said else not shown.lines


def test_a_forgotten_migration_shows_on_a_page_behind_a_redirect_and_a_link() -> None:
    said = "GET /in/list?a&b gives 500, and gave 200 before: no such column: note"
    assert asyncio.run(tried("", "", "select note from item")) == TrialShown("harmful", (said,))
    assert asyncio.run(tried("db:next", "alter table item add note", "select note from item")) == TrialShown("good", ())
    first = asyncio.run(tried("", "", "select note from item", is_first=True))
    assert first.verdict == "good"
    assert "no such table: item; --migrate" in first.lines[0]


@pytest.mark.parametrize("migrate", ["init_db", "../db:init", "db.py:init", "flask db upgrade", "db:" + "x" * 254])
def test_a_migration_is_a_function_of_a_module(tmp_path: Path, migrate: str) -> None:
    (tmp_path / "app.py").write_text("def app(environ, respond): ...")
    with pytest.raises(InvalidField, match="write MODULE:FUNCTION"):
        packed(tmp_path / "app.py", migrate=migrate)


def test_each_service_has_a_salt_of_its_own_beside_the_files_of_its_app() -> None:
    release, pieces, _ = world_app({"app.py": b"", ".packages/six.py": b""}, kind="python", edition=2)
    one, again, other = (salted(release, pieces, ServiceKey(secret * 32)) for secret in (b"a", b"a", b"b"))
    assert one == again != other
    assert dict(files_under(pieces, one.files)).keys() == {"app.py", ".packages/six.py", SALT_PATH}
