"""What the Python code of papers takes for granted: unlisted packages, pip, the repository's own package, and git."""

import contextlib
import os
import re
import subprocess
from pathlib import Path

import pytest
from tests.support.programs.projects import open_author, read_bundle
from tests.support.programs.scripts import write

pytestmark = pytest.mark.slow


@pytest.fixture
def author(capfd, monkeypatch, tmp_path):
    with open_author(capfd, monkeypatch, tmp_path) as opened:
        yield opened


def commit(day="2024-01-01"):
    variables = os.environ | {"GIT_COMMITTER_DATE": f"{day}T12:00:00Z"}
    for words in ("init -q", "add .", "-c user.name=a -c user.email=a@example.org commit -q -m a"):
        subprocess.run(["git", *words.split()], env=variables, check=True)


def test_the_options_that_the_error_prints_bring_all_unknown_modules(author):
    write({"a.py": "import ifaddr, roman\nprint(roman.toRoman(4))"})
    said = " ".join(author.refuse("a.py", "no package is known").err.split())
    options = re.search(r"put (.*) before", said)[1]
    assert options == "--package ifaddr --package roman"
    assert author.publish(f"{options} a.py").out.strip() == "IV"


def test_a_named_package_has_its_version_and_is_saved(author):
    write({"a.py": "import importlib.metadata as m, six\nprint(m.version('six'))"})
    assert author.run("run --save --package six==1.15.0 a.py").out == "1.15.0\n"
    assert author.run("run --force").out == "1.15.0\n"
    author.refuse("--package 'six 1' a.py", "'six 1' is not a requirement")
    write({"requirements.txt": "six==1.16.0"})
    author.refuse("--package six==1.15.0 a.py", "requirements.txt has six==1.16.0, but --package has six==1.15.0")


def test_a_library_that_imports_pip_gets_it(author):
    write({"a.py": "print(__import__('p' + 'ip').__name__)"})
    assert author.publish("a.py").out == "pip\n"


def test_python_in_a_list_for_pip_is_the_interpreter(author):
    write({"requirements.txt": "Python>=2.7, <3.13\nsix\n", "a.py": "import sys\nprint(sys.version_info < (3, 13))"})
    assert author.publish("a.py").out == "True\n"


def test_an_example_imports_the_package_of_its_repository(author):
    write({"setup.py": "", "kit/__init__.py": "EGGS = 4", "docs/requirements.txt": "six"})
    write({"docs/a.py": "import kit\nprint(kit.EGGS)"})
    commit()
    with contextlib.chdir("docs"):
        assert author.publish("a.py").out == "4\n"


def test_a_failure_ends_with_the_date_of_the_code(author):
    write({"a.py": "import six\nraise SystemExit('old code')"})
    commit("2019-03-01")
    write({"review.txt": ""})
    commit("2020-03-01")
    assert "add --as-of 2019-03-01" in " ".join(author.refuse("a.py", "old code").err.partition("old code")[2].split())


def test_the_history_of_git_is_published_only_with_consent(author):
    write({"private.txt": "deleted later"})
    commit()
    count = "sum(len(open(f'{top}/{name}', 'rb').read()) for top, _, names in os.walk(objects) for name in names)"
    write({"a.py": f"import os\nobjects = '.g' + 'it/obj' + 'ects'\nprint(os.path.isdir(objects) and {count} > 0)"})
    done = author.publish("a.py")
    assert (done.out, read_bundle("in/.git/objects")) == ("False\n", {})
    assert "add --dir .git --disclose .git" in " ".join(done.err.split())
    os.remove("../paper.zip")
    author.refuse("--dir .git a.py", "git's history may hold deleted files")
    assert author.publish("--dir .git --disclose .git a.py").out == "True\n"


def test_a_script_sees_the_tracked_files_and_directories_beside_its_own_at_once(author):
    script = (
        "for name in 'xy':\n    top = '../d' + f'ata/{name}/'\n    open(top + 'o', 'w').write(open(top + 'i').read())"
    )
    write({"code/a.py": script, "data/x/i": "1", "data/y/i": "2", "data/unread": "3"})
    commit()
    with contextlib.chdir("code"):
        assert "does not count" not in author.publish("a.py").err
        assert sorted(read_bundle("out/").values()) == [b"1", b"2"]
        assert not [name for name in read_bundle() if "unread" in name]
    assert Path("data/y/o").read_text() == "2"


def test_files_that_only_look_like_those_of_a_document_are_kept(author):
    write({"model.Rmd": "", "model.html": "old" * 10**6, "a.sh": "mkdir model_cache; wc -c *.html > model_cache/size"})
    author.publish("--file model.Rmd a.sh")
    assert read_bundle("out/") == {"model_cache/size": b"3000000 model.html\n"}


def test_a_result_into_which_a_step_looks_before_it_replaces_it_is_no_input(author):
    write({"a.py": "import os\nos.path.exists('mid') and open('mid').read(2)\nopen('mid', 'w').write('eggs')"})
    write({"b.py": "print(open('mid').read())", "mid": "eggs"})
    assert "earlier run" not in author.publish("a.py --then b.py").err
    assert ("mid" in read_bundle("in/"), read_bundle("out/")) == (False, {"mid": b"eggs"})


def test_a_script_can_import_tkinter(author):
    write({"a.py": "import tkinter\nprint(tkinter.Tcl().eval('expr 2 + 2'))"})
    assert author.publish("a.py").out == "4\n"


def test_a_download_of_pandoc_is_named(author):
    style = '<style xmlns="http://purl.org/net/xbiblio/csl" version="1.0"><info><title>a</title><id>a</id>'
    write({"a.csl": f'{style}<link href="http://localhost/parent" rel="independent-parent"/></info></style>'})
    write({"a.md": "@b", "a.sh": "echo start >&2; pandoc --citeproc --csl a.csl a.md"})
    author.refuse("a.sh", "pandoc needs http://localhost/parent, but a job has no network")


def test_an_old_python_has_the_headers_that_its_own_include(author):
    write({"environment.yml": "channels: [conda-forge]\ndependencies: [python=3.7, gcc]", "a.c": "#include <Python.h>"})
    write({"a.sh": "python3 -V; gcc -fsyntax-only $(python3-config --includes) a.c"})
    assert author.run("run --here a.sh").out.startswith("Python 3.7")


def test_a_script_writes_into_a_directory_beside_its_own_from_which_it_reads_nothing(author):
    write({"code/a.py": "open('../article/figures/a.txt', 'w').write('1')", "article/figures/old.txt": ""})
    with contextlib.chdir("code"):
        assert ".outside" not in author.publish("a.py").err
        assert list(read_bundle("out/").values()) == [b"1"]
