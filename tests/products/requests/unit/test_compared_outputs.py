"""The output checks find small groups, recoverable counts and extremes, with other outputs and the real table."""

import gzip
import random
import struct

import pytest

from quorate.products.requests.client import output_checks
from quorate.products.requests.client.real_tables import RealTable
from quorate.products.requests.rules.description import Column, Layout, ReleaseRules, TableForm

COLUMNS = (Column("grade", "text"), Column("ward", "integer"), Column("days", "integer"), Column("seen", "date"))
STAYS = [["mild"] * 30 + ["moderate"] * 20 + ["severe"], ["1", "2"] * 25 + ["2"], [*map(str, range(200, 250)), "231"]]
STAYS.append(["2020-01-05", *["2020-02-01"] * 48, "2020-12-30", "2020-06-07"])
MEANS = "grade,mean\nmild,214.5\nmoderate,239.5\nsevere,231.0\n"
MASKED = "grade,n\nmild,30\nmoderate,20\nsevere,[REDACTED]\n"


def check(text, other="", *, has_real=False):
    name = "a.json" if text.startswith('{"') else "a.csv" if "," in text.split("\n")[0] else "a.txt"
    real = [RealTable(TableForm(name="t", path="t", layout=Layout("csv"), columns=COLUMNS), STAYS)]
    contents = {name: text.encode(), "stdout": other.encode()}
    return output_checks.check_outputs(contents, ReleaseRules(), (), None, real if has_real else None)[name]


def locate(checked):
    return {(flag.rule, flag.row) for flag in checked.flags}


@pytest.mark.parametrize(
    ("text", "other", "row"),
    [
        (MASKED + "Total,51\n", "", 4),
        (MASKED, "ward,n\neast,25\nwest,26\n", 4),
        (MASKED, "We studied 51 patients.\n", 4),
        ("grade,n\nsevere,<5\nmild,30\nTotal,31\n", "", 2),
        ("grade,n\nmild,30\nmoderate,20\nTotal,51\n", "", 4),
        ("grade,population,alive,dead\nmild,31,30,*\nmoderate,92,50,42\n", "", 2),
        ("grade,alive,dead\nmild,30,*\nmoderate,50,42\n", "grade,n\nmild,31\nmoderate,92\n", 2),
        ("what,ill (N=51)\nmen,25\nwomen,26\nmild,50\nsevere,<8\n", "", 5),
        ("grade,n,%\nmild,30,58.8\nmoderate,20,39.2\nsevere,,2.0\n", "", 4),
        ("grade,n\nmild,30 (58.8%)\nmoderate,20 (39.2%)\nsevere,<5\n", "", 4),
        ("grade,n\nmild,3000 (99.97%)\nsevere,<5 (0.03%)\n", "", 3),
        ("ward,events,years,rate\na,40,800,50.0\nb,90,300,300.0\nc,NA,500,2.0\n", "", 4),
        ("grade,n\nmild,30\nmoderate,20\n", "grade,n\nmild,29\nmoderate,10\n", 2),
        ("mild 30\nmoderate 20\nsevere [REDACTED]\nTotal 51\n", "", 3),
        ("| grade | n |\n|---|---|\n| mild | 30 |\n| severe | <5 |\n| Total | 31 |\n", "", 4),
        ('{"mild": 30, "severe": "[REDACTED]", "total": 31}', "", 2),
        ("day,calls,sent,kept,seen\nMon,900,41,12,53\nTue,870,38,19,57\nWed,911,44,*,45\n", "", 4),
        ("what,n\nmild,30\nmoderate,21\nsevere,--\nTotal,52\nmen,25\nwomen,27\n", "", 4),
        ("ward,count,mean\na,25,0.0\nb,26,0.03846\n", "", 3),
        ("ward,n,percent alive\na,25,60.0\nb,26,96.2\n", "", 3),
        ("count    51.0000\nmean      0.0196\n", "", 2),
        ("grade,n\nmild,30\nsevere,[removed]\nTotal,31\n", "", 3),
    ],
)
def test_a_hidden_count_that_can_be_worked_out_is_flagged(text, other, row):
    assert locate(check(text, other)) == {("revealed", row)}


@pytest.mark.parametrize(
    ("text", "other", "has_real", "row"),
    [
        (MEANS, MASKED, False, 4),
        (MEANS, "grade\nmild      30\nsevere     1\n", False, 4),
        ("grade,sex,when,mean\nmild,f,May,2.5\nsevere,m,May,3.5\n", "grade,sex,n\nmild,f,30\nsevere,m,1\n", False, 3),
        (MEANS, "", True, 4),
        ("grade,mean (SD)\nmild,214.5 (8.8)\nsevere,231 (NA)\n", "", False, 3),
        ("grade,n,mean\nmild,30,214.5\nsevere,<8,231\n", "", False, 3),
        ("         mean  std\nmild    214.5  8.8\nsevere  231.0  NaN\n", "", False, 3),
        ("    mild moderate   severe \n   214.5    239.5    231.0 \n", "", True, 2),
        ("band\nyoung    224.5\nold      231.0\nName: days, dtype: float64\n", "", True, 3),
        ("band,sum\nyoung,11225\nold,231\n", "", True, 3),
        ("grade,count,first\nmild,30,203\n", "", True, 2),
        ("grade,days\nmild,214.5\nmoderate,239.5\nsevere,\nAll,224.63\n", "", True, 4),
        ("grade,count,sum\nmild,30,6435\nmoderate,20,4790\nsevere,,\nAll,50,11456\n", "", True, 4),
        ("what,mild,moderate,severe,All\nsum,6435,4790,*,11456\n", "", True, 2),
        ("grade,seen\nmild,2020-02-01\nsevere,2020-06-07\n", "", True, 3),
        ('{"mild": "home", "severe": "hospice"}', "", True, 2),
        ('{"mild": 0.5, "severe": 0.0}', "", True, 2),
        ("The mean of severe cases is 231.0 days\n", "", True, 1),
    ],
)
def test_the_statistic_of_one_person_is_flagged(text, other, has_real, row):
    assert locate(check(text, other, has_real=has_real)) == {("small-group", row)}


@pytest.mark.parametrize(
    ("text", "row"),
    [
        (",count,mean,min,25%,50%,75%,max\nage,51.0,60.2,18,40,61,70,93\n", 2),
        ("   Min. 1st Qu.  Median \n   18.0    40.5    61.5 \n", 2),
        ("      age      \n Max.   :93.0  \n", 2),
        ("what,all\nAge: median (range),61 (18-93)\n", 2),
        ('what,all\n"Median [Min, Max]","61 [18, 93]"\n', 2),
        ("what,all\nAge range,18-93\n", 2),
        ("ward,earliest\neast,2020-03-01\n", 2),
        ("grade,n\nmild,30\nStays lasted between 12 and 340 days,\n", 3),
        ("term,p value\nward,0.25\nshortest and longest stay,12 to 340\n", 3),
        ("ward,n,longest miles\neast,51,12.5\n", 2),
        ("[1] 200 249\n", 1),
        ("Followed until 2020-12-30\n", 1),
        ("249\n", 1),
    ],
)
def test_minima_and_maxima_are_flagged(text, row):
    assert locate(check(text, has_real=True)) == {("extreme", row)}


@pytest.mark.parametrize(
    "text",
    [
        MASKED,
        "ward,n,percent\na,20,20.0\nb,80,80.0\n",
        "Table 2: Odds with 95% CI\n",
        "ward,n,treated,pct\na,40,20,20\nb,30,<8,27\n",
        "We read 51 rows.\n",
        "days\n(199, 225]    26\n(225, 250]    25\nName: count, dtype: int64\n",
        MASKED + "Total,50\n",
        MASKED + "Total,55\n",
        "grade,mean\nmild,214.5\nmoderate,239.5\n",
        ",min,max\nward,1,2\n",
        "     grade ward  days\n1     mild    1 214.0\n2 moderate    1 239.0\n3     mild    2 215.0\n",
        "        1  2 Sum\n  mild 15 15  30\n",
        "grade,n\nmild,30\nAdmissions from 2019 to 2024,\n",
        "age range,n\n<5,40\n5-17,52\n",
        "income,n\nLowest,40\nMiddle,61\nHighest,52\n",
        "what,n,mean\nclearance (ml/min),51,80.5\nmax heart rate,51,150.5\n",
        "Signif. codes:  0 '***' 0.001 '**' 0.01 '*' 0.05 '.' 0.1 ' ' 1\n",
    ],
)
def test_safe_outputs_are_not_flagged(text):
    assert check(text, has_real=True).summarize() == "nothing flagged"


@pytest.mark.parametrize(
    "line",
    [
        '[1] "Number of falls: 2"',
        "Counter({'a': 49, 'b': 2})",
        "{'a': np.int64(49), 'b': np.int64(2)}",
        "[('a', 49), ('b', 2)]",
        '{"a":49,"b":2}',
        "(2, 14)",
        "Dropped 2 rows without a ward",
    ],
)
def test_a_count_is_found_within_printed_notation(line):
    assert locate(check(f"\n{line}\n")) == {("small-count", 2)}


@pytest.mark.parametrize(
    "text",
    [
        "Only 2 fell twice\nRows: 51\n",
        "After 2 exclusions: 49\n",
        "51 patients of whom 2 fell\n",
        "<td>2</td>\n",
        '{"note": "2 fell", "n": 51}',
        "band,days\nold,40\n",
        "band,n,mean\nyoung,50,224.5\nold,,\nAll,50,224.63\n",
    ],
)
def test_a_number_that_no_check_accounts_for_is_not_passed(text):
    assert check(text, has_real=True).not_checked


def test_a_table_of_stata_is_read():
    rows = [",(1),(2)", "Treated,0.25,0.15", ",{0.1 to 0.4},{-0.3 to -0.1}", "Observations,51,51", "Max. age,93.5,90.5"]
    rows += ["Older,0.35,0.25", ",{0.2 to 0.5},{0.1 to 0.4}"]
    text = "\n".join(",".join(f'="{cell}"' for cell in row.split(",")) for row in rows)
    assert {row for rule, row in locate(check(text, has_real=True)) if rule == "extreme"} == {5}


def test_what_could_not_be_compared_is_said():
    assert "ask for rounded counts" in check(MASKED.replace("30", "31"), has_real=True).not_checked
    assert "the real table is not here" in check(MEANS).not_checked
    assert "how many people" in check("band,mean\nold,17.25\n", has_real=True).not_checked


@pytest.mark.parametrize("limit", ["STEPS_MAX", "COMPARED_CELLS_MAX"])
def test_a_comparison_that_is_cut_short_says_so(monkeypatch, limit):
    monkeypatch.setattr(output_checks, limit, 5)
    assert "too much to compare" in check(MASKED).not_checked


@pytest.mark.parametrize("mask", ["‡", "too few", "1 to 4", "(D)", "-99"])
def test_any_text_among_counts_may_be_a_mask(mask):
    assert locate(check(f"grade,n\nsevere,{mask}\nmild,32\nTotal,33\n")) == {("revealed", 2)}
    assert locate(check(f"ward,home,moved,total\neast,32,{mask},33\n")) == {("revealed", 2)}
    rows = f"ward,home,moved,beds\neast,32,{mask},80\nwest,41,12,90\n"
    assert locate(check(rows, "ward,left\neast,33\nwest,53\n")) == {("revealed", 2)}
    assert not check(rows, "ward,left\neast,53\nwest,33\n").flags


FIT = "term,estimate,se\ndose,0.31,0.12\nsmoker,0.52,0.21\n"


@pytest.mark.parametrize(
    ("text", "rule", "rows"),
    [
        (FIT + "One waited 412 days and another only 12,,\n", "extreme", {4}),
        (FIT + "Ages seen,19 to 94,\n", "extreme", {4}),
        (FIT + "Thinnest,14.2,\nFattest,61.5,\n", "extreme", {4, 5}),
        ("ward,staymin,staymax\na,12,80\nb,14,95\n", "extreme", {2, 3}),
        ("ward,age from,age to\na,19,80\nb,24,95\n", "extreme", {2, 3}),
        ("ward,ages\na,19-80\nb,24-95\n", "extreme", {2, 3}),
        ("ward,sent home next day\na,40\nb,3\n", "small-count", {3}),
        ("ward,admitted [died]\na,400 [3] (12.5)\n", "small-count", {2}),
        (FIT + "95% CI,0.11 to 0.54,\nStudy,2015-2021,\n", "", ()),
        (FIT + "Counts of 1 to 7 are redacted,,\n", "", ()),
        ("ward,age from,age to\na,20,39\nb,40,59\n", "", ()),
        ("term,odds,odds_lo,odds_hi\na,2.2,1.1,4.4\nb,2.4,1.2,4.8\n", "", ()),
        ("Fitted 20 models in 3.5 seconds\n", "", ()),
        (",drug,n\n14,a,90\n3,b,80\n9,c,70\n", "", ()),
        ('{"n": 30, "unit": "days", "mean": 12.5}', "", ()),
    ],
)
def test_the_form_of_a_table_tells_people_from_intervals_and_codes(text, rule, rows):
    assert locate(check(text)) == {(rule, row) for row in rows}


def test_a_note_with_an_unread_number_says_so():
    assert "within its text" in check("ward,n\na,40\nb,50\nOne of them weighed 212 kg,\n").not_checked


def test_a_small_group_is_matched_wherever_its_labels_stand():
    sizes = "grade,ward,women in group\nmild,east,30\nsevere,east,1\n"
    assert locate(check("ward,score,grade\neast,2.5,mild\neast,14,severe\n", sizes)) == {("small-group", 3)}


@pytest.mark.parametrize(
    "text",
    [
        "model,falls,hr\n" + "".join(f"{name},3,1.25\n" for name in ("crude", "age", "sex", "full")),
        "unit,patients\nHR,3\nIT,50\n",
    ],
)
def test_a_count_that_repeats_or_has_the_label_of_a_measure_is_flagged(text):
    assert ("small-count", 2) in locate(check(text))


def test_a_column_in_a_saved_model_is_flagged():
    days = random.Random(1).sample(range(400), 50)
    real = [RealTable(TableForm(name="t", path="t", layout=Layout("csv"), columns=COLUMNS[2:3]), [[*map(str, days)]])]
    contents = {"fit.rds": gzip.compress(struct.pack(">50i", *days))}
    checked = output_checks.check_outputs(contents, ReleaseRules(), (), None, real)["fit.rds"]
    assert "repeats consecutive values from the column 'days' of the table t; not checked" in checked.summarize()
