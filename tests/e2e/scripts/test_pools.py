"""Pools, threads, processes and asyncio print what they print in plain Python, or the run stops and says why."""

import subprocess
import sys
from pathlib import Path

import pytest
from tests.support.scripts import output_of, run_script, write

from quorate.client.drafting.python.advice import advice_for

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


NEVER, STUCK = "no thread or process will ever do: end the workers", "cannot pause in a comprehension"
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
