"""Copies and rows of withheld files stop a bundle, and aggregates do not."""

import gzip
import hashlib
import io
import json
import random
from collections import Counter
from dataclasses import replace
from pathlib import Path

import msgspec
import pytest
from tests.support.verification.bundle_specimens import FROZEN

from quorate.bundle.format import InputFile, sha256_of
from quorate.bundle.reader import open_bundle
from quorate.client.results.large_files import FolderSource, LargeContent, ResultFiles
from quorate.errors import PolicyRefused
from quorate.model.runs.large_files import LargeFile
from quorate.publishing.leaks import rows as row_search
from quorate.publishing.leaks import texts
from quorate.publishing.leaks.search import LeakSearch
from quorate.publishing.private_data import withholding
from quorate.publishing.private_data.withholding import require_no_copies
from quorate.publishing.recipe_runs import RecipeRun

HEADER = ["person", "name", "region", "age", "weight"]


def draw_people(count, seed=1):
    dice = random.Random(seed)
    names = [f"{first} {last}" for first in ("Zoë", "Ann", "Li", "Omar") for last in ("Roth", "Sanz", "Ito")]
    return [
        [f"p-{at:03}", dice.choice(names), dice.choice("NESW"), dice.randint(20, 79), dice.randint(500, 999) / 10]
        for at in range(seed * 100, seed * 100 + count)
    ]


def text_of(rows, separator=",", end="\n"):
    return "".join(separator.join(map(str, row)) + end for row in rows).encode()


PEOPLE = draw_people(40)
TABLE = text_of([HEADER, *PEOPLE])
SOME = PEOPLE[10:20]
RECORDS = [dict(zip(HEADER, row, strict=True)) for row in SOME]
HTML = "<table>\n" + "".join("<tr>\n" + "".join(f" <td>{cell}</td>\n" for cell in row) + "</tr>\n" for row in SOME)
OUTPUT = {"data": {"text/html": HTML.splitlines(keepends=True)}}
GERMAN = text_of([HEADER, *PEOPLE], ";", "\r\n").replace(b".", b",")
FORMS = {
    "plain": text_of([HEADER, *SOME]),
    "german": text_of(SOME, ";", "\r\n").replace(b".", b",").decode().encode("cp1252"),
    "utf-16": text_of(SOME, "\t").decode().encode("utf-16"),
    "quoted": b"\xef\xbb\xbf" + text_of([[f'"{cell}"' for cell in row] for row in SOME]),
    "floats": text_of([[*row[:3], f"{row[3]}.0", f"{row[4]:.6f}"] for row in SOME]),
    "added": text_of([[at, *row[:2], at * 0.37, *row[2:]] for at, row in enumerate(SOME)]),
    "dropped": text_of([row[2:] for row in SOME]),
    "reordered": text_of([row[::-1] for row in reversed(SOME)]),
    "printed": text_of([[at, *row] for at, row in enumerate(SOME)], "   "),
    "markdown": text_of([["", *row, ""] for row in SOME], " | "),
    "latex": text_of(SOME, " & ", " \\\\\n"),
    "html": HTML.encode(),
    "json": json.dumps(RECORDS).encode(),
    "indented": json.dumps({"rows": RECORDS}, indent=2).encode(),
    "columns": json.dumps({name: dict(enumerate(row[name] for row in RECORDS)) for name in HEADER}).encode(),
    "lists": json.dumps(SOME, indent=1).encode(),
    "notebook": json.dumps({"cells": [{"outputs": [OUTPUT]}], "nbformat": 4}, indent=1).encode(),
    "gzip": gzip.compress(text_of(SOME)),
}


def run_with(table=TABLE, public=None):
    with open_bundle(FROZEN / "signed.zip") as bundle:
        recipe = bundle.recipe
    public = public or {}
    inputs = [InputFile(path, sha256_of(content), len(content)) for path, content in public.items()]
    inputs.append(InputFile("people.csv", sha256_of(table), None))
    recipe = msgspec.structs.replace(recipe, inputs=tuple(sorted(inputs, key=lambda file: file.path)))
    return RecipeRun(recipe, {"people.csv": table, **public}, b"")


def refusal(output, table=TABLE):
    search = LeakSearch({"people.csv": table})
    assert not search.unread
    leaks = search.search([("clean.csv", output)], ()).leaks
    return str(withholding.describe_leaks(run_with(table), leaks)) if leaks else ""


def as_large(folder, content):
    Path(folder, "large").write_bytes(content)
    return LargeContent(LargeFile("large", len(content), hashlib.sha256(content).digest()), FolderSource(folder))


@pytest.mark.parametrize("form", FORMS)
def test_rewritten_rows_are_found(form):
    assert refusal(FORMS[form]) == (
        "withhold: clean.csv repeats at least 10 rows of the withheld file people.csv; "
        "fix: add withhold=['clean.csv'] (--withhold clean.csv); "
        "if the rows may be public, add disclose=['clean.csv'] (--disclose clean.csv)"
    )


@pytest.mark.parametrize(
    "table",
    [
        GERMAN.decode().encode("cp1252"),
        b"Survey of 2024,,,,\n\n" + TABLE + b"\nSource: invented\n",
        text_of([HEADER, *([row[0], f'"{row[1]}"', *row[2:]] for row in PEOPLE)], " "),
        gzip.compress(TABLE),
        json.dumps([dict(zip(HEADER, row, strict=True)) for row in PEOPLE], indent=1).encode(),
    ],
    ids=["german", "title", "spaces", "gzip", "json"],
)
def test_the_withheld_table_may_have_any_form(table):
    assert "10 rows" in refusal(FORMS["plain"], table)
    assert not refusal(text_of([HEADER]), table)


@pytest.mark.parametrize("writer", ["to_parquet", "to_excel"])
@pytest.mark.slow
def test_workbooks_and_parquet_are_read_on_both_sides(writer):
    frame = pytest.importorskip("pandas").DataFrame(SOME, columns=HEADER)
    getattr(frame, writer)(packed := io.BytesIO())
    assert "10 rows" in refusal(packed.getvalue())
    assert "10 rows" in refusal(FORMS["plain"], packed.getvalue())


def test_a_file_that_cannot_be_read_is_named():
    assert LeakSearch({"people.csv": b"\0\1\2"}).unread == ["people.csv"]
    outputs = [("a.parquet", b"PAR1\0"), ("a.png", b"\x89PNG\0"), ("a.txt", b"42"), ("empty", b"")]
    assert LeakSearch({"people.csv": TABLE}).search(outputs, ()).incomplete == ["a.parquet", "a.png"]


def test_one_telling_row_is_enough():
    assert "1 row of" in refusal(b"the outlier is " + text_of(PEOPLE[5:6], " "))


def test_answers_on_a_scale_are_found_by_their_order():
    dice = random.Random(1)
    answers = [[dice.randint(1, 5) for _ in range(20)] for _ in range(600)]
    table = text_of([[f"q{at}" for at in range(20)], *answers[:300]])
    assert "5 rows" in refusal(text_of([[at, *row] for at, row in enumerate(answers[:5])]), table)
    assert not refusal(text_of(answers[300:]), table)


@pytest.mark.parametrize("count", [12, 40, 1000])
def test_aggregates_and_other_people_pass(count):
    people = draw_people(count)
    table = text_of([HEADER, *people])
    regions = Counter(row[2] for row in people)
    means = [
        [key, n, round(sum(row[4] for row in people if row[2] == key) / n, 1)] for key, n in sorted(regions.items())
    ]
    extremes = [[pick.__name__, *(pick(column) for column in zip(*people, strict=True))] for pick in (min, max)]
    ages = sorted(Counter(row[3] for row in people).items())
    others = [row[1:] for row in draw_people(1000, seed=20)]
    for rows in ([HEADER], means, extremes, ages, others, [[row[0]] for row in people], [range(100)]):
        assert not refusal(text_of(rows), table)


def test_shuffled_columns_and_small_numbers_match_only_by_chance():
    dice = random.Random(1)
    columns = [range(1, 2001), *([dice.randint(0, top) for _ in range(2000)] for top in (1, 5, 70, 200))]
    table = text_of([HEADER, *zip(*columns, strict=True)])
    assert not refusal(text_of(zip(*(dice.sample(column, 2000) for column in columns), strict=True)), table)
    assert not refusal(text_of([at, *dice.choices(range(100), k=6)] for at in range(2000)), table)


def test_plain_rows_identify_nobody():
    table = text_of([["sex", "smokes"], *(["fm"[at % 2], at % 3] for at in range(60))])
    assert not refusal(table[:100], table)


def test_a_large_table_is_sampled_and_searched_by_identifier(monkeypatch):
    monkeypatch.setattr(row_search, "SAMPLED_CELLS", 1000)
    people = draw_people(3000)
    table = text_of([HEADER, *people])
    assert "3 rows" in refusal(text_of(people[1501:1504]), table)
    assert "10 rows" in refusal(text_of([row[1:] for row in people[-10:]]), table)
    assert refusal(text_of([row[1:] for row in people[1000:2000]]), table)


def test_the_beginning_of_a_large_output_is_searched(tmp_path, monkeypatch):
    monkeypatch.setattr(texts, "SEARCHED_BYTES_MAX", 1000)
    Path(tmp_path, "large").write_bytes(FORMS["plain"] + b"\n" * 3_000_000)
    assert "10 rows" in refusal(tmp_path / "large")


def test_a_withheld_output_may_copy_or_rewrite_a_withheld_input():
    outputs = {"copy.csv": TABLE, "people.csv": FORMS["plain"]}
    require_no_copies(run_with(), b"", outputs, list(outputs))
    with pytest.raises(PolicyRefused, match=r"has written to people\.csv"):
        require_no_copies(run_with(), b"", outputs, ["copy.csv"])


def test_a_copy_of_a_withheld_output_is_a_leak(tmp_path):
    clean = FORMS["plain"]
    with pytest.raises(PolicyRefused, match=r"standard output contains the withheld file clean\.csv"):
        require_no_copies(run_with(), b"rows:\n" + clean, {"clean.csv": clean}, ["clean.csv"])
    large = as_large(tmp_path, clean)
    with pytest.raises(PolicyRefused, match="output b contains the withheld file a"):
        require_no_copies(run_with(), b"", ResultFiles({"a": large, "b": large}), ["a"])


def test_the_check_of_settings_leaves_files_to_the_question():
    run = run_with(public={".env": b"A=1"})
    withholding.require_no_secret_settings(run)
    with pytest.raises(PolicyRefused, match=r"\.env seems to contain"):
        withholding.require_no_secret_inputs(run)
    with pytest.raises(PolicyRefused, match="standard input has a password"):
        withholding.require_no_secret_settings(replace(run, stdin=b"ftp://ann:tulip42x@db.invalid"))
