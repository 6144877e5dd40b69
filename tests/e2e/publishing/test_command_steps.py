"""Any command is a step of a project: a console script, a one-liner, or a program that an earlier step has built."""

from pathlib import Path

import pytest
from tests.support.programs.projects import BUNDLE, open_author, read_bundle, read_field
from tests.support.programs.scripts import write

import quorate

pytestmark = pytest.mark.slow

PROJECT = '[project]\nname = "paper"\nversion = "1"\n[project.scripts]\npaper-all = "paper:main"'


@pytest.fixture
def author(capfd, monkeypatch, tmp_path):
    with open_author(capfd, monkeypatch, tmp_path) as opened:
        yield opened


def test_a_one_liner_gets_its_modules_and_readers_see_its_code(author):
    write({"src/paper/__init__.py": "def table(word): print(6 * 7, word)", "pyproject.toml": PROJECT})
    code = "import paper, sys; paper.table(sys.argv[1])"
    assert author.publish(f"python -c '{code}' '$HOME * `id`'").out == "42 $HOME * `id`\n"
    assert code in author.ask_reader("verify").out
    author.require_same_rerun("--from ../work")


@pytest.mark.parametrize("folder", ["src/paper", "paper"])
def test_the_console_script_of_the_project_runs_in_a_clone_that_has_not_installed_it(author, folder):
    source = "import sys\ndef main(): print(sys.argv[1:])"
    saved = 'program = "paper-all"\narguments = ["--fast"]'
    write({f"{folder}/__init__.py": source, "pyproject.toml": PROJECT, "quorate.toml": saved})
    assert author.run(f"publish {BUNDLE}").out == "['--fast']\n"
    author.require_same_rerun("--from ../work")


def test_a_program_that_an_earlier_step_has_written_runs_again_once_it_is_saved(author):
    write({"build.sh": "mkdir -p build; cp /usr/bin/seq build/seq"})
    assert author.run("run --save build.sh --then './build/seq 2'").out == "1\n2\n"
    assert "build-seq.command" in read_field(author.run(), "skipped")
    author.run(f"publish {BUNDLE}")
    assert "build/seq" not in read_bundle("in/")
    author.require_same_rerun()


def test_an_edited_one_liner_keeps_its_results_and_another_command_reads_them(author):
    for number in (1, 2):
        author.run(f"""run --save python -c 'open("n.txt", "w").write("{number}")'""")
    assert Path("n.txt").read_text() == "2"
    assert quorate.make_bundle("cat", BUNDLE, arguments=["n.txt"]).stdout == b"2"


def test_a_large_program_of_an_earlier_step_is_executable(author):
    write({"build.sh": "cp /usr/bin/seq seq; truncate -s 90M seq"})
    assert author.run("run --save build.sh --then './seq 1'").out == "1\n"


def test_a_script_that_an_earlier_step_writes_is_published_behind_env(author):
    write({"build.sh": r"printf '#!/bin/sh\necho 4\n' > tool; chmod +x tool"})
    author.run("run --save build.sh --then 'env ./tool'")
    assert author.run(f"publish {BUNDLE}").out == "4\n"


def test_a_one_liner_that_makes_targets_does_not_see_their_store(author):
    write({"_targets/objects/fit": "an old result"})
    assert author.run("run --save bash -c ': \"tar_make()\"; ls . _targets/objects 2>&1; true'").out.count("fit") == 0


def test_a_program_that_the_job_lacks_is_named(author):
    write({"build.sh": "true", "quorate.toml": 'program = "tally-none"'})
    assert "needs the program tally-none" in author.attempt("run").err
    author.refuse("build.sh --then ./sim", "needs the program ./sim")


@pytest.mark.parametrize(
    ("steps", "words"),
    [
        ("analyse.pyy", "analyse.pyy does not exist"),
        ("python analyse.pyy", "analyse.pyy does not exist"),
        ("analyse", "analyse is neither a file nor an installed program"),
        ("./sim", "./sim is neither a file nor an installed program"),
        ("a.py --then analyse", "analyse is neither a file nor an installed program"),
        ("a.py --then src/analyse.pyy", "cannot be a step"),
        ("./tool.wasm", "not other kinds of program"),
        ("./tool", "not other kinds of program"),
        ("sort --seed 3", "not clear whether --seed is for Quorate or for sort"),
        ("python -c 'import absent_everywhere'", "no package is known for the module absent_everywhere"),
    ],
)
def test_a_wrong_command_is_refused_before_it_runs(author, steps, words):
    write({"a.py": "print(1)", "tool.wasm": "\0asm", "tool": "\0asm"})
    author.refuse(steps, words)
