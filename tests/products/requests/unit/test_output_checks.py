"""The output checks find small counts, identifying values, formulas and wrong types, and say what they did not read."""

import pytest

from quorate.bundle.format import sha256_of
from quorate.products.requests.client import output_checks
from quorate.products.requests.client.output_checks import check_output, find_formulas
from quorate.products.requests.client.published import OwnDescription
from quorate.products.requests.client.real_tables import read_real_tables
from quorate.products.requests.rules.description import Column, Description, Layout, ReleaseRules, Table

PNG = b"\x89PNG\r\n\x1a\n" + bytes(20) + b"IEND\xaeB`\x82"
JPEG = b"\xff\xd8\xff\xe0" + bytes(20) + b"\xff\xd9"


def check(name, content, values=(), **rules):
    return check_output(name, content.encode() if isinstance(content, str) else content, ReleaseRules(**rules), values)


def locate(checked, rule="small-count"):
    return [(flag.row, flag.column) for flag in checked.flags if flag.rule == rule]


@pytest.mark.parametrize(
    ("content", "places"),
    [
        ("ward,n\na,0\nb,1\nc,7\nd,8\n", [(3, 2), (4, 2)]),
        ("ward;yes;no\na;40;3\nb;52;61\n", [(2, 3)]),
        ("ward\tcount\na\t3.0\nb\t52.0\n", [(2, 2)]),
        ("ward,1,2,3\na,2,30,40\nb,52,61,9\n", [(2, 2)]),
        ("a,3\nb,40\n", [(1, 2)]),
        ("ward,yes,no\na,1,2\nb,2,1\n", [(2, 2), (2, 3), (3, 2), (3, 3)]),
        ("ward,ill\na,3 (1.2%)\nb,3/120\nc,1.2% (3)\nd,n=3\ne,40 (3%)\n", [(2, 2), (3, 2), (4, 2), (5, 2)]),
        ("what,ill\nMean (SD),3 (1.2)\nstay,3 (2-5)\nday,3/4/2020\nhidden,<=5\nratio,1 (ref)\n", []),
        (",sugar\ncount,3.0\nmean,5.2\nstd,1.1\nmin,4.0\n50%,5.0\nmax,6.3\n", [(2, 2)]),
        (",class,died\n0,1,80\n1,2,97\n2,3,4\n", [(4, 3)]),
        ("term,odds,p\na,1,1\nb,2,0.04\nc,1.3,0.2\nd,0.7,0.3\ne,1.1,0.5\n", []),
        ("Stage 4/5,2.1 (0.7-7.1)\nnone,1.00\n", []),
        (",1,2,3,0\na,0,0,9,0\nb,40,50,60,70\n", []),
        ("ward,all,lost,kept\na,90,0,90\nb,80,1,79\nc,70,0,70\n", [(3, 3)]),
        ("ward,ill,stay_avg,sort\na,40,3,2\nb,5,4,1\n", [(3, 2)]),
        ("ward,population_estimate,estimate\na,3,2\nb,900,4\n", [(2, 2)]),
        ("arm,per year\na,3 / 10.5\n", [(2, 2)]),
        ("count,week,percent\n40,3,2\n50,5,4\n", []),
    ],
)
def test_small_counts_are_told_from_codes_and_measures(content, places):
    checked = check("table.csv", content)
    assert (checked.kind, locate(checked)) == ("table", places)


@pytest.mark.parametrize(
    ("content", "lines"),
    [
        ("age\n20     3\n30    41\nName: count, dtype: int64\n", [2]),
        ("class   1   2    3\nsex\nf      94   3  144\nm     122  99  347\n", [3]),
        ("   ward  count  mean\n0     a     30   2.0\n1     b      3   4.0\n2     c     12   5.5\n", [3]),
        ("   \n     no yes\n  1  80 136\n  2  97   3\n  3 372 119\n", [4]),
        ("(0, 1]    173\n(1, 2]      3\n", [2]),
        ("[[50  3]\n [12 40]]\n", [1]),
        ("[1] 40\n[1] 3\n", [2]),
        ("Step 2 is done\nModel 3\ndeaths: 3\nWe lost 2 patients\n{'a': 40, 'b': 5}\nmean age: 4\n", [3, 4, 5]),
        ("| ward | ill |\n|---|---|\n| a | 3 (1.2%) |\n| b | 30 (9.9%) |\n", [3]),
        ("Table 1\n\tall\tdied\na\t1,003\t3\nb\t2,000\t50\n", [3]),
        ("ward,n\na,3\nb,50\n", [2]),
    ],
)
def test_small_counts_are_found_in_printed_text(content, lines):
    checked = check("stdout", content)
    assert locate(checked) == [(line, 0) for line in lines]
    assert [line for (line,) in checked.rows] == content.splitlines()


def test_json_shows_and_checks_every_value():
    checked = check("a.json", '{"n": 3, "n": 40, "mean": 2, "wards": [{"ill": 5}], "hidden": {}, "x": "\\ud800"}')
    assert locate(checked) == [(1, 2), (4, 2)]
    assert checked.rows[3:] == (("/wards/0/ill", "5"), ("/hidden", "{}"), ("/x", "?"))


def test_the_owner_sets_the_limits():
    table = "ward,n\na,9\nb,10\n"
    assert check("t.csv", table, rows_max=2, bytes_max=len(table)).summarize() == "nothing flagged"
    assert check("t.csv", table, rows_max=1, bytes_max=15, small_count_max=9).summarize() == (
        "the file has 16 bytes, and the limit is 15; the file has 2 rows, and the limit is 1; 1 small count (row 2)"
    )


@pytest.mark.parametrize(
    ("name", "content", "is_allowed"),
    [
        ("a.PNG", PNG, True),
        ("a.jpg", JPEG, True),
        ("log", b"\x1b[31merror\n", True),
        ("stdout", b"", True),
        ("a.csv", b"", True),
        ("a.png", JPEG, False),
        ("a.png", b"name,age\n", False),
        ("a.png", PNG + b"name,age\n", False),
        ("a.csv", b"PK\3\4\0\0", False),
        ("a.txt", b"%PDF-1.4\n", False),
        ("a.html", b"<p>", False),
    ],
)
def test_both_name_and_content_must_be_of_an_allowed_type(name, content, is_allowed):
    assert check(name, content).is_type_allowed == is_allowed


def test_identifying_values_are_found_as_whole_words_and_never_quoted():
    values = {"Ada Quill", "943476", "Li"}
    checked = check("t.csv", 'who,x\n"ada  QUILL",0.943476\nLinz,943476.0\n', values)
    assert locate(checked, "identifying") == [(2, 1), (3, 2)]
    assert checked.summarize().split("; ")[0] == "2 identifying values (rows 2, 3)"
    assert locate(check("a.json", '{"\\u004ci": 10}', values), "identifying") == [(1, 1)]
    assert locate(check("log", "ok\nKeyError: 'Li'\n", values), "identifying") == [(2, 1)]


@pytest.mark.parametrize("cell", ["=1+1", " =A1", "@SUM(A1)", "+A1", "-2+3", "-cmd|x", '"=A1"', "a;=A1", "a;-SUM(A1)"])
def test_formulas_are_flagged(cell):
    assert [(flag.row, flag.column) for flag in find_formulas("t.csv", f"a,b\nx,y\nx,{cell}\n".encode())] == [(3, 2)]


def test_signed_numbers_are_not_formulas():
    assert not find_formulas("t.csv", b'a,b\n-1e-5,-0.2 (-0.3 to -0.1)\n-,-Inf\n+4%,"-1 [-2,+3]"\n')


@pytest.mark.parametrize(
    ("name", "content", "values", "reason"),
    [
        ("a.png", PNG, (), "it is an image"),
        ("a.bin", b"\0", (), "neither text nor an image"),
        ("a.json", "{", (), "not valid JSON"),
        ("a.json", "[" * 50_000, (), "not valid JSON"),
        ("a.csv", 'a,b\n"x,1\n' + "y,3\n" * 9, (), "not valid CSV"),
        ("a.txt", b"caf\xe9", (), "not UTF-8"),
        ("a.txt", "17", {"17"}, "numbers of up to 4 digits"),
        ("a.txt", "Li", None, "the real table cannot be read"),
    ],
    ids=range(8),
)
def test_what_was_not_checked_is_said(name, content, values, reason):
    summary = check(name, content, values).summarize()
    assert "not checked" in summary
    assert reason in summary


@pytest.mark.parametrize("limit", ["PARSED_BYTES_MAX", "PARSED_CELLS_MAX"])
def test_a_large_file_is_read_in_part_and_may_hide_a_formula(monkeypatch, limit):
    monkeypatch.setattr(output_checks, limit, 100)
    content = b"a,b\n" + b"x,10\n" * 200 + b"x,=A1\n"
    checked = check("t.csv", content, rows_max=150)
    assert len(checked.rows) < 50
    assert "the rest from row" in checked.not_checked
    assert locate(checked, "rows") == [(0, 0)]
    assert find_formulas("t.csv", content)


def test_identifying_values_come_from_the_marked_columns_of_the_signed_file(tmp_path):
    content = b"name,ward\nAda,east\nNA,west\n"
    (tmp_path / "t.csv").write_bytes(content)
    columns = (Column("name", "text", missing=("NA",), identifying=True), Column("ward", "text"))
    digest = sha256_of(b"\1", content)
    table = Table(name="t", path="t.csv", layout=Layout("csv"), columns=columns, mock_sha256=digest, real_sha256=digest)
    description = Description("owner", "t", 1, (table,), ("owner",), 1, ReleaseRules())
    own = OwnDescription(description, None, {"t.csv": str(tmp_path / "t.csv")}, {"t.csv": "01"})
    assert read_real_tables(own)[0] == {"Ada"}
    (tmp_path / "t.csv").write_bytes(b"name,ward\nBo,east\n")
    assert read_real_tables(own) == (None, None)
