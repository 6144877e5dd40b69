"""Which of the user's modules travel with a script, and what is said about those that cannot."""

import json

import pytest
from tests.support.programs.scripts import write

from quorate.client.drafting.request_to_job import RunRequest, builder_of
from quorate.client.records.draft_origin import Origin, Unsent
from quorate.client.records.run_record_check import RunRecord
from quorate.client.results.array_elements import Element
from quorate.errors import BadScript, MissingPackage, UnsentFiles, UserError
from quorate.scripts.languages.python.entry_points import script_of
from quorate.scripts.languages.python.script import own_modules, packed_script
from quorate.scripts.languages.python.unsupported_calls import advice_for

pytestmark = pytest.mark.slow


@pytest.fixture(autouse=True)
def _own_folder(tmp_path, monkeypatch) -> None:
    (tmp_path / "work").mkdir()
    monkeypatch.chdir(tmp_path / "work")


def sent(program="a.py", runtime=""):
    return sorted(packed_script(script_of(program), runtime, (), lambda line: None).files)


def test_nothing_travels_from_outside_the_project() -> None:
    write({"a.py": "import sys\nsys.path.append('..')\nimport private", "../private.py": ""})
    with pytest.raises(MissingPackage, match=r"\.\./private.py is your own: add --file private.py=\.\./private.py"):
        sent()
    write({"../pyproject.toml": ""})
    assert sent() == ["a.py", "private.py"]


def test_a_package_outside_the_working_folder_takes_no_neighbour_along() -> None:
    write({"../kit/__init__.py": "", "../kit/__main__.py": "from . import a", "../near.py": ""})
    write({"../kit/a.py": "def f(): import near"})
    assert sent("../kit") == ["kit/__init__.py", "kit/__main__.py", "kit/a.py"]


def test_a_name_that_only_the_run_knows_takes_nothing_along() -> None:
    write({"a.py": "import importlib\nimportlib.import_module(f'{input()}_{input()}')", "my_keys.py": ""})
    assert sent() == ["a.py"]


@pytest.mark.parametrize(
    "text",
    ["import sys\nsys.path.insert(0, 'made.zip')\nimport made", "import importlib\nimportlib.import_module('made')"],
)
def test_a_module_that_the_run_may_bring_is_not_refused(text) -> None:
    write({"a.py": text})
    assert sent() == ["a.py"]


def test_no_package_is_advised_that_has_the_name_of_an_own_folder() -> None:
    write({"a.py": "import steps.clean", "code/deep/steps/clean.py": ""})
    with pytest.raises(MissingPackage, match=r"fix: code/deep/steps is your own: add --dir steps=code/deep/steps$"):
        sent()
    assert "is your own" in advice_for(
        b"Traceback (most recent call last)\nModuleNotFoundError: No module named 'steps'"
    )


@pytest.mark.parametrize(
    ("files", "said"),
    [
        ({"a.py": "from .gone import x"}, "needs gone.py, which does not exist"),
        ({"a.py": "from . import gone"}, "needs gone.py"),
        ({"a.py": "from ..kit.gone import *"}, "needs ../kit/gone.py"),
        ({"a.py": "import b", "b.py": "from .numpy import x"}, "needs numpy.py"),
        ({"a.py": "import b", "b.py": "from ..c import x", "../c.py": ""}, "cannot reach ../c; fix: run it with -m"),
    ],
)
def test_a_relative_import_that_fails_names_its_file_and_no_package(files, said) -> None:
    write(files)
    with pytest.raises(MissingPackage, match=f"line 1: this relative import {said}"):
        sent()


@pytest.mark.parametrize("root", [".", "src"])
def test_an_installed_release_beats_the_checkout_around_an_example(root, monkeypatch, tmp_path) -> None:
    site = "../python/lib/python3.13/site-packages"
    write({"pyproject.toml": "", f"{root}/kit/__init__.py": "", "examples/a.py": "import kit"})
    write({"../python/pyvenv.cfg": "home = /", f"{site}/kit/__init__.py": "", f"{root}/beside.py": "import kit"})
    write({f"{site}/kit-1.dist-info/RECORD": "kit/__init__.py,,"})
    monkeypatch.setenv("VIRTUAL_ENV", str(tmp_path / "python"))
    assert not own_modules(script_of("examples/a.py")).tops
    assert own_modules(script_of(f"{root}/beside.py")).tops == {"kit"}
    write({f"{site}/kit-1.dist-info/direct_url.json": "{}"})  # as `pip install .` leaves it
    assert own_modules(script_of("examples/a.py")).tops == {"kit"}


def test_a_file_is_missed_beside_a_package_from_above_the_working_folder(tmp_path) -> None:
    write({"../kit/__init__.py": "", "../kit/rates.txt": "", "../kit/other.txt": "", "../notes.txt": ""})
    moved = ("kit/__init__.py",)
    origin = Origin(folder=bytes(tmp_path / "work"), sent=moved, renamed=moved, read_ns=0)
    record = b"missing\0/kit/rates.txt\0missing\0kit/other.txt\0missing\0/notes.txt\0"
    unsent = RunRecord(origin, [Element(0, "success", 0, b"", record=record)]).unsent()
    assert unsent == [Unsent("kit/rates.txt", "../kit/rates.txt")]


def test_a_file_is_missed_beside_a_single_module_from_above() -> None:
    write({"../requirements.txt": ""})
    write(
        {
            "../rates.py": "HERE = __file__",
            "../rates.txt": "",
            "a.py": "import sys; sys.path.append('..'); import rates",
        }
    )
    origin = builder_of(RunRequest(program="a.py", runtime="python-small")).build().origin
    run = Element(0, "success", 0, b"", record=b"missing\0/rates.txt\0")
    assert RunRecord(origin, [run]).unsent() == [Unsent("rates.txt", "../rates.txt")]


def test_a_long_circle_of_imports_ends() -> None:
    write({"a.py": "import m0"} | {f"m{number}.py": f"import m{(number + 1) % 400}" for number in range(400)})
    assert len(sent()) == 401


@pytest.mark.parametrize("line", ["print(t'{1}')", "def same[T = int](value: T): ..."], ids=["3.14", "3.13"])
def test_newer_syntax_in_a_module_counts_on_every_python(line: str) -> None:
    write({"a.py": "import m", "m.py": line})
    assert [each.name for each in packed_script(script_of("a.py"), "", (), print).runtimes] == ["python"]


def test_newer_syntax_chooses_the_runtime_and_hides_no_error() -> None:
    write({"a.py": "print(t'{1}')", "b.py": 'type N = int\nprint(f"{d["a"]}")\nx = ('})
    assert [each.name for each in packed_script(script_of("a.py"), "", (), print).runtimes] == ["python"]
    with pytest.raises(BadScript, match=r"b\.py, line 3: syntax error: '\(' was never closed"):
        sent("b.py")


@pytest.mark.parametrize(
    ("program", "said"),
    [
        ("kit", "the package kit has no __main__.py; fix: add one"),
        ("-m kit", "the package kit has no __main__.py"),
        ("-m kit.absent", "no module kit.absent"),
        ("-m kit/a.py", "is not a valid module name; fix: omit -m"),
        ("tool", "not a kind of program that Quorate can run"),
    ],
)
def test_what_is_no_python_program_is_refused(program, said) -> None:
    write({"kit/__init__.py": "", "kit/a.py": "", "tool": "#!/usr/bin/perl\nimport a.png"})
    with pytest.raises(UserError, match=said):
        builder_of(RunRequest(program=program))


@pytest.mark.parametrize(
    "line",
    [
        "from importlib.resources import files\n(files('kit') / 'data' / 't.txt').read_text()",
        "import importlib.resources as r\nr.files('kit.data').joinpath('t.txt').open()",
        "import pkgutil\npkgutil.get_data(__package__, 'data/t.txt')",
        "type N = int\nopen('kit/data/t.txt')",
    ],
)
def test_the_data_of_a_package_is_asked_for_before_the_run(line) -> None:
    write({"kit/__init__.py": "", "kit/__main__.py": "import kit.part", "kit/part.py": line, "kit/data/t.txt": "1"})
    with pytest.raises(UnsentFiles, match=r"kit/data/t\.txt"):
        builder_of(RunRequest(program="-m kit"))


def test_a_notebook_reads_from_its_own_folder() -> None:
    cell = {"cell_type": "code", "metadata": {}, "source": "%matplotlib inline\nopen('../data/t.txt'), open('u.txt')"}
    write({"book/a.ipynb": json.dumps({"nbformat": 4, "nbformat_minor": 4, "metadata": {}, "cells": [cell]})})
    write({"data/t.txt": "1", "book/u.txt": "2"})
    with pytest.raises(UnsentFiles, match=r"data/t\.txt.*book/u\.txt|book/u\.txt.*data/t\.txt"):
        builder_of(RunRequest(program="book/a.ipynb"))


@pytest.mark.parametrize(
    "files", [{"a.py": "# coding: hex\nx = 1"}, {"a.py": "import absent", "pyproject.toml": "a = " + "[" * 5000}]
)
def test_a_file_that_breaks_its_parser_gets_a_plain_error(files) -> None:
    write(files)
    with pytest.raises(UserError):
        builder_of(RunRequest(program="a.py", runtime="python-small"))
