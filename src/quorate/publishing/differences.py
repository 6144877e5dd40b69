"""Finds where a repeated run differs from the first one, and by how much its numbers differ.

For the results of a split vote, among which no run is the first, see `client/results/result_diff.py`.
"""

from __future__ import annotations

import contextlib
import hashlib
import io
import math
import re
from collections.abc import Iterator, Mapping
from itertools import islice
from pathlib import Path
from types import SimpleNamespace
from typing import BinaryIO, NamedTuple, cast

import msgspec

from quorate.bundle.format import WITHHELD_STDOUT
from quorate.client.results.array_elements import Element
from quorate.client.results.large_files import (
    COPY_BYTES,
    FileContent,
    FolderSource,
    hash_content,
    list_contents,
    measure_content,
)
from quorate.client.results.result_diff import count_common_bytes, text_near
from quorate.execute.trees.result_trees import read_result_tree
from quorate.files.file_formatting import plural, printable
from quorate.files.job_paths import name_of

STANDARD_OUTPUT = "standard output"
EXCERPT_BYTES = 30
"""The number of bytes that are quoted on each side of a difference."""
NUMBER_BYTES_MAX = 8_000_000
"""Numbers are compared for at most this many bytes after the first difference, which takes a few seconds."""
_NUMBER = re.compile(rb"((?<![\w.])[-+]?(?:\d{1,400}\.?\d{0,400}|\.\d{1,400})(?:[eE][-+]?\d{1,4})?)")


class NumberDifferences(msgspec.Struct, frozen=True):
    """Statistics on the numbers that differ in lines whose other text is the same.

    `line` has the largest relative difference. `other_lines` counts the lines that differ in more than numbers. If
    `is_complete` is false, only a part of a large file was compared.
    """

    count: int
    absolute_max: float
    relative_max: float
    line: int
    other_lines: int
    is_complete: bool


class Difference(msgspec.Struct, frozen=True, omit_defaults=True):
    """One output that differs between two runs.

    `summary` quotes neither run, so it may be shown for a private output. `path` is set only for a file. `first` and
    `again` are excerpts from the two runs.
    """

    summary: str
    path: str = ""
    line: int = 0
    first: str | None = None
    again: str | None = None
    numbers: NumberDifferences | None = None


class SaltedDigest(NamedTuple):
    """A withheld (private) output's salt, from the author's "opening" file of salts, and its salted digest, in hex."""

    salt: str
    sha256: str


def hash_salted(salt: str, content: FileContent) -> str:
    """Return the digest by which a bundle lists a withheld output. A large one is read in blocks."""
    digest = hashlib.sha256(bytes.fromhex(salt))
    if isinstance(content, bytes):
        digest.update(content)
    else:
        content.write_into(cast("BinaryIO", SimpleNamespace(write=digest.update)))
    return digest.hexdigest()


def find_differences(
    first: Element, again: Element, *, withheld: Mapping[str, SaltedDigest] = {}
) -> Iterator[Difference]:
    """Yield a Difference for each output that differs between two runs' results. `withheld` has the withheld outputs of
    `first`, by path. A different status or exit code comes first, because it explains the others."""
    if (first.status, first.exit_code) != (again.status, again.exit_code):
        ends = [f"{run.status} with exit code {run.exit_code}" for run in (first, again)]
        yield Difference(f"the run ended as {ends[0]}, and now as {ends[1]}")
    if WITHHELD_STDOUT in withheld and WITHHELD_STDOUT not in again.files:
        withheld = dict(withheld)
        expected = withheld.pop(WITHHELD_STDOUT)
        # If the standard output is withheld, the published one must be empty, or a rerun would confirm made-up text.
        if first.written or hash_salted(expected.salt, again.written) != expected.sha256:
            message = f"the withheld {STANDARD_OUTPUT} differs, or the opening file belongs to another bundle"
            yield Difference(message, WITHHELD_STDOUT)
    elif first.written != again.written:
        yield _compare(STANDARD_OUTPUT, "", first.written, again.written)
    old_files = list_contents(first.files)
    new_files = list_contents(again.files)
    for path in sorted(old_files.keys() | new_files.keys() | withheld.keys()):
        name = f"the {'withheld ' if path in withheld else ''}file {printable(name_of(path))!r}"
        if path not in new_files:
            yield Difference(f"{name} is missing now", path)
        elif path in withheld:
            if hash_salted(withheld[path].salt, new_files[path]) != withheld[path].sha256:
                yield Difference(f"{name} differs, or the opening file belongs to another bundle", path)
        elif path not in old_files:
            yield Difference(f"{name} is new", path)
        elif _differ(old_files[path], new_files[path]):
            yield _compare(name, path, old_files[path], new_files[path])
    old_kinds, new_kinds = _describe_entries(first), _describe_entries(again)
    reported = {*old_files, *withheld} ^ new_files.keys()
    for path in sorted({path for path, _ in old_kinds.items() ^ new_kinds.items()} - reported):
        was, now = (
            kinds.get(path, "a plain file" if path in new_files else "absent") for kinds in (old_kinds, new_kinds)
        )
        yield Difference(printable(f"{name_of(path)!r} was {was}, and is {now} now"), path)


def _describe_entries(run: Element) -> dict[str, str]:
    """Return what the result has at each path that is no plain file."""
    tree = read_result_tree(run.record)
    links = {path: f"a link to {target!r}" for path, target in tree.links.items()}
    return dict.fromkeys(tree.executables, "executable") | dict.fromkeys(tree.folders, "an empty directory") | links


def compare_contents(name: str, old: bytes | Path, new: bytes | Path) -> Difference:
    """Describe the difference between two contents that are known to differ. Raises OSError."""
    old_bytes, new_bytes = (len(one) if isinstance(one, bytes) else one.stat().st_size for one in (old, new))
    with _open_content(old) as old_file, _open_content(new) as new_file:
        return _compare_streams(name, "", f"({old_bytes:,} bytes then, {new_bytes:,} now)", old_file, new_file)


def describe_numbers(numbers: NumberDifferences) -> str:
    differ = "differs" if numbers.count == 1 else "differ"
    scope = "" if numbers.is_complete else f"in the next {NUMBER_BYTES_MAX // 10**6} MB, "
    others = f"; other text differs in {plural(numbers.other_lines, 'line')}" if numbers.other_lines else ""
    return (
        f"{scope}{plural(numbers.count, 'number')} {differ}, by at most {numbers.absolute_max:.3g}; "
        f"the largest relative difference is {numbers.relative_max:.3g}, in line {numbers.line:,}{others}"
    )


def differ_by_rounding(one: bytes, other: bytes) -> bool:
    """Return whether two lines differ only in the rounding of non-integer numbers.

    The numbers must agree to a relative 1e-6 and an absolute 1e-4, so that a large value, such as a sum of money or a
    time, keeps its decimals. A relative difference of 1e-13 is always accepted.
    """
    if one == other:
        return True
    old = _NUMBER.split(one)
    new = _NUMBER.split(other)
    if old[::2] != new[::2]:
        return False
    for before, after in zip(old[1::2], new[1::2], strict=True):
        size = abs(float(before))
        has_integers = before.lstrip(b"+-").isdigit() or after.lstrip(b"+-").isdigit()
        is_close = abs(float(before) - float(after)) <= max(1e-13 * size, min(1e-6 * size, 1e-4)) < math.inf
        if before != after and (has_integers or not is_close):
            return False
    return True


def _differ(old: FileContent, new: FileContent) -> bool:
    if isinstance(old, bytes) and isinstance(new, bytes):
        return old != new
    return (measure_content(old), hash_content(old)) != (measure_content(new), hash_content(new))


def _compare(name: str, path: str, old: FileContent, new: FileContent) -> Difference:
    """Describe the difference between two contents. If a large file is not on this machine, compare only digests."""
    sizes = f"({measure_content(old):,} bytes then, {measure_content(new):,} now)"
    with contextlib.suppress(OSError), _open_content(old) as old_file, _open_content(new) as new_file:
        return _compare_streams(name, path, sizes, old_file, new_file)
    digests = f"{hash_content(old).hex()[:12]} then, {hash_content(new).hex()[:12]} now"
    return Difference(f"{name} has another SHA-256, {digests} {sizes}; this machine has no copy to compare", path)


def _open_content(content: FileContent | Path) -> BinaryIO:
    """Open the content as a binary stream. Raises OSError for a large file that is not on this machine."""
    if isinstance(content, bytes):
        return io.BytesIO(content)
    if isinstance(content, Path):
        return content.open("rb")
    if not isinstance(content.source, FolderSource):
        raise FileNotFoundError(content.file.path)
    return content.source.locate(content.file).open("rb")


def _compare_streams(name: str, path: str, sizes: str, old: BinaryIO, new: BinaryIO) -> Difference:
    place, line, line_start = _find_first_difference(old, new)
    old_lines = _count_lines(old)
    new_lines = _count_lines(new)
    if old_lines is None or new_lines is None:
        return Difference(f"{name} differs at byte {place:,} {sizes}", path)
    before = min(place, EXCERPT_BYTES)
    first, again = (
        printable(text_near(_read_at(file, place - before, 2 * EXCERPT_BYTES), before, EXCERPT_BYTES))
        for file in (old, new)
    )
    numbers = None
    if old_lines == new_lines:  # Lines are paired by their position.
        size_bytes = NUMBER_BYTES_MAX + 1
        numbers = _compare_numbers(_read_at(old, line_start, size_bytes), _read_at(new, line_start, size_bytes), line)
    return Difference(f"{name} differs at byte {place:,}, in line {line:,} {sizes}", path, line, first, again, numbers)


def _find_first_difference(old: BinaryIO, new: BinaryIO) -> tuple[int, int, int]:
    """Return the offset of the first differing byte, the number of its line, and the offset of that line."""
    place = 0
    line = 1
    line_start = 0
    while True:
        one = old.read(COPY_BYTES)
        other = new.read(COPY_BYTES)
        common = one if one == other else one[: count_common_bytes(one, other)]
        if line_ends := common.count(b"\n"):
            line += line_ends
            line_start = place + common.rindex(b"\n") + 1
        place += len(common)
        if len(common) < COPY_BYTES:
            return place, line, line_start


def _count_lines(file: BinaryIO) -> int | None:
    """Return the number of line ends in the file, or None if it is binary."""
    file.seek(0)
    count = 0
    while block := file.read(COPY_BYTES):
        if b"\0" in block:
            return None
        count += block.count(b"\n")
    return count


def _read_at(file: BinaryIO, offset: int, size_bytes: int) -> bytes:
    file.seek(offset)
    return file.read(size_bytes)


def _compare_numbers(old: bytes, new: bytes, first_line: int) -> NumberDifferences | None:
    is_complete = max(len(old), len(new)) <= NUMBER_BYTES_MAX
    old = old[:NUMBER_BYTES_MAX]
    new = new[:NUMBER_BYTES_MAX]
    whole_lines = None if is_complete else min(old.count(b"\n"), new.count(b"\n"))
    lines = islice(zip(io.BytesIO(old), io.BytesIO(new), strict=False), whole_lines)
    count = 0
    absolute_max = 0.0
    relative_max = -1.0
    worst_line = 0
    other_lines = 0
    for number, (one, other) in enumerate(lines, first_line):
        pairs = [] if one == other else _pair_numbers(one, other)
        other_lines += one != other and not pairs
        for before, after in pairs:
            relative = abs(before - after) / max(abs(before), abs(after))
            count += 1
            absolute_max = max(absolute_max, abs(before - after))
            if relative > relative_max:
                relative_max = relative
                worst_line = number
    return NumberDifferences(count, absolute_max, relative_max, worst_line, other_lines, is_complete) if count else None


def _pair_numbers(one: bytes, other: bytes) -> list[tuple[float, float]]:
    """Return the pairs of numbers that differ between two lines, or [] if other text than whitespace differs too."""
    old = _NUMBER.split(one)
    new = _NUMBER.split(other)
    if [text.split() for text in old[::2]] != [text.split() for text in new[::2]]:
        return []
    pairs = zip(map(float, old[1::2]), map(float, new[1::2]), strict=True)
    return [(before, after) for before, after in pairs if before != after and math.isfinite(before - after)]
