"""Commands and owners read their files with the same options, and say what was guessed and left out."""

from __future__ import annotations

import dataclasses
import json
from pathlib import Path
from types import SimpleNamespace

import pytest

import quorate.shares as qs
from quorate.cli.main import main
from quorate.cli.options.job_options import TableFileOptions
from quorate.errors import BadTable, InvalidField, OwnerShape
from quorate.products.shares.cli.arguments import argument_of, keys_of, levels_of, titles_of
from quorate.products.shares.client.owners.inputs import numbers_of, opened
from quorate.tables import Column
from quorate.tables.options import ReadingKeywords

GAPS = "town;a;b\nUlm;1.500;2\nKiel;NA;30\nHof;2.750;\nGera;4.000;7\n"


def asked_for(*, is_average: bool) -> SimpleNamespace:
    """As much of a proposal as reading needs: three numbers with one place."""
    sheet = SimpleNamespace(key="", clip=0, salt=bytes(32))
    columns = [Column("a", None, 1, 0, 10**5)]
    return SimpleNamespace(
        noise=None,
        list_key_limits=lambda position: {},
        rounded_to_integers=set(),
        is_average=is_average,
        shapes=[(3,)],
        own=[[0]],
        columns=columns,
        roles=[""],
        sheet=sheet,
    )


def test_each_keyword_of_a_table_is_an_option() -> None:
    names = {field.name for field in dataclasses.fields(TableFileOptions)}
    assert names == ReadingKeywords.__optional_keys__


def test_dropped_rows_are_counted(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    (path := tmp_path / "t.csv").write_text(GAPS)
    command = ["shares", "median", str(path), "--column=a", "--missing=drop", "--decimal=,", "--here"]
    assert main([*command, "--json"]) == 0
    answer = json.loads(capsys.readouterr().out)
    (read,) = answer["tables"]
    assert (answer["value"], read["rows"], read["dropped"]) == (2750, 3, 1)
    assert main(command) == 0
    assert read["reading"] in capsys.readouterr().err
    both = qs.program(lambda t: (len(t), t["a"] @ t["b"]))
    assert both.preview(qs.table(path, missing="drop", decimal=",")) == (2, 31000)


def test_an_owner_has_the_same_options(tmp_path: Path) -> None:
    (path := tmp_path / "t.csv").write_text(GAPS)
    work = asked_for(is_average=False)
    table = opened(work, path, {"missing": "drop", "decimal": ","})
    assert numbers_of(work, 0, table).arrays[0].tolist() == [15000, 27500, 40000]
    with pytest.raises(InvalidField, match=r"^header-row: "):
        opened(work, None, {"header_row": 0})


def test_a_vector_as_windows_saves_it(tmp_path: Path) -> None:
    (path := tmp_path / "v.txt").write_bytes("1\r\n2,5\r\n3\r\n\r\n".encode("utf-16"))
    work = asked_for(is_average=True)
    assert opened(work, path, {"decimal": ","}).tolist() == [1, 2.5, 3]
    with pytest.raises(BadTable, match=r"line 2 .*--decimal"):
        numbers_of(work, 0, path)
    with pytest.raises(BadTable, match="would turn every number of the vector into 0"):
        numbers_of(work, 0, [0.01, 0.02, 0])
    path.write_text("1 2 3 4")
    with pytest.raises(OwnerShape, match="more numbers than the proposal"):
        numbers_of(work, 0, path)


def test_names_keys_and_levels_as_people_type_them() -> None:
    table = qs.table({"a": [1], "b": [2], "a,b": [3], "Area, total": [4], "name": ["Zoe\u0308"]})
    assert titles_of(table, "a, area, total,b") == ["a", "Area, total", "b"]
    assert titles_of(table, "a,b") == ["a", "b"]
    assert titles_of(table, 'b, "a,b"') == ["b", "a,b"]
    assert keys_of(table, "name", "Zo\u00eb")[1].integers == 1
    assert levels_of("0.5, 99.9%") == [0.5, 0.999]


def test_an_argument_with_marks_for_thousands_is_refused() -> None:
    assert [argument_of("x", text) for text in ("1_000", "1.125", "100,200")] == [1000, 1.125, [100, 200]]
    for text in ("1.000", "52,000", "1,250,000.50"):
        with pytest.raises(InvalidField, match="ambiguous"):
            argument_of("x", text)
