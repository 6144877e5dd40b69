"""A script finds no trace of the starter that travels with it."""

import os

import pytest
from tests.support.programs.scripts import output_of, run_script, write

from quorate.client.drafting.request_to_job import RunRequest, builder_of

pytestmark = pytest.mark.slow

both = pytest.mark.parametrize("runtime", ["python-small", "python"])


@both
def test_the_script_sees_its_own_folder_names_and_arguments(runtime):
    source = "import os, sys, quorate\nprint(os.listdir(), sys.argv, __file__, [n for n in dir() if n[0] != '_'])"
    seen = f"['job.py'] ['job.py', '-x'] {os.getcwd()}/job.py ['os', 'quorate', 'sys']\n"
    assert output_of(source, runtime, arguments=["-x"]) == seen


@both
def test_a_traceback_has_only_the_frames_of_the_script(runtime):
    write({"job.py": "def fail():\n    1 / 0\nfail()"})
    element, log = run_script("job.py", runtime)
    assert element.exit_code == 1
    assert [line.split('"')[1] for line in log.splitlines() if line.startswith("  File")] == ["job.py", "job.py"]


def test_a_missing_module_gets_no_advice_on_virtual_environments():
    write({"job.py": "import json.absent"})
    assert run_script("job.py", "python")[1].endswith("No module named 'json.absent'\n")


def test_numbers_that_follow_from_32_bits_get_a_note():
    notes = []
    output_of("class A:\n    def __hash__(self): return hash(1)\nprint(hash(1.5))", note=notes.append)
    assert [note.partition(", so")[0] for note in notes] == ["job.py, line 3: this runtime is 32-bit"]


def test_a_list_of_all_classes_gets_a_note():
    notes = []
    output_of("class A(Exception): pass\nA.__subclasses__()", note=notes.append)
    output_of("BaseException.__subclasses__()", note=notes.append)
    assert ["may find more classes" in note for note in notes] == [True]


@both
def test_a_daemon_process_ends_with_the_script_and_another_is_waited_for(runtime):
    source = """import multiprocessing, time
def late(word, seconds):
    time.sleep(seconds)
    print(word)
if __name__ == "__main__":
    multiprocessing.Process(target=late, args=("daemon", 1), daemon=True).start()
    multiprocessing.Process(target=late, args=("other", 2)).start()
"""
    assert output_of(source, runtime) == "other\n"


def test_a_key_names_the_same_job_in_any_zone_but_not_with_another_seed(monkeypatch):
    def fingerprint(zone, **request):
        monkeypatch.setenv("TZ", zone)
        return builder_of(RunRequest(program="job.py", **request)).build().fingerprint

    write({"job.py": "import time"})
    assert fingerprint("UTC") == fingerprint("Asia/Tokyo") != fingerprint("UTC", seed=0)
