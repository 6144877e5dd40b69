"""Finds the remarks that a sandbox has added to a run's log, such as the one about a link that is not returned.

Providers may vote on the log, so released runtimes write these lines for ever. The program can write the same words. A
remark is therefore only shown to the user, and never decides anything.
"""

from __future__ import annotations

import re
from collections import deque
from typing import Literal, NamedTuple

from quorate.files.file_formatting import printable
from quorate.model.runs.output import INCOMPLETE_REMARK, LIMIT_REMARK, STRAY_REMARK
from quorate.model.runs.workspace import RESERVED_NAMES

TEXT_LENGTH_MAX = 600
RemarkKind = Literal["left_out", "incomplete", "stray", "limit", "figure", "animation", "timing"]

_RESERVED = ", ".join(f"{name}/" for name in RESERVED_NAMES)
_LEFT_OUT_CURE = f"write a copy instead of a link, and use none of the names {_RESERVED} in the working directory"
_PATTERNS: list[tuple[RemarkKind, bytes, str]] = [
    # The first pattern is not tied to the start of a line, because the program's last line may lack its newline.
    ("left_out", rb"left out of the result: \d+ (?:links|names).*(?:\nleft out: .*)?", _LEFT_OUT_CURE),
    ("left_out", rb"^quorate: symbolic links such as .*", ""),
    ("incomplete", rb"^%s.*" % re.escape(INCOMPLETE_REMARK), ""),
    ("stray", rb"^%s.*" % re.escape(STRAY_REMARK), ""),
    ("limit", rb"^%s.*" % re.escape(LIMIT_REMARK.partition(b"%s")[0]), ""),
    ("figure", rb"^quorate: a figure keeps changing.*", ""),
    ("animation", rb"^quorate: of an animation, only.*", ""),
    ("timing", rb"^quorate: the clock of a job does not measure work.*", ""),
]


class Remark(NamedTuple):
    """A remark of a sandbox. `str` gives the line for the user, which includes the `cure` if the `text` has none.

    The kind `left_out` is about links, pipes and reserved names in the working directory, and `incomplete` names those
    of them that a vote should have covered. The kind `stray` is about files outside the working directory.
    """

    kind: RemarkKind
    text: str
    cure: str = ""

    def __str__(self) -> str:
        return f"{self.text}; {self.cure}" if self.cure else self.text


def find_remarks(log: bytes) -> list[Remark]:
    """Return the sandbox's remarks on one run. Each is a single printable line of bounded length.

    `log` is what `logs(job)` returns, which is `result.unchecked.log` for a job with `vote_on`. For an array, pass each
    of its `element_logs`. Equal remarks compare equal, so that a caller with many runs can show each once.
    """
    remarks = []
    for kind, pattern, cure in _PATTERNS:
        # The sandbox writes after the program, so a program cannot displace the true remark by imitating it.
        if last := deque(re.finditer(pattern, log, re.MULTILINE), maxlen=1):
            text = last[0][0].decode(errors="replace").removeprefix("quorate: ").replace("\nleft out: ", ", namely ")
            remarks.append(Remark(kind, printable(text[:TEXT_LENGTH_MAX]), cure))
    return remarks
