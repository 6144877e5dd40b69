"""The patterns that a job records for the listings of R and bash match every name that those would have found."""

import re
from fnmatch import fnmatchcase

import pytest

from quorate.guest.starter.listed_patterns import from_regex, from_shell

NAMES = ("a.csv", "A.CSV", "b.tsv", "a.csv.gz", "raw_12.txt", "raw_.txt", "x.Rproj", "a|b", "(a)", "ab", "b", "é.csv")
REGEXES = (
    *(r"\.csv$", ".csv", r"\.(csv|tsv)$", r"^raw_\d+\.txt$", r"^raw_[0-9]*[.]txt", "^a?b$", "^(a)?b$", "csv|tsv$"),
    *(r"a\|b", "a[|]b", r"\(a\)", "[(]a[)]", r"^a{0,1}b", "((a|b)\\.(c|t))sv", "", "^é", r"\x61b", r"\.csv(\.gz)?$"),
)


@pytest.mark.parametrize("ignores_case", [False, True])
def test_no_name_that_a_regular_expression_matches_is_lost(ignores_case: bool) -> None:
    for regex in REGEXES:
        matched = [name for name in NAMES if re.search(regex, name, re.IGNORECASE if ignores_case else 0)]
        patterns = from_regex(regex, ignores_case)
        assert matched
        assert [name for name in matched if not any(fnmatchcase(name, one) for one in patterns)] == [], regex


@pytest.mark.parametrize(
    ("regex", "patterns"),
    [
        ("[.]Rproj$", ["*.Rproj"]),
        (r"\.(csv|tsv)$", ["*.csv", "*.tsv"]),
        (r"^raw_\d+\.txt$", ["raw_*.txt"]),
        ("*.csv", ["*csv*"]),
    ],
)
def test_a_usual_regular_expression_asks_for_no_unrelated_file(regex: str, patterns: list[str]) -> None:
    assert from_regex(regex, False) == patterns


def test_quotes_brackets_and_groups_of_the_shell() -> None:
    assert from_shell(r"/a\ b\/\*\[/*.c?v") == "/a b/[*][[]/*.c?v"
    assert from_shell("/[^a]x/!(b).csv") == "/*/*"
