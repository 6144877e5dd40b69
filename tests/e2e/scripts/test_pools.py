"""Pools, threads, processes and asyncio print what they print in plain Python, or the run stops and says why."""

import subprocess
import sys
from pathlib import Path

import pytest
from tests.support.programs.scripts import output_of, run_script, write

from quorate.scripts.languages.python.unsupported_calls import advice_for

pytestmark = pytest.mark.slow

both = pytest.mark.parametrize("runtime", ["python-small", "python"])
SCRIPTS = Path(__file__).with_name("pools")


def printed(name):
    """The file beside a script has what plain Python prints."""
    return (SCRIPTS / f"{name}.txt").read_text()


@both
@pytest.mark.parametrize("name", ["processes", "executors", "threads", "tasks", "spawned"])
def test_a_script_prints_what_python_prints(name, runtime):
    assert output_of((SCRIPTS / f"{name}.py.txt").read_text(), runtime) == printed(name)


def test_joblib_sklearn_and_tqdm_print_what_python_prints():
    assert output_of((SCRIPTS / "libraries.py.txt").read_text(), "python") == printed("libraries")


@pytest.mark.parametrize("name", ["processes", "spawned"])
def test_the_expected_output_is_that_of_python(name):
    write({"job.py": (SCRIPTS / f"{name}.py.txt").read_text()})
    ran = subprocess.run([sys.executable, "job.py"], capture_output=True, text=True, timeout=120, check=True)
    assert ran.stdout == printed(name)


NEVER, STUCK = "no thread or process will ever do: stop the workers", "cannot pause in a comprehension"
STOPS = {
    "import threading, queue\ntry: queue.Queue().get()\nexcept BaseException: print('skipped')": NEVER,
    "import threading\nthreading.Thread(target=threading.Event().wait).start()": NEVER,
    "import asyncio\nasyncio.run(asyncio.Event().wait())": NEVER,
    "import multiprocessing as mp\nq = mp.Queue()\np = mp.Process(target=q.get)\np.start()\np.join()": NEVER,
    "import threading, time\ndef f(): list(time.sleep(1) for _ in 'a')\nthreading.Thread(target=f).start()": STUCK,
}


@both
@pytest.mark.parametrize("source", STOPS)
def test_a_wait_that_cannot_end_rightly_stops_the_run(source, runtime):
    write({"job.py": source})
    element, log = run_script("job.py", runtime)
    assert (element.exit_code, element.written) == (1, b"")
    assert STOPS[source] in advice_for(log.encode())
    assert "exec(" not in log


@both
def test_the_error_of_a_worker_shows_its_line(runtime):
    write({"job.py": "import multiprocessing\ndef f(n):\n    return 1 / n\nmultiprocessing.Pool().map(f, [1, 0])"})
    element, log = run_script("job.py", runtime)
    assert element.exit_code == 1
    assert "return 1 / n" in log
    assert log.endswith("ZeroDivisionError: division by zero\n")
    assert "<starter>" not in log


def test_the_first_loop_is_made_on_demand_as_before_python_3_14():
    source = "import asyncio\nboth = asyncio.gather(asyncio.sleep(1, 'a'), asyncio.sleep(0, 'b'))\n"
    assert output_of(source + "print(asyncio.get_event_loop().run_until_complete(both))", "python") == "['a', 'b']\n"


GUARDED = """import multiprocessing as mp
{}
def f(n): return n * rate[0]
if __name__ == "__main__":
    {}
    with mp.Pool(2) as pool: print(pool.map(f, [1, 2]))"""


@pytest.mark.parametrize(
    ("top", "guarded", "runtime", "output", "is_noted"),
    [
        ("rate = [1]", "rate = [10]", "python", b"[1, 2]\n", True),
        ("rate = [1]", "rate[0] = 10", "python-small", b"[10, 20]\n", True),
        ("rate = [1]", "rate = [10]; mp.set_start_method('fork')", "python", b"[10, 20]\n", False),
        ("", "rate = [10]", "python", b"[10, 20]\n", False),
        ("rate = [1]", "pass", "python", b"[1, 2]\n", False),
    ],
)
def test_a_start_method_that_matters_is_that_of_the_runtime_and_is_noted(top, guarded, runtime, output, is_noted):
    write({"job.py": GUARDED.format(top, guarded)})
    element, _ = run_script("job.py", runtime)
    assert (element.written, b"start_method" in element.record) == (output, is_noted)


@both
@pytest.mark.parametrize("method", ["fork", "spawn"])
def test_a_pipe_ends_and_a_worker_has_its_own_defaults(method, runtime):
    source = f"""import multiprocessing as mp, os
def send(end, seen=[]):
    seen.append(1)
    end.send(seen)
if __name__ == "__main__":
    mp.set_start_method({method!r})
    here, there = mp.Pipe()
    mp.Process(target=send, args=(there,)).start()
    there.close()
    try:
        while True: print(here.recv())
    except EOFError:
        print(send.__defaults__, os.cpu_count(), mp.Pool(mp.cpu_count() - 1).map(abs, [-1]), mp.Process().name[:8])"""
    assert output_of(source, runtime) == "[1]\n([],) 4 [1] Process-\n"


@both
def test_a_loop_ends_while_its_thread_still_sleeps(runtime):
    source = """import asyncio, time, traceback
try: asyncio.run(asyncio.wait_for(asyncio.to_thread(time.sleep, 0.2), 0.05))
except TimeoutError: print("late", max(map(len, traceback.format_stack())) < 500)"""
    assert output_of(source, runtime) == "late True\n"


def test_a_thread_pauses_in_a_method_of_another_file():
    write({"clock.py": "import time\nclass Clock:\n    def rest(self, span): time.sleep(span)"})
    source = """import clock, threading
def work(span):
    clock.Clock().rest(span)
    print(span)
for span in (0.02, 0.01, 0.03): threading.Thread(target=work, args=(span,)).start()"""
    assert output_of(source) == "0.01\n0.02\n0.03\n"
