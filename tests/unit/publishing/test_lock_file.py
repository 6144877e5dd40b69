"""`quorate.lock` is valid TOML, merges well, and is refused with one line if it is damaged."""

import contextlib
import os
import random
import subprocess
import tomllib
from pathlib import Path

import msgspec
import pytest

from quorate.errors import BadText, UnreadableFile
from quorate.publishing import lock_file
from quorate.publishing.lock_file import Entries, Result, format_lock, parse_lock, read_lock, write_lock

CHARACTERS = 'ab./ "\\\n\r\t\x7f#=<[{é\u2028🐦'


def draw_entries(draw):
    def name():
        return "".join(draw.choices(CHARACTERS, k=draw.randint(1, 9)))

    results = {name(): Result(name(), draw.randbytes(32).hex()) for _ in range(3)}
    packages = {name(): {"needs": [{"version": name()}]}}
    return Entries(lock_file.FORMAT, "Europe/Berlin", [name()], {name(): name()}, packages, results)


def test_any_names_survive_as_valid_toml_and_line_by_line():
    draw = random.Random(1)
    for _ in range(30):
        entries = draw_entries(draw)
        text = format_lock(entries)
        assert msgspec.convert(tomllib.loads(text), Entries) == entries
        assert {name: one for line in parse_lock(text) for name, one in line.result.items()} == entries.result


def test_a_mutated_lock_is_read_or_refused():
    draw = random.Random(2)
    refused = 0
    for _ in range(200):
        text = format_lock(draw_entries(draw))
        start = draw.randrange(len(text))
        noise = "".join(draw.choices(CHARACTERS + "\0]}19", k=draw.choice((0, 1, 3))))
        refused += 1
        with contextlib.suppress(BadText):
            parse_lock(text[:start] + noise * draw.choice((1, 500)) + text[start + draw.randrange(9) :])
            refused -= 1
    assert 0 < refused < 200


@pytest.mark.parametrize(
    ("text", "words"),
    [
        ("format = 3", "upgrade Quorate"),
        ('steps = ["a.py"]', "add format = 2"),
        ('format = 1\nresult.a = { step = "a.py", sha256 = "12" }', "line 2"),
        ('format = 1\n\nindex = "elsewhere"', "line 3"),
        ("format = 1\nsteps = [" + '"a",' * lock_file.LINE_BYTES_MAX + "]", "line 2"),
    ],
    ids=range(5),
)
def test_a_damaged_lock_names_its_fault(text, words):
    with pytest.raises(BadText) as raised:
        parse_lock(text)
    assert words in f"{raised.value.field} {raised.value.fix}"


def test_a_link_is_neither_read_nor_written(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("other").write_text("format = 1")
    os.symlink("other", "quorate.lock")
    for use in (read_lock, lambda: write_lock(Entries())):
        with pytest.raises(UnreadableFile):
            use()


@pytest.mark.slow
def test_git_merges_changes_to_neighbouring_results(tmp_path):
    def format_results(digits):
        return format_lock(Entries(result={f"{n}.txt": Result("a.py", one * 64) for n, one in enumerate(digits)}))

    for digits in ("10", "00", "02"):
        (tmp_path / digits).write_text(format_results(digits))
    subprocess.run(["git", "merge-file", "10", "00", "02"], cwd=tmp_path, check=True)
    assert (tmp_path / "10").read_text() == format_results("12")
