"""A user selects rows with options, and every doubt about a table comes with the options that settle it."""

from __future__ import annotations

import json
import os
import shlex
from pathlib import Path
from typing import Any

import pytest

from quorate.cli.jobs.script_arguments import split_arguments
from quorate.cli.main import main
from quorate.cli.terminal import confirmation
from quorate.errors import BadTable, InvalidField
from quorate.tables import table
from quorate.tables.doubts import Choice, UnclearTable

SHOPS = "shop,year,v\nA,2030,1\nB,2030,20\nA,2031,300\nC=D,2031,4000\n"
UNCLEAR = "shop,v\na,31\nb,14\n,45\n"
SUM = ["shares", "sum", "t.csv", "--column", "v", "--here"]


@pytest.fixture(autouse=True)
def in_own_folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)


def add_up(content: str, **options: Any) -> float:
    Path("t.csv").write_text(content, encoding="utf-8")
    return float(table("t.csv", **options)["v"].values.sum())


@pytest.mark.slow
@pytest.mark.parametrize(
    ("content", "options", "right"),
    [
        (SHOPS, {"rows": "2,4-"}, 4301),
        (SHOPS, {"rows": range(2, 5), "skip_rows": 3}, 301),
        (SHOPS, {"where": "shop=A"}, 301),
        (SHOPS, {"where": ["shop=A", "shop=B", "year!=2031"]}, 21),
        (SHOPS, {"where": "shop=C=D"}, 4000),
        ("shop,v\na,31\nb,14\nTotal,45\n", {"rows": "2-4"}, 90),
        ("shop,v\na,31\nb,14\nTotal,45\n", {"rows": "2-"}, 45),
        ("shop,v\na,31\nb,14\nTotal,45\n", {"rows": "2-4", "totals": "drop"}, 45),
        ("made,by,us\nshop,v,w\na,31,1\nb,14,5\n", {"skip_rows": 1}, 45),
        ("unit,v\neuro,€3\nyen,¥500\neuro,€4\n", {"where": "unit=euro"}, 7),
        ("k,v\na,13229 (10)\nb,7386(4)\nc,12 p\nd,5*\n", {"footnotes": "ignore"}, 20632),
        ("k,v\na,£1.20\nb,£2.10*\n", {}, 3.3),
    ],
)
def test_options_select_the_rows(content: str, options: dict[str, Any], right: float) -> None:
    assert add_up(content, **options) == pytest.approx(right)


def test_a_value_in_another_spelling_is_not_left_out_unasked() -> None:
    content = "shop,v\nNorth,1\nnorth,20\nSouth,300\n"
    with pytest.raises(InvalidField, match="--where shop=north"):
        add_up(content, where="shop=North")
    assert add_up(content, where=["shop=North", "shop=north"]) == 21
    assert add_up(content, where=["shop=North", "shop!=north"]) == 1


def test_a_table_in_memory_counts_its_rows_from_zero() -> None:
    found = table({"year": [2030.0, 2030.0, 2031.0], "v": [1, 20, 300]}, where="year=2030", skip_rows=0)
    assert found["v"].values.tolist() == [20]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("options", "said"),
    [
        ({"rows": "2-6"}, "no row 6"),
        ({"skip_rows": "0"}, "no row 0"),
        ({"rows": "4-2"}, "not a row"),
        ({"rows": []}, "empty"),
        ({"rows": "1-3"}, "--rows 2-3"),
        ({"where": "shop"}, "not a condition"),
        ({"where": "town=A"}, "no column 'town'"),
        ({"where": "shop!=a"}, "no row has 'a'.*'A'"),
        ({"where": ["shop=B", "year=2031"]}, "leaves no row"),
    ],
)
def test_what_does_not_exist_is_refused(options: dict[str, Any], said: str) -> None:
    with pytest.raises((BadTable, InvalidField), match=said):
        add_up(SHOPS, **options)


@pytest.mark.slow
@pytest.mark.parametrize("cell", ["3 k", "3 CR", "3 kg", "3 (m)"])
def test_a_factor_or_a_unit_is_no_footnote(cell: str) -> None:
    with pytest.raises(BadTable, match="row 3"):
        add_up(f"k,v\na,10\nb,{cell}\n", footnotes="ignore")


@pytest.mark.slow
@pytest.mark.parametrize(
    ("content", "sums"),
    [
        ("k,v\na,£1.20\nb,85 p\nc,£2.10\n", [88.3, 3.3, 3.3]),
        ("k,v\na,10\nb,7386(4)\n", [7396, 10, 10]),
        ("k,v\na,€3\nb,¥500\nc,€4\n", [7]),
        ("k;v\na;1.5\nb;2,25\nc;3.5\n", [5]),
        ("k;v\na;1.250\n", [1.25, 1250]),
        ("k,v\na,31\nb,14,late\nc,7\nd,100\n", [152, 138]),
        ("k,v\na,31\nb,14,x\nc,7\nd,100\n", [138]),  # x marks a missing number, which may have been pushed out
        ('k,v\na,31\n"b,14"\nc,7\n', [52, 38]),
        ("k,v,w\na,31,1\nb,14,5\nk,v,x\nc,7,9\n", [52, 45, 7]),
    ],
)
def test_each_choice_of_a_doubt_settles_it(content: str, sums: list[float]) -> None:
    with pytest.raises(UnclearTable) as caught:
        add_up(content)
    assert [add_up(content, **choice.options) for choice in caught.value.choices] == pytest.approx(sums)


def test_named_rows_of_a_second_table_need_their_header() -> None:
    content = "k,v,w\na,31,1\nb,14,5\n\nk,w,v\nc,7,900\n"
    with pytest.raises(UnclearTable, match="--header-row 5"):
        add_up(content, rows=6)
    assert add_up(content, rows=6, header_row=5) == 900


def test_choices_are_keywords_in_python_and_quoted_flags_in_the_shell() -> None:
    doubt = UnclearTable("unclear", field="t", choices=[Choice({"sheet": "-Ada's $fuel"}, "read it")])
    assert """sheet="-Ada's $fuel\"""" in str(doubt)
    assert shlex.split(doubt.advice.for_command_line()) == ["pass", "--sheet=-Ada's $fuel", "to", "read", "it"]


def test_the_arguments_in_json_settle_the_doubt(capsys: pytest.CaptureFixture[str]) -> None:
    Path("t.csv").write_text(UNCLEAR)
    assert main([*SUM, "--json"]) != 0
    sums = set()
    for choice in json.loads(capsys.readouterr().out)["error"]["choices"]:
        assert main([*SUM, "--json", *choice["arguments"]]) == 0
        sums.add(json.loads(capsys.readouterr().out)["value"])
    assert sums == {45, 90}


def test_a_script_keeps_its_own_options_of_these_names() -> None:
    Path("fit.py").write_text("import sys\nprint(sys.argv)\n")
    assert split_arguments(["run", "fit.py", "--hidden", "64"]) == ["run", "--", "fit.py", "--hidden", "64"]
    on_shares = ["run", "fit.py", "--privacy", "shares", "--rows", "2-9"]
    assert split_arguments(on_shares) == on_shares


@pytest.mark.slow
def test_a_terminal_is_asked(capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch) -> None:
    Path("t.csv").write_text("k,v\na,10\nb,7386(4)\nc,\nd,5\n")
    keyboard, terminal = os.openpty()
    try:
        monkeypatch.setattr(confirmation, "_find_terminal", lambda: terminal)
        os.write(keyboard, b"9\n2\n\n")
        assert main([*SUM, "--missing", "drop"]) == 0
        assert b"7386(4)" in os.read(keyboard, 4096)
        printed = capsys.readouterr()
        assert printed.out.strip() == "15"
        assert "chosen   --missing drop-text" in printed.err
        assert main(SUM) != 0
    finally:
        os.close(keyboard)
        os.close(terminal)
