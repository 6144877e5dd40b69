"""A rerun counts as the same only if it ends in the same way, with the same output and exactly the same files."""

from quorate.client.results.array_elements import Element
from quorate.publishing.differences import find_differences

FILES = {"table.csv": b"1\n"}
PUBLISHED = Element(0, "success", 0, b"7\n", FILES)


def list_summaries(again):
    return [difference.summary for difference in find_differences(PUBLISHED, again)]


def test_an_equal_rerun_does_not_differ():
    assert list_summaries(Element(0, "success", 0, b"7\n", dict(FILES))) == []


def test_a_rerun_that_writes_one_more_file_differs():
    again = Element(0, "success", 0, b"7\n", FILES | {"extra.csv": b"2\n"})
    assert list_summaries(again) == ["the file 'extra.csv' is new"]


def test_a_rerun_that_writes_the_same_bytes_under_another_name_differs():
    again = Element(0, "success", 0, b"7\n", {"other.csv": FILES["table.csv"]})
    assert list_summaries(again) == ["the file 'other.csv' is new", "the file 'table.csv' is missing now"]


def test_a_rerun_that_fails_after_its_last_output_differs():
    (summary,) = list_summaries(Element(0, "nonzero_exit", 1, b"7\n", FILES))
    assert summary.endswith("now as nonzero_exit with exit code 1")


def test_a_rerun_that_prints_something_else_differs():
    (summary,) = list_summaries(Element(0, "success", 0, b"8\n", FILES))
    assert "standard output" in summary
