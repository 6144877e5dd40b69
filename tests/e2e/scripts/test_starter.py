"""A script finds no trace of the starter that travels with it."""

import pytest
from tests.support.scripts import output_of, run_script, write

both = pytest.mark.parametrize("runtime", ["python-small", "python"])


@both
def test_the_script_sees_its_own_folder_names_and_arguments(runtime):
    source = "import os, sys, quorate\nprint(os.listdir(), sys.argv, __file__, [n for n in dir() if n[0] != '_'])"
    assert (
        output_of(source, runtime, arguments=["-x"]) == "['job.py'] ['job.py', '-x'] /job.py ['os', 'quorate', 'sys']\n"
    )


@both
def test_a_traceback_has_only_the_frames_of_the_script(runtime):
    write({"job.py": "def fail():\n    1 / 0\nfail()"})
    element, log = run_script("job.py", runtime)
    assert element.exit_code == 1
    assert [line.split('"')[1] for line in log.splitlines() if line.startswith("  File")] == ["job.py", "job.py"]
