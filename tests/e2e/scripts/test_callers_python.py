"""A function runs on the minor version of Python of the program that calls it."""

import runpy
import sys

import pytest
from tests.support.programs.native import native_visible
from tests.support.programs.scripts import write

from quorate.environments.projects import local_pythons
from quorate.errors import UserError
from quorate.execute.native import host_requirements

pytestmark = pytest.mark.slow

PROGRAM = """
import sys
import quorate

@quorate.job
def version():
    return list(sys.version_info[:2])
"""


@pytest.fixture
def version(monkeypatch):
    monkeypatch.setattr(local_pythons, "is_own_checkout", lambda folder: False)  # as in a user's environment
    write({"program.py": PROGRAM})
    with native_visible("python-small"):
        yield runpy.run_path("program.py")["version"]


@pytest.mark.parametrize("options", [{}, {"runtime": "native"}])
def test_a_function_gets_the_python_of_its_caller(version, options):
    assert version.options(**options).here() == list(sys.version_info[:2])


def test_a_named_runtime_brings_its_own_python(version):
    assert version.options(runtime="python-small").here() != list(sys.version_info[:2])


def test_without_the_native_runtime_it_stops_and_names_the_other(version, monkeypatch):
    monkeypatch.setenv(host_requirements.VARIABLE, "off")
    with pytest.raises(UserError, match=r"this Python is for Python 3.*runtime='python"):
        version.here()
