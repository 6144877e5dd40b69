"""A job builds the project's own Python package, and has the programs of the packages that the project declares."""

from pathlib import Path

import pytest
from tests.support.programs.projects import open_author, read_bundle
from tests.support.programs.scripts import write
from tests.support.programs.wheels import wheel

pytestmark = pytest.mark.slow

SETUP = """from setuptools import Extension, setup
setup(name="kit", version="1", packages=["kit"], package_dir={"": "src"},
      ext_modules=[Extension("kit._sum", ["src/kit/sum.c"])], entry_points={"console_scripts": ["total = kit:main"]})
"""
IN_C = {
    "setup.py": SETUP,
    "src/kit/__init__.py": "from ._sum import total\ndef main():\n    print(total())\n",
    "src/kit/sum.c": """#include <Python.h>
static PyObject *total(PyObject *self, PyObject *none) { return PyLong_FromLong(40 + 2); }
static PyMethodDef methods[] = {{"total", total, METH_NOARGS, 0}, {0}};
static struct PyModuleDef module = {PyModuleDef_HEAD_INIT, "_sum", 0, -1, methods};
PyMODINIT_FUNC PyInit__sum(void) { return PyModule_Create(&module); }
""",
    "src/kit/_sum.cpython-313-x86_64-linux-gnu.so": "what the author built",
    "study.py": "import sys, kit\nprint(kit.total(), *sys.argv[1:])\n",
}


@pytest.fixture
def author(capfd, monkeypatch, tmp_path):
    with open_author(capfd, monkeypatch, tmp_path) as opened:
        yield opened


@pytest.mark.parametrize(
    ("steps", "script", "printed"),
    [
        ("study.py -- 'a b'", "", "42 a b"),
        ("all.sh", "pip install .\ntotal\n", "42"),
        ("all.sh --then study.py", "python -m pip install -q -e .\n", "42"),
        ("all.sh", "python setup.py -q build_ext --inplace\nPYTHONPATH=src python study.py\n", "42"),
    ],
    ids=["alone", "installed", "editable", "in place"],
)
def test_an_extension_is_compiled_in_the_job_and_no_binary_is_published(author, steps, script, printed):
    write({**IN_C, "all.sh": script})
    assert author.publish(steps).out.strip() == printed
    names = list(read_bundle())
    assert any(name.endswith("sum.c") for name in names)
    assert not [name for name in names if name.endswith((".so", ".o")) or "egg-info" in name]
    author.require_same_rerun()


@pytest.mark.drawn
def test_a_module_in_cython_is_compiled(author):
    setup = "from setuptools import setup\nfrom Cython.Build import cythonize\nsetup(ext_modules=cythonize('*.pyx'))"
    write({"setup.py": setup, "twice.pyx": "def of(int x):\n    return 2 * x\n"})
    write({"study.py": "from twice import of\nprint(of(21))"})
    assert author.publish("study.py").out.splitlines()[-1] == "42"
    assert not Path("twice.c").exists()


@pytest.mark.drawn
def test_a_build_that_fails_shows_the_error_of_the_compiler(author):
    write({**IN_C, "src/kit/sum.c": "#error unfinished", "all.sh": "pip install .\ntotal\n"})
    assert "unfinished" in author.refuse("all.sh", "could not build the project's package").err


@pytest.mark.drawn
def test_a_compiled_module_that_no_step_builds_stops_the_job_before_it_runs(author):
    write({**IN_C, "other.sh": "true"})
    author.refuse("study.py --then other.sh", "kit._sum is the project's own compiled module, and no step builds it")


@pytest.mark.drawn
def test_a_shell_script_gets_the_console_script_of_a_declared_package(author):
    entry = {"tally-1.0.dist-info/entry_points.txt": "[console_scripts]\ncount-up = tally:main\n"}
    wheel("tally", {"tally.py": "def main():\n    print(42)\n", **entry})
    write({"requirements.txt": str(next(Path("wheels").iterdir())), "all.sh": "count-up\n"})
    assert author.run("run --here all.sh").out.strip() == "42"


@pytest.mark.drawn
def test_a_script_that_fails_for_lack_of_a_gpu_is_told_so(author):
    write({"train.py": "raise AssertionError('Torch not compiled with CUDA enabled')", "arrays.py": "import cupy"})
    for script in ("train.py", "arrays.py"):
        author.refuse(script, "needs a GPU (CUDA), which a job does not have")
