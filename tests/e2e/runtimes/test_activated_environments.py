"""A bundle has the author's own packages exactly if its run has opened them."""

from pathlib import Path

import pytest
from tests.support.fakes.loopback_index import loopback_index
from tests.support.programs.installations import Installation
from tests.support.programs.projects import open_author, read_bundle, read_field
from tests.support.programs.scripts import write

pytestmark = pytest.mark.slow


@pytest.fixture
def author(capfd, monkeypatch, tmp_path):
    with open_author(capfd, monkeypatch, tmp_path) as opened:
        yield opened


@pytest.fixture
def venv(author, tmp_path, monkeypatch):
    with loopback_index() as index:
        venv = Installation(tmp_path / "thesis", index, monkeypatch)
        venv.add_local("embargoed", entry_points="[other]\nfirst = embargoed:VERSION")
        yield venv


def list_carried():
    return {name.partition("/")[0] for name in read_bundle("in/.packages/") if name.endswith("/METADATA")}


def test_plugins_and_probed_modules_are_found_by_the_run(author, venv):
    venv.add_local("dark", entry_points="[corrections]\ndark = dark:VERSION")
    venv.add_local("turbo")
    venv.add_public("hook", "1", {"hook.pth": "import builtins; builtins.HOOK = 7\n"})
    venv.add_local("solver", {"solver.py": "import importlib.util as u\nFAST = bool(u.find_spec('tur' + 'bo'))"})
    code = "import solver\nfrom importlib.metadata import entry_points\n"
    write({"fit.py": code + "print([one.load() for one in entry_points(group='corrections')], solver.FAST, HOOK)"})
    assert author.publish("--save fit.py").out == "['1'] True 7\n"
    assert list_carried() == {f"{name}-1.dist-info" for name in ("dark", "turbo", "solver")}
    assert b"embargoed" not in b"".join((*read_bundle().values(), Path("quorate.lock").read_bytes()))
    assert not read_field(author.run(), "again")
    author.require_same_rerun()


def test_an_import_that_never_runs_publishes_nothing(author, venv):
    write({"fit.py": "import sys\nprint(42)\nsys.exit()\nimport embargoed"})
    done = author.publish("--save fit.py")
    assert (done.out, list_carried()) == ("42\n", set())
    assert "that run did not open embargoed" in read_field(done, "again")
    assert "embargoed" not in Path("quorate.lock").read_text()


def test_of_two_packages_in_one_namespace_only_the_opened_one_stays(author, venv):
    for name in ("optics", "patents"):
        venv.add_local(name, {f"lab/{name}/__init__.py": "X = 3"})
    write({"fit.py": "print(__import__('lab.' + 'optics').optics.X)"})
    assert (author.publish("fit.py").out, list_carried()) == ("3\n", {"optics-1.dist-info"})


def test_a_search_through_all_packages_gets_a_note_that_readers_do_not_see(author, venv):
    write({"fit.py": "from importlib.metadata import distributions\nprint(len(list(distributions())) < 99)"})
    assert "the job lacked your embargoed" in author.publish("fit.py").err
    assert b"embargoed" not in b"".join(read_bundle().values())


def test_a_co_author_without_the_environment_can_add_an_import(author, venv, monkeypatch):
    venv.add_public("gull")
    write({"fit.py": "import gull"})
    author.run("run --save fit.py")
    monkeypatch.delenv("VIRTUAL_ENV")
    venv.publish("gull", "2")
    venv.publish("six", "7")
    write({"fit.py": "import gull, six\nprint(gull.VERSION, six.VERSION)"})
    assert author.run().out == "1 7\n"
