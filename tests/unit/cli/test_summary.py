"""The lines around a program's output."""

from __future__ import annotations

import dataclasses
import sys
from pathlib import Path

import pytest
from tests.support.job_drafts import draft_of
from tests.support.programs import guests

from quorate.cli.jobs.run_summary import FewNotes, files_parts, limit_matters, sent_line
from quorate.cli.options.job_options import JobOptions
from quorate.cli.terminal import render
from quorate.client.drafting.defaults import SMALL_QUORUM
from quorate.client.results.result_files import SavedFile


@pytest.mark.parametrize(
    ("options", "matters"),
    [
        ({}, False),
        ({"fuel": 10**9}, False),
        ({"hours": 6}, True),
        ({"budget": 5_000}, True),
        ({"buy": "auction"}, True),
    ],
)
def test_the_limit_of_the_price_is_named_only_if_it_matters(options: dict[str, object], matters: bool) -> None:
    assert limit_matters(draft_of(JobOptions(**options), (str(guests.ANSWER),))) == matters


def test_the_first_line_says_if_only_three_providers_fit() -> None:
    assert sent_line(draft_of(JobOptions(wasm=guests.ANSWER))).endswith("the 3 operators that run it can read them")
    draft = draft_of(JobOptions(wasm=guests.ANSWER, proof="quorum"))
    assert sent_line(draft) == "input and result; only the 4 providers that run it can read them"
    assert sent_line(dataclasses.replace(draft, proof=SMALL_QUORUM)).endswith("providers fit, so all 3 must agree")
    assert "fit" not in sent_line(draft_of(JobOptions(wasm=guests.ANSWER, replication=3)))
    assert "the 1 or 2 providers" in sent_line(draft_of(JobOptions(wasm=guests.ANSWER, proof="rerun")))


def test_many_files_take_few_words(tmp_path: Path) -> None:
    for number in range(34):
        (tmp_path / str(number)).write_bytes(bytes(10_000))
    draft = draft_of(JobOptions(wasm=guests.AGGREGATION, dir=(f"notes={tmp_path}",)))
    assert sent_line(draft).startswith("notes/ (340 kB); ")
    saved = [SavedFile(str(number), Path(str(number)), "new") for number in range(500)]
    assert files_parts(saved) == ["new files 0, 1 and 498 more"]


def test_many_warnings_take_few_lines_and_steer_no_terminal(capsys: pytest.CaptureFixture[str]) -> None:
    note = FewNotes()
    for _ in range(50):
        note("a\n\x1b[2J")
    assert capsys.readouterr().err.splitlines() == ["note     a??[2J"] * 4 + ["note     further notes are omitted"]


def test_a_terminal_breaks_no_word(capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("COLUMNS", "80")
    monkeypatch.setattr(sys.stderr, "isatty", lambda: True)
    render.note_field("done", "micro-credits " * 9)
    shown = capsys.readouterr().err
    assert max(map(len, shown.splitlines())) <= 80
    assert shown.split() == ["done", *["micro-credits"] * 9]
