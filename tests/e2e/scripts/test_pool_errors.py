"""Pools of a native job whose tasks raise an exception or lose their process. A fault here shows as a hang."""

import pytest
from tests.e2e.scripts.test_native_starter import native
from tests.support.programs.scripts import output_of

pytestmark = pytest.mark.slow

STANDARD = """import concurrent.futures as futures, multiprocessing as mp, os
def die(_): os.kill(os.getpid(), 9)
def report(pool, task):
    try:
        with pool: list(pool.map(task, ["1", "x", "2"]))
    except Exception as fault: print(type(fault).__name__)
if __name__ == "__main__":
    report(mp.Pool(2), int)
    report(mp.get_context("spawn").Pool(1), int)
    report(futures.ThreadPoolExecutor(2), int)
    report(futures.ProcessPoolExecutor(2), int)
    report(futures.ProcessPoolExecutor(2), die)
"""
JOBLIB = """import os, subprocess
from joblib import Parallel, delayed
def die(_): os.kill(os.getpid(), 9)
def fail_with_child(_):
    raise ValueError(subprocess.Popen(["sleep", "600"]).pid)
for backend, task in (("threading", int), ("multiprocessing", int), ("loky", die), ("loky", fail_with_child)):
    try: Parallel(n_jobs=2, backend=backend)([delayed(task)("x")])
    except Exception as fault: print(type(last := fault).__name__)
while os.path.exists(f"/proc/{last.args[0]}/exe"): __import__("time").sleep(0.01)
"""


def test_the_pools_of_the_standard_library_report_errors():
    assert output_of(STANDARD, "native").split() == [*["ValueError"] * 4, "BrokenProcessPool"]


def test_joblib_reports_errors_and_ends_the_children_of_its_workers():
    assert output_of(JOBLIB, "native").split() == ["ValueError", "ValueError", "TerminatedWorkerError", "ValueError"]


def test_half_of_the_processors_is_one_worker():
    """PyMC divides by this number. Only the script's own code is told of a second core by `os`."""
    asking = "import multiprocessing, os; print(multiprocessing.cpu_count(), os.cpu_count())"
    source = f"exec({asking!r}, {{'__file__': '/usr/lib/library.py'}})\n{asking}"
    assert output_of(source, "native") == "2 1\n2 2\n"


def test_a_crash_that_the_parent_ignores_is_noted():
    source = """subprocess.run(["bash", "-c", "kill -SEGV $$"])
os.system("kill -ABRT $$")
subprocess.run("bash -c 'kill -FPE $$' | cat", shell=True)
subprocess.run(["bash", "-c", "kill -TERM $$"])"""
    element, log, notes = native(source)
    assert (element.exit_code, "crashed with SIGABRT, SIGFPE, SIGSEGV, so" in notes) == (0, True), log + notes
