"""A Python package that has only a source archive with compiled code is built by the author, and by each reader."""

import io
import os
import tarfile
import zipfile

import pytest
from tests.e2e.runtimes.test_own_python_packages import IN_C
from tests.e2e.runtimes.test_source_packages import forget, read_lock
from tests.support.fakes.loopback_index import LoopbackIndex
from tests.support.programs.projects import BUNDLE, open_author
from tests.support.programs.scripts import write

from quorate.execute.packages import index, pip
from quorate.execute.waiting import run_blocking
from quorate.model.locks.source_lock import SourceArchive

pytestmark = pytest.mark.slow

SETUP = """import numpy
from setuptools import Extension, setup
setup(name="quorate-test-kit", version="1.0", packages=["kit"], package_dir={"": "src"}, install_requires=["six"],
      ext_modules=[Extension("kit._sum", ["src/kit/sum.c"], define_macros=[("NUMPY", numpy.__version__[2])])],
      entry_points={"console_scripts": ["total = kit:main"]})
"""


@pytest.fixture
def author(capfd, monkeypatch, tmp_path):
    with open_author(capfd, monkeypatch, tmp_path) as opened:
        yield opened


@pytest.fixture
def publish(monkeypatch):
    """Puts a source archive on an index that this machine uses beside the usual one."""
    with LoopbackIndex().serving() as served:
        monkeypatch.setenv("PIP_EXTRA_INDEX_URL", served.address)
        served.only = "quorate-test-kit"

        def add(code, setup=SETUP):
            files = {"setup.py": setup, "src/kit/__init__.py": IN_C["src/kit/__init__.py"], "src/kit/sum.c": code}
            packed = io.BytesIO()
            with tarfile.open(fileobj=packed, mode="w:gz") as archive:
                for path, text in {**files, "unique": os.urandom(8).hex()}.items():
                    entry = tarfile.TarInfo(f"quorate-test-kit-1.0/{path}")
                    entry.size = len(text)
                    archive.addfile(entry, io.BytesIO(text.encode()))
            served.files["quorate-test-kit-1.0.tar.gz"] = packed.getvalue()

        yield add


def test_it_is_built_with_the_numpy_of_the_job_and_gets_what_it_needs(author, publish):
    publish(IN_C["src/kit/sum.c"].replace("40 + 2", "40 + NUMPY"))
    script = "import subprocess, six\nsubprocess.run('total')"
    write({"requirements.txt": "quorate-test-kit==1.0\nnumpy==2.2.6\n", "a.py": f"import kit\n{script}"})
    done = author.publish("a.py")
    assert done.out == "42\n"
    assert "1 built from source" in done.err
    assert not [name for name in zipfile.ZipFile(BUNDLE).namelist() if ".tar." in name or name.endswith(".whl")]
    assert "from the Python package index: quorate-test-kit 1.0" in author.ask_reader("verify").out
    lock = read_lock()
    assert not lock.installed.has_compiler
    forget(lock)
    assert "building 1 package" in author.require_same_rerun().err


@pytest.mark.parametrize("requirement", ["quorate-test-kit==1.0", "quorate-test-kit"])
def test_a_build_that_fails_names_the_package_and_the_cause(author, publish, requirement):
    publish("#include <eggshell.h>\n")
    write({"requirements.txt": requirement, "a.py": "import kit"})
    author.refuse("a.py", "quorate-test-kit 1.0 could not be built: it needs a system library with eggshell.h")


def test_an_archive_that_builds_another_version_is_refused(author, publish):
    publish(IN_C["src/kit/sum.c"], SETUP.replace('"1.0"', '"2.5"'))
    write({"requirements.txt": "quorate-test-kit==1.0", "a.py": "import kit"})
    author.refuse("a.py", "the source of quorate-test-kit 1.0 is that of 'quorate-test-kit 2.5'")


def test_a_list_with_hashes_must_have_that_of_a_source(author, publish):
    publish(IN_C["src/kit/sum.c"])
    six = "six==1.16.0 --hash=sha256:8abb2f1d86890a2dfb989f9a77cfcfd3e47c2a354b01111771326f8aa26e0254"
    write({"requirements.txt": f"{six}\nquorate-test-kit==1.0", "a.py": "import kit"})
    author.refuse("a.py", "the file has hashes, but none for quorate-test-kit")


def test_pip_is_never_asked_for_a_source_because_it_would_run_its_code(monkeypatch, tmp_path):
    monkeypatch.setattr(index._Download, "try_sources", lambda self: pip.REFUSED)
    monkeypatch.setattr(pip, "download", None)
    source = SourceArchive("pypi", "kit", "1.0", "kit-1.0.tar.gz", "", bytes(32), 1)
    assert run_blocking(index.download(source, tmp_path)) == pip.REFUSED
