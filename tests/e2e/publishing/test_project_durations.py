"""A project's steps read true times, and each rerun of their bundle repeats those."""

import contextlib
import json
import shutil
import time
from pathlib import Path

import pytest
from tests.support.programs.projects import BUNDLE, list_skipped, open_author, read_bundle
from tests.support.programs.scripts import write

pytestmark = pytest.mark.slow
BUSY = """import time
began = time.perf_counter()
sum(range(10_000_000 * int(open("eggs.txt").read())))
print(time.perf_counter() - began)
"""
SHELL = "began=$(date +%s%N); seq 3000000 > /dev/null; echo $(($(date +%s%N) - began))e-9"


@pytest.fixture
def author(capfd, monkeypatch, tmp_path):
    with open_author(capfd, monkeypatch, tmp_path) as author:
        write({"eggs.txt": "1", "busy.py": BUSY, "busy.sh": SHELL})
        yield author


def test_durations_are_true_and_a_rerun_gives_the_same(author):
    began = time.monotonic()
    first = author.run("run --save busy.py --then busy.sh")
    assert all(0.005 < float(seconds) < time.monotonic() - began for seconds in first.out.split())
    skipping = author.run("run")
    assert (skipping.out, list_skipped(skipping)) == (first.out, ["busy.py", "busy.sh"])
    author.run(f"publish {BUNDLE} --disclose eggs.txt")
    assert read_bundle()["stdout"].decode() == first.out
    again = author.run(f"rerun {BUNDLE}")
    assert "same" in again.out
    assert "a rerun repeats them, unchecked" in again.out + again.err
    with contextlib.chdir(shutil.copytree(".", "../copy")):
        assert author.run("run").out == first.out
        assert author.run("run --force").out != first.out
    write({"eggs.txt": "2"})
    assert author.run("run").out.split()[0] != first.out.split()[0]


def test_the_readings_are_as_secret_as_the_seed(author):
    write({"busy.py": BUSY.replace("print(", "open('took.txt', 'w').write(str(") + ")"})
    author.run(f"run --withhold eggs.txt --withhold took.txt --bundle {BUNDLE} busy.py")
    assert b'"readings"' not in read_bundle()["recipe.json"]
    opening = Path(BUNDLE).with_suffix(".opening")
    ((start,),) = json.loads(opening.read_text())["starts"].values()
    assert start["readings"]
    assert "a rerun repeats them, unchecked" in " ".join(author.ask_reader("verify").out.split())
    assert "same" in author.run(f"rerun {BUNDLE} --file eggs.txt --opening {opening}").out


@pytest.mark.parametrize(
    "source",
    [
        "import time\nfor _ in range(9000): time.perf_counter()\n" + BUSY,
        BUSY.replace("perf_counter", "process_time"),
    ],
    ids=["too many readings", "processor time"],
)
def test_a_duration_that_cannot_be_recorded_stops_the_run(author, source):
    write({"busy.py": source})
    stopped = author.attempt("run --save busy.py")
    assert stopped.code
    assert "--allow simulated-clock" in stopped.err
    author.run("run --allow simulated-clock")
