"""Finds the remarks that a sandbox has added to a run's log, such as the one about a link that is not returned.

Providers may vote on the log, so released runtimes write these lines for ever. The program can write the same words. A
remark is therefore only shown to the user, and never makes a result count.
"""

from __future__ import annotations

import re
from collections import Counter, deque
from collections.abc import Mapping, Sequence
from typing import Literal, NamedTuple

from quorate.files.file_formatting import plural, printable
from quorate.model.runs.output import INCOMPLETE_REMARK, LIMIT_REMARK, STRAY_REMARK
from quorate.model.runs.workspace import RESERVED_NAMES

TEXT_LENGTH_MAX = 1_000
RemarkKind = Literal["left_out", "incomplete", "stray", "limit", "figure", "animation", "timing"]

_OF_FAILURES = ("incomplete", "limit")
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


def split_off_remarks(log: bytes) -> tuple[bytes, list[Remark]]:
    """Return the log without its remarks, and those remarks, for a command that prints the logs of many runs.

    A remark that explains why the run has failed stays in the log, because it is true only for that attempt.
    """
    remarks = [remark for remark in find_remarks(log) if remark.kind not in _OF_FAILURES]
    for kind, pattern, _ in _PATTERNS:
        if kind not in _OF_FAILURES:
            log = re.sub(pattern + rb"\n?", b"", log, flags=re.MULTILINE)
    return log, remarks


def summarize_remarks(runs: Mapping[str, Sequence[Remark]]) -> list[str]:
    """Return one line for each kind of remark that any of the named runs has."""
    counts = Counter(remark.kind for remarks in runs.values() for remark in remarks)
    lines: dict[str, str] = {}
    for name, remarks in runs.items():
        for remark in remarks:
            lines.setdefault(remark.kind, describe_remark(name, counts[remark.kind], str(remark)))
    return list(lines.values())


def describe_remark(first_run: str, runs: int, line: str) -> str:
    """Return the note for a remark on the run `first_run`, if that many `runs` have a remark of its kind."""
    others = f", and similarly for {plural(runs - 1, 'other run')}" if runs > 1 else ""
    return printable(f"for {first_run}{others}: {line}")


def describe_job_remarks(logs: Sequence[bytes]) -> tuple[list[str], str]:
    """Return the notes for a job with the logs of these runs, and the one among them that is about stray files."""
    if len(logs) > 1:  # only a container has stray files, and it cannot be an array
        return summarize_remarks({f"element {place}": find_remarks(log) for place, log in enumerate(logs)}), ""
    lines = {remark.kind: str(remark) for remark in find_remarks(b"".join(logs))}
    return list(lines.values()), lines.get("stray", "")
