"""No row that may be data vanishes unasked, and no row that contains others counts unasked."""

from __future__ import annotations

from collections.abc import Iterable
from pathlib import Path
from typing import Any

import pytest

pytestmark = pytest.mark.slow


np = pytest.importorskip("numpy", reason="needs the extra shares")
pytest.importorskip("pyarrow", reason="needs the extra shares")

from quorate.errors import BadTable  # noqa: E402
from quorate.tables import table  # noqa: E402

TOWNS = {2029: [4127, 2093, 871], 2030: [4211, 2150, 902], 2031: [4302, 2177, 955]}
PARTS = [(name, year, value) for year, row in TOWNS.items() for name, value in zip("abd", row, strict=True)]
LAND = [("c", year, sum(row)) for year, row in TOWNS.items()]


@pytest.fixture(autouse=True)
def in_own_folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)


def values(lines: str, name: str = "v", **options: Any) -> list[float]:
    Path("t.csv").write_text(lines.replace("/", "\n"))
    return table("t.csv", **options)[name].values.tolist()


def read_dropping(lines: str, **options: Any) -> list[float]:
    """Return the values without the doubtful rows, which must not be left out unasked."""
    with pytest.raises(BadTable, match="--totals drop"):
        values(lines, **options)
    return values(lines, totals="drop", **options)


def by_year(rows: Iterable[tuple[str, int, int]]) -> str:
    return "key,year,v/" + "/".join("{},{},{}".format(*row) for row in rows)


@pytest.mark.parametrize(
    ("lines", "right"),
    [
        ("key,v,in,w,in/a,2010,CHF,1990,CHF/b,31,CHF,14,CHF", [2010, 31]),
        ("key,v,w/,1750,2050/b,31,14", [1750, 31]),
        ("key,v,w/a,31,14//b,2150,1650/c,7,9", [31, 2150, 7]),
        ("key,v,w/a,31,y/b,14,y/Gate: 2, 9,y", [31, 14, 9]),
        ("key,v,w,y,q/Ort,Alter,Lohn,Miete,Zins/a,31,1,2,3/b,14,4,5,6", [31, 14]),
        ("key,v,w/1,2,3/a,31,5/b,14,9/c,7,1", [31, 14, 7]),
        ("key,v/a,31/b,14/Carried forward,45/Brought forward,45/c,7/Total,52", [31, 14, 7]),
        ("sex,v/" + "Total,3/" * 6 + "Men,2", [3] * 6 + [2]),
        ("key,v/" + "a,3/" * 11 + "Alle,4/" + "b,5/" * 11, [3] * 11 + [4] + [5] * 11),
        ("key,v/a,31/b,(2)/c,(14)/2) Restated", [31, -2, -14]),
    ],
)
def test_clear_rows_need_no_option(lines: str, right: list[float]) -> None:
    assert values(lines) == right


@pytest.mark.parametrize(
    ("lines", "option", "value", "right"),
    [
        ("key,v,w/,1950,2000/b,31,14", "header_row", 1, [1950, 31]),
        ("key,v,w/a,open,late/b,31,1/c,14,5", "missing", "drop-text", [31, 14]),
        ("key,v/a,31/b,(2)/c,14/2) Under half a ton", "missing", "drop-text", [31, 14]),
        ("key,v,note/a,31,y/b,14", "missing", "drop", [31, 14]),
        ("key,v/a,3.1/b,1.4/Grand Total,2.6", "totals", "drop", [3.1, 1.4]),
        ("key,v/All,45/a,31/b,14", "totals", "drop", [31, 14]),
        ("key,v/a,31/b,14/Total 2031,45/Average,22.5", "totals", "drop", [31, 14]),
        ("key,v/a,31/b,14/c,8/Max,31/Min,8", "totals", "drop", [31, 14, 8]),
        ("key,v/a,31/b,14/c,8/Year to date,45", "totals", "drop", [31, 14, 8]),
        ("key,v/Elm,200/Oak,400/All Seasons,600", "totals", "keep", [200, 400, 600]),
        ("key,v/Elm,200/Oak,400/Total Care,600", "totals", "keep", [200, 400, 600]),
        ("key,v/Few,2/Most,6/All,8", "totals", "keep", [2, 6, 8]),
        ("key,v/a,31/b,14/Total,20", "totals", "drop", [31, 14]),
        ("key,v/a,31/b,14/Sum,45/c,7/d,9/Sum,16/Total,61/Change,4", "totals", "drop", [31, 14, 7, 9]),
        ("key,v/East,45/a,31/b,14/West,16/a,7/b,9/Grand Total,61", "totals", "drop", [31, 14, 7, 9]),
        ("key,v/a,31/b,14/c,7//Number of records,3", "totals", "drop", [31, 14, 7]),
        (
            "key,v,w,y,q/f,3100,920,1500,770/m,1400,810,2600,650/town,4520,1738,4117,1427",
            "totals",
            "drop",
            [3100, 1400],
        ),
        ("key,v,w,y,/a,31,1,2,/b,14,/c,7,/d,9,/e,2,5,6,", "missing", "drop", [31, 14, 7, 9, 2]),
        (by_year([("a", 2028, 3000), *LAND, *PARTS]), "totals", "drop", [3000, *(row[2] for row in PARTS)]),
        ("v/8405/" + "1100/1300/" * 3 + "1201", "totals", "drop", [1100, 1300] * 3 + [1201]),
    ],
)
def test_unclear_rows_name_their_option(lines: str, option: str, value: Any, right: list[float]) -> None:
    with pytest.raises(BadTable, match=f"--{option.replace('_', '-')} {value}"):
        values(lines)
    assert values(lines, **{option: value}) == right


@pytest.mark.parametrize("lines", ["key,v,w/a,31,1//b,2010,2020/c,7,9", "key;v/a;31;1/b;2010;2/c;7;9"])
def test_columns_by_number_have_every_row(lines: str) -> None:
    with pytest.raises(BadTable, match="--header-row 0 --missing drop-text"):
        values(lines)
    assert values(lines, "2", header_row=0, missing="drop-text") == [31, 2010, 7]


def test_a_firm_named_total_is_never_dropped() -> None:
    assert values("key,v/a,310/b,140/Total,70", totals="drop") == [310, 140, 70]


def test_a_short_row_whose_numbers_may_have_moved_is_no_gap() -> None:
    with pytest.raises(BadTable, match=r"row 3.*which cell is missing"):
        values("key,v,w/a,3,140/b,250/c,4,170", missing="drop")
    assert values("key,v,w/a,3,140/b,5/c,4/d,1", missing="drop") == [3, 5, 4, 1]


def test_a_row_with_numbers_is_the_header_for_who_calls_a_column_by_it() -> None:
    lines = "size,2,40/a,31,7/b,14,9"
    assert values(lines, "40") == [7, 9]
    for ask in (lambda: values(lines, "2"), lambda: values(lines), lambda: list(table("t.csv"))):
        with pytest.raises(BadTable, match="--header-row 0"):
            ask()


@pytest.mark.parametrize("order", [lambda row: row, lambda row: (row[1], row[0]), lambda row: row[2] % 7])
def test_a_label_that_is_the_sum_of_the_others_is_found_in_any_order(order: Any) -> None:
    lines = by_year(sorted(PARTS + LAND, key=order))
    with pytest.raises(BadTable, match="--totals drop"):
        values(lines)
    assert values(lines, totals="drop") == [row[2] for row in sorted(PARTS, key=order)]


def test_a_second_breakdown_goes_with_its_total() -> None:
    towns = [41273, 20931, 8713, 5519, 30011, 7207, 9341]
    parts = [("town", 2030, value) for value in towns]
    total, split = ("Total", 2030, sum(towns)), [("hills", 2030, 50021), ("plains", 2030, sum(towns) - 50021)]
    assert values(by_year([total, *parts, total, *parts, total, *split, *parts]), totals="drop") == towns * 3


@pytest.mark.parametrize(
    "lines",
    [
        "key,v/Fruit,31/of which pears,14/Nuts,9",
        "code,v/0,933801/01,412700/0101,5/0102,200300/02,521101/0201,9/0202,310000",
        by_year(sorted(PARTS + LAND + [(f"{name}1", *rest) for name, *rest in PARTS])),
        "v/70/9338/9338/4127/5211/15/16/8094/8094/2093/6001/17/18/7472/7472/3301/4171/19/6520/6520/2511/4009/20",
    ],
)
def test_rows_that_contain_one_another_unclearly_can_only_be_kept(lines: str) -> None:
    for totals in (None, "drop"):
        with pytest.raises(BadTable, match="one level"):
            values(lines, totals=totals)
    assert len(values(lines, totals="keep")) == lines.count("/")


def test_rows_that_give_twice_their_total_are_refused() -> None:
    with pytest.raises(BadTable, match="seem to be subtotals of others"):
        values("key,v/men,31/young,40/women,14/old,5/Total,45", totals="drop")


def test_a_number_with_letters_is_not_called_text_to_drop() -> None:
    with pytest.raises(BadTable, match="which loses the numbers in them"):
        values("key,v/a,31/b,14 DR")


def by_category(label: str, parts: str, totals: tuple[int, int]) -> str:
    rows = zip(
        [label, *parts.split()] * 2, [2030] * 3 + [2031] * 3, [totals[0], 310, 140, totals[1], 330, 170], strict=True
    )
    return by_year(rows)


@pytest.mark.parametrize(
    ("label", "parts", "totals"),
    [
        ("All ages", "young old", (490, 560)),
        ("All ages", "young old", (220, 260)),
        ("World", "Peru Chad", (4900, 5600)),
        ("World", "Japan India", (220, 260)),
        ("EU27_2020", "DE FR", (990, 1060)),
        ("T", "M F", (490, 560)),
        ("Persons", "Males Females", (220, 260)),
    ],
)
def test_a_category_beside_its_parts_need_not_add_up(label: str, parts: str, totals: tuple[int, int]) -> None:
    lines = by_category(label, parts, totals)
    with pytest.raises(BadTable, match=r"rows 2, 5 .*--totals drop"):
        values(lines)
    assert values(lines, totals="drop") == [310, 140, 330, 170]


@pytest.mark.parametrize(("label", "parts"), [("World", "Sport Arts"), ("T", "A C"), ("Asia", "Europe Africa")])
def test_a_category_like_the_others_is_data(label: str, parts: str) -> None:
    assert len(values(by_category(label, parts, (220, 260)))) == 6


@pytest.mark.parametrize(
    ("lines", "right"),
    [
        ("key,v/a,31/b,14/c,7/Total,52/d,9/e,20", [31, 14, 7, 9, 20]),
        ("key,v/Total,45/a,31/b,14/Tax,0", [31, 14, 0]),
        ("key,v/a,696/b,297/c,220/Total B,517/d,114/e,584/Total D,698/Total BD,1215", [696, 297, 220, 114, 584]),
        (
            "sex,age,v/Both,All ages,990/Both,y,470/Both,o,500/M,All ages,480/M,y,310/M,o,140/"
            "F,All ages,470/F,y,120/F,o,330",
            [310, 140, 120, 330],
        ),
    ],
)
def test_dropping_totals_leaves_exactly_the_data(lines: str, right: list[float]) -> None:
    assert values(lines, totals="drop") == right


def test_rows_below_the_total_are_named() -> None:
    with pytest.raises(BadTable, match=r"row 5 .*'d \| 9'.*--totals drop --skip-rows 5"):
        values("key,v/a,31/b,14/Total,45/d,9")
    assert "kept row 5 below the total" in table("t.csv", totals="drop").reading


@pytest.mark.parametrize(
    "lines",
    [
        "key,v/a,310/East,480/b,140/c,75/d,220/Total,775",
        "key,v/Total,450/men,310/women,140/young,205/old,190",
        "key,v/a,846/b,333/East,1179/c,898/d,398/Total West,1296/e,451/f,556/Total North,1007",
        "key,v/Asia,47/Chad,2/India,14/Japan,1/Peru,3",
    ],
)
def test_totals_that_were_partly_found_give_no_sum(lines: str) -> None:
    with pytest.raises(BadTable, match="one level"):
        values(lines, totals="drop")


@pytest.mark.parametrize(
    ("lines", "right"),
    [
        ("key,v/a,31/b,x/c,14/d,7/Total,60", [31, 14, 7]),
        ("key,v/Total,60/a,31/b,x/c,14/Total,58/a,30/b,12/c,..", [31, 14, 30, 12]),
    ],
)
def test_a_total_beside_gaps_is_doubtful(lines: str, right: list[float]) -> None:
    assert read_dropping(lines, missing="drop") == right


def test_a_doubtful_row_with_a_gap_needs_one_option() -> None:
    lines, right = "key,v,w/a,31,5/b,,9/c,14,2/Median,,5", [31, 14]
    with pytest.raises(BadTable, match="--missing drop") as refusal:
        values(lines)
    assert "--totals" not in str(refusal.value)
    assert values(lines, missing="drop") == right


def test_a_total_that_gaps_cannot_explain_stays_doubtful() -> None:
    with pytest.raises(BadTable, match="--totals"):
        values("key,v/a,31/b,x/c,14/d,7/Total,600", missing="drop")


def test_a_mean_is_found_without_its_word() -> None:
    lines = "key,v/a,112.37/b,348.11/c,207.94/d,651.22/e,"
    with pytest.raises(BadTable, match=r"row 6 .*--totals drop"):
        values(lines + "329.91")
    assert values(lines + "329.91", totals="drop") == [112.37, 348.11, 207.94, 651.22]
    assert len(values(lines + "329.95")) == 5
    assert len(values("key,v/a,10000/b,50000/c,20000/d,40000/e,30000")) == 5


def test_column_numbers_are_no_data_above_a_first_column_of_numbers() -> None:
    assert values("id,key,w,v/1,2,3,4/71,a,9,15/72,b,6,23") == [15, 23]
    assert values("id,u,w,v/1,2,3,4/71,8,9,15/75,1,6,23") == [4, 15, 23]


def test_an_empty_category_near_the_sum_of_its_year_is_doubtful() -> None:
    lines = "note,unit,key,year,v/" + "/".join("n,kg,{},{},{}".format(*row) for row in PARTS)
    near = lines + "".join(f"/n,kg,,{year},{value - 300}" for _, year, value in LAND)
    with pytest.raises(BadTable, match="--totals drop"):
        values(near)
    assert values(near, totals="drop") == [value for _, _, value in PARTS]
    assert len(values(lines + "/n,kg,,2029,310/n,kg,,2030,77/n,kg,,2031,1530")) == 12


def test_scattered_rows_with_nested_codes_are_refused() -> None:
    lines = "code,v/11,4127/21,977/3,15313/1,{}/22,2210/4,-58/12,2093/2,{}/5,640"
    with pytest.raises(BadTable, match="subtotals of others"):
        values(lines.format(6220, 3187))
    assert len(values(lines.format(6110, 3001))) == 9


def test_a_row_with_an_empty_label_that_adds_up_in_many_digits_is_doubtful() -> None:
    lines = "key,v,w,y,z/,7091,7263,7434,90006/a,4127,4211,4302,40001/b,2093,2150,2177,30002/c,871,902,955,20003"
    assert read_dropping(lines) == [4127, 2093, 871]


@pytest.mark.parametrize(
    "lines",
    [
        "key,v/Fruit (of which:),31/pears,14/Nuts,9",
        "shop,unit,key,v/a,kg,Fruit,31/a,kg,Fruit - of which pears,14/a,kg,Nuts,9",
        "key,v/Fruit,61/  pears,14/  plums,23/Nuts,49/  pecans,8/  walnuts,17",
        "key,v/1 Fruit,61/1.1 pears,14/1.2 plums,23/2 Nuts,49/2.1 pecans,8/2.2 walnuts,17",
        "key,v/4100,61/4101,14/4102,23/4200,49/4201,8/4202,17",
        "key,v/XA11,1400/XA21,810/XA1,3711/XB,95/XA12,2300/XA2,2519/XA22,1700",
        "kind,v/county,14/county,23/state,190/county,8/county,17/county,5",
        "key,v/Albania,3/Eastern Asia,47/Chad,2/Egypt,14/Peru,3",
    ],
)
def test_labels_show_levels_that_do_not_add_up(lines: str) -> None:
    with pytest.raises(BadTable, match="one level"):
        values(lines)


def test_ranks_and_stray_indents_are_no_levels() -> None:
    assert len(values("rank,v/" + "/".join(f"{rank},{90001 // rank**2}" for rank in range(1, 40)))) == 39
    assert len(values("key,v/a,11/ b,14/ c,23/d,19/ e,8/ f,17")) == 6


@pytest.mark.parametrize("label", ["All ages", "World", "Persons"])
def test_a_category_that_adds_up_is_doubtful_without_a_plain_label(label: str) -> None:
    lines = by_year([*PARTS, *((label, *rest) for _, *rest in LAND)])
    assert read_dropping(lines) == values(lines.replace(label, "Total")) == [value for _, _, value in PARTS]


def test_somme_is_a_place_beside_its_neighbours() -> None:
    assert values("key,v/Aisne,31/Oise,74/Somme,40") == [31, 74, 40]
    with pytest.raises(BadTable, match="--totals"):
        values("key,v/Aisne,310/Oise,741/Somme,402/Somme,1453")


@pytest.mark.parametrize("name", ["Alle", "Ensemble", "Suma"])
def test_a_small_place_named_like_a_whole_is_data_in_every_year(name: str) -> None:
    rows = [(name if at == 30 else f"town {at}", year, 500 + at * year % 97) for year in TOWNS for at in range(70)]
    assert len(values(by_year([*rows, ("city", 2031, 19000)]))) == len(rows) + 1
    with pytest.raises(BadTable, match="--totals"):
        values(by_year(rows))


@pytest.mark.parametrize("outer", [",Upland,5.2", "0,Polska,5.2", ",,8.1"])
def test_an_outer_row_of_rates_is_doubted_for_its_labels(outer: str) -> None:
    rows = [f"{at},town {at},{at}.1" for at in range(1, 9)]
    for ordered in ([*rows, outer], [outer, *rows]):
        lines = "code,key,v/" + "/".join(ordered)
        with pytest.raises(BadTable, match="--totals drop"):
            values(lines)
        assert len(values(lines, totals="drop")) == len(rows)


def test_a_country_among_countries_is_data() -> None:
    assert len(values("key,v/Austria,5.2/Benin,1.4/Chad,3.3/Fiji,8.1/Norway,4.4/Togo,2.9")) == 6


def test_codes_that_share_a_cell_are_labels_each() -> None:
    lines = "age,sex,geo\tv/TOTAL,F,XA\t3107/TOTAL,F,XB\t1412/TOTAL,M,XA\t2950/TOTAL,M,XB\t1333"
    assert read_dropping(lines + "/TOTAL,T,XA\t6057/TOTAL,T,XB\t2745") == [3107, 1412, 2950, 1333]


def test_a_category_that_adds_up_in_complete_years_is_a_total_in_all() -> None:
    lines = by_year([*PARTS, *(("All ages", *rest) for _, *rest in LAND)])
    lines += "/a,2032,x/b,2032,x/d,2032,900/All ages,2032,7711/a,2033,4400/b,2033,2200/d,2033,950/All ages,2033,x"
    assert read_dropping(lines, missing="drop") == [*(row[2] for row in PARTS), 900, 4400, 2200, 950]


def test_lists_of_numbers_are_no_decimals() -> None:
    lines = "key;v/a;7/b;3,15/c;4,11,26"
    with pytest.raises(BadTable, match=r"is a list.*--decimal ,"):
        values(lines, missing="drop-text")
    assert values(lines, missing="drop-text", decimal=",") == [7, 3.15]


def test_a_syllable_of_a_name_is_no_word_for_a_sum() -> None:
    assert values("key,v/계양,31/부평,14/월계,20") == [31, 14, 20]
    assert values("key,v/계양,31/부평,14/계,45") == [31, 14]


@pytest.mark.parametrize(
    ("lines", "said"),
    [
        ("day,u,v,w/a,1,31,5/day,v,w/b,14,6/c,7,2/d,9,4", "row 3 .* header is repeated"),
        ("v,w/31,5/w,v/6,14", "row 3 .* header is repeated"),
        ("v,2030,2031/a,31,5/v,2031,2032/b,6,14", "row 3 .* header is repeated"),
        ('key,v,w/a,31,5/"b, c,14,6"/d,7,2', "row 3 .* quoted as one cell"),
        ('key;v/a;31/b;14/"New Town;7"', "row 4 .* quoted as one cell"),
    ],
)
def test_rows_with_other_columns_are_no_gaps(lines: str, said: str) -> None:
    with pytest.raises(BadTable, match=said):
        values(lines, missing="drop-text")


@pytest.mark.parametrize(
    "lines",
    [
        "key,v,w,y,q/,1,2,3,4/a,31,5,8,2/b,14,9,1,7",
        "key,v,w/(1),(2),(3)/a,31,5/b,14,9",
        'key,v/a,31/b,14/"Source: 1,200 interviews"',
        "key,v/It gives the mean and the total of what each school has spent so far,31/b,14",
        "key,v/人口統計,31/道路,14",
    ],
)
def test_column_numbers_and_prose_raise_no_question(lines: str) -> None:
    assert values(lines) == [31, 14]


@pytest.mark.parametrize(
    "lines",
    [
        "age,sex,v/Town,Town,9911/All ages,f,6220/All ages,m,3021/young,f,4127/young,m,871/old,f,2093/old,m,2150",
        "code,v/3101,4127/4201,871/3102,2093/4202,2150/5301,3377/31XX,6220/42XX,3021",
        "code,v/35,412733/41,87119/43,209341/D,412733/47,315077/R,133791",
        "land,v/euro_area,6.1/france,7.3/germany,3.2/spain,11.9",
        "age,v/00-59,1.2/60+,7.3/00+,2.9",
        "area,v/전국,9911/서울,2093/부산,871",
    ],
)
def test_an_overlapping_row_does_not_remain_unasked(lines: str) -> None:
    with pytest.raises(BadTable, match="--totals"):
        values(lines)


def test_an_empty_first_cell_is_no_sign_where_records_lack_it_too() -> None:
    rows = [f"chief {at},state {at},office {at},y,{at}.1" for at in range(1, 9)]
    lines = "/".join(["chief,state,office,open,v", *rows[:4], "{}", *rows[4:], ",state 9,office 9,y,5.2"])
    assert len(values(lines.format("/".join(f",state,office {at},n," for at in "abcd")), missing="drop")) == 9
    assert len(read_dropping(lines.format("/".join(f",region {at},,," for at in "abcd")), missing="drop")) == 8


def test_a_question_offers_the_rows_above_the_first_total() -> None:
    lines = "key,v/a,31/b,14/Total,45/young,20/old,22/Total,47"
    with pytest.raises(BadTable, match="--rows 2-3 --totals keep"):
        values(lines)
    assert values(lines, rows="2-3", totals="keep") == [31, 14]
