"""`quorate run --here` and `function.here` need no network. The everyday scripts and our advice are tried with them."""

from __future__ import annotations

import asyncio
import csv
import json
import math
import os
import sqlite3
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from unittest.mock import patch

import pytest
from tests.support.commands import is_refused
from tests.support.commands import quorate as command
from tests.support.long_mode import sample
from tests.support.networks.network import children
from tests.support.programs.images import busybox_image, require_containers
from tests.support.programs.runtimes import needs_runtime, runtimes_visible
from tests.support.programs.wheels import needing, wheel
from tests.support.repository import ROOT

import quorate
from quorate.client.drafting.defaults import AskedLimits
from quorate.client.drafting.request_to_job import RunRequest, builder_of
from quorate.client.functions import call_batch
from quorate.client.local.local_run import run_here
from quorate.client.results.result_files import save_files
from quorate.errors import InvalidField, RunTimeout
from quorate.scripts.languages.python.unsupported_calls import advice_for

pytestmark = pytest.mark.slow


@pytest.fixture(autouse=True)
def _without_a_network(tmp_path, monkeypatch) -> Iterator[None]:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("QUORATE_HOME", str(tmp_path / "none"))
    with runtimes_visible("python-small"):
        yield


def here(*words: str):
    return command(Path("none"), "run", "--here", *words)


def ran(source: str, **request):
    Path("job.py").write_text(source)
    return run_here(builder_of(RunRequest(program="job.py", **request)).build())


def test_a_script_runs_with_its_module_and_its_package_and_sees_nothing_else(monkeypatch, tmp_path) -> None:
    own = {"XDG_CACHE_HOME": tmp_path, "PIP_FIND_LINKS": "wheels", "PIP_NO_INDEX": 1, "PIP_CONFIG_FILE": os.devnull}
    for name, value in own.items():
        monkeypatch.setenv(name, str(value))
    wheel("far", {"far.py": "N = 6"})
    Path("near.py").write_text("N = 7")
    text = "import far, near, os\nprint(far.N * near.N, os.listdir('wheels'))\nopen('made', 'w').write('it')"
    Path("job.py").write_text(needing("far") + text)
    done = here("job.py", "--skip-missing")
    assert (done.returncode, done.stdout, Path("made").read_text()) == (0, "42 []\n", "it")
    assert ", here, free" in done.stderr


def test_a_program_that_fails_and_an_option_for_providers() -> None:
    Path("loop.wat").write_text('(module (func (export "run") (loop br 0)))')
    done = here("loop.wat", "--fuel", "1000", "--json")
    assert (done.returncode, json.loads(done.stdout)["status"]) == (51, "out_of_fuel")
    is_refused(here("loop.wat", "--replication", "3"), "ContradictoryOptions", "replication", "--here")


def test_a_container_runs_here() -> None:
    require_containers()
    Path("tool.tar").write_bytes(busybox_image())
    request = RunRequest(program="tool.tar", container=True, arguments=["sort"], inputs=[b"b\na\n"])
    assert run_here(builder_of(request).build()).elements[0].output == b"a\nb\n"


def test_a_missing_runtime_names_its_command(monkeypatch) -> None:
    monkeypatch.setenv("QUORATE_RUNTIMES", "none")
    with pytest.raises(InvalidField, match=r"quorate runtime add python-small$"):
        ran("")


def test_a_run_ends_at_its_time_and_leaves_no_worker() -> None:
    before = set(children(os.getpid()))
    with pytest.raises(RunTimeout):
        ran("while True: pass", limits=AskedLimits(run_ms=100))
    assert set(children(os.getpid())) <= before


def test_a_function_runs_here_beside_an_event_loop() -> None:
    @quorate.job(runtime="python-small", env={"WORD": "so"})
    def place():
        return os.sys.platform, os.environ["WORD"]

    async def cell():
        return place.here()

    assert asyncio.run(cell()) == ("wasi", "so")


def test_equal_calls_of_a_map_draw_different_numbers() -> None:
    @quorate.job(runtime="python-small", here=True)
    def draw(size):
        return os.urandom(size)

    assert len(set(draw.map([16, 16]))) == 2


def test_no_file_of_a_map_is_lost_in_silence() -> None:
    @quorate.job(runtime="python-small", here=True)
    def write(word):
        for name in ("word.txt", f"{word}.txt"):
            with open(name, "w") as file:
                file.write(word)

    with pytest.raises(quorate.FunctionFailed, match=r"different content to word\.txt.*out=") as raised:
        write.map("ab")
    assert (raised.value.calls.succeeded(), raised.value.calls.files(1)["word.txt"]) == ({0: None, 1: None}, b"b")
    with pytest.raises(quorate.FunctionFailed):
        raised.value.calls.results()
    assert sorted(path.name for path in Path().glob("*.txt")) == ["a.txt", "b.txt"]
    write.options(out="new").map("ab")
    assert [Path("new", place, "word.txt").read_text() for place in "01"] == ["a", "b"]


def test_each_call_in_a_loop_replaces_the_file_of_the_last() -> None:
    @quorate.job(runtime="python-small", here=True)
    def write(word):
        with open("word.txt", "w") as file:
            file.write(word)

    for word in "abc":
        write(word)
        assert Path("word.txt").read_text() == word


def test_a_retry_keeps_what_has_succeeded() -> None:
    @quorate.job(runtime="python-small", here=True, env={"A": "first"})
    def variable(name):
        return os.environ[name]

    calls = variable.submit_map("AB")
    with patch.object(call_batch, "MapParts", wraps=call_batch.MapParts) as started:
        assert calls.retry(env={"A": "second", "B": "second"}).results() == ["first", "second"]
    assert list(started.call_args.args[1]) == [1], "only the call that failed runs again"


def test_a_table_chooses_its_runtime_and_comes_back_the_same() -> None:
    needs_runtime("python")
    pd = pytest.importorskip("pandas", reason="pandas is not installed")

    @quorate.job(runtime="python")
    def doubled(table):
        return table.assign(n=table.n * 2).set_index(["text", "bin"])

    days = pd.to_datetime(["2026-01-01", "2026-07-01"], utc=True)
    table = pd.DataFrame({"n": [2**40, 1], "text": ["a", None], "day": days, "bin": pd.cut([1, 9], 2)})
    pd.testing.assert_frame_equal(doubled.here(table), doubled.__wrapped__(table))


ANYWHERE = {
    "import _thread; _thread.start_new_thread(print, ())": "kind of thread",
    "import subprocess; subprocess.run('ls')": "processes",
    "import multiprocessing.shared_memory": "processes",
    "import socket; socket.socket()": "no network",
    "input()": "< FILE",
    "import sqlite3; sqlite3.connect('a').execute('create table t(n)'); file = open('a', 'r+b', 0); file.seek(18); "
    "file.write(bytes([2, 2])); sqlite3.connect('a').execute('select * from t')": "journal_mode=delete",
    "import torch": "no module torch",
    "def f(): f()\nf()": "too deeply",
}
WITH_LIBRARIES = {
    "import pandas; pandas.Series().to_csv('absent/a')": "os.makedirs",
    "import numpy; numpy.ones(2**28)": "2 GiB",
    "import mmap; mmap.mmap(-1, 1)": "read them",
    "import pandas; pandas.read_parquet('a')": "use CSV",
    "from PIL import Image; Image.new('L', (1, 1)).save('a.jpg')": "use PNG",
    "import numpy; numpy.arange(3) * 2**40": "np.int64",
    "import numpy as n; n.copyto(n.ones(1, n.intp), n.ones(1, 'i8'), 'safe')": "np.intp",
    "import urllib.request; urllib.request.urlopen('http://localhost')": "no network",
}


@pytest.mark.parametrize(("runtime", "cases"), [("python-small", ANYWHERE), ("python", ANYWHERE | WITH_LIBRARIES)])
def test_the_log_of_a_failed_script_leads_to_advice(runtime, cases) -> None:
    needs_runtime(runtime)
    inputs = [source.encode() for source in (*cases, "1 / 0")]
    *logs, other = ran("import sys; exec(sys.stdin.read())", runtime=runtime, inputs=inputs).logs
    assert [log for log, said in zip(logs, cases.values(), strict=True) if said not in advice_for(log)] == []
    assert advice_for(other) == ""


def everyday(name: str, *arguments: str, runtime: str = "python", **more) -> list[str]:
    """The lines that an example prints. Its files are saved, and a warning fails the test."""
    needs_runtime(runtime)
    source = (ROOT / "examples" / "everyday" / name).read_text()
    (element,), (log,), _ = ran(source, arguments=arguments, runtime=runtime, note=pytest.fail, needed="skip", **more)
    assert element.ok == (log == b""), log.decode()
    save_files(element.files, Path())
    return (element.written + log).decode().splitlines()


def test_sales() -> None:
    lines = everyday("sales.py")
    rows = csv.DictReader(Path("sales.csv").read_text().splitlines())
    north = [float(row["amount"]) for row in rows if row["region"] == "north"]
    assert f"north,{len(north)},{round(math.fsum(north), 2)}" in Path("by_region.csv").read_text().split()
    assert float(lines[-1].split()[-1]) == pytest.approx(9.5, abs=0.05)


def test_query() -> None:
    town, orders, _, place = everyday("query.py", runtime="python-small")[1].split(",")
    question = f"select count(*) from orders join customers on id = customer where town = '{town}'"
    with closing(sqlite3.connect("shop.db")) as shop:
        assert (shop.execute(question).fetchone(), place) == ((int(orders),), "1")
    assert everyday("query.py", question, runtime="python-small", files=["shop.db"])[1] == orders


def test_search() -> None:
    save_files({"a.txt": b"a ship", "b.md": b"Quiet ship", "c.txt": b"rain"}, Path("notes"))
    lines = everyday("search.py", "quiet", "ship", runtime="python-small", folders=["notes"])
    assert [line.split()[1] for line in lines] == ["notes/b.md", "notes/a.txt"]


def test_training_from_a_checkpoint_gives_the_same_weights() -> None:
    _, right, weights = everyday("train.py", "4")
    assert float(right.split()[2].rstrip("%")) > 90
    assert everyday("train.py", "2")[2] != weights
    assert everyday("train.py", "4", files=["model.npz"]) == ["trained for 2 epochs", right, weights]
    assert everyday("train.py", "4", "1")[2] != weights


def test_inference() -> None:
    lines = everyday("inference.py")
    assert [line.split()[2] for line in lines] == ["inside", "inside", "outside", "outside"]
    assert everyday("inference.py", "0.9,0.9", files=["weights.npz"]) == lines[2:3]


def test_the_quantum_simulator_gives_known_amplitudes() -> None:
    def amplitudes(*arguments: str) -> dict[str, complex]:
        title, *rows = map(str.split, everyday("quantum_simulator.py", *arguments))
        assert (title[0], [int(row[2]) for row in rows]) == ("simulator:", [527, 473]), "the shots of seed 0"
        return {row[0]: complex(row[1]) for row in rows}

    qubits = min(20, sample(12, large=20))
    assert amplitudes(str(qubits)) == {"0" * qubits: 0.707107, "1" * qubits: 0.707107}
    assert amplitudes("3", "h 2; x 1; ccx 2 1 0; t 0; h 1; z 1; h 1") == {"000": 0.707107, "101": 0.5 + 0.5j}
    assert everyday("quantum_simulator.py", "21") == ["the simulator takes 1 to 20 qubits, not 21"]
