"""A table gives each of its rows a run with the cells as typed, or a clear error."""

from __future__ import annotations

import csv
from pathlib import Path

import pytest
from tests.support.programs.scripts import write

from quorate import errors
from quorate.cli.jobs.sweep_options import find_runs
from quorate.cli.options.array_options import parse_batch_seeds
from quorate.cli.options.batch_options import RunSources
from quorate.cli.options.job_options import JobOptions
from quorate.client.batches.sweeps import fill_columns
from quorate.client.each.results_index import IndexRow, write_index
from quorate.client.each.sweep_runs import refuse_placeholders_in_code
from quorate.client.formatting.run_endings import add_last_error_line
from quorate.client.results.remarks import find_last_error_line
from quorate.scripts.excluded_files import Sieve
from quorate.scripts.job_files import listed

CLEAN = "name,rate\n007,1e-3\nJosé,0.50\n"


@pytest.fixture(autouse=True)
def _project(tmp_path, monkeypatch):
    (tmp_path / "project").mkdir()
    monkeypatch.chdir(tmp_path / "project")
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))


def list_runs(table: str | bytes, *arguments: str, **options):
    pytest.importorskip("pyarrow")
    Path("t.csv").write_bytes(table if isinstance(table, bytes) else table.encode())
    words = ["tool.py", *(arguments or ("{name}", "--rate={rate}"))]
    return find_runs(RunSources(each_row="t.csv"), words, JobOptions(**options), Path("elements"))[0]


def list_files(runs) -> list[list[str]]:
    return [[file.name for file in run.files] for run in runs]


@pytest.mark.slow
@pytest.mark.parametrize(
    "table",
    [
        CLEAN,
        CLEAN.replace(",", ";").replace("\n", "\r\n").encode("utf-8-sig"),
        CLEAN.replace(",", "\t").encode("utf-16"),
        CLEAN.replace(",", ", ") + "\n\n",
        "Samples of May,\n,\n" + CLEAN,
        "#" + CLEAN.replace("\nJ", "\n,\nJ"),
        '"name","rate"\n"007","1e-3"\n"José","0.50"',
    ],
)
def test_a_table_as_people_save_it_gives_the_runs_of_the_clean_one(table):
    runs = list_runs(table)
    assert [run.fill(["{name}", "--rate={rate}"]) for run in runs] == [["007", "--rate=1e-3"], ["José", "--rate=0.50"]]
    assert runs[0].folder == "elements/007_1e-3"


@pytest.mark.slow
def test_a_workbook_gives_its_cells_as_text():
    xlsxwriter = pytest.importorskip("xlsxwriter")
    with xlsxwriter.Workbook("t.xlsx") as book:
        sheet = book.add_worksheet()
        for number, row in enumerate([("name", "rate"), ("007", 0.125), ("b", 3)]):
            sheet.write_row(number, 0, row)
    runs = list_runs(Path("t.xlsx").read_bytes())
    assert [run.fill(["{name}", "{rate}"]) for run in runs] == [["007", "0.125"], ["b", "3"]]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("table", "arguments", "words"),
    [
        ("name,rate,note\na,1,x\nb,1,y\na,1,z\n", (), "rows 2 and 4 give the same command"),
        ("name,ratio\na,1\n", (), "no column {rate}, but {name}"),
        ("name,rate,rate\na,1,2\n", (), "several columns"),
        ("name,rate\n", (), "no row"),
        ("name,rate\na ,1\n", (), "white space"),
        ("name,rate\na,1\nb\nc,3\n", (), "row 3"),
        ("name,rate\na,1\nb,2,3\nc,3\n", (), "row 3"),
        ("a,b\n1,23\n12,3\n", ("{a}{b}",), "rows 2 and 3 give the same command"),
        ("a,b\nrun.sh,x\n-c,echo\n", ("sh", "{a}", "{b}"), "would be run as code"),
        (CLEAN, ("plain",), "no placeholder"),
        (CLEAN, ("{}",), "no column {}"),
        ("1,a\n2,b\n3,c\n", ("{1}",), "--header-row 0"),
        # The reader would take these rows for a line of units, and for a comment.
        ("name,rate\nsmall,m\nb,1\nc,2\nd,3\n", (), "row 2 may be data"),
        ("name,rate\na,1\n# b,x\nc,2\n", (), "row 3 may be data"),
    ],
)
def test_an_unclear_table_is_refused_with_its_cause(table, arguments, words):
    with pytest.raises(errors.UserError) as refusal:
        list_runs(table, *arguments)
    assert words in str(refusal.value)


@pytest.mark.slow
def test_the_options_that_an_error_offers_settle_a_doubtful_row():
    for table in ("name,rate\nsmall,m\nb,1\nc,2\nd,3\n", "name,rate\n# a,x\nb,1\nc,2\nd,3\n"):
        assert len(list_runs(table, rows=("2-",), header_row=1)) == 4
        assert len(list_runs(table, skip_rows=("2",))) == 3


@pytest.mark.slow
def test_the_directory_of_a_row_depends_on_no_other_row_and_stays_in_its_place():
    cells = ["a_b,c", "a,b_c", "../x,1", ".,.", "-rf,", f"{'x' * 300},1", f"{'x' * 300},2"]
    folders = [run.folder for run in list_runs("\n".join(["name,rate", *cells]), header_row=1, rows=("2-",))]
    assert len(set(folders)) == len(cells)
    assert all(len(Path(folder).parts) == 2 and Path(folder).name[0].isalnum() for folder in folders)
    assert list_runs("name,rate\na,b_c\n")[0].folder == folders[1]


@pytest.mark.slow
def test_a_run_gets_the_files_that_its_cells_and_its_arguments_name():
    write(dict.fromkeys(["in/a.fq", "in/b.fq", "a.idx", "more/x", "more/y/z", "ref.fa", "in/c.fq/part"], "x"))
    table = "name,extra\na,./a.idx\nb,more\nc,.\nd,/tmp\ne,ref.fa\n"
    runs = list_runs(table, "--reads=in/{name}.fq", file=("ref.fa",))
    assert list_files(runs) == [["a.idx", "in/a.fq"], ["in/b.fq", "more/x", "more/y/z"], ["in/c.fq/part"], [], []]


@pytest.mark.slow
@pytest.mark.parametrize(
    "cell", ["../outside.txt", "ABSOLUTE", "link.txt", ".env", "id_rsa", "../project", "alias", "-n", "more"]
)
def test_a_cell_cannot_send_a_file_from_outside_or_a_secret(cell):
    write({"../outside.txt": "x", ".env": "x", "id_rsa": "x", ".hidden/a": "x", "-n": "x", "more/.private": "x"})
    Path("alias").symlink_to(".hidden")
    Path("link.txt").symlink_to("../outside.txt")
    with pytest.raises((errors.InvalidField, errors.PolicyRefused), match="for row 2"):
        list_runs(f"name,rate\n{cell.replace('ABSOLUTE', str(Path('../outside.txt').resolve()))},1\n")


def test_a_cell_stays_text_and_doubled_braces_are_plain():
    assert fill_columns(['{{"a": {x}}}', "{y}{x}"], {"x": "{y}", "y": "\\1{{"}) == ['{"a": {y}}', "\\1{{{y}"]


@pytest.mark.parametrize(
    ("command", "is_refused"),
    [
        ("sh -c {x}", True),
        ("env A=1 /bin/bash -euo pipefail -c {x}", True),
        ("bash -c -e {x}", True),
        ("bash -m -c {x}", True),
        ("Rscript --vanilla fit.R -e {x}", False),
        ("julia -p {x} fit.jl", False),
        ("python3 -c {x}", True),
        ("Rscript -e library(a) -e {x}", True),
        ("bash --rcfile rc.sh -c {x}", True),
        ("python -W ignore -c {x}", True),
        ("julia -t 4 --eval={x}", True),
        ("Rscript -e f(commandArgs()) {x}", False),
        ("sh -c ${{1}} sh {x}", False),
        ("sh -e align.sh -c {x}", False),
        ("python3 -m tool -c {x}", False),
    ],
)
def test_a_placeholder_is_refused_only_inside_code(command, is_refused):
    if is_refused:
        with pytest.raises(errors.InvalidField, match=r"sh -c .* sh \{x\}"):
            refuse_placeholders_in_code(command.split())
    else:
        refuse_placeholders_in_code(command.split())


def test_seeds_are_limited_and_named_once():
    assert len(parse_batch_seeds("1-100000")) == 100_000
    for text in ("1-1000000", "0-100000", "1-60000,100001-160000", "1-5,5", "", "3-1"):
        with pytest.raises(errors.InvalidField):
            parse_batch_seeds(text)


def test_the_index_has_no_formula_and_keeps_numbers():
    cells = ["=1+1", "@SUM(A1)", "-2+3", "a;=cmd|x", "\t+A1", "-0.5", "007", "é"]
    rows = [IndexRow("row 2", "failed", "a", 1_500_000, cells, "", "=HYPERLINK()")]
    Path("elements/a").mkdir(parents=True)
    path = write_index(Path("elements"), ["state", "=A1", *"abcdef"], rows)
    header, row = csv.reader(path.read_text("utf-8-sig").splitlines())
    assert header[:6] == ["run", "state", "directory", "credits", "state (table)", "'=A1"]
    assert row[2:] == [
        *("elements/a", "1.500000", "'=1+1", "'@SUM(A1)", "'-2+3", "a;'=cmd|x", "\t'+A1", "-0.5", "007", "é"),
        *("", "'=HYPERLINK()"),
    ]


def test_an_earlier_batch_leaves_the_index_of_a_later_command():
    path = write_index(Path("elements"), ["later"], [])
    assert write_index(Path("elements"), ["earlier"], [], path.stat().st_mtime_ns - 1) is None
    assert write_index(Path("elements"), ["later"], [], 0) == path


def test_a_directory_is_sent_without_the_index_and_says_so():
    write_index(Path("elements"), [], [])
    notes = []
    sieve = Sieve()
    assert listed((), ["."], sieve) == []
    sieve.tell(notes.append)
    assert [note.partition(";")[0] for note in notes] == ["left out, as the index of a batch: elements.csv"]


def test_the_index_replaces_only_itself():
    assert [write_index(Path("elements"), [name], []).name for name in "ab"] == ["elements.csv"] * 2
    Path("elements.csv").write_text(edited := Path("elements.csv").read_text() + "my row")
    Path("elements.1.csv").symlink_to("missing")
    assert [write_index(Path("elements"), [name], []).name for name in "ab"] == ["elements.2.csv"] * 2
    assert (Path("elements.csv").read_text(), Path("missing").exists()) == (edited, False)


@pytest.mark.parametrize(
    ("log", "line"),
    [
        (b"step 1\nValueError: solver diverged\n\n", "ValueError: solver diverged"),
        (b"Error in f(): singular\nCalls: f\nExecution halted\n", "Error in f(): singular"),
        (b"no input\nleft out of the result: 1 links, pipes\nquorate: step 1 failed\n", "no input"),
        (b"", ""),
    ],
)
def test_the_last_error_line_is_the_programs_own(log, line):
    assert find_last_error_line(log) == line


@pytest.mark.parametrize(("log", "count"), [(b"solver diverged\n", 1), (b"ValueError: solver diverged\n", 0)])
def test_a_line_is_added_only_if_the_error_does_not_quote_it_anyway(log, count):
    add_last_error_line(error := errors.JobFailed("it failed"), log, None)
    assert error.message.count("solver diverged") == count
