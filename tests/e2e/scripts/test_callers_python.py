"""A function runs on the minor version of Python of the program that calls it."""

import runpy
import sys

import pytest
from tests.support.programs.native import native_visible
from tests.support.programs.runtimes import copy_runtime
from tests.support.programs.scripts import write

from quorate.errors import UnsupportedMachine, UserError
from quorate.execute.native import host_requirements
from quorate.execute.runtimes.folder import VARIABLE
from quorate.execute.runtimes.store import RuntimeStore

pytestmark = pytest.mark.slow

PROGRAM = """
import sys
import quorate

@quorate.job
def version():
    return list(sys.version_info[:2])
"""


@pytest.fixture
def version():
    write({"program.py": PROGRAM})
    with native_visible("python-small"):
        yield runpy.run_path("program.py")["version"]


@pytest.mark.parametrize("options", [{}, {"runtime": "native"}])
def test_a_function_gets_the_python_of_its_caller(version, options):
    assert version.options(**options).here() == list(sys.version_info[:2])


def test_a_named_runtime_brings_its_own_python(version, capsys):
    assert version.options(runtime="python-small").here() != list(sys.version_info[:2])
    assert capsys.readouterr().err == ""


def test_without_the_native_runtime_it_stops_and_names_one_that_is_installed(version, monkeypatch, tmp_path):
    copy_runtime("python-small", RuntimeStore(tmp_path / "runtimes"))
    monkeypatch.setenv(VARIABLE, str(tmp_path / "runtimes"))
    monkeypatch.setattr(host_requirements, "lack", lambda is_own: UnsupportedMachine("this is no x86-64 machine"))
    with pytest.raises(UserError, match=r"calling program is for Python 3.*no x86-64.*runtime='python-small'"):
        version.here()
    assert version.options(runtime="python-small").here()
