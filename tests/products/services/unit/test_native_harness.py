"""The harness of native apps in its jail. Each call runs on two members, of which one has also run other reads."""

from __future__ import annotations

import ast
import asyncio
import hashlib
import json
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest
from tests.support.programs.native import native_visible

from quorate.hosting.head_chain import build_first_head
from quorate.hosting.keys import ServiceKey
from quorate.hosting.merkle_dag import EMPTY_FOLDER, put_release
from quorate.model.services.web import WebRequest
from quorate.products.services.client.local_start import NO_STATE, find_start_error
from quorate.products.services.client.release_builder import packed
from quorate.products.services.rules.slot_execution import ServiceProgram
from quorate.products.services.rules.trial import Trial
from quorate.products.services.runtime.native.harness_files import native_harness_files
from quorate.products.services.runtime.runner_interface import AppCall, AppEnd, AppState
from quorate.products.services.runtime.workers import local_runner

pytestmark = pytest.mark.slow


BEGIN_S = 1_798_600_000
WSGI = """
import json, os, pathlib, random, secrets, socket, sqlite3, ssl, threading, time, uuid
from concurrent.futures import ThreadPoolExecutor

KEY = secrets.token_hex()
MOTTO = pathlib.Path("motto").read_text() if os.path.exists("motto") else "none"
hits, generator, pool = [], random.Random(), ThreadPoolExecutor(3)
pool.submit(time.time).result()
turns = (name for name in "ab")
poll = {"__name__": "library"}
exec("import time\\ndef run():\\n    while True: time.sleep(0.001)", poll)
threading.Thread(target=poll["run"], daemon=True).start()
os.register_at_fork(after_in_child=lambda: setattr(threading, "hooked", os.urandom(8).hex()))
memory = sqlite3.connect(":memory:")
memory.execute("create table t(x)")
db = sqlite3.connect("a.db")
db.executescript("create table if not exists boots(x); create table if not exists names(x)")
db.execute("insert into boots values (1)")
db.commit()
NAMES = db.execute("select x from names").fetchall()

def draw():
    of_sqlite = [one.execute("select random()").fetchone()[0] for one in (db, memory)]
    of_pool = [threading.hooked, *pool.map(lambda _: uuid.uuid4().hex, range(6))]
    return [os.urandom(8).hex(), random.random(), generator.random(), ssl.RAND_bytes(8).hex(), *of_sqlite, *of_pool]

def clock():
    stop = threading.Event()
    def spin():
        while not stop.is_set():
            time.time()
    first = time.time()
    threading.Thread(target=spin).start()
    time.sleep(0.02)
    threading.Event().wait(0.01)
    stop.set()
    return [first, time.time(), db.execute("select unixepoch()").fetchone()[0], os.stat("a.db").st_mtime]

def fill_lazily():
    threading.lazy = sqlite3.connect(":memory:")
    threading.lazy.executescript("create table t(x); insert into t values (1)")

def later():
    time.sleep(0.02)
    pathlib.Path("motto").write_text("new")

VIEWS = {
    "/draw": draw,
    "/clock": clock,
    "/show": lambda: [KEY, MOTTO, NAMES, db.execute("select count(*) from boots").fetchone()[0]],
    "/motto": lambda: threading.Thread(target=later).start(),
    "/name": lambda: [db.execute("insert into names values ('ada')").rowcount, db.commit()],
    "/hit": lambda: hits.append(1),
    "/turn": lambda: pathlib.Path("turn").write_text(next(turns)),
    "/memory": lambda: [memory.execute("insert into t values (1)").rowcount, memory.commit()],
    "/uncommitted": lambda: db.execute("insert into boots values (1)").rowcount,
    "/lazy": fill_lazily,
    "/socket": lambda: socket.socket(),
}

def app(environ, start_response):
    body = json.dumps(VIEWS[environ["PATH_INFO"]]()).encode()
    start_response("200 OK", [])
    return [body]
"""
ASGI = """
import asyncio, json, pathlib, time

def read():
    time.sleep(0.01)
    return time.time()

async def save():
    await asyncio.sleep(0.01)
    pathlib.Path("saved").touch()

async def app(scope, receive, send):
    if scope["type"] == "lifespan":
        await receive()
        scope["state"]["ready"] = bool(await asyncio.to_thread(read))
        await send({"type": "lifespan.startup.complete"})
        await receive()
    if scope["path"] == "/stuck":
        await asyncio.Event().wait()
    work = asyncio.gather(*(asyncio.to_thread(read) for _ in range(3)))
    while not work.done():
        await asyncio.sleep(0)
    began = time.time()
    await asyncio.wait([asyncio.get_running_loop().create_future()], timeout=0.02)
    said = [scope["state"]["ready"], pathlib.Path("saved").exists(), time.time() - began]
    asyncio.create_task(save())
    await send({"type": "http.response.start", "status": 200})
    await send({"type": "http.response.body", "body": json.dumps(said).encode()})
"""
ORDINARY = """
import _thread, atexit, contextvars, ctypes, importlib, json, multiprocessing.pool, os, pathlib, shelve, sqlite3
import subprocess, threading, time
from concurrent.futures import ProcessPoolExecutor

libc = ctypes.CDLL(None)

def read_in_c(path):
    buffer, file = ctypes.create_string_buffer(9), libc.open(path, 0)
    libc.read(file, buffer, 8), libc.close(file)
    return buffer.value.decode()

journal, log = open("journal", "a"), open("log", "a")
LOG_END = log.tell()
SEEN = [read_in_c(b"of_c"), open("journal").read(), os.path.exists("sized") and os.path.getsize("sized")]
shelf = shelve.Shelf(importlib.import_module("dbm.dumb").open("shelf"), writeback=True)
shelf.setdefault("list", [])
atexit.register(shelf.close)
pathlib.Path("late.py").write_text(
    "import random, secrets, sqlite3\\nKEY = [secrets.token_hex(), random.random()]\\n"
    "hits, generator, db = [], random.Random(), sqlite3.connect('late.db')"
)
sessions = {"__name__": "flask_session.filesystem"}
exec("def save(): open('/tmp/tmp1', 'w').close()", sessions)

def write(path, text="x"):
    pathlib.Path(path).write_text(text)

def slow(name):
    time.sleep(0.15)
    write(f"done-{name}")

def count():
    try:
        write("/tmp/count", open("/tmp/count").read() + "x")
    except OSError:
        write("/tmp/count")

def app(environ, start_response):
    late = lambda: importlib.import_module("late")
    said = eval(compile(bytes.fromhex(environ["PATH_INFO"][1:]), __file__, "eval"), globals() | {"late": late})
    start_response("200 OK", [])
    return [json.dumps(said, default=lambda _: None).encode()]
"""
TRIVIAL = "\ndef app(environ, start_response): ...\n"


class Members:
    """Two runners of one app."""

    def __init__(self, file: Path, loop: asyncio.Runner) -> None:
        self.release, self.pieces, _ = packed(f"{file}:app", edition=3)
        self.runners = (local_runner(), local_runner())
        self.state = AppState(EMPTY_FOLDER, 0)
        self.number = 0
        self.loop = loop

    def run(self, path: str, member: int, **kind: bool) -> AppEnd:
        seed = hashlib.sha256(b"%d" % self.number).digest()
        time_ms = (BEGIN_S + self.number) * 1000
        call = AppCall(WebRequest("POST", path, (), b""), "visitor", self.number, time_ms, seed, **kind)
        return self.loop.run(self.runners[member].run(self.release, self.state, [call], self.pieces))[0]

    def send(self, path: str, **kind: bool) -> AppEnd:
        self.number += 1
        end = self.run(path, 0, **kind)
        assert self.run(path, 1, **kind) == end
        self.state = end.state
        return end

    def ask(self, path: str):
        end = self.send(path)
        assert end.reply.status == 200, end.log
        return json.loads(end.reply.body)


@pytest.fixture(scope="module")
def deploy(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Callable[[str], Members]]:
    def make_members(source: str) -> Members:
        file = tmp_path_factory.mktemp("app") / "app.py"
        file.write_text(source)
        made.append(Members(file, loop))
        return made[-1]

    made: list[Members] = []
    with native_visible(), asyncio.Runner() as loop:
        yield make_members
        for runner in (runner for members in made for runner in members.runners):
            loop.run(runner.close())


@pytest.fixture(scope="module")
def wsgi(deploy: Callable[[str], Members]) -> Members:
    members = deploy(WSGI)
    assert members.send("/", is_start=True).reply.status == 200
    return members


@pytest.fixture(scope="module")
def ordinary(deploy: Callable[[str], Members]) -> Members:
    members = deploy(ORDINARY)
    end = members.send("/", is_start=True)
    assert (end.reply.status, b"uses atexit" in end.log) == (200, True), end.log
    return members


def encode_path(expression: str) -> str:
    return "/" + expression.encode().hex()


def test_an_import_is_not_stale_however_it_has_read(ordinary: Members) -> None:
    ordinary.ask(encode_path("write('sized')"))
    for change, seen in [
        ("write('of_c', 'a')", ["a", "", 1]),
        ("write('of_c', 'b')", ["b", "", 1]),
        ("journal.write('c')", ["b", "c", 1]),
        ("write('sized', 'dd')", ["b", "c", 2]),
    ]:
        ordinary.ask(encode_path(change))
        assert ordinary.ask(encode_path("SEEN")) == seen
    # A file that is only written is no input, so the app is not imported again.
    ordinary.ask(encode_path("log.write('e')"))
    assert ordinary.ask(encode_path("LOG_END")) == 0


@pytest.mark.parametrize(
    ("name", "work"),
    [
        ("a", "threading.Thread(target=contextvars.copy_context().run, args=(slow, 'a'), daemon=True).start()"),
        ("b", "_thread.start_new_thread(slow, ('b',))"),
        ("c", "multiprocessing.Process(target=slow, args=('c',)).start()"),
        ("d", "subprocess.Popen([os.sys.executable, '-Sc', 'import os; os.fork() or open(\"done-d\", \"w\")'])"),
        ("e", "(pool := multiprocessing.pool.ThreadPool(1), pool.apply_async(slow, ('e',)))"),
        ("f", "ProcessPoolExecutor(1).submit(slow, 'f')"),
    ],
    ids=["context", "raw thread", "process", "orphan", "pool", "executor"],
)
def test_a_request_waits_for_its_background_work(ordinary: Members, name: str, work: str) -> None:
    ordinary.ask(encode_path(work))
    assert ordinary.ask(encode_path(f"os.path.exists('done-{name}')"))


def test_a_late_module_keeps_its_key_but_not_its_generator(ordinary: Members) -> None:
    path = encode_path("[late().KEY, late().generator.random(), late().random.random(), late().secrets.token_hex()]")
    pairs = zip(ordinary.ask(path), ordinary.ask(path), strict=True)
    assert [first == second for first, second in pairs] == [True, False, False, False]


def test_what_a_request_leaves_open_is_written(ordinary: Members) -> None:
    ordinary.ask(encode_path("[shelf['list'].append(1), file := open('left', 'w'), file.write('x')]"))
    assert ordinary.ask(encode_path("[shelf['list'], open('left').read()]")) == [[1], "x"]


@pytest.mark.parametrize(
    ("work", "said"),
    [
        ("late().hits.append(1)", b"the variable late.hits"),
        ("os.environ.update(MODE='b')", b"the variable os.environ.MODE"),
        ("[late().db.execute(one) for one in ('create table t(x)', 'insert into t values (1)')]", b"without a commit"),
        ("sessions['save']()", b"the folder of sessions /tmp"),
        ("count()", b"the file /tmp/count"),
    ],
)
def test_a_request_that_would_lose_data_says_so(ordinary: Members, work: str, said: bytes) -> None:
    reply = ordinary.send(encode_path(work)).reply
    assert (reply.status, said in reply.body) == (500, True), reply


def test_the_harness_has_only_the_syntax_of_python_3_9() -> None:
    files = native_harness_files()
    assert "runtime/native/harness/template.py" in files
    for path, source in files.items():
        ast.parse(source, path, feature_version=(3, 9))


def test_members_draw_the_same_numbers_and_requests_never_do(wsgi: Members) -> None:
    first = wsgi.ask("/draw")
    wsgi.run("/draw", 1, is_read=True)
    drawn = [*first, *wsgi.ask("/draw")]
    assert len(set(drawn)) == len(drawn)


def test_the_clock_is_the_calls_and_ignores_a_racing_thread(wsgi: Members) -> None:
    first, last, of_sqlite, of_file = wsgi.ask("/clock")
    assert first == of_sqlite == of_file == BEGIN_S + wsgi.number
    assert last - first == pytest.approx(0.031, abs=0.001)


def test_an_import_writes_once_keeps_its_key_and_is_never_stale(wsgi: Members) -> None:
    key, *rest = wsgi.ask("/show")
    assert rest == ["none", [], 1]
    wsgi.ask("/motto")
    assert wsgi.ask("/show") == [key, "new", [], 1]
    wsgi.ask("/name")
    assert wsgi.ask("/show") == [key, "new", [["ada"]], 1]


@pytest.mark.parametrize(
    ("path", "said"),
    [
        ("/hit", b"the variable app.hits"),
        ("/turn", b"generator app.turns"),
        ("/memory", b"the database :memory:"),
        ("/lazy", b"the database :memory:"),
        ("/uncommitted", b"without a commit"),
        ("/socket", b"cannot reach the network"),
    ],
)
def test_a_request_that_cannot_work_says_why(wsgi: Members, path: str, said: bytes) -> None:
    reply = wsgi.send(path).reply
    assert (reply.status, said in reply.body) == (500, True), reply


def test_asgi_has_lifespan_threads_timeouts_and_background_tasks(deploy: Callable[[str], Members]) -> None:
    members = deploy(ASGI)
    assert members.ask("/") == [True, False, pytest.approx(0.022, abs=0.002)]
    assert members.ask("/")[:2] == [True, True]
    assert b"waits for something outside its request" in members.send("/stuck").reply.body


@pytest.mark.parametrize(
    ("source", "said"),
    [
        ("{}['setting']", b'Traceback (most recent call last):\n  File "/app/app.py", line 1'),
        ("import importlib\nimportlib.import_module('no' + 'ne')", b"ModuleNotFoundError"),
        ("import threading\nthreading.Thread(target=lambda: threading.Event().wait()).start()", b"with --every"),
        ("import multiprocessing.pool\npool = multiprocessing.pool.ThreadPool(1)", b"make it in the request"),
    ],
)
def test_a_start_that_fails_says_why(deploy: Callable[[str], Members], source: str, said: bytes) -> None:
    end = deploy(source + TRIVIAL).run("/", 0, is_start=True)
    assert (end.reply.status, said in end.log, b"<frozen importlib" in end.log) == (500, True, False), end.log


def test_libraries_do_not_take_the_app_for_an_interactive_prompt(tmp_path: Path) -> None:
    (tmp_path / "app.py").write_text("import __main__\nopen(__main__.__file__).close()" + TRIVIAL)
    with native_visible(), asyncio.Runner() as loop:
        members = Members(tmp_path / "app.py", loop)
        try:
            end = members.run("/", 0, is_start=True)
        finally:
            for runner in members.runners:
                loop.run(runner.close())
    assert end.reply.status == 200, end.log


@pytest.mark.parametrize(
    ("mode", "fault"), [("x", "on a second import, the app failed with FileExistsError"), ("w", "")]
)
def test_start_check_and_trial_find_an_import_that_works_only_once(tmp_path: Path, mode: str, fault: str) -> None:
    (tmp_path / "app.py").write_text(f"open('marker', {mode!r}).close()" + TRIVIAL)
    with native_visible(), asyncio.Runner() as loop:
        release, pieces, _ = packed(f"{tmp_path / 'app.py'}:app", edition=3)
        runner = local_runner()
        try:
            why, _ = loop.run(find_start_error(runner, release, NO_STATE, pieces))
            program = ServiceProgram(ServiceKey(bytes(32)), runner, pieces)
            trial = Trial(program, "app", build_first_head(bytes(32)), put_release(pieces, release), BEGIN_S * 1000)
            shown = loop.run(trial.run(()))
        finally:
            loop.run(runner.close())
    assert why.partition(";")[0] == fault
    assert (shown.verdict, fault in "".join(shown.lines)) == ("failed" if fault else "good", True)
