"""A script works in a folder that has the user's path, and what it writes lands where Python would put it."""

import os
from pathlib import Path

import pytest
from tests.support.programs.scripts import output_of, run_script, write

from quorate.client.drafting.request_to_job import RunRequest, builder_of
from quorate.client.records.run_record_check import RunRecord
from quorate.client.results.result_files import save_files
from quorate.errors import BadScript

pytestmark = pytest.mark.slow

IMPORTS = "import os, sys\nfrom pathlib import Path\n"
WHERE = IMPORTS + "print(Path.cwd(), Path(__file__).resolve().parents[1], Path.home(), sorted(os.listdir()))"


def saved(source, out=None, **request):
    """What became of each file, and the notes."""
    write({"job.py": IMPORTS + source})
    origin = builder_of(RunRequest(program="job.py", **request)).build().origin
    element, log = run_script("job.py", **request)
    assert (element.status, log) == ("success", "")
    record = RunRecord(origin, [element])
    files = save_files(element.files, out, record.right_to_replace, record.is_expected)
    return {str(file.place): file.how for file in files}, record.notes()


@pytest.mark.parametrize("runtime", ["python-small", "python", "native"])
def test_the_folders_have_their_names(runtime, tmp_path, monkeypatch):
    monkeypatch.setenv("HOME", str(tmp_path / "home"))
    assert output_of(WHERE, runtime) == f"{tmp_path}/work {tmp_path} {tmp_path}/home ['job.py']\n"


@pytest.mark.parametrize("option", ["public", "anonymous"])
def test_a_public_or_anonymous_job_gets_no_names_but_finds_its_files(option, tmp_path, monkeypatch):
    monkeypatch.setenv("HOME", str(tmp_path / "home"))
    write({"../far.txt": "far", "../home/mine.txt": "mine"})
    source = IMPORTS + "print(open('../far.txt').read(), (Path.home() / 'mine.txt').read_text(), [Path.cwd().name])"
    notes, request = [], {option: True, "ask": lambda question: True}
    assert output_of(source, note=notes.append, **request) == "far mine ['_']\n"
    assert ["each is called _" in note for note in notes] == [True]
    assert tmp_path.name.encode() not in builder_of(RunRequest(program="job.py", **request)).build().input


def test_a_script_from_elsewhere_that_asks_for_its_folder_is_told_where_it_lies():
    write({"../tool.py": WHERE})
    notes = []
    builder_of(RunRequest(program="../tool.py", needed="skip", note=notes.append))
    assert ["tool.py is located in the working directory" in note for note in notes] == [True]


def test_a_file_above_is_not_taken_for_one_of_the_same_name_below():
    write({"../data/x.csv": "1", "data/x.csv": "999"})
    source = "print((Path(__file__).resolve().parent.parent / 'data/x.csv').read_text(), open('data/x.csv').read())"
    assert output_of(IMPORTS + source, ask=lambda question: True) == "1 999\n"


@pytest.mark.parametrize(
    ("out", "fate"), [(None, {"../data/x.1.csv": "beside"}), (Path(), {"../data/x.csv": "replaced"})]
)
def test_a_file_that_the_script_writes_above_lands_there(out, fate):
    write({"../data/x.csv": "1", "data/x.csv": "999"})
    assert saved("(Path(__file__).parent.parent / 'data' / 'x.csv').write_text('new')", out)[0] == fate
    assert (Path(*fate).read_text(), Path("data/x.csv").read_text()) == ("new", "999")


def test_a_sent_file_above_comes_back_only_if_it_was_changed():
    write({"../a.txt": "1", "../b.txt": "1"})
    source = "open('../a.txt', 'a').write(open('../b.txt').read())"
    assert saved(source, Path(), files=["../a.txt", "../b.txt"])[0] == {"../a.txt": "replaced"}
    assert Path("../a.txt").read_text() == "11"


@pytest.mark.parametrize(
    ("source", "out", "fate"),
    [
        ("open(input(), 'w')", None, {"outside/1/x.txt": "new"}),
        ("open('../x.txt', 'w')", Path("results"), {"results/outside/1/x.txt": "new"}),
        ("open('../conftest.py', 'w')", None, {"../conftest.py": "withheld"}),
        ("open('../.profile', 'w')", None, {}),
    ],
)
def test_nothing_lands_above_on_the_word_of_the_providers_or_where_tools_would_run_it(source, out, fate):
    assert saved(source, out, inputs=[b"../x.txt"])[0] == fate
    assert os.listdir("..") == ["work"]


def test_nothing_lands_in_a_folder_of_the_system():
    path = f".outside/{os.getcwd().count('/')}/srv/x.txt"
    assert [str(file.place) for file in save_files({path: b""}, is_expected=lambda path: True)] == [path[1:]]


@pytest.mark.parametrize(("path", "name"), [("..x", "..x"), (".outside/0", "outside/0"), (".outside/1", "outside/1")])
def test_a_name_of_dots_is_no_step_up(path, name):
    save_files({path: b"1"}, Path("out"))
    assert Path("out", name).read_text() == "1"


def test_a_folder_called_tmp_is_the_users_own():
    write({"tmp/in.txt": "1"})
    source = "open('tmp/out.txt', 'w').write(open('tmp/in.txt').read()); open('/tmp/scratch.txt', 'w')"
    fate, notes = saved(source, needed="send")
    assert (fate, Path("tmp/out.txt").read_text()) == ({"tmp/out.txt": "new"}, "1")
    assert notes == ["the script left /tmp/scratch.txt in the job: files under /tmp are not returned"]


def test_a_database_that_is_left_open_comes_back_without_its_journal():
    source = "import sqlite3\nbase = sqlite3.connect('a.db')\nbase.execute('create table t(x)')\n"
    assert saved(source + "base.execute('insert into t values (1)')")[0] == {"a.db": "new"}


def test_a_file_of_the_user_below_usr_opens():
    name = next(str(path) for path in sorted(Path("/usr/share/doc").glob("*/copyright")) if not path.is_symlink())
    source = IMPORTS + f"print(len(open({name!r}, 'rb').read()), Path({name!r}).exists())"
    assert output_of(source, ask=lambda question: True) == f"{os.path.getsize(name)} True\n"


def test_a_script_that_saves_or_calls_its_files_from_the_root_works_in_the_root():
    write({"in.txt": "1", "../far.txt": ""})
    assert output_of("print(open('/in.txt').read())", files=["in.txt"]) == "1\n"
    assert output_of(IMPORTS + "import quorate\nquorate.saved(); print(os.getcwd())") == "/\n"
    with pytest.raises(BadScript, match=r"cannot use \.\./far\.txt"):
        output_of("import quorate\nquorate.saved(); open('../far.txt')", files=["../far.txt"])
