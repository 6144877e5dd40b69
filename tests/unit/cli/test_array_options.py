"""No two elements of an array share a directory, and no old result becomes an element."""

import pytest
from tests.support.programs.scripts import write

from quorate.cli.options.array_options import parse_array
from quorate.errors import InvalidField, UserError
from quorate.model.runs.step_array import ELEMENTS_MAX, decode_array


@pytest.fixture(autouse=True)
def _project(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    write(dict.fromkeys(["a.csv", "a.txt", "folder.csv/b", "elements/a/mean.csv"], ""))


def test_a_pattern_takes_neither_directories_nor_earlier_results():
    assert parse_array("", "**/*.csv", None).inputs == ("a.csv",)


def test_an_array_can_have_the_largest_number_of_elements():
    assert len(parse_array(f"1-{ELEMENTS_MAX}", "", None).seeds) == ELEMENTS_MAX


@pytest.mark.parametrize(
    ("seeds", "each", "seed", "words"),
    [
        ("1", "*.csv", None, "with --each"),
        ("1", "", 7, "with --seed"),
        ("1,3-2", "", None, "not a usable range"),
        (f"0-{ELEMENTS_MAX}", "", None, "not a usable range"),
        (f"0,1-{ELEMENTS_MAX}", "", None, "let each element do more"),
        ("1,1", "", None, "a directory of its own"),
        ("", "a.*", None, "a directory of its own"),
        ("", "*.tif", None, "no file matches"),
    ],
)
def test_options_that_make_no_array_are_refused(seeds, each, seed, words):
    with pytest.raises(UserError, match=words):
        parse_array(seeds, each, seed)


@pytest.mark.parametrize(
    "content",
    [
        b"{}",
        b'{"seeds": [1], "inputs": ["a"]}',
        b'{"seeds": [-1]}',
        b'{"seeds": [1], "more": 1}',
        b'{"inputs": [".."]}',
        rb'{"inputs": ["\u0000/a"]}',
        b'{"inputs": ["\xff"]}',
    ],
)
def test_a_damaged_list_of_elements_is_refused(content):
    with pytest.raises(InvalidField):
        decode_array(content)
