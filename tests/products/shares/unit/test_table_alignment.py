"""An aligned table is read by its columns, and no advice puts a number into another column."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

pytestmark = pytest.mark.slow

np = pytest.importorskip("numpy", reason="needs the extra shares")
pytest.importorskip("pyarrow", reason="needs the extra shares")

from quorate.errors import BadTable  # noqa: E402
from quorate.tables import table  # noqa: E402
from quorate.tables.doubts import UnclearTable  # noqa: E402

PRINTED = {
    "print(d)": "        k  v  w/1   north 10  1/2 New Ulm NA  2/3    Köln 31 NA/4    東京 47  9/",
    "print(d, row.names=F)": "       k  v  w/   north 10  1/ New Ulm NA  2/    Köln 31 NA/    東京 47  9/",
    "print(d, right=F)": "  k       v  w /1 north   10  1/2 New Ulm NA  2/3 Köln    31 NA/4 東京    47  9/",
    "print(as.matrix(d[-1]), na.print='')": "      v w/[1,] 10 1/[2,]    2/[3,] 31  /[4,] 47 9/",
    "write.table(d, na='')": '"k" "v" "w"/"1" "north" 10 1/"2" "New Ulm"  2/"3" "Köln" 31 /"4" "東京" 47 9/',
    "column -t": "k        v   w/north    10  1/New Ulm      2/Köln     31  /東京     47  9/",
}
"""What R and `column` print for one table, with a slash for each line end."""


@pytest.fixture(autouse=True)
def in_own_folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)


def read(lines: str, name: str, **options: Any) -> list[float]:
    Path("t.txt").write_text(lines.replace("/", "\n"))
    return table("t.txt", **{"separator": "space", "missing": "drop", **options})[name].values.tolist()


@pytest.mark.parametrize("uneven", [None, "keep"])
@pytest.mark.parametrize("tool", PRINTED)
def test_a_printed_table_is_read_by_position(tool: str, uneven: str | None) -> None:
    assert read(PRINTED[tool], "v", uneven=uneven) == [10, 31, 47]
    assert read(PRINTED[tool], "w", uneven=uneven) == [1, 2, 9]


@pytest.mark.parametrize("index", [True, False])
@pytest.mark.parametrize("gap", ["", "NaN"])
def test_what_pandas_prints_is_read_by_position(index: bool, gap: str) -> None:
    pandas = pytest.importorskip("pandas")
    frame = pandas.DataFrame({"k": ["Rio de Janeiro", "Köln", "東京"], "new v": [1.5, None, 40], "w": [7, 20, None]})
    for text in (frame.to_string(index=index, na_rep=gap), frame.to_csv(sep=" ", index=index, na_rep=gap)):
        assert (read(text, "new v"), read(text, "w")) == ([1.5, 40], [7, 20])


def test_the_comment_sign_of_numpy_is_no_column() -> None:
    np.savetxt("t.txt", [[1, 20], [-3, 45], [8, 90]], header="v w")
    assert table("t.txt", separator="space")["v"].values.tolist() == [1, -3, 8]


def test_an_empty_cell_is_reported_in_its_own_column() -> None:
    with pytest.raises(UnclearTable, match=r"row 3 of t\.txt, column v"):
        read("k   v  w/a  10  1/b      2/c  31  7", "v", missing=None)


def test_a_second_word_does_not_hide_an_empty_cell_far_down() -> None:
    lines = "k         v  w/" + "Ulm      10  1/" * 500 + "New Ulm  70"
    assert read(lines, "w") == [1] * 500


@pytest.mark.parametrize(
    ("lines", "separator"),
    [
        ("k v w/north 10 1/Ulm 2/east 31 7", "space"),
        ("k v w/north 10 1/Ulm 2/east 31/Bern 5/Graz 8 3", "space"),
        ("k v w/New Ulm 10 1/Bad Ems 4/Ulm 2/Graz 8 3/Bern 9 6/Linz 7 5", "space"),
        ("k         v  w/north    10  1/ab 5/east     31  7", "space"),
        ("  v w/1 1 4/2 2 5/3 8 6/  y z/1 7 2/2 8 3/3 9 4", "space"),
        ("v,w/1,10,4/2,31,5/3,47,6", ","),
        ("k,v,w/a,1,200,4/b,31,5/c,47,6", ","),
        ('k,v,w/"a,10,4"/b,5/c,47,6/d,8,1', ","),
        ("k,v,w/a,10,4,late/b,5/c,47,6/d,8,1", ","),
    ],
)
def test_no_option_is_offered_that_may_shift_cells(lines: str, separator: str) -> None:
    with pytest.raises(UnclearTable, match="one tab or comma between all cells") as caught:
        read(lines, "v", separator=separator, missing=None)
    assert all({"skip_rows", "header_row"} & set(choice.options) for choice in caught.value.choices)


def test_spaces_are_not_suggested_for_a_header_with_more_words() -> None:
    with pytest.raises(BadTable, match="one tab or comma between all cells"):
        read("town name v w/Ulm 10 1/Bremen 31 2/Graz 47 9", "v", separator=None)


@pytest.mark.parametrize(
    ("lines", "name"),
    [
        ("k v w/north 10 1/Ulm 31/east 47 7", "v"),
        ("k   v  w/a  10  1/b  31/c  47  7", "v"),
        ("k   v/a  10 counted twice/b  31/c  47", "v"),
        ("k   v/a  10    late/b  31/c  47", "v"),
        ("k  v (kg)/a      10/b      31/c      47", "v"),
        ("k        v/Ann Li  10/Bob Wu  31/Eva Ng  47", "column 3"),
        ("k v w/   1   10   5/   2   31   6/   4   47   8", "v"),
    ],
)
def test_rows_that_are_right_from_the_left_stay_readable(lines: str, name: str) -> None:
    assert read(lines, name, uneven="keep") == [10, 31, 47]
