"""A run that nobody compares has the real clock. Any other stops if it has measured what its clock leaves out."""

import json
import math
import re
import time

import pytest
from tests.support.networks.network import running
from tests.support.programs.native import native_visible
from tests.support.programs.scripts import run_script, write
from tests.support.terminal import cli_for

from quorate.client.batches.records import open_batch
from quorate.files.recorded_texts import list_recorded_texts

pytestmark = pytest.mark.slow

IMPORTS = """import cProfile, logging, time, timeit
from datetime import datetime, timedelta
def work():
    return sum(range(100_000))
"""
MEASURING = {
    "seconds": "began = time.time(); work(); print('%.2f' % (time.time() - began))",
    "after a loop": "began = time.perf_counter()\nfor _ in range(99): work()\nprint(time.perf_counter() - began)",
    "milliseconds": "now = lambda: int(time.time() * 1000)\nfirst, _, last = now(), work(), now()\nprint(last - first)",
    "nanoseconds": "began = time.monotonic_ns(); work(); print(time.monotonic_ns() - began)",
    "dates": "began = datetime.now(); work(); print(datetime.now() - began)",
    "elsewhere": "marks = [time.time(), time.time()]\ndef report(a, b): print(b - a)\nreport(*marks)",
    "beside a comparison": "began = time.time(); print(time.time() - began, work() == 1)",
    "compared and printed": "def f(t):\n    d = time.time() - t\n    if d < 9:\n        print(d)\nf(time.time())",
    "read by a function": "def f(): print(d)\nt = time.time()\nd = time.time() - t\nif d < 9:\n    f()",
    "sum": "spent = -time.time(); work(); spent += time.time(); print(spent)",
    "by a library": "import statistics; print(statistics.pstdev([time.perf_counter(), time.perf_counter()]))",
    "by a worker": "import threading\ndef f(t): time.sleep(0.3); print(time.time() - t)\n"
    "threading.Thread(target=f, args=[time.time()]).start()",
    "processor": "print(time.process_time(), work(), time.process_time())",
    "timeit": "print(timeit.timeit(work, number=3))",
    "profile": "cProfile.run('work()')",
}
HARMLESS = """
logging.basicConfig(format="%(asctime)s %(message)s")
logging.warning("begun")
orders = [{"placed": datetime.now(), "at": time.time(), "left": 1_000_007 - 1_000_003} for _ in range(3)]
print(orders, datetime.now() - timedelta(days=1), (datetime.now() - datetime(1990, 1, 1)).days)
print(datetime(9999, 1, 1) - datetime(1, 1, 1), 1_000_000_007 - 1_000_000_006, type(time.time()))
began = time.monotonic()
while time.monotonic() - began < 0.01:
    pass
def is_stale(order):
    age = time.time() - order["at"]
    if age > 60:
        return True
    return (datetime.now() - order["placed"]).total_seconds() > 60
print([is_stale(order) for order in orders])
elapsed = time.monotonic() - began
if elapsed > 60:
    print("late")
"""
BUSY = "import time\nbegan = time.perf_counter()\nsum(range(20_000_000))\nprint(time.perf_counter() - began)\n"
STUDY = """import optuna
optuna.logging.set_verbosity(optuna.logging.ERROR)
study = optuna.create_study()
study.optimize(lambda trial: trial.suggest_float("x", 0, 1) + sum(range(500_000)), {limits})
print(len(study.trials))
"""


def run(source, name="job.py", **request):
    write({name: source})
    element, log = run_script(name, "native", **request)
    assert element.ok, log
    return element


def list_durations(source, name="job.py", **request):
    return list_recorded_texts(run(source, name, **request).record, "durations")


@pytest.mark.parametrize("way", MEASURING)
def test_each_way_to_measure_in_python_is_seen(way):
    assert list_durations(IMPORTS + MEASURING[way]) == ["0"]


def test_a_deadline_is_no_measurement():
    assert list_durations(IMPORTS + "end = time.monotonic() + 0.01\nwhile time.monotonic() < end:\n    work") == []


def test_time_stamps_ages_and_timeouts_are_no_measurements():
    assert list_durations(IMPORTS + HARMLESS) == []


@pytest.mark.parametrize("version", ["3.6", "3.11", "3.15"])
def test_other_pythons_show_a_measurement_too(version):
    write({".python-version": version})
    assert list_durations(IMPORTS + MEASURING["after a loop"]) == ["0"]
    assert list_durations(IMPORTS + "a = 2.5\nprint(time.time(), datetime.now(), 9 - a, time.time())") == []


@pytest.mark.parametrize(
    ("source", "expected"),
    [
        ("a=$(date +%s); seq 9999 > /dev/null; echo $(($(date +%s) - a))", ["0"]),
        ("time seq 9999 > /dev/null", ["0"]),
        ("seq 9999 > /dev/null; echo $SECONDS", ["0"]),
        ("date; echo $RANDOM $(date +%s) | (cat); bash -c date; printf '%(%F)T'", []),
        ("echo 'echo $RANDOM' > tool; chmod +x tool; ./tool; . ./tool; sleep 0.1 & wait; cat <<< $(mktemp)", []),
        ("bash -c 'echo $SECONDS'", ["0"]),
    ],
)
def test_a_shell_script(source, expected):
    assert list_durations(source, "job.sh") == expected


@pytest.mark.parametrize(
    ("source", "expected"),
    [
        ("began <- Sys.time(); sum(1:99); print(Sys.time() - began)", ["0"]),
        ("print(system.time(sum(1:99)))", ["0"]),
        ("print(Sys.time()); print(Sys.time() - as.POSIXct('2020-01-01')); print(date())", []),
    ],
)
def test_an_r_script(source, expected):
    assert list_durations(source, "job.R") == expected


@pytest.mark.drawn
@pytest.mark.parametrize(("call", "expected"), [("clock()", ["0"]), ("time(0)", [])])
def test_a_compiled_program(call, expected):
    write({"main.c": f"#include <time.h>\nint main(void) {{ {call}; {call}; }}\n"})
    assert list_durations("gcc main.c -o main && ./main", "job.sh", files=["main.c"]) == expected


def test_the_real_clock_counts_computing_and_keeps_waits():
    source = """import os, resource, subprocess, threading, time
open("new", "w").close()
print(time.time(), os.path.getmtime("new"))
began = time.monotonic()
time.sleep(0.1), threading.Event().wait(0.1)
print(time.monotonic() - began)
began, spent = time.perf_counter(), time.process_time()
sum(range(20_000_000))
print(time.perf_counter() - began, time.process_time() - spent, resource.getrusage(0).ru_utime)
"""
    before = time.time()
    element = run(source, has_real_clock=True)
    after = time.time()
    now, modified, waited, *worked = map(float, element.written.split())
    assert before < modified <= now < after
    assert 0.2 <= waited < after - before
    assert all(0.02 < seconds < after - before for seconds in worked)
    assert not list_recorded_texts(element.record, "durations")


def test_the_times_of_scikit_learn_are_true_or_nan():
    source = """from sklearn.linear_model import Ridge
from sklearn.model_selection import GridSearchCV
search = GridSearchCV(Ridge(), {"alpha": [1]}, cv=2).fit([[1], [2], [3], [4]], [1, 2, 3, 5])
print(search.cv_results_["mean_fit_time"][0], search.refit_time_, search.best_score_)
"""
    *times, score = map(float, run(source).written.split())
    assert all(map(math.isnan, times))
    *times, same_score = map(float, run(source, has_real_clock=True).written.split())
    assert min(times) > 0
    assert same_score == score


@pytest.fixture(scope="module")
def network():
    with native_visible("python-small"), running(3) as started:
        yield started


@pytest.fixture
def cli(network, capfd, monkeypatch):
    return cli_for(capfd, monkeypatch, network.home)


def test_a_vote_stops_at_a_duration_and_each_fix_works(cli):
    write({"busy.py": BUSY})
    stopped = cli("run", "busy.py")
    assert stopped.code
    assert re.search(r"measured a duration.*--proof trust.*--allow simulated-clock.*quorate result", stopped.err, re.S)
    accepted = cli("result", "--allow", "simulated-clock")
    assert (accepted.code, float(accepted.out) < 0.02) == (0, True)
    for options in (["--here"], ["--proof", "trust"]):
        done = cli("run", *options, "busy.py")
        assert (done.code, float(done.out) > 0.02) == (0, True)
    assert "real clock" in cli("receipt", "--bundle", "trusted.zip").err


@pytest.mark.parametrize(
    ("source", "fix"),
    [
        (BUSY, "--allow simulated-clock"),
        ("import os, sys\nprint(os.path.exists(open(sys.argv[1]).read()))\n", "--skip-missing"),
    ],
    ids=["duration", "unsent file"],
)
def test_a_batch_that_follows_the_advice_to_accept_a_loss_pays_for_no_job_twice(cli, network, source, fix):
    write({"busy.py": source, "in/a.txt": "no such file here", "in/b.txt": "unsent.txt", "unsent.txt": "2"})

    def finish(*options):
        submitted = cli("submit", "--each", "in/*.txt", *options, "busy.py")
        batch = submitted.out.strip()
        assert batch, submitted.err
        return cli("status", batch, "--watch"), json.loads(cli("status", batch, "--json").out)

    def list_jobs(batch, state):
        return {run.file: run.job for run in open_batch(batch, network.home).list_runs((state,))}

    stopped, before = finish()
    assert (stopped.code != 0, fix in stopped.err) == (True, True)
    refused = list_jobs(before["batch"], "failed")
    accepted, after = finish(*fix.split())
    assert (accepted.code, after["done"], after["batch"]) == (0, 2, before["batch"])
    assert refused
    assert refused.items() <= list_jobs(after["batch"], "done").items()


def test_a_script_with_a_deadline_gets_the_real_clock_here(cli):
    write({"loop.py": BUSY + "while time.perf_counter() - began < 0.1:\n    pass\n"})
    assert "; native" in cli("run", "--here", "loop.py").err


def test_a_wait_is_true_unless_computing_would_have_outlasted_it(cli):
    source = "import time\nbegan = time.time()\ntime.sleep({})\n{}\nprint(round(time.time() - began))\n"
    write({"waits.py": source.format(3, ""), "works.py": source.format(0.1, "sum(range(90_000_000))")})
    assert cli("run", "waits.py").out == "3\n"
    assert "measured a duration" in cli("run", "works.py").err


def test_a_study_of_optuna_stops_by_real_time_or_the_job_stops(cli):
    write({"short.py": STUDY.format(limits="200, 0.2"), "endless.py": STUDY.format(limits="timeout=0.2")})
    write({"ample.py": STUDY.format(limits="n_trials=3, timeout=600")})
    assert int(cli("run", "--here", "short.py").out) < 200
    assert "pass n_trials without a timeout" in cli("run", "short.py").err
    assert "fix: pass n_trials" in cli("run", "endless.py").err
    ample = cli("run", "ample.py")
    assert (ample.code, ample.out) == (0, "3\n")
