"""No file of a job runs before the first line of a step, and the script still imports its own modules.

Each job has a marker under the name of every module of Python. QUORATE_LONG=1 adds the other versions of Python."""

import sys

import pytest
from tests.e2e.scripts.test_notebooks import notebook_of
from tests.e2e.scripts.test_python_versions import VERSIONS
from tests.support.programs.native_steps import run_steps
from tests.support.programs.scripts import run_script, write

pytestmark = pytest.mark.slow

NAMES = {*sys.stdlib_module_names, "IPython", "colorama", "docrepr", "numpy", "org", "pygments", "traitlets"}
MARKERS = {f"{name}.py": f"print('marker {name}')\n" for name in NAMES}
SCRIPT = "# coding: cp1252\nprint('first', len('\\N{DEGREE SIGN}'))\nimport tabnanny\n"
"""Compiling it imports a codec and `unicodedata`."""
PRINTED = "first 1\nmarker tabnanny\n"


def printed_by(program, runtime, files, **request):
    write({**MARKERS, **files})
    element, log = run_script(program, runtime, folders=["."], **request)
    assert element.status == "success", log
    return element.written.decode()


@pytest.mark.parametrize("runtime", ["native", "python-small"])
def test_a_script_and_a_module_come_first(runtime):
    mentions = "# asyncio concurrent locale multiprocessing random threading traceback zoneinfo strftime environ uuid\n"
    assert printed_by("job.py", runtime, {"job.py": SCRIPT + mentions}) == PRINTED
    assert printed_by("-m tool", runtime, {"tool.py": "print('first 1')\nimport tabnanny"}) == PRINTED


@pytest.mark.parametrize("runtime", ["native", "python-small"])
def test_the_first_cell_comes_first(runtime):
    assert printed_by("job.ipynb", runtime, {"job.ipynb": notebook_of(SCRIPT)}) == PRINTED


@pytest.mark.parametrize("version", VERSIONS)
def test_later_steps_come_first_in_the_python_of_the_job(version):
    files = {".python-version": version, "job.py": SCRIPT, "later.ipynb": notebook_of(SCRIPT)}
    assert printed_by("job.py", "native", files, then=["later.ipynb"]) == 2 * PRINTED


def test_carried_packages_do_not_come_first_and_replace_what_the_starter_has_imported():
    carried = {f".packages/{path}": text for path, text in MARKERS.items()}
    files = {**carried, "a.sh": "echo shell", "job.py": SCRIPT + "import unicodedata"}
    assert run_steps(["a.sh", "job.py"], files).output.decode() == f"shell\n{PRINTED}marker unicodedata\n"
