"""Before a script is sent, the files that it reads are asked for, and no others."""

import os
from pathlib import Path

import pytest
from tests.support.programs.scripts import write

from quorate.client.drafting.request_to_job import RunRequest, builder_of
from quorate.errors import InvalidField, TooLarge, UnsentFiles
from quorate.model.runs.workspace import FILES_MAX
from quorate.scripts.languages.python.script import script_at
from quorate.scripts.steps.job_step import JobStep
from quorate.scripts.steps.step_files import settle_files

pytestmark = pytest.mark.slow


FILES = ("a.csv", "b.csv", "notes.txt", "set.ini", "shop.db", "sales/jan.csv", "sales/feb.csv", "sales/old/dec.csv")
IMPORTS = "import argparse, configparser, glob, json, os, sqlite3, sys\nfrom pathlib import Path\n"
MONTHS = "sales/feb.csv sales/jan.csv"


@pytest.fixture(autouse=True)
def folder(tmp_path, monkeypatch):
    (tmp_path / "work").mkdir()
    monkeypatch.chdir(tmp_path / "work")
    write(dict.fromkeys(FILES, "1\n"))


def request_for(source, modules=(), **given):
    write({"job.py": IMPORTS + source})
    step = JobStep("python", "job.py", None, dict(modules), script=script_at("job.py"))
    return settle_files(RunRequest(program="job.py", **given), [step], step.files, ()).request


def taken(source, *arguments, **given):
    return " ".join(sorted(request_for(source, arguments=arguments, needed="send", **given).files))


@pytest.mark.parametrize(
    ("source", "files"),
    [
        ("open('a.csv')", "a.csv"),
        ("import pandas as pd\npd.read_csv(filepath_or_buffer='./a.csv')", "a.csv"),
        ("from numpy import loadtxt as get\nget('a' + '.csv')", "a.csv"),
        ("open('a.csv', 'a'); open('b.csv', mode='r+'); sqlite3.connect('shop.db')", "a.csv b.csv shop.db"),
        ("configparser.ConfigParser().read(['set.ini', 'other.ini'])", "set.ini"),
        ("(Path(__file__).resolve().parent / 'sales' / 'jan.csv').read_text()", "sales/jan.csv"),
        ("D = os.path.dirname(os.path.abspath(__file__))\nopen(os.path.join(D, 'a.csv'))", "a.csv"),
        ("glob.glob('sales/*.csv')", MONTHS),
        ("os.listdir('sales')", MONTHS),
        ("import polars as pl\npl.scan_csv('sales/*.csv').sink_csv('a.csv'); pl.read_csv('a.csv')", MONTHS),
        ("base.sql(\"from 'sales/*.csv' join read_csv(['a.csv']) where x = 'b.csv'\")", f"a.csv {MONTHS}"),
        ("base.execute(\"copy (from 'b.csv') to 'a.csv'; from 'a.csv'\")", "b.csv"),
        ("import pandas as pd\npd.read_parquet('sales/old'); pd.read_parquet('a.csv')", "a.csv sales/old/dec.csv"),
        ("import pyarrow.parquet as pq\npq.write_table(pq.read_table('a.csv'), 'b.csv'); open('b.csv')", "a.csv"),
        ("import cv2, lightgbm\ncv2.VideoCapture('a.csv'); lightgbm.Booster(model_file='b.csv')", "a.csv b.csv"),
        ("Path('sales').rglob('*.csv')", f"{MONTHS} sales/old/dec.csv"),
        ("os.walk('sales')", f"{MONTHS} sales/old/dec.csv"),
        ("open(f'sales/{input()}.csv')", MONTHS),
        ("[open('sales/%s.csv' % month) for month in ('jan', 'mar')]", "sales/jan.csv"),
        ("def load(name='a.csv'):\n open(name)\nif __name__ == '__main__':\n load('b.csv')", "b.csv"),
        ("class A:\n def __init__(s, p):\n  s.p = p\n def go(s):\n  open(s.p)\nA('a.csv').go()", "a.csv"),
        ("open('a.csv' if os.path.exists('a.csv') else 'b.csv')", "a.csv"),
        ("try:\n open('a.csv')\nexcept OSError:\n open('b.csv')", "a.csv"),
        ("state = open('a.csv').read()\nopen('a.csv', 'w')", "a.csv"),
        ("os.chdir('sales')\nopen('jan.csv'); open('a.csv')", "sales/jan.csv"),
        ("open(os.environ.get('TABLE', {'t': 'b.csv'}['t']))", "b.csv"),
        ("def one(name):\n open(name)\nlist(map(one, ['a.csv', 'b.csv']))", "a.csv b.csv"),
    ],
)
def test_what_a_script_reads_is_found(source, files):
    assert taken(source) == files


@pytest.mark.parametrize(
    "source",
    [
        "print('a.csv', Path('sales'))",
        "open('a.csv', 'w'); table.to_csv('b.csv'); Path('notes.txt').write_text('')",
        "open('a.csv', 'w').close()\nopen('a.csv')",
        "open(f'sales/{input()}.csv', 'w')\nglob.glob('sales/*.csv')",
        "if os.path.exists('shop.db'):\n os.remove('shop.db')\nsqlite3.connect('shop.db')",
        "def unused():\n open('a.csv')",
        "DEBUG = False\nif DEBUG:\n open('a.csv')",
        "if input() == 'long':\n open('a.csv')",
        "count = 0\nfor line in sys.stdin:\n count += 1\nif count == 0:\n open('a.csv')",
        "name = 'a.csv'\nif input():\n name = input()\nopen(name)",
        "open(input() + '.csv')",
        "import zipfile\nzipfile.ZipFile('absent.zip').open('a.csv')",
        "archive.extractall()\nopen('a.csv')",
        "sys.exit()\nopen('a.csv')",
        "open('/proc/self/status'); open('\\0'); open('x' * 5000); open('')",
        "def f(n):\n return f(n + 'x')\nf('')\n"
        + "for a in range(60):\n for b in range(60):\n  [c for c in range(60)]",
    ],
)
def test_a_mere_mention_stops_nothing(source):
    assert request_for(source).files == ()


def test_arguments_count_as_the_script_uses_them():
    parser = "p = argparse.ArgumentParser()\np.add_argument('--table', type=Path, default='a.csv')\n"
    source = parser + "p.add_argument('--to')\nargs = p.parse_args()\nargs.table.open(); open(args.to, 'w')"
    assert taken(source, "--to", "notes.txt") == "a.csv"
    assert taken(source, "--table=b.csv", "--to", "notes.txt") == "b.csv"
    assert taken("open(sys.argv[1] if len(sys.argv) > 1 else 'a.csv')", "b.csv") == "b.csv"
    assert taken("for name in sys.argv[1:]:\n os.listdir(name)", "sales") == MONTHS
    assert taken("import click\nmain()", "a.csv", "--output", "b.csv") == "a.csv"
    assert taken("print(sys.argv)", "a.csv", "sales") == ""


def test_own_modules_are_followed():
    modules = {"lib/io2.py": b"TABLE = 'a.csv'\ndef load():\n open(TABLE)\nif __name__ == '__main__':\n open('b.csv')"}
    assert taken("from lib import io2\nio2.load()", modules=modules) == "a.csv"


def test_a_choice_among_computed_names_is_left_to_the_run_but_a_pattern_is_completed():
    assert taken("open(f'sales/{input()}.csv')", files=["sales/jan.csv"]) == "sales/jan.csv"
    assert taken("glob.glob('sales/*.csv')", files=["sales/jan.csv"]) == MONTHS


def test_one_question_and_its_answers():
    source, asked = "glob.glob('sales/*.csv'); open('a.csv')", []
    assert len(request_for(source, ask=lambda words: not asked.append(words)).files) == 3
    assert asked == [
        "job.py reads sales/*.csv, a.csv (3 files, 6 bytes). The providers that run it can read them, and in a "
        "dispute all others that may run it. Send?"
    ]
    refused = request_for(source, ask=lambda words: False)
    assert (refused.files, refused.needed) == ([], "skip")
    assert request_for(source, needed="skip").files == ()
    with pytest.raises(UnsentFiles, match=r"files=\['b.csv', 'sales/feb.csv', 'sales/jan.csv', 'a.csv'\]"):
        request_for(source, files=["b.csv"])


@pytest.mark.parametrize("given", [{"needed": "send"}, {"readers": ""}])
@pytest.mark.parametrize("source", ["open('../far.csv')", "open('link.csv')", "glob.glob('*.key')"])
def test_no_option_sends_a_file_from_outside_or_keys_that_are_not_named(source, given):
    write({"../far.csv": "1", "server.key": "1"})
    os.symlink("../far.csv", "link.csv")
    with pytest.raises(UnsentFiles, match=r"outside this directory|keys or credentials"):
        request_for(source, **given)


@pytest.mark.parametrize("given", [{"needed": "send"}, {"folders": ["."]}])
def test_a_public_job_gets_a_file_of_keys_only_by_its_name_or_a_yes(given):
    write({".env": "KEY=1"})
    with pytest.raises(UnsentFiles, match=r"\.env \[keys or credentials\]"):
        request_for("open('.env')", public=True, **given)
    assert request_for("open('.env')", public=True, files=[".env"]).files == [".env"]


def test_large_files_are_taken_and_too_many_are_refused():
    os.truncate("sales/jan.csv", 50 * 10**9)
    assert taken("glob.glob('sales/*.csv')") == MONTHS
    for number in range(FILES_MAX + 1):
        os.link("a.csv" if number % 2 else "b.csv", f"sales/old/{number}.txt")
    with pytest.raises(TooLarge, match=r"more than 20,000 files.*quorate data add"):
        taken("Path('sales').rglob('*.txt')")
    assert taken("open(f'sales/old/{input()}.txt')") == ""


def test_an_upload_is_never_compared_with_the_current_folder():
    with pytest.raises(UnsentFiles, match=r"reads absent.csv, a.csv, which is not among the files"):
        request_for("open('absent.csv'); open('a.csv')", is_uploaded=True)
    notes = []
    source = "open('new.txt', 'w'); open('new.txt')\nif os.path.exists('set.ini'):\n open('set.ini')"
    assert request_for(source, is_uploaded=True, note=notes.append).files == ()
    assert notes == ["job.py looks for set.ini, and will not find that among the files"]


def test_an_upload_takes_no_module_from_the_current_folder():
    write({"../upload/job.py": "import runpy\nrunpy.run_path('private.py')", "private.py": "WORD = 'not for them'"})
    request = RunRequest(program="../upload/job.py", is_uploaded=True, needed="skip")
    assert b"not for them" not in builder_of(request).build().input


@pytest.mark.parametrize(
    ("program", "given", "name"),
    [
        *((program, {"needed": "send"}, "send-needed") for program in ("tool.wat", "model.onnx")),
        *((program, {"needed": "skip"}, "skip-missing") for program in ("tool.wat", "model.onnx")),
        ("model.onnx", {"seed": 0}, "seed"),
    ],
)
def test_other_programs_refuse_the_options_of_scripts(program, given, name):
    Path(program).write_text('(module (memory (export "memory") 1) (func (export "_start")))')
    with pytest.raises(InvalidField) as refused:
        builder_of(RunRequest(program=program, **given))
    assert refused.value.field == name
