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
from quorate.model.runs.output import STRAY_REMARK

TEXT_LENGTH_MAX = 1_000
ERROR_LINE_LENGTH_MAX = 200
RemarkKind = Literal["left_out", "stray", "figure", "animation", "timing"]

_AFTER_ERROR = re.compile(
    r"\W*$|quorate: |Execution halted$|Calls: |make(\[\d+\])?: \*\*\* \[|note: run with `RUST_BACKTRACE"
)
"""The lines that the sandbox, R, make and Rust add after a program's own error."""
_LEFT_OUT_CURE = "write a copy instead of a link, and a file instead of a pipe"
_PATTERNS: list[tuple[RemarkKind, bytes, str]] = [
    # The first pattern is not tied to the start of a line, because the program's last line may lack its newline.
    ("left_out", rb"left out of the result: \d+ (?:links|names).*(?:\nleft out: .*)?", _LEFT_OUT_CURE),
    ("left_out", rb"^quorate: symbolic links such as .*", ""),
    ("stray", rb"^%s.*" % re.escape(STRAY_REMARK), ""),
    ("figure", rb"^quorate: a figure keeps changing.*", ""),
    ("animation", rb"^quorate: of an animation, only.*", ""),
    ("timing", rb"^quorate: the clock of a job does not measure work.*", ""),
]


class Remark(NamedTuple):
    """A remark of a sandbox. `str` gives the line for the user, which includes the `cure` if the `text` has none.

    The kind `left_out` is about links, pipes and reserved names in the working directory, and `stray` about files
    outside it. Lines that explain a failure are no remarks; `run_endings.py` makes errors of those.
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
        for earlier, last in deque(enumerate(re.finditer(pattern, log, re.MULTILINE)), maxlen=1):
            text = last[0].decode(errors="replace").removeprefix("quorate: ").replace("\nleft out: ", ", namely ")
            text = printable(text[:TEXT_LENGTH_MAX])
            if cure and ", namely " not in text:  # a log that is voted on has no names
                text += " (run --here names them)"
            if earlier:  # the steps of a project share one log
                text += f" (and {plural(earlier, 'similar line')} earlier in the log)"
            remarks.append(Remark(kind, text, cure))
    return remarks


def is_loss(remark: Remark) -> bool:
    """Return whether the remark names something besides the settings and logs that programs keep for themselves."""
    if remark.kind != "stray":
        return remark.kind == "left_out"
    from quorate.execute.sandbox.stray_files import list_stray_results  # slow import

    return bool(list_stray_results({tuple(path.split("/")) for path in re.findall("'/([^']+)'", remark.text)}))


def split_off_remarks(log: bytes) -> tuple[bytes, list[Remark]]:
    """Return the log without its remarks, and those remarks, for a command that prints the logs of many runs."""
    remarks = find_remarks(log)
    for _, pattern, _ in _PATTERNS:
        log = re.sub(pattern + rb"\n?", b"", log, flags=re.MULTILINE)
    return log, remarks


def find_last_error_line(log: bytes) -> str:
    """Return the last line in which the program itself says something, as printable text of bounded length, or ""."""
    lines = split_off_remarks(log)[0][-TEXT_LENGTH_MAX * 10 :].decode(errors="replace").splitlines()
    own = (line for line in map(str.strip, reversed(lines)) if not _AFTER_ERROR.match(line))
    return printable(next(own, "")[:ERROR_LINE_LENGTH_MAX])


def list_cures(log: bytes) -> list[str]:
    """Return the notes for a command that has printed this log, and so its remarks without their cures."""
    return [f"to get what was left out, {remark.cure}" for remark in find_remarks(log) if remark.cure]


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


def describe_first_remark(run: str, line: str) -> str:
    """Return the note for a remark on one of several chains. It is shown at once, before the others can be counted."""
    return printable(f"first for {run}: {line}")


def describe_job_remarks(logs: Sequence[bytes]) -> tuple[list[str], str]:
    """Return the notes for a job with the logs of these runs, and the one among them that is about stray files."""
    if len(logs) > 1:  # only a container has stray files, and it cannot be an array
        return summarize_remarks({f"element {place}": find_remarks(log) for place, log in enumerate(logs)}), ""
    lines = {remark.kind: str(remark) for remark in find_remarks(b"".join(logs))}
    return list(lines.values()), lines.get("stray", "")
