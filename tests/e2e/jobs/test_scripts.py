"""A script in a jailed worker behaves as under `python script.py`, in both runtimes."""

import asyncio
import contextlib
import gzip
import io
import json
import zipfile
from collections.abc import Callable, Iterator
from typing import Any

import pytest
from msgspec.structs import asdict, replace
from tests.support.long_mode import sample
from tests.support.programs.runtimes import needs_runtime, runtime_pool

from quorate.errors import InvalidField
from quorate.execute.engine import Batch, Execution, Task
from quorate.execute.runtimes.install import LIMITS, script_task
from quorate.execute.runtimes.published import PRELUDE_ENTRY
from quorate.model.runs.workspace import NO_WORKSPACE, RunFile
from quorate.model.units import MIB

pytestmark = pytest.mark.slow

Run = Callable[[Task], Execution]
both = pytest.mark.parametrize("name", ["python-small", "python"])


@pytest.fixture(scope="module")
def run() -> Iterator[Run]:
    """One worker for each runtime, so that each script follows others."""
    with asyncio.Runner() as runner:
        stack, pools = contextlib.AsyncExitStack(), {}

        def run(task: Task) -> Execution:
            if task.digest not in pools:
                pools[task.digest] = runner.run(stack.enter_async_context(runtime_pool()))
            return runner.run(pools[task.digest].run(task))

        yield run
        runner.run(stack.aclose())


def script(name: str, source: str, **changes: Any) -> Task:
    return replace(script_task(needs_runtime(name), source.encode()), **changes)


def printed(ended: Execution) -> str:
    assert (ended.status, ended.log.decode()) == ("success", "")
    return ended.output.decode()


@both
def test_a_script_gets_arguments_environment_input_date_and_modules(run: Run, name: str) -> None:
    source = """import os, sys, time, beside, sent
print(__name__, __file__, sys.argv, os.environ["WORD"], input(), time.gmtime().tm_year, os.listdir(), end="")"""
    files = {".packages/sent.py": "", "tools/beside.py": "", "tools/é.py": source}
    sent = tuple(RunFile(path=path, content=text.encode()) for path, text in files.items())
    workspace = replace(NO_WORKSPACE, name="tools/é.py", environment=("WORD=a=ü",), files=sent)
    argv = ["tools/é.py", "-c", "'\")\n\\", ""]
    ended = run(script(name, "", workspace=workspace, args=tuple(argv[1:]), stdin="ß".encode(), started_ms=2 * 10**12))
    assert printed(ended) == f"__main__ /tools/é.py {argv} a=ü ß 2033 ['.packages', 'tools']"
    assert ended.files == ()


@both
@pytest.mark.parametrize(("wish", "code", "log"), [("", 0, b""), ("-1", 255, b""), ("'no'", 1, b"no\n")])
def test_exit_codes(run: Run, name: str, wish: str, code: int, log: bytes) -> None:
    ended = run(script(name, f"import atexit; atexit.register(print, 'bye', end=''); exit({wish})"))
    assert (ended.exit_code, ended.log, ended.output) == (code, log, b"bye")


@both
def test_a_traceback_has_only_the_frames_of_the_script(run: Run, name: str) -> None:
    ended = run(script(name, "def half(n):\n    return n / 0\nhalf(1)"))
    frames = [line for line in ended.log.decode().splitlines() if "File" in line]
    assert frames == ['  File "main.py", line 3, in <module>', '  File "main.py", line 2, in half']
    assert (ended.status, ended.exit_code, b"return n / 0" in ended.log) == ("nonzero_exit", 1, True)


@both
def test_files_that_were_not_closed_are_complete(run: Run, name: str) -> None:
    source = """import gzip, sys, zipfile
sys.kept = gzip.open("a.gz", "wt"); sys.kept.write("one")
archive = zipfile.ZipFile("b.zip", "w"); archive.writestr("x", "two")
sys.stdout = open("c.txt", "w"); print("three")"""
    ended = run(script(name, source))
    assert printed(ended) == ""
    one, two, three = (file.content for file in ended.files)
    assert (gzip.decompress(one), zipfile.ZipFile(io.BytesIO(two)).read("x"), three) == (b"one", b"two", b"three\n")


@both
@pytest.mark.parametrize(
    ("source", "status", "word"),
    [
        ("def f(): f()\nf()", "nonzero_exit", b"RecursionError"),
        ("a = bytes(500 << 20)", "memory_limit", b"MemoryError"),
        ("a = []\nwhile True: a.append(bytes(300))", "memory_limit", b"MemoryError"),
        ("while True: pass", "out_of_fuel", b""),
    ],
)
def test_a_script_that_meets_a_limit(run: Run, name: str, source: str, status: str, word: bytes) -> None:
    limits = replace(LIMITS, fuel=15 * 10**8, memory_bytes=needs_runtime(name).runtime.memory_bytes_min)
    ended = run(script(name, source, limits=limits))
    assert ended.status == status
    assert word in ended.log


@both
def test_a_memoised_recursion_may_be_deep(run: Run, name: str) -> None:
    source = """import functools, sys
sys.setrecursionlimit(20_000)
depth = functools.cache(lambda n: n and depth(n - 1) + 1)
print(depth(5000), depth.cache_info().misses)"""
    assert printed(run(script(name, source))) == "5000 5001\n"


@pytest.mark.parametrize(("name", "status"), [("python-small", "out_of_bounds"), ("python", "nonzero_exit")])
def test_an_endless_recursion_through_c_is_a_vote(run: Run, name: str, status: str) -> None:
    ended = run(script(name, "class A:\n def __repr__(self): return repr([A()])\nrepr(A())"))
    assert ended.status == status
    assert b"recursion" in ended.log.lower()


def test_too_little_memory_for_the_image_is_a_vote(run: Run) -> None:
    assert run(script("python", "", limits=replace(LIMITS, memory_bytes=64 * MIB))).status == "memory_limit"


def test_each_element_starts_from_the_image_with_random_numbers_of_its_own(run: Run) -> None:
    source = """import os, random, sys
numpy = sys.modules["numpy"]
assert not hasattr(numpy, "mark") and not os.path.exists("/tmp/mark")
numpy.mark = open("/tmp/mark", "w")
print(random.random(), numpy.random.rand(), numpy.random.default_rng().random(), sys.modules["scipy.stats"].norm.rvs())
"""
    task, inputs, ends = script("python", source), (b"a", b"b", b"a"), []
    while len(ends) < len(inputs):
        ends += run(Batch(**asdict(task), inputs=inputs[len(ends) :])).ends or pytest.fail("the batch failed")
    assert ends[0] == ends[2]
    assert len({*ends[0].output.split(), *ends[1].output.split()}) == 8


@both
def test_sqlite_writes_a_file(run: Run, name: str) -> None:
    source = """import sqlite3
sqlite3.connect("a.db").executescript("create table t(n); insert into t values (20), (22)")
print(sqlite3.connect("a.db").execute("select sum(n) from t").fetchone())"""
    ended = run(script(name, source))
    assert (printed(ended), [file.path for file in ended.files]) == ("(42,)\n", ["a.db"])


def test_matplotlib_draws(run: Run) -> None:
    ended = run(script("python", "import matplotlib.pyplot as p; p.plot([1, 3]); p.title('é'); p.savefig('a.png')"))
    assert (printed(ended), [(file.path, file.content[:4]) for file in ended.files]) == ("", [("a.png", b"\x89PNG")])


@both
def test_the_published_modules_and_packages_are_there(run: Run, name: str) -> None:
    known, step = needs_runtime(name), max(1, 40 // sample(1, large=40))
    packages = dict(sorted(known.packages.items())[::step])
    source = f"""import json
lacking = []
for name in {sorted(known.modules)[::step]}:
    try: __import__(name)
    except Exception: lacking.append(name)
from importlib.metadata import version
print(json.dumps([lacking, {{name: version(name) for name in {list(packages)}}}]))"""
    ended = run(script(name, source))
    assert json.loads(ended.output.splitlines()[-1]) == [[], packages]


@both
@pytest.mark.parametrize("change", [{"entry": PRELUDE_ENTRY}, {"entry": "_start"}, {"profile": "pure"}])
def test_a_runtime_runs_nothing_but_scripts(run: Run, name: str, change: dict[str, str]) -> None:
    with pytest.raises(InvalidField, match="only scripts"):
        run(script(name, "", **change))
