"""The patterns of `--vote-on`, and how they divide a run into the voted part and the unchecked rest."""

from __future__ import annotations

from fnmatch import fnmatchcase
from hashlib import sha256
from pathlib import Path
from random import Random

import pytest

from quorate.errors import InvalidField
from quorate.execute import named_votes
from quorate.execute.engine import DividedExecution, Execution
from quorate.execute.named_votes import divide_execution
from quorate.guest.starter import RECORD
from quorate.model.job_parts.dataset import DataFile
from quorate.model.runs import large_files
from quorate.model.runs.large_files import LARGE_RESULTS_FILE, LargeFile, LargeFiles
from quorate.model.runs.trap import RunStatus
from quorate.model.runs.vote_patterns import VotePatterns, require_patterns
from quorate.model.runs.workspace import RunFile
from quorate.model.serialization.codec import decode, encode
from quorate.model.units import Digest
from quorate.privacy.claims import claim, plain_outcome


@pytest.mark.parametrize(
    ("pattern", "matches", "others"),
    [
        ("out/*.bam", ["out/a.bam", "out/.bam", "out/a.bam/part"], ["out/x/a.bam", "a.bam", "out/a.BAM", "out/a.bam2"]),
        ("out", ["out", "out/a/b"], ["out2", "x/out"]),
        ("**/a?", ["aé", "x/y/a1", "x/a1/z"], ["a", "xa1", "a/1"]),
        ("out/**", ["out/a", "out/a/b"], ["out"]),
        ("a/**/b", ["a/b", "a/x/y/b"], ["a/xb", "x/a/b"]),
    ],
)
def test_a_pattern_matches_files_and_what_is_below_a_directory(
    pattern: str, matches: list[str], others: list[str]
) -> None:
    patterns = VotePatterns(["never", pattern, "never/either"])
    assert [patterns.list_matching(path) for path in matches] == [[pattern]] * len(matches)
    assert not any(map(patterns.list_matching, others))


def matches_slowly(pattern: list[str], path: list[str]) -> bool:
    if not pattern or not path:
        return not pattern
    if pattern[0] == "**" and pattern[1:]:
        return matches_slowly(pattern[1:], path) or matches_slowly(pattern, path[1:])
    return fnmatchcase(path[0], pattern[0]) and matches_slowly(pattern[1:], path[1:])


def test_the_automaton_agrees_with_a_plain_search() -> None:
    dice = Random(1)
    for _ in range(300):
        parts = ["**", "*", "a", "b", "a*", "*b", "?", "a?", "*a*b"]
        patterns = list({"/".join(dice.choices(parts, k=dice.randint(1, 4))): None for _ in range(4)})
        path = dice.choices(["a", "b", "ab", "ba", "aab", "?", "*"], k=dice.randint(1, 5))
        expected = [one for one in patterns if matches_slowly(one.split("/"), path)]
        assert VotePatterns(patterns).list_matching("/".join(path)) == expected


def test_a_pattern_that_would_make_a_search_backtrack_for_years_is_answered() -> None:
    assert not VotePatterns(["**/*a" * 15 + "*a" * 100 + "b"]).list_matching("/".join(["a" * 200] * 5))


@pytest.mark.parametrize("patterns", [["/out"], ["a//b"], ["*.{a,b}"], ["[ab]"], ["a**"], ["a"] * 65, ["a" * 4097]])
def test_a_pattern_that_could_be_misread_is_refused(patterns: list[str]) -> None:
    with pytest.raises(InvalidField, match=r"^vote_on: "):
        require_patterns(patterns)


def divide(
    folder: Path, inline: dict[str, bytes], large: dict[str, bytes], *patterns: str, status: str = "success"
) -> DividedExecution:
    folder.mkdir(exist_ok=True)
    for path, content in large.items():
        (folder / path).write_bytes(content)
    listed = tuple(LargeFile(path, len(data), sha256(data).digest()) for path, data in sorted(large.items()))
    files = inline | ({LARGE_RESULTS_FILE: encode(LargeFiles(files=listed))} if listed else {})
    run = Execution(
        status=RunStatus(status),
        output=b"printed",
        log=b"log" * len(inline),
        files=tuple(RunFile(*file) for file in sorted(files.items())),
    )
    return divide_execution(run, patterns, str(folder))


@pytest.fixture
def small_limits(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(named_votes, "INLINE_TOTAL_BYTES_MAX", 1000)
    monkeypatch.setattr(large_files, "INLINE_REST_BYTES_MAX", 100)


@pytest.mark.usefixtures("small_limits")
def test_a_large_unchecked_file_changes_nothing_in_the_vote_and_is_named(tmp_path: Path) -> None:
    voted = {"out": b"v" * 500}
    short = divide(tmp_path / "a", voted | {"run.log": b"short"}, {}, "out")
    long = divide(tmp_path / "b", {}, voted | {"run.log": b"l" * 5000, "notes": b"n" * 200}, "out")
    assert plain_outcome(short) == plain_outcome(long)
    tags = (Digest(bytes(32)), Digest(bytes(32)))
    assert claim(short, tags, (b"", b"")) == claim(long, tags, (b"", b""))
    assert long.files == (RunFile("out", voted["out"]),)
    assert long.unchecked.files == (RunFile("notes", b"n" * 200),)
    assert long.unchecked.omitted == (DataFile("run.log", 5000),)


@pytest.mark.usefixtures("small_limits")
def test_the_large_voted_files_are_the_same_however_the_sandbox_has_stored_them(tmp_path: Path) -> None:
    one = divide(tmp_path / "a", {"b.out": b"b" * 300, "c.out": b"c"}, {"a.out": b"a" * 2000}, "*.out")
    other = divide(tmp_path / "b", {}, {"a.out": b"a" * 2000, "b.out": b"b" * 300, "c.out": b"c", "x": b"x"}, "*.out")
    assert one.files == other.files
    assert [file.path for file in decode(one.files[0].content, LargeFiles).files] == ["a.out", "b.out"]
    assert (tmp_path / "a" / "b.out").read_bytes() == b"b" * 300


def test_each_pattern_needs_a_match_unless_the_run_has_failed_anyway(tmp_path: Path) -> None:
    files = {"a": b"", RECORD: b"missing\0x\0", ".outside/0/tmp/b": b""}
    divided = divide(tmp_path, files, {}, "a", "tmp/b", "typo", ".packages")
    assert (divided.status, divided.unmatched) == (RunStatus.ABORTED, ("typo", ".packages"))
    assert {file.path for file in divided.files} == files.keys()
    failed = divide(tmp_path, {"b": b""}, {}, "a", status="nonzero_exit")
    assert (failed.status, failed.unmatched, failed.unchecked.stderr) == (RunStatus.NONZERO_EXIT, (), b"log")


@pytest.mark.parametrize("pattern", ["out", "*"])
def test_a_list_of_large_files_that_the_guest_wrote_opens_no_file(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, pattern: str
) -> None:
    monkeypatch.chdir(tmp_path)
    Path("identity.key").write_bytes(b"secret")
    forged = encode(LargeFiles(files=(LargeFile("identity.key", 1, bytes(32)),)))
    run = Execution(status=RunStatus.SUCCESS, files=(RunFile(LARGE_RESULTS_FILE, forged), RunFile("out", b"1")))
    divided = divide_execution(run, (pattern,), "")
    assert (divided.files, divided.unchecked.files) == ((RunFile("out", b"1"),), ())
