"""Says where two outputs of one step begin to differ. It quotes neither, because they may be private."""

from __future__ import annotations

from quorate.model.output import Output


def first_difference(first: Output, again: Output) -> str:
    if (first.status, first.exit_code) != (again.status, again.exit_code):
        ends = [f"{each.status} with exit code {each.exit_code}" for each in (first, again)]
        return f"it ended as {ends[0]}, and now as {ends[1]}"
    if first.stdout != again.stdout:
        return f"standard output {_place(first.stdout, again.stdout)}"
    old, new = ({file.path: file.content for file in each.files} for each in (first, again))
    path = min(path for path in old.keys() | new.keys() if old.get(path) != new.get(path))
    if path in old and path in new:
        return f"the file {path!a} {_place(old[path], new[path])}"
    return f"the file {path!a} is {'missing now' if path in old else 'new'}"


def _place(old: bytes, new: bytes) -> str:
    at = next(
        (at for at, pair in enumerate(zip(old, new, strict=False)) if pair[0] != pair[1]), min(len(old), len(new))
    )
    line = old.count(b"\n", 0, at) + 1
    return f"differs at byte {at:,}, in line {line:,} ({len(old):,} bytes then, {len(new):,} now)"
