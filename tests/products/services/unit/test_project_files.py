"""What a member gives a Python app of edition 2: one tree of files, SQLite on it, and password hashes."""

from __future__ import annotations

import asyncio
import contextlib
import hashlib
import random
import sqlite3
from collections.abc import Iterator

import bcrypt
import pytest
from msgspec.structs import replace
from tests.support.fakes.apps import NO_STATE, wasi_release, web_call
from tests.support.long_mode import seeds
from tests.support.programs.runtimes import SHELF, needs_runtime

from quorate.execute.engine import Limits, Task
from quorate.execute.pool.placement import PoolSettings
from quorate.execute.wasm.linear_memory import LinearMemories
from quorate.execute.wasm.wasi.abi import CallRefused
from quorate.execute.wasm.wasi.inodes import FileInode, FolderInode
from quorate.execute.wasm.wasi.meter import FuelMeter, GuestStopped
from quorate.execute.wasm.wasi.tree import FileTree
from quorate.hosting.merkle_dag import HeldPieces, put_folder, walk_files
from quorate.model.runs.workspace import NO_WORKSPACE, RunFile
from quorate.model.units import MIB, Digest
from quorate.products.services.client.harness_files import bcrypt_files, harness_files
from quorate.products.services.client.release_builder import packed
from quorate.products.services.runtime.password_hashes import REQUEST, HashDevice
from quorate.products.services.runtime.prepared_releases import AppStore
from quorate.products.services.runtime.project_tree import ProjectTree
from quorate.products.services.runtime.runner_interface import AppState
from quorate.products.services.runtime.workers import JailedApps

pytestmark = pytest.mark.slow


APP = b"""
import hashlib, os, sqlite3
sqlite3.connect("/tmp/seeded").execute("SELECT random()").connection.close()
os.remove("/tmp/seeded")
def app(environ, respond):
    exec(environ["wsgi.input"].read(), dict(globals()))
    respond("200 OK", [])
    return []
"""
RELEASE, PIECES = wasi_release(edition=2)


def meter() -> FuelMeter:
    memory = LinearMemories()
    memory.begin(16 * MIB, 0)
    return FuelMeter(Task(id=b"", module=b"", digest=Digest(b""), limits=Limits(fuel=5 * 10**9)), memory)


def tree_of(shipped: dict[str, bytes], state: AppState = NO_STATE, **fields: bool) -> ProjectTree:
    return ProjectTree(meter(), PIECES, replace(RELEASE, files=put_folder(PIECES, shipped)[0], **fields), state, ())


def change(tree: FileTree, verb: str, path: str, other: str = "") -> str:
    """The name of the error, if any."""
    try:
        end = tree.find(tree.root, path.encode(), False)
        if verb == "write":
            file = end.inode if isinstance(end.inode, FileInode) else tree.add(end, FileInode())
            file.require_changeable()
            file.write(meter(), 0, other.encode())
            tree.changed = True
        elif verb == "mkdir":
            tree.add(end, FolderInode())
        elif verb == "remove":
            tree.remove(end)
        else:
            tree.move(end, tree.find(tree.root, other.encode(), False))
    except CallRefused as refusal:
        return refusal.errno.name
    return ""


def seen(tree: FileTree, path: str = "app"):
    inode = tree.find(tree.root, path.encode(), False).existing()
    if isinstance(inode, FileInode):
        return inode.read(0, inode.size)
    return {name.decode(): seen(tree, f"{path}/{name.decode()}") for name, _ in tree.listed(inode)}


@pytest.mark.parametrize("seed", seeds(3))
def test_requests_see_what_a_plain_folder_would_hold(seed: int) -> None:
    draw, shipped = random.Random(seed), {"a/a/a": b"1", "a/b": b"2", "b/a": b"3", "b/c/b": b"", "c": b"4"}
    for _ in range(10):
        files = tuple(RunFile(f"app/{path}", data) for path, data in shipped.items())
        plain, state = FileTree(meter(), replace(NO_WORKSPACE, files=files), ()), NO_STATE
        for _ in range(25):
            tree = tree_of(shipped, state)
            for verb in draw.choices(("write", "mkdir", "remove", "move", "move"), k=draw.randint(1, 4)):
                paths = ["/".join(["app", *draw.choices("abc", k=draw.randint(1, 3))]) for _ in range(2)]
                assert change(tree, verb, *paths) == change(plain, verb, *paths)
            state = tree.saved()
            after = tree_of(shipped, state)
            assert seen(after) == seen(plain)
            after.changed = True
            assert after.saved() == state


def test_a_new_version_brings_its_code_and_is_told_what_the_state_hides() -> None:
    tree = tree_of({"app.py": b"1", "static/a.css": b"1", "data": b"1", "gone": b"1"})
    assert change(tree, "write", "app/app.py") == change(tree, "remove", "state/app.py") == "ROFS"
    assert change(tree, "mkdir", "app/__pycache__") == change(tree, "mkdir", "app/.quorate-removed") == "PERM"
    for path in ("app/static/upload", "state/data", "app/new.py"):
        change(tree, "write", path, "own")
    change(tree, "remove", "app/gone")
    tree = tree_of(dict.fromkeys(("app.py", "static/a.css", "data", "gone", "new.py"), b"2"), tree.saved())
    assert seen(tree) == {"app.py": b"2", "new.py": b"2", "data": b"own", "static": {"a.css": b"2", "upload": b"own"}}
    assert tree.conflicts() == [
        "the shipped data is not used, because the app has written its own",
        "the shipped gone is not used, because the app has removed it",
        "the shipped new.py hides the one that the app has written",
    ]
    change(tree, "write", "app/data", "new")
    assert seen(tree_of({}, tree.saved()))["new.py"] == b"own"


def test_a_state_of_edition_1_keeps_its_paths() -> None:
    state = AppState(*put_folder(PIECES, {"blog.db": b"old"}))
    for shipped in ({"app.py": b""}, {"instance/blog.db": b"from the laptop"}):
        tree = tree_of(shipped, state, inherits_state=True)
        assert seen(tree, "state") == seen(tree, "app/instance") == {"blog.db": b"old"}
        assert seen(tree, "app/instance/blog.db") == b"old"
        assert change(tree, "write", "app/instance/blog.db", "new") == change(tree, "write", "app/instance/key") == ""
        assert [path for path, _ in walk_files(PIECES, tree.saved().folder)] == ["blog.db", "key"]
    assert "the shipped instance/blog.db is not used" in tree.conflicts()[0]


def test_instance_is_a_folder_of_its_own_in_a_new_service_and_for_shipped_code() -> None:
    state = AppState(*put_folder(PIECES, {"photos/a": b"", "config.py": b"written"}))
    tree = tree_of({}, state)
    assert change(tree, "mkdir", "app/instance/photos") == change(tree, "write", "app/instance/photos/private") == ""
    assert seen(tree, "app/photos") == {"a": b""}
    moved = tree_of({"instance/config.py": b"shipped"}, state, inherits_state=True)
    assert seen(moved, "app/instance") == {"config.py": b"shipped", "photos": {"a": b""}}


def test_only_the_state_counts_towards_its_limit() -> None:
    tree = tree_of({"media/large": bytes(2 * MIB)})
    change(tree, "write", "app/media/small", "x")
    assert tree.saved().size_bytes < 1_000
    change(tree, "write", "app/media/large", "x")
    with pytest.raises(GuestStopped):
        tree.saved()


@pytest.mark.parametrize(
    ("fields", "why"),
    [
        ((b"sha256", 2**31 - 1, 0, 0, 32, 0), "raise --fuel"),
        ((b"sha1", 10**6, 0, 0, 60_000, 0), "raise --fuel"),
        ((b"scrypt", 2, 1, 400_000, 60_000, 0), "raise --fuel"),
        ((b"scrypt", 2**18, 8, 1, 64, 0), "lower its n"),
        ((b"scrypt", 2**16, 1, 1, 64, 0), "INVAL"),
        ((b"scrypt", 3, 8, 1, 64, 0), "INVAL"),
        ((b"scrypt", 4, 8, 0, 64, 0), "INVAL"),
        ((b"md4", 1, 0, 0, 16, 0), "INVAL"),
        ((b"sha1", 1, 0, 0, 0, 0), "INVAL"),
        ((b"sha1", 1, 0, 0, 20, 1), "INVAL"),
    ],
)
def test_a_hash_is_refused_before_any_work(fields: tuple, why: str) -> None:
    with pytest.raises((GuestStopped, CallRefused)) as refusal:
        HashDevice().write(meter(), 0, REQUEST.pack(*fields))
    assert why in repr(refusal.value)


@pytest.fixture(scope="module")
def run(tmp_path_factory: pytest.TempPathFactory) -> Iterator:
    """Runs each source as one request in a real worker, and gives what they have printed."""
    needs_runtime("python")
    folder, pieces = tmp_path_factory.mktemp("project"), HeldPieces()
    (folder / "app.py").write_bytes(APP)
    release = packed(folder / "app.py").release
    for mode in ("delete", "wal"):
        with contextlib.closing(sqlite3.connect(folder / f"{mode}.db")) as database:
            database.executescript(f"PRAGMA journal_mode={mode}; CREATE TABLE t(a); INSERT INTO t VALUES (1), (2), (3)")
            files = {f"data/{path.name}": path.read_bytes() for path in folder.glob("*.db*")}
    packages = bcrypt_files("4.2") | {"_quorate_app/timer.version": b"timer 2.0"}
    packages["timer.py"] = b"import threading\ndef start(): threading.Thread().start()\ndef stop(): len(0)"
    files |= {f".packages/{path}": content for path, content in packages.items()}
    files["jobs/up.py"] = b"import sqlite3\nprint(__name__)\nsqlite3.connect('data/delete.db').execute('DELETE FROM t')"
    release = replace(release, files=put_folder(pieces, files | harness_files() | {"app.py": APP})[0], edition=2)
    runner = JailedApps(AppStore(PoolSettings(), SHELF, None), is_alone=True)

    def printed(*sources: str) -> list[str]:
        calls = [web_call(body=source.encode(), number=number) for number, source in enumerate(sources)]
        return [end.log.decode().strip() for end in loop.run(runner.run(release, NO_STATE, calls, pieces))]

    with asyncio.Runner() as loop:
        yield printed
        loop.run(runner.close())


@pytest.mark.parametrize("name", ["delete.db", "wal.db"])
def test_sqlite_opens_a_shipped_file_by_any_path(run, name: str) -> None:
    paths = (f"file:/app/data/{name}?mode=ro", f"data/{name}", f"/state/data/../data/{name}", f"file:data/{name}")
    reads = [f"print(*sqlite3.connect({one!r}, uri=True).execute('SELECT sum(a) FROM t'))" for one in paths]
    write = f"sqlite3.connect('/app/data/{name}').executescript('PRAGMA journal_mode=WAL; INSERT INTO t VALUES (4)')"
    assert run(*reads, write, *reads) == ["(6,)"] * 4 + [""] + ["(10,)"] * 4


def test_connections_share_a_database_as_on_a_disk(run) -> None:
    both = "a, b = (sqlite3.connect('data/delete.db') for _ in 'ab')\n"
    insert, count = "a.execute('INSERT INTO t VALUES (4)')\n", "print(*b.execute('SELECT count(*) FROM t'), end='')\n"
    beside, second_writer, left_open, after = run(
        both + insert + count + "a.commit()\n" + count,
        both + insert + "b.execute('DELETE FROM t'); b.commit()",
        both + "a.execute('UPDATE t SET a = zeroblob(900000)'); os.kept = a",
        both + "print(*b.execute('SELECT sum(a) FROM t'), *b.execute('PRAGMA integrity_check'))",
    )
    assert (beside, left_open, after) == ("(3,)(4,)", "", "(10,) ('ok',)")
    assert "the database is locked" in second_writer


def test_an_open_transaction_of_any_kind_stays_out_of_the_file(run) -> None:
    opened = "os.kept = a = sqlite3.connect('data/delete.db', autocommit=False)\n"
    write = "a.execute('DELETE FROM t WHERE a = 1'); a.commit(); a.execute('UPDATE t SET a = zeroblob(2000000)')"
    read = "print(*a.execute('SELECT sum(a) FROM t'), os.path.getsize('data/delete.db'))"
    assert run(opened + write, opened + read) == ["", "(5,) 8192"]


def test_sqlite_draws_new_numbers_in_each_request(run) -> None:
    source = "print(*sqlite3.connect('a.db').execute('SELECT random(), hex(randomblob(8))').fetchone())"
    assert len(set(" ".join(run(source, source)).split())) == 4
    assert run(source) == run(source)


def test_an_upload_is_never_imported(run) -> None:
    source = "import importlib.util as util, importlib; importlib.invalidate_caches(); print(util.find_spec('upload'))"
    assert run("open('upload.py', 'w').close()", source) == ["", "None"]


@pytest.mark.parametrize(
    "call",
    [
        "pbkdf2_hmac('sha256', b'secret', b'salt', 1_000_000)",
        "pbkdf2_hmac('SHA512', bytearray(200), b'', 3, 100)",
        "pbkdf2_hmac('sha3_256', b'', b'salt', 3, 40)",
        "scrypt(b'secret', salt=b'salt', n=2**15, r=8, p=1, maxmem=132 * 2**18)",
        "scrypt(b'', salt=b'', n=2, r=1, p=3, dklen=5)",
    ],
)
def test_password_hashes_equal_those_of_native_python(run, call: str) -> None:
    assert run(f"print(hashlib.{call}.hex())") == [eval(call, vars(hashlib).copy()).hex()]


def outcome(run, source: str) -> str:
    """What it prints during a start, or the line that the owner gets."""
    return run(
        "from _quorate_app import failures, loading, migration\n"
        f"try:\n with loading.with_stand_ins(): exec({source!r})\n"
        "except BaseException as fault: print(failures.for_owner(fault))"
    )[0]


@pytest.mark.parametrize("password", [b"", "tür".encode(), b"a\0b", b"\xff" * 72, bytes(range(200))])
def test_bcrypt_equals_the_native_package(run, password: bytes) -> None:
    stored = bcrypt.hashpw(password[:72], b"$2y$05$" + b"e" * 22)
    checks = f"checkpw({password}, {stored}), checkpw(b'other', {stored})"
    source = f"from bcrypt import *; print({checks}, hashpw({password}, gensalt(4)).decode())"
    first, second = (line.split() for line in run(source, source))
    assert first[:2] == ["True", "False"]
    assert first != second
    assert bcrypt.checkpw(password[:72], first[2].encode())


def test_bcrypt_is_checked_and_paid_before_the_work() -> None:
    def fuel(cost: int, password: bytes = b"a", salt: bytes = b"e" * 22) -> int:
        HashDevice().write(used := meter(), 0, REQUEST.pack(b"bcrypt", cost, 0, 0, 31, len(password)) + password + salt)
        return used.fuel_left

    assert fuel(4) - fuel(5) == 16 * 250_000
    for wrong in ((3,), (32,), (4, bytes(73)), (4, b"", b"z" * 22), (4, b"", b"e" * 23)):
        with pytest.raises(CallRefused):
            fuel(*wrong)
    with pytest.raises(GuestStopped):
        fuel(15)


@pytest.mark.parametrize(
    ("source", "said"),
    [
        ("import bcrypt; bcrypt.checkpw(b'a', b'plain')", "ValueError: Invalid salt"),
        ("import bcrypt; bcrypt.hashpw('a', bcrypt.gensalt())", "TypeError: bcrypt takes bytes"),
        ("import _quorate_app.bcrypt as b; b.names_of('5.0')['hashpw'](bytes(73), b.gensalt())", "longer than 72"),
        ("import socket; socket.getnameinfo, socket.SO_KEEPALIVE; print(len(os.getrandom(9)), os.getlogin())", "9 app"),
        ("from os import fork, sep; print(sep, hasattr(os, 'fork'))", "/ False"),
        ("try: from os import fork\nexcept ImportError: print('other', 'way')", "other way"),
        ("from smtplib import SMTP_SSL; SMTP_SSL()", "a service has no smtplib.SMTP_SSL"),
        ("os.mkfifo", "of a service lacks that name"),
        ("import timer; timer.start()", "timer wants a thread"),
        ("import timer; timer.stop()", "it runs with timer 2.0"),
        ("from timer import gone", "it runs with timer 2.0"),
        ("migration.migrate('jobs/up.py', None, [])", "__main__\nthe migration jobs/up.py ends without a commit"),
    ],
)
def test_what_differs_from_native_python_works_or_is_named(run, source: str, said: str) -> None:
    assert said in outcome(run, source)
