"""A script finds the files and folders that it finds under plain Python, and its providers get no others."""

import os
import shlex
import subprocess
import sys
from pathlib import Path

import pytest
from tests.support.programs.runtimes import runtimes_visible
from tests.support.programs.scripts import output_of, write

import quorate
from quorate.errors import InvalidField, UnsentFiles
from quorate.scripts.job_files import listed

pytestmark = pytest.mark.slow

both = pytest.mark.parametrize("runtime", ["python-small", "python"])
LISTS = "import os\nprint(*sorted(os.path.join(top, name)[2:] for top, a, b in os.walk('.') for name in b + a))\n"
OUTSIDE = """import glob, os, sqlite3, sys
from pathlib import Path
print(open("../data/a.csv").read(), open("../data/a.csv").name, os.path.getsize("../data/a.csv"), open("a.csv").read())
print(sorted(glob.glob("../data/*.csv")), sorted(map(str, Path("../data").iterdir())), os.path.exists("../data/c.csv"))
print([(top, sorted(names)) for top, _, names in os.walk("../data")], [*map(str, Path("../data").rglob("c.*"))])
print((Path(__file__).resolve().parent.parent / "data" / "b.csv").read_text())
print(open(os.path.join(os.path.dirname(__file__), "..", "data", "b.csv")).read())
print(open(os.path.expanduser("~/mine.txt")).read(), (Path.home() / "mine.txt").exists(), open(sys.argv[1]).read())
print(sqlite3.connect("../shop.db").execute("select 6 * 7").fetchall(), len(open(sys.argv[2]).read()))
print(glob.glob("*.csv"))
"""


@both
def test_files_outside_the_folder_open_under_their_names(runtime, tmp_path, monkeypatch):
    monkeypatch.setenv("HOME", str(tmp_path / "home"))
    write({"../data/a.csv": "far", "../data/b.csv": "b", "../data/deep/c.txt": "", "a.csv": "near", "../shop.db": ""})
    write({"../home/mine.txt": "mine", "../whole.txt": "whole", "job.py": OUTSIDE})
    arguments, asked = [str(tmp_path / "whole.txt"), __file__], []
    plain = subprocess.run([sys.executable, "job.py", *arguments], capture_output=True, text=True, check=True).stdout
    assert output_of(OUTSIDE, runtime, arguments=arguments, ask=lambda words: not asked.append(words)) == plain
    assert len(asked) == 1
    assert "../data/a.csv [outside this directory]" in asked[0]


def test_numpy_and_pandas_open_outside_files():
    write({"../n.txt": "1\n2\n"})
    source = "import numpy, pandas\nprint(numpy.loadtxt('../n.txt').sum(), pandas.read_csv('../n.txt').shape)"
    assert output_of(source, "python", files=["../n.txt"]) == "3.0 (1, 1)\n"


def test_an_outside_file_that_is_named_needs_no_question():
    write({"../far.csv": "far"})
    source = "import os\nprint(open('../far.csv').read(), os.listdir())\n"
    assert output_of(source, files=["../far.csv"]) == "far ['job.py']\n"


def test_a_folder_keeps_its_secrets_and_tools_here_unless_they_are_read_or_named():
    key = '{"private_key": "-----BEGIN PRIVATE KEY-----\\n' + "A" * 80 + '"}'
    hidden = (".env", ".env.local", "tls.pem", ".ssh/config", "id_rsa", "credentials.json", "node_modules/x.js")
    write(dict.fromkeys((*hidden, "py311/pyvenv.cfg", "conda/conda-meta/history", "keys.csv"), "1") | {"p-7.json": key})
    notes = []
    assert output_of(LISTS, folders=["."], note=notes.append) == "job.py keys.csv\n"
    assert len(notes) == 1
    assert notes[0].startswith("left out, as keys, credentials or tool directories: .env, .env.local, credentials.json")
    source = LISTS + "def unused():\n    load_dotenv()\nopen('credentials.json')\nif 'id_rsa' in dir(): pass"
    assert output_of(source, folders=["."], files=["tls.pem"]) == ".env credentials.json job.py keys.csv tls.pem\n"


def test_the_fix_for_a_link_out_of_the_folder_works():
    write({"../shared/a.csv": "1"})
    os.symlink("../shared", "data")
    with pytest.raises(InvalidField, match="add --dir data "):
        listed((), ["."])
    assert [file.path for file in listed((), [".", "data"])] == ["data/a.csv"]


def test_empty_folders_and_those_that_are_written_into_exist():
    write({"out/old.txt": "", "made/old.txt": "", "other/old.txt": "", "in/a.txt": ""})
    Path("in/empty").mkdir()
    source = "import os\nos.mkdir('made')\nopen(f'out/{os.getpid() * 0}.txt', 'w').close()\n"
    source += "print(sorted(eval('os.listdir()')), sorted(os.listdir('in')))"
    assert output_of(source, folders=["in"]) == "['in', 'job.py', 'made', 'out'] ['a.txt', 'empty']\n"


def started(tmp_path, *words, **streams):
    environment = {**os.environ, "QUORATE_HOME": str(tmp_path / "home")}
    command = [sys.executable, "-m", "quorate", *words]
    return subprocess.Popen(
        command, env=environment, text=True, stdin=subprocess.PIPE, stdout=subprocess.PIPE, **streams
    )


def test_without_a_terminal_the_error_has_the_command_to_type(tmp_path):
    write({"job.py": "open('fuel.csv'), open('my notes.txt')", "fuel.csv": "", "my notes.txt": ""})
    said = started(tmp_path, "submit", "job.py", "--", "-v", stderr=subprocess.PIPE).communicate("", 60)[1]
    typed = ["quorate", "submit", "--file", "fuel.csv", "--file", "my notes.txt", "job.py", "--", "-v"]
    assert shlex.split(said.rpartition("type: ")[2]) == typed


def test_the_terminal_is_asked_while_standard_input_is_a_pipe(tmp_path):
    write({"job.py": "open('a.csv')", "a.csv": "1"})
    ours, theirs = os.openpty()
    os.write(ours, b"what\ny\n")
    started(tmp_path, "run", "job.py", stderr=theirs).communicate("n\n", 60)
    said = os.read(ours, 10_000).decode()
    os.close(ours)
    os.close(theirs)
    assert "job.py reads a.csv (1 file, 1 byte). The 3 operators that run it can read them; in a dispute" in said
    assert "unless --operators limits them. Send? [Y/n]" in said
    assert "Please answer y or n." in said


def test_a_function_takes_the_files_that_its_globals_and_arguments_name(capsys):
    write({"a.txt": "1", "b.txt": "2", "c.txt": "3"})
    first = "a.txt"

    @quorate.job(runtime="python-small")
    def both_texts(second):
        return Path(first).read_text() + Path(second).read_text()

    with runtimes_visible("python-small"):
        with pytest.raises(UnsentFiles, match=r"pass files=\['a.txt', 'b.txt'\]"):
            both_texts("b.txt")
        assert both_texts.options(here=True)("b.txt") == "12"
    assert "both_texts reads a.txt, b.txt (2 files, 2 bytes): included" in capsys.readouterr().err
