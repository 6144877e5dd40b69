"""The harness of edition 2, in real workers. An image costs seconds, so each of two apps does what its requests say."""

from __future__ import annotations

import asyncio
import re
import runpy
import subprocess
import sys
from collections.abc import AsyncIterator, Iterator
from pathlib import Path

import pytest
from msgspec.structs import replace
from tests.support.fakes.apps import NO_STATE, web_call
from tests.support.programs.runtimes import SHELF, needs_runtime

from quorate.execute.pool.placement import PoolSettings
from quorate.products.services.client.release_builder import PackedRelease, PackOptions, packed
from quorate.products.services.runtime.prepared_releases import AppStore
from quorate.products.services.runtime.runner_interface import AppCall, AppEnd
from quorate.products.services.runtime.workers import JailedApps

pytestmark = pytest.mark.slow


FLASK = """
import asyncio, itertools, json, logging, os, random, secrets, socket, sqlite3, ssl, sys
from pathlib import Path
from distutils.version import LooseVersion, StrictVersion
assert StrictVersion("2.10") == StrictVersion("2.10.0") > StrictVersion("2.9.1")
assert LooseVersion("3.2") < LooseVersion("10")
from flask import Flask, current_app, request
app, key = Flask(__name__), secrets.token_hex()
todos, count, page_cache, ids = {"open": []}, 0, {}, itertools.count(1)
os.makedirs("instance/uploads", exist_ok=True)
logging.basicConfig(filename="app.log", filemode="w", format="%(message)s")
db, memory, scratch = map(sqlite3.connect, ("a.db", ":memory:", "/tmp/a.db"))
for one in (db, memory, scratch):
    one.executescript("CREATE TABLE IF NOT EXISTS t (a); INSERT INTO t VALUES ('start')")
notes = json.loads(Path("notes").read_text()) if Path("notes").exists() else []
Path("on_import").exists() and exec(Path("on_import").read_text())
closed, unfinished = db.cursor(), db.execute("SELECT * FROM sqlite_master, (VALUES (1), (2))")
closed.close()
dice, loaded_dice, status = random.Random(), random.Random(4), open("status", "w")
columns = [row[1] for row in db.execute("PRAGMA table_info(t)")]
theme = Path("live/theme").read_text() if Path("live/theme").exists() else "plain"
joined, manual = sqlite3.connect("j.db"), sqlite3.connect("m.db", autocommit=False)
joined.executescript("ATTACH 'k.db' AS k; CREATE TABLE IF NOT EXISTS k.t (a)")
manual.execute("CREATE TABLE IF NOT EXISTS t (a)")

class Store:
    def __init__(self):
        self.items = []
store = Store()

def counter(n=0):
    def step():
        nonlocal n
        n += 1
    return step
step = counter()

def add(value, to=db):
    to.execute("INSERT INTO t VALUES (?)", [value])
    to.commit()

def rows():
    return [a for a, in db.execute("SELECT a FROM t")]

@app.route("/", methods=["GET", "POST"])
def run():
    return str(eval(request.get_data(), globals()))

@app.cli.command()
def command():
    add(current_app.name)

async def later():
    add("async")

def late(environ, respond):
    respond("200 OK", [])(b"begun")
    respond("502 Bad", [], (KeyError, KeyError(), None))

migration = eval(Path("migration").read_text()) if Path("migration").exists() else lambda: None

def start_asgi(answer, then=lambda loop: None):
    asgi = sys.modules["_quorate_app.asgi"]
    async def inner(scope, receive, send):
        then(asgi.LOOP)
        await send({"type": "lifespan.startup." + answer})
    asgi.Server(inner)

if __name__ == "__main__":
    prepared = "for a script"
    asyncio.run(seed(app))
if __name__ == "__main__":
    prepared = "for a server"
    app.run()
"""
STARLETTE = """
import asyncio, contextlib, itertools, sqlite3
import anyio.from_thread
from starlette.applications import Starlette
from starlette.background import BackgroundTask
from starlette.responses import JSONResponse, StreamingResponse
from starlette.routing import Mount, Route, WebSocketRoute
from starlette.staticfiles import StaticFiles

@contextlib.asynccontextmanager
async def lifespan(app):
    db = sqlite3.connect("a.db", isolation_level=None)
    db.execute("CREATE TABLE IF NOT EXISTS t (a)")
    yield {"db": db, "known": db.execute("SELECT a FROM t").fetchall()}

async def add(db, value):
    await asyncio.sleep(60)
    await asyncio.to_thread(db.execute, "INSERT INTO t VALUES (?)", [int(value)])

def write(request):
    task = BackgroundTask(add, request.state.db, anyio.from_thread.run(request.body))
    return JSONResponse([request.path_params["name"], request.query_params["q"]], 201, background=task)

async def read(request):
    return JSONResponse([request.state.db.execute("SELECT a FROM t").fetchall(), request.state.known])

async def wait(request):
    await asyncio.Event().wait()

app = Starlette(lifespan=lifespan, routes=[
    Route("/", read), Route("/add/{name}", write, methods=["POST"]), Route("/wait", wait), WebSocketRoute("/ws", wait),
    Route("/endless", lambda request: StreamingResponse(itertools.repeat(b"x" * 100_000))),
    Mount("/static", StaticFiles(directory="static")),
])
"""
START = replace(web_call(), is_start=True)


class Service:
    def __init__(self, runner: JailedApps, app: PackedRelease) -> None:
        self.runner, self.app, self.state = runner, app, NO_STATE

    async def call(self, call: AppCall) -> AppEnd:
        (end,) = await self.runner.run(self.app.release, self.state, [call], self.app.pieces)
        self.state = end.state
        return end

    async def value(self, expression: str, number: int = 1) -> str:
        return (await self.call(web_call(body=expression.encode(), number=number))).reply.body.decode()


@pytest.fixture(scope="module")
def shelf() -> Iterator[AppStore]:
    needs_runtime("python")
    made = AppStore(PoolSettings(), SHELF, None)
    yield made
    made.forker.close()


@pytest.fixture
async def runner(shelf: AppStore) -> AsyncIterator[JailedApps]:
    made = JailedApps(shelf)
    yield made
    await made.close()


@pytest.fixture(scope="module")
def flask_app(tmp_path_factory: pytest.TempPathFactory) -> PackedRelease:
    path = tmp_path_factory.mktemp("flask") / "app.py"
    path.write_text(FLASK)
    return packed(path, edition=2, migrate="app:migration")


@pytest.fixture
async def flask(runner: JailedApps, flask_app: PackedRelease) -> Service:
    service = Service(runner, flask_app)
    started = await service.call(START)
    assert (started.reply.status, started.log) == (200, b"")
    return service


async def test_what_the_import_opens_works_on_the_present_state(flask: Service) -> None:
    for number in (1, 2):
        await flask.value(f"add({number}), logging.error({number})")
    facts = "rows(), Path('app.log').read_text().split(), os.listdir('instance')"
    assert await flask.value(facts) == "(['start', 1, 2], ['1', '2'], ['uploads'])"
    await flask.call(START)
    assert await flask.value("rows()") == "['start', 1, 2, 'start']"


@pytest.mark.parametrize(
    ("steps", "expected"),
    [
        (["status.write('old')", "status.seek(0), status.write('n')", "Path('status').read_text()"], "nld"),
        (["(diary := open('diary', 'a')).write('kept')", "Path('diary').read_text()"], "kept"),
        (["os.mkdir('next'), Path('next/theme').write_text('dark')", "os.rename('next', 'live')", "theme"], "dark"),
        (["add(5, joined)", "add(6, joined)", "joined.execute('SELECT sum(a) FROM t').fetchall()"], "[(11,)]"),
        (["add(5, manual), list(manual.execute('SELECT a FROM t'))"], "(None, [(5,)])"),
        (["db.execute('ALTER TABLE t RENAME a TO z')", START, "columns"], "['z']"),
        (["prepared, os.environ['PWD']"], "('for a server', '/app')"),
    ],
)
async def test_a_request_sees_what_came_before(flask: Service, steps: list, expected: str) -> None:
    for step in steps:
        end = await flask.call(step if step is START else web_call(body=step.encode()))
        assert end.reply.status == 200, end.log
    assert end.reply.body.decode() == expected


async def test_each_request_gets_its_own_random_numbers(flask: Service) -> None:
    for name in ("random", "dice"):
        assert len({float(await flask.value(f"{name}.random()", number)) for number in (1, 2, 1)}) == 2


async def test_a_request_that_advances_an_iterator_fails_even_if_it_saves_data(flask: Service) -> None:
    state = flask.state
    for name, item in (("ids", "next(ids)"), ("loaded_dice", "loaded_dice.random()")):
        assert f"QUORATE_FORGET=app.{name}" in await flask.value(f"add({item})")
    assert flask.state == state


async def test_a_visitor_sees_neither_tables_nor_the_text_of_an_error(flask: Service) -> None:
    survey = web_call("GET /_quorate/tables")
    assert (await flask.call(survey)).reply.status == 404
    assert b"a.db" in (await flask.call(replace(survey, origin="owner"))).reply.body
    end = await flask.call(web_call(body=b"{}['private']"))
    assert (b"private" in end.reply.body, b"private" in end.log) == (False, True)


async def test_a_connection_of_the_import_does_not_trust_equal_counters(flask: Service) -> None:
    script = "CREATE TABLE t (b, a); INSERT INTO t VALUES (0, 'other')"
    await flask.value(f"sqlite3.connect('b.db').executescript({script!r}), os.rename('b.db', 'a.db')")
    assert await flask.value("rows()") == "['other']"


async def test_data_that_the_import_loads_stays_current_and_its_writes_count_once(flask: Service) -> None:
    read = web_call("GET /", b"key, rows()")
    before = await flask.call(read)
    for number in (1, 2):
        await flask.value(f"notes.append({number}), Path('notes').write_text(json.dumps(notes))")
    assert await flask.value("notes") == "[1, 2]"
    after = await flask.call(read)
    assert (after.reply, after.wrote) == (before.reply, False)
    assert before.fuel * 3 < after.fuel
    assert await flask.call(read) == after
    assert await flask.value("secrets.token_hex()", 1) != await flask.value("secrets.token_hex()", 2)


async def test_a_request_stops_if_its_data_would_be_lost(flask: Service) -> None:
    state = flask.state
    for expression, why in {
        "todos['open'].append(1), logging.error('added')": "the variable app.todos, which is forgotten",
        "(count := count + 1)": "QUORATE_FORGET=app.count",
        "store.items.append(1)": "app.store.items",
        "step()": "the variable app.n,",
        "add(1, memory)": "the database :memory:",
        "add(1, scratch)": "/tmp/a.db",
        "add(1, sqlite3.connect('/tmp/a.db'))": "/tmp/a.db",
        "sqlite3.connect('/tmp/new.db').execute('CREATE TABLE t (a)')": "/tmp/new.db",
        "db.execute('DELETE FROM t')": "without a commit",
        "manual.execute('INSERT INTO t VALUES (1)')": "without a commit",
        "start_asgi('failed')": "RuntimeError",
        "start_asgi('complete', lambda loop: loop.call_later(9, print))": "--every",
        "sys.modules['_quorate_app.wsgi'].cgi_reply(['A: b' + chr(10) + 'C: d'], b'')": "ValueError",
        "ssl.create_default_context()": "no sockets",
        "socket.create_connection(('localhost', 9))": "no sockets",
        "sys.modules['_quorate_app.wsgi'].call(late, request.environ, b'', 99)": "KeyError",
    }.items():
        assert why in await flask.value(expression)
        assert flask.state == state
    assert await flask.value("page_cache.setdefault(1, 2)") == "2"
    assert await flask.value("os.environ.update(QUORATE_FORGET='app.todos') or todos.pop('open')") == "[]"
    saved = await flask.call(web_call(body=b"add(1), todos.clear()"))
    assert (saved.reply.status, b"app.todos, which is forgotten" in saved.log) == (200, True)


async def test_the_setting_that_flask_fills_itself_is_no_lost_data(flask: Service) -> None:
    end = await flask.call(web_call("POST /", b"app.config.update(SESSION_COOKIE_DOMAIN=False)"))
    assert (end.reply.status, end.log) == (200, b"")


async def test_a_migration_is_a_function_or_a_command_in_the_context_of_the_app(flask: Service) -> None:
    kinds = {"command": "app", "later": "async", "lambda app: add(app.name * 2)": "appapp"}
    for migration, row in (kinds | {"lambda: add(current_app.name) or sys.exit()": "app"}).items():
        await flask.value(f"Path('migration').write_text({migration!r})")
        await flask.call(START)
        assert await flask.value("rows()[-1]") == row


async def test_a_start_that_fails_says_why_and_changes_nothing(flask: Service) -> None:
    for file, source, why in (
        ("migration", "lambda: add(1) or sys.exit(3)", "SystemExit: 3"),
        ("migration", "lambda: sqlite3.connect('a.db').execute('DELETE FROM t') and 0", "without a commit"),
        ("migration", "lambda: manual.execute('INSERT INTO t VALUES (1)') and 0", "without a commit"),
        ("migration", "lambda: os.environ['DOOR']", "'DOOR'; it lacks a variable, so serve it with --env"),
        ("migration", "7", "no plain function"),
        ("on_import", "db.execute('ALTER TABLE t ADD b NOT NULL')", "app.py, line 16: OperationalError"),
    ):
        await flask.value(f"Path({file!r}).write_text({source!r})")
        state = flask.state
        end = await flask.call(START)
        assert why in end.reply.body.decode()
        assert (end.reply.status, end.state) == (500, state)


async def test_a_migration_comes_first_if_the_import_needs_it(runner: JailedApps, tmp_path: Path) -> None:
    (tmp_path / "prepare.py").write_text("def run(): open('text', 'a').write('migrated')")
    (tmp_path / "app.py").write_text(
        "open('starts', 'a').write('once ')\ntext = open('text', 'rb').read()\n"
        "def app(environ, respond): return respond('200 OK', []) and [open('starts', 'rb').read(), text]"
    )
    service = Service(runner, packed(tmp_path / "app.py", edition=2, migrate="prepare:run"))
    await service.call(START)
    assert await service.value("") == "once migrated"


async def test_an_asgi_app_needs_no_thread_and_no_socket(runner: JailedApps, tmp_path: Path) -> None:
    (tmp_path / "app.py").write_text(STARLETTE)
    (tmp_path / "static").mkdir()
    (tmp_path / "static/a.css").write_text("p {}")
    service = Service(runner, packed(tmp_path / "app.py", edition=2))
    assert b"WebSockets will fail" in (await service.call(START)).log
    for line, body, status, text in (
        ("POST /add/%C3%A4?q=a+b", b"7", 201, '["ä","a b"]'),
        ("POST /add/a?q=", b"no number", 500, "ValueError"),
        ("GET /", b"", 200, "[[[7]],[[7]]]"),
        ("GET /static/a.css", b"", 200, "p {}"),
        ("GET /static/b.css", b"", 404, "Not Found"),
        ("GET /wait", b"", 500, "waits for something outside"),
        ("GET /endless", b"", 500, "send it in parts"),
    ):
        end = await service.call(web_call(line, body))
        assert (end.reply.status, text in end.reply.body.decode()) == (status, True), end.log
    await service.call(START)
    assert (await service.call(web_call("GET /"))).reply.body == b"[[[7]],[[7]]]"


def test_the_seed_of_an_import_is_drawn() -> None:
    first, second = (runpy.run_module("quorate.products.services.guest.randomness") for _ in range(2))
    assert first["_RELEASE_SEED"] != second["_RELEASE_SEED"]


async def test_a_fresh_django_project_has_tables_static_files_and_a_login(runner: JailedApps, tmp_path: Path) -> None:
    await asyncio.to_thread(subprocess.check_call, [sys.executable, "-m", "django", "startproject", "inn", tmp_path])
    options = PackOptions(("DJANGO_SUPERUSER_USERNAME=keeper", "DJANGO_SUPERUSER_PASSWORD=attic"))
    service = Service(runner, packed(tmp_path, options))
    log = (await service.call(START)).log
    assert (b"migrations applied" in log, b"imports it anew" in log) == (True, False), log
    assert b"body {" in (await service.call(web_call("GET /static/admin/css/base.css"))).reply.body
    (token,) = re.findall(r"csrftoken=(\w+)", str((await service.call(web_call("GET /admin/login/"))).reply.headers))
    for password, status in (("cellar", 302), ("attic", 200)):
        form = f"username=keeper&password={password}&csrfmiddlewaretoken={token}".encode()
        login = await service.call(web_call("POST /admin/login/", form, cookie=f"csrftoken={token}"))
        session = "".join(re.findall(r"sessionid=\w+", str(login.reply.headers)))
        assert (await service.call(web_call("GET /admin/auth/user/", cookie=session))).reply.status == status, login.log


async def test_code_for_django_2_renders_without_a_request(flask: Service) -> None:
    shortcuts = "type(sys.implementation)(render=lambda request, page, status: [request, page, status])"
    adapted = f"sys.modules['_quorate_app.adapters'].ADAPTERS['django.shortcuts'](made := {shortcuts}) or made"
    assert await flask.value(f"({adapted}).render_to_response('a.html', status=404)") == "[None, 'a.html', 404]"
