"""The client finds each remark that a runtime writes into a log, and shows it once."""

from __future__ import annotations

import pytest

from quorate.client.results.remarks import (
    TEXT_LENGTH_MAX,
    describe_job_remarks,
    find_remarks,
    split_off_remarks,
)
from quorate.execute.sandbox.run import LEFT_OUT
from quorate.guest.starter.figures import KEEPS_CHANGING
from quorate.model.runs.output import INCOMPLETE_REMARK, LIMIT_REMARK, STRAY_REMARK

LINK = LEFT_OUT % 1


@pytest.mark.parametrize(
    ("line", "kind", "words"),
    [
        (LINK, "left_out", "a result cannot have (run --here names them); write a copy instead of a link"),
        (LINK + b"left out: best.pt\n", "left_out", "cannot have, namely best.pt; write a copy"),
        (b"quorate: symbolic links such as 'best' do not come back; write a copy instead\n", "left_out", "'best'"),
        (STRAY_REMARK + b"'/srv/table.csv'\n", "stray", "'/srv/table.csv'"),
        (f"quorate: {KEEPS_CHANGING}\n".encode(), "figure", KEEPS_CHANGING),
        (b"quorate: of an animation, only its first frame comes back\n", "animation", "first frame"),
    ],
)
def test_a_remark_is_taken_out_of_the_programs_own_log(line: bytes, kind: str, words: str) -> None:
    log, (remark,) = split_off_remarks(b"step 1\n" + line + b"step 2\n")
    assert (log, remark.kind) == (b"step 1\nstep 2\n", kind)
    assert words in str(remark)


@pytest.mark.parametrize("line", [INCOMPLETE_REMARK + b"best.pt\n", LIMIT_REMARK % b"time"])
def test_a_line_that_explains_a_failure_stays_in_the_log(line: bytes) -> None:
    assert split_off_remarks(line) == (line, [])


def test_a_remark_is_found_after_a_line_without_an_end() -> None:
    assert split_off_remarks(b"50 %" + LINK) == (b"50 %", find_remarks(LINK))


def test_a_program_can_neither_flood_the_terminal_nor_displace_the_true_remark() -> None:
    forged = STRAY_REMARK + b"\x1b[2J\xff" * 1000 + b"\n"
    (remark,) = find_remarks(forged)
    assert (remark.text.isprintable(), len(remark.text)) == (True, TEXT_LENGTH_MAX)
    (remark,) = find_remarks(forged * 50 + STRAY_REMARK + b"'/srv/true'\n")
    assert remark.text.endswith("'/srv/true' (and 50 similar lines earlier in the log)")


def test_an_array_gets_one_note_for_each_kind() -> None:
    logs = [b"", *(LEFT_OUT % count for count in range(1, 2001)), f"quorate: {KEEPS_CHANGING}\n".encode()]
    (links, figures), _ = describe_job_remarks(logs)
    assert links.startswith("for element 1, and similarly for 1,999 other runs: left out of the result: 1 links")
    assert figures == f"for element 2001: {KEEPS_CHANGING}"
