"""A script for Python 2 runs with --python-version 2.7, and the errors that it gets without that option say so."""

import subprocess

import pytest
from tests.support.programs.projects import open_author, read_bundle
from tests.support.programs.scripts import write

pytestmark = pytest.mark.slow

OPTION = "--python-version 2.7"
STUDY = """import random, subprocess, time, model
print 7 / 2, subprocess.check_output(["echo", "started"]),
print random.random(), time.time(), object(), model.draw()
"""
MODEL = """import numpy as np, pylab
def draw():
    pylab.plot(np.random.rand(3))
    pylab.show()
"""


@pytest.fixture
def author(capfd, monkeypatch, tmp_path):
    with open_author(capfd, monkeypatch, tmp_path) as opened:
        yield opened


def test_a_script_divides_as_in_python_2_and_reruns_with_its_figure(author):
    write({"study.py": STUDY, "model.py": MODEL})
    done = author.publish(f"{OPTION} study.py")
    assert done.out.startswith("3 started\n")
    assert "Traceback" not in done.err
    assert list(read_bundle("out/")) == ["figure-1.png"]
    author.require_same_rerun()


@pytest.mark.drawn
def test_matplotlib_starts_no_timer_that_could_move_the_clock(author):
    spy = "import os, sys, threading\nthreading.settrace(lambda *_: os.write(1, 'thread ') and sys.settrace(None))"
    write({"a.py": f"{spy}\nimport pylab\nthreading.Timer(0, os.write, (1, 'own')).start()"})
    assert author.run(f"run --here {OPTION} a.py").out == "thread own"


@pytest.mark.drawn
@pytest.mark.parametrize("code", ["print 1", "print(sum(xrange(2)))", "import cPickle; print(1)", "import old"])
def test_the_error_suggests_the_option_that_works(author, code):
    write({"a.py": code, "old.py": "print 1"})
    author.refuse("a.py", OPTION)
    assert author.publish(f"{OPTION} a.py").out == "1\n"


def test_the_pins_of_the_project_hold(author):
    write({"a.py": "import six; print six.__version__", "requirements.txt": "six==0.0.7"})
    author.refuse(f"{OPTION} a.py", "conda-forge has no six 0.0.7")
    write({"requirements.txt": f"six==1.15.0 --hash=sha256:{'0' * 64}"})
    author.refuse(f"{OPTION} a.py", "cannot use locks, hashes")
    write({"requirements.txt": "six==1.15.0", ".python-version": "3.8"})
    author.refuse(f"{OPTION} a.py", "asks for Python 3.8")
    write({".python-version": "2.7", "run.sh": "python a.py"})
    assert author.publish(f"{OPTION} run.sh").out == "1.15.0\n"


@pytest.mark.drawn
def test_an_ignored_missing_program_fails_the_run(author):
    write({"a.py": "import subprocess\ntry: subprocess.call(['absent'])\nexcept OSError: print 1"})
    author.refuse(f"{OPTION} a.py", "absent, which the job lacks")


@pytest.mark.drawn
def test_a_job_compiles_an_extension(author):
    module = '#include <Python.h>\nvoid initeggs(void) { Py_InitModule3("eggs", NULL, "42"); }\n'
    setup = "from distutils.core import *\nsetup(ext_modules=[Extension('eggs', ['eggs.c'])])"
    commands = "python setup.py -q build_ext --inplace\npython -c 'import eggs; print eggs.__doc__'"
    write({"eggs.c": module, "setup.py": setup, "run.sh": commands})
    assert author.publish(f"{OPTION} run.sh").out == "42\n"


@pytest.mark.drawn
def test_a_script_that_a_shell_starts_gets_the_packages_of_its_own_modules(author):
    write({"run.sh": "python a.py", "a.py": "import eggs", "eggs.py": "import six\nprint(six.PY2)"})
    assert author.publish(f"{OPTION} run.sh").out == "True\n"


@pytest.mark.drawn
def test_packages_that_are_newer_than_the_last_commit_bring_advice_on_the_date(author, monkeypatch):
    write({"a.py": "import six; six.absent"})
    monkeypatch.setenv("GIT_COMMITTER_DATE", "2015-03-01T12:00Z")
    git = ["git", "-c", "user.name=a", "-c", "user.email=a@example.org", "-c", "commit.gpgsign=false"]
    for words in (["init", "-q"], ["commit", "--allow-empty", "-qm", "a"]):
        subprocess.run([*git, *words], check=True)
    author.refuse(f"{OPTION} a.py", "add --as-of commit")
