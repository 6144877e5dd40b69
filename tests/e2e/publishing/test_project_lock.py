"""`quorate.lock` tells every copy of a project which files are old results."""

import contextlib
import gzip
import hashlib
import os
import shutil
import subprocess
import tomllib
from pathlib import Path

import pytest
from tests.support.programs.projects import fix_clock, open_author, read_bundle, read_field
from tests.support.programs.scripts import write

from quorate.publishing import lock_file

pytestmark = pytest.mark.slow
LOCK = Path("quorate.lock")
SPLIT = """\
import os
os.makedirs("parts", exist_ok=True)
for line in open("birds.txt"):
    name, count = line.split()
    open(f"parts/{name}.txt", "w").write(count + "\\n")
"""
ADD = 'import glob\nprint(sum(int(open(name).read()) for name in glob.glob("parts/*.txt")))'
CACHED = """\
import os
if not os.path.exists("fit.txt"):
    open("fit.txt", "w").write(open("eggs.txt").read())
print(open("fit.txt").read())
"""


@pytest.fixture
def author(capfd, monkeypatch, tmp_path):
    with open_author(capfd, monkeypatch, tmp_path) as author:
        yield author


def git(*words):
    settings = ("-c", "user.name=A", "-c", "user.email=a@example.org", "-c", "pull.rebase=false")
    return subprocess.run(["git", *settings, *words], capture_output=True, check=False).returncode


def commit():
    assert (git("init"), git("add", "-A"), git("commit", "-m", "work")) == (0, 0, 0)


def enter_clone(*options):
    commit()
    assert git("clone", *options, ".", "../clone") == 0
    os.chdir("../clone")


def list_results():
    return sorted(tomllib.loads(LOCK.read_text()).get("result", ()))


def leave_old_result(author):
    write({"split.py": SPLIT, "add.py": ADD, "birds.txt": "gull 1\ntern 2\ncrow 300\n"})
    author.run("run --save split.py --then add.py")
    write({"birds.txt": "gull 1\ntern 2\n"})


@pytest.mark.parametrize("line_ends", ["false", "true"])
def test_a_clone_does_not_publish_an_old_result(author, line_ends):
    leave_old_result(author)
    assert "parts/crow.txt" in read_field(author.run(), "note")
    enter_clone("-c", f"core.autocrlf={line_ends}")
    before = LOCK.read_bytes()
    done = author.run("publish ../paper.zip")
    assert (done.out, "parts/crow.txt" in read_field(done, "note")) == ("3\n", True)
    assert read_bundle("in/").keys() == {".packages/separate-steps", "add.py", "birds.txt", "split.py"}
    assert sorted(os.listdir("parts")) == ["crow.txt", "gull.txt", "tern.txt"]
    assert LOCK.read_bytes() == before
    os.remove("parts/crow.txt")
    author.run()
    assert ("parts/crow.txt" in list_results()) == (line_ends == "true")


def test_a_renamed_directory_and_a_renamed_script_know_their_cache(author):
    write({"fit.py": CACHED, "eggs.txt": "4"})
    author.run("run --save fit.py")
    os.rename("../work", "../moved")
    shutil.rmtree("../cache")
    write({"eggs.txt": "5"})
    done = author.run()
    assert (done.out, "fit.txt, which quorate.lock lists" in done.err) == ("5\n", True)
    os.rename("fit.py", "model.py")
    write({"eggs.txt": "6"})
    assert (author.run("run --save model.py").out, Path("fit.txt").read_text()) == ("6\n", "6")


def test_a_renamed_script_takes_over_what_it_no_longer_writes(author):
    leave_old_result(author)
    os.rename("split.py", "divide.py")
    assert author.run("run --save divide.py --then add.py").out == "3\n"
    assert "split.py" not in LOCK.read_text()


def test_the_results_of_a_removed_step_are_inputs_only_if_the_user_says_so(author):
    leave_old_result(author)
    assert author.attempt("run --save add.py").code
    enter_clone()
    done = author.attempt("run")
    assert (bool(done.code), "--dir parts" in " ".join(done.err.split())) == (True, True)
    assert author.run("run --dir parts").out == "303\n"
    write({"add.py": "import json\nprint(7)"})
    assert "parts/crow.txt" in read_field(author.run(), "note")


@pytest.mark.parametrize("second", ["run --save add.py", "run --bundle ../paper.zip add.py"])
def test_the_results_of_another_command_are_inputs(author, second):
    write({"split.py": SPLIT, "add.py": ADD, "birds.txt": "gull 1\ntern 2\n"})
    author.run("run --save split.py")
    enter_clone()
    done = author.run(second)
    assert (done.out, "which the steps read as input" in done.err) == ("3\n", True)


def test_pulled_results_are_replaced_even_after_a_conflict(author):
    write({"fit.py": CACHED, "eggs.txt": "4"})
    author.run("run --save fit.py")
    enter_clone()
    write({"eggs.txt": "5"})
    author.run()
    commit()
    os.chdir("../work")
    write({"eggs.txt": "6"})
    author.run()
    commit()
    assert git("pull", "../clone")
    assert "<<<<<<<" in LOCK.read_text()
    assert git("checkout", "--theirs", "fit.txt") == 0
    write({"eggs.txt": "7"})
    assert (author.run().out, list_results()) == ("7\n", ["fit.txt"])
    assert [path.read_text() for path in Path().glob("fit*.txt")] == ["7"]


def test_what_derives_from_withheld_data_is_listed_only_once_it_is_disclosed(author):
    write({"split.py": SPLIT, "birds.txt": "gull 1\ncrow 300\n", "plain.py": 'open("plain.txt", "w").write("1")'})
    write({"add.py": ADD.replace("print(", 'open("total.txt", "w").write(str(') + ")"})
    author.run("run --save split.py --then add.py --then plain.py")
    assert len(list_results()) == 4
    write({"birds.txt": "gull 1\n"})
    author.run("run --save --withhold birds.txt")
    assert (list_results(), "parts" in LOCK.read_text()) == (["plain.txt"], False)
    assert Path("total.txt").read_text() == "1"
    author.run("run --save --disclose total.txt")
    assert list_results() == ["plain.txt", "total.txt"]


def test_a_strangers_lock_hides_nothing_without_a_word_and_changes_no_file(author):
    write({"add.py": ADD + '\nprint("quorate.lock" in glob.glob("*"))', "parts/a.txt": "1", "../far.txt": "1"})
    author.run("run --save add.py")
    result = lock_file.Result("add.py", hashlib.sha256(b"1").hexdigest())
    lock_file.write_lock(lock_file.Entries(result=dict.fromkeys(("parts/a.txt", "../far.txt"), result)))
    done = author.run("run --json")
    assert ("parts/a.txt" in done.err, "far.txt" in done.err, "True" in done.out) == (True, False, False)
    assert [Path(name).read_text() for name in ("parts/a.txt", "../far.txt")] == ["1", "1"]
    assert author.run("run --file parts/a.txt").out == "1\nFalse\n"


def test_an_unwritable_lock_stops_nothing_and_a_later_run_writes_it(author, monkeypatch, tmp_path):
    def refuse(path):
        raise PermissionError(13, "Permission denied")

    with monkeypatch.context() as patch:
        patch.setattr(lock_file, "open_replacement", refuse)
        leave_old_result(author)
        done = author.run()
    assert (done.out, "not updated" in read_field(done, "warning"), LOCK.exists()) == ("3\n", True, False)
    author.run()
    shutil.rmtree(tmp_path / "cache")
    written = LOCK.stat().st_ino
    done = author.run()
    assert (done.out, read_field(done, "skipped"), LOCK.stat().st_ino) == ("3\n", "", written)


def test_an_entry_that_only_the_lock_had_ends_with_it(author):
    write({"a.py": "import os; print(os.path.exists('in.txt'))", "in.txt": "1"})
    author.run("run --save a.py")
    right = LOCK.read_text()
    LOCK.write_text(f'{right}result."in.txt" = {{ step = "a.py", sha256 = "{hashlib.sha256(b"1").hexdigest()}" }}')
    assert author.run().out == "False\n"
    LOCK.write_text(right)
    assert (author.run().out, LOCK.read_text()) == ("True\n", right)


def test_the_names_of_elements_derive_from_their_withheld_inputs(author):
    write({"a.py": "print(1)", "b.py": "import glob; open('n.txt', 'w').write(str(glob.glob('elements/*')))"})
    write({"people/anna.csv": "1"})
    author.run("run --save --withhold people --each 'people/*.csv' a.py --then b.py")
    assert ("anna" in Path("n.txt").read_text(), "n.txt" in LOCK.read_text()) == (True, False)


def test_results_are_not_called_old_because_one_run_saves_elsewhere(author):
    write({"a.py": "open('n.txt', 'w').write('1')"})
    author.run("run --save a.py")
    assert "old results" not in author.run("run --out ../other").err


def test_a_file_of_a_plain_run_that_agrees_with_the_result_is_kept_and_is_an_old_result(author):
    packs = "for name in open('names.txt').read().split():\n    gzip.open(f'out/{name}.gz', 'wb').close()"
    write(
        {"a.py": f"import gzip\n{packs}", "b.py": "import glob; print(sorted(glob.glob('out/*')))", "names.txt": "a b"}
    )
    fix_clock()
    own = gzip.compress(b"", mtime=1)
    Path("out").mkdir()
    for name in "ab":
        Path(f"out/{name}.gz").write_bytes(own)
    author.run("run --save a.py --then b.py")
    write({"names.txt": "a"})
    assert author.run().out == "['out/a.gz']\n"
    assert {path.name: path.read_bytes() for path in Path("out").iterdir()} == {"a.gz": own, "b.gz": own}


def test_an_older_result_is_not_taken_for_the_authors_equivalent_file(author):
    write({"a.py": "open('n.txt', 'w').write('0.5')"})
    author.run("run --save a.py")
    write({"a.py": "open('n.txt', 'w').write('0.3')", "n.txt": "0.30000000000000004"})
    assert "kept your n.txt" in author.run().err
    write({"n.txt": "0.5"})
    author.run()
    assert Path("n.txt").read_text() == "0.3"


def test_old_results_stay_hidden_once_their_data_is_withheld_and_the_directory_is_renamed(author):
    leave_old_result(author)
    enter_clone()
    for line in ("run --save --withhold birds.txt", "run"):
        assert author.run(line).out == "3\n"
    os.rename("../clone", "../moved")
    write({"../other/a.py": "print(1)"})
    with contextlib.chdir("../other"):
        author.run("run --save a.py")
    assert author.run().out == "3\n"


def test_a_rerun_from_the_project_does_not_miss_the_files_of_quorate(author):
    write({"a.py": "import os; print(sorted(os.listdir()))"})
    author.run("run --save a.py")
    author.run("publish ../a.zip")
    assert "same " in author.run("rerun ../a.zip --from .").out
