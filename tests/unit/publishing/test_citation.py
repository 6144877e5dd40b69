"""A bundle names its authors only if they want that, and only from a valid file."""

import json

import pytest
from tests.support.programs.scripts import write

from quorate.bundle.format import AUTHORS_MAX, CITATION_CHARACTERS_MAX
from quorate.errors import InvalidField
from quorate.publishing.citation import CITATION_FILE, find_citation_file, parse_citation, read_citation

FIELDS = {"title": "Eggs", "authors": [{"name": "Ada"}]}


@pytest.fixture(autouse=True)
def _project(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    write({CITATION_FILE: json.dumps(FIELDS)})


def test_a_pseudonym_names_no_authors(monkeypatch):
    assert read_citation([], print).title == "Eggs"
    monkeypatch.setenv("QUORATE_AS", "review")
    assert read_citation([], print) is None


@pytest.mark.parametrize("withheld", [CITATION_FILE, "."])
def test_a_withheld_file_names_no_authors(withheld):
    assert read_citation([withheld], print) is None


@pytest.mark.parametrize("files", [{".gitignore": "*.cff"}, {CITATION_FILE: "title: ["}, {CITATION_FILE: "a text"}])
def test_an_ignored_or_damaged_file_is_left_out_with_a_note(files, capsys):
    write(files)
    assert read_citation([], print) is None
    assert capsys.readouterr().out.startswith("note")


def test_a_file_above_the_project_counts_only_within_its_repository(tmp_path, monkeypatch):
    (tmp_path / "study").mkdir()
    monkeypatch.chdir("study")
    assert find_citation_file() is None
    write({"../.git": ""})
    assert find_citation_file() == tmp_path / CITATION_FILE
    write({".git": ""})
    assert find_citation_file() is None


@pytest.mark.parametrize(
    ("change", "words"),
    [
        ({"title": None}, "needs a title"),
        ({"authors": []}, "authors with names"),
        ({"authors": [{"name": "Ada"}, {}]}, "authors with names"),
        ({"authors": [0] * (AUTHORS_MAX + 1)}, "has more than"),
        ({"authors": [{"name": "Ada", "orcid": "7"}]}, "not an ORCID"),
        ({"doi": "javascript:1"}, "not a DOI"),
        ({"title": ["Eggs"]}, "not a text"),
        ({"title": "e" * (CITATION_CHARACTERS_MAX + 1)}, "of at most"),
        ({"title": "\ud800"}, "is not text"),
    ],
)
def test_a_citation_that_readers_would_reject_is_refused(change, words):
    with pytest.raises(InvalidField, match=words):
        parse_citation(json.dumps(FIELDS | change))
