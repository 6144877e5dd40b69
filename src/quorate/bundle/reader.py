"""Opens a bundle, and checks that it has exactly the files that its recipe and its outcome list."""

from __future__ import annotations

import contextlib
import copy
import hashlib
import os
import unicodedata
from collections.abc import Iterator, Mapping
from functools import cached_property, partial
from pathlib import Path

from quorate.bundle import format as layout
from quorate.bundle.format import (
    Content,
    InputFile,
    OutputFile,
    content_of,
    decode_outcome,
    decode_recipe,
    name_by_content,
    sha256_of,
)
from quorate.bundle.large_folder import StampedFile, locate_large_folder, name_large_file, stamp_file
from quorate.bundle.listing import NEW_COPY, StoredFile, is_added_by_tool, list_files
from quorate.errors import BadBundle, OtherVersion, TooLarge
from quorate.files.file_formatting import printable
from quorate.model.locks.wheel_lock import WHEELS_BYTES_MAX
from quorate.model.units import MIB

HEAD_BYTES = 4  # how many of a file's first bytes are kept in `heads`
_LFS_POINTER = b"version https://git-lfs"
_JOB_BYTES_MAX = 256 * MIB
_LINE_END_BYTES_MAX = 16 * MIB
"""Larger files are not checked for whether changed line endings explain a digest mismatch."""
_LINE_END_FIX = "use the original zip, or commit the bundle again with its file .gitattributes"


class Bundle:
    """A bundle whose files match their digests. Its signatures and receipts are checked by `verify.py`.

    `signatures` and `receipts` list the names of those files. `heads` has the first bytes of each listed file, which
    help to tell code from data. The large files are in `large_folder`, and are checked on first use of `large_copies`.
    """

    def __init__(self, stored: dict[str, StoredFile], large_folder: Path) -> None:
        """Read a bundle's recipe and outcome, and check that the `stored` files are exactly those that they list.

        `large_folder` is the directory beside the bundle with its large files. Raises BadBundle or OtherVersion.
        """
        if layout.RECIPE not in stored and stored.keys() & layout.REQUEST_MARKS:
            message = "nothing was judged, because the file is not a bundle, but a request, an answer or their record"
            raise OtherVersion(message, fix="use quorate verify")
        self._stored = stored
        self.large_folder = large_folder
        self._contents: dict[str, Content] = {}
        self.heads: dict[str, bytes] = {}
        recipe_text = self._read_document(layout.RECIPE)
        self.recipe = decode_recipe(recipe_text)
        outcome_text = self._read_document(layout.OUTCOME)
        self.outcome = decode_outcome(outcome_text, self.recipe)
        self.recipe_sha256 = sha256_of(recipe_text)
        self.outcome_sha256 = sha256_of(outcome_text)
        self.id = sha256_of((self.recipe_sha256 + self.outcome_sha256).encode())
        listed = self._list_expected_files()
        self._restore_names(listed)
        self.signatures = self._list_evidence(layout.SIGNATURES, layout.SIGNATURES_MAX)
        self.receipts = self._list_evidence(layout.RECEIPTS, layout.RECEIPTS_MAX)
        self._check_git_attributes()
        self._require_same_names(listed)
        for name, content in listed.items():
            self._check_content(name, content)
        self._contents |= listed

    @classmethod
    def in_memory(cls, files: Mapping[str, bytes], large_folder: Path) -> Bundle:
        """Return a checked bundle of `files` (content by name) that are not written yet. Raises BadBundle."""
        return cls({name: StoredFile(len(data), partial(iter, [data])) for name, data in files.items()}, large_folder)

    def with_evidence(self, name: str, data: bytes) -> Bundle:
        """Return an in-memory copy with the signature or receipt file `name` added, to verify it before writing."""
        other = copy.copy(self)
        other._stored = {**self._stored, name: StoredFile(len(data), partial(iter, [data]))}
        other._contents = {**self._contents, name: content_of(data)}
        return other

    @property
    def contents(self) -> dict[str, Content]:
        """The digest and size of each file by name, except files that tools such as a file manager have added."""
        return dict(self._contents)

    @property
    def large_files(self) -> dict[str, InputFile | OutputFile]:
        """The large inputs and outputs that are stored beside the bundle and not in it, by `in/PATH` and `out/PATH`."""
        inputs = {layout.INPUTS + file.path: file for file in self.recipe.large_inputs}
        return {**inputs, **{layout.OUTPUTS + file.path: file for file in self.outcome.files if file.beside}}

    @cached_property
    def large_copies(self) -> dict[str, StampedFile]:
        """The large files that are present beside the bundle, by name, each checked against its digest.

        Raises BadBundle if one of them differs, or UnreadableFile.
        """
        copies = {}
        for name, file in self.large_files.items():
            place = self.large_folder / name_large_file(file)
            if not os.path.lexists(place):
                continue
            copies[name] = stamp_file(place)
            if not copies[name].has_content_of(file):
                message = printable(f"the file was changed or cut off, so it is not the large file {name[-200:]}")
                raise _build_file_error(
                    str(place), message, "get a new copy of this file (git lfs pull, if it is in Git LFS)"
                )
        return copies

    def blocks(self, name: str) -> Iterator[bytes]:
        """Yield the content of a file. Raises BadBundle at its end if it has changed since it was checked."""
        digest = hashlib.sha256()
        for block in self._stored[name].blocks():
            digest.update(block)
            yield block
        if digest.hexdigest() != self._contents[name].sha256:
            raise _build_file_error(name, "the file has changed while it was being read", "check the bundle again")

    def read(self, name: str) -> bytes:
        """Return the content of a file. Raises BadBundle if it has changed since it was checked."""
        return b"".join(self.blocks(name))

    def require_size_of_job(self) -> None:
        """Raise TooLarge if the files would not fit into a job, and so should not be read into memory."""
        folders = (layout.WHEELS, layout.SOURCES)
        size_bytes = sum(one.size_bytes for name, one in self._contents.items() if not name.startswith(folders))
        packages_bytes = sum(one.size_bytes for name, one in self._contents.items() if name.startswith(folders))
        if size_bytes > _JOB_BYTES_MAX or packages_bytes > WHEELS_BYTES_MAX:
            limit = f"{_JOB_BYTES_MAX:,} bytes"
            raise TooLarge(
                f"the bundle's files have {size_bytes:,} bytes, which is more than a job can hold",
                field="bundle",
                limit=limit,
                fix="upgrade Quorate",
            )

    def read_inputs(self) -> dict[str, bytes]:
        """Return the inputs that are neither withheld nor large, by their paths in the job."""
        return {one.path: self.read(layout.INPUTS + one.path) for one in self.recipe.zipped_inputs}

    def read_outputs(self) -> dict[str, bytes]:
        """Return the content of the output files in the bundle, by path. Large and withheld ones are left out."""
        return {one.path: self.read(layout.OUTPUTS + one.path) for one in self.outcome.zipped_files}

    def read_stdin(self) -> bytes:
        return self.read(layout.STDIN) if self.recipe.stdin.size_bytes else b""

    def read_wheels(self) -> dict[str, bytes]:
        """Return the wheels that the bundle contains, by file name."""
        return {wheel.file_name: self.read(layout.WHEELS + wheel.file_name) for wheel in self.recipe.carried_wheels}

    def read_sources(self) -> dict[str, bytes]:
        """Return the source archives that the bundle contains, by their SHA-256."""
        return {build.source.sha256: self.read(build.carried_path) for build in self.recipe.carried_builds}

    def _read_document(self, name: str) -> bytes:
        """Read the small file `name`, and record its digest. Raises BadBundle if missing, too large or altered."""
        if name not in self._stored:
            raise _build_file_error(
                name, "the file is missing", f"pass the zip or the directory that has {layout.RECIPE} at its top"
            )
        if self._stored[name].size_bytes > layout.DOCUMENT_BYTES_MAX:
            raise BadBundle(
                "the file is too large", field=printable(name), limit=f"{layout.DOCUMENT_BYTES_MAX:,} bytes"
            )
        data = b"".join(self._stored[name].blocks())
        if data.startswith(_LFS_POINTER):
            raise _build_file_error(name, "the file is only a Git LFS pointer", "run git lfs pull")
        if b"\r\n" in data:
            raise _build_file_error(name, "the file has Windows line endings, probably from git", _LINE_END_FIX)
        self._contents[name] = content_of(data)
        return data

    def _list_expected_files(self) -> dict[str, Content]:
        """Return the digest and size of each file that the bundle must contain, by name. `crate` is RO-Crate
        metadata."""
        recipe = self.recipe
        outcome = self.outcome
        listed = {layout.STDOUT: outcome.stdout}
        if recipe.stdin != content_of(b""):
            listed[layout.STDIN] = recipe.stdin
        if outcome.log:
            listed[layout.LOG] = outcome.log
        if outcome.crate:
            listed[layout.CRATE] = outcome.crate
        for file in recipe.zipped_inputs:
            listed[layout.INPUTS + file.path] = Content(file.sha256, file.size_bytes or 0)
        for wheel in recipe.carried_wheels:
            listed[layout.WHEELS + wheel.file_name] = Content(wheel.sha256, wheel.size_bytes)
        for build in recipe.carried_builds:
            listed[build.carried_path] = build.source
        for output in outcome.zipped_files:
            listed[layout.OUTPUTS + output.path] = Content(output.sha256, output.size_bytes or 0)
        return listed

    def _restore_names(self, listed: dict[str, Content]) -> None:
        """Match stored names to listed ones that differ only in Unicode normalization.

        macOS may store `é` as `e` and an accent, and git may join the two again. `listed` has the files that the bundle
        must contain. The stored files are renamed in memory only.
        """
        unlisted = {unicodedata.normalize("NFC", name): name for name in self._stored.keys() - listed.keys()}
        for name in listed.keys() - self._stored.keys():
            if other := unlisted.pop(unicodedata.normalize("NFC", name), None):
                self._stored[name] = self._stored.pop(other)

    def _list_evidence(self, folder: str, count_max: int) -> list[str]:
        """Return the names of the signature or receipt files in the bundle's directory `folder`.

        Raises BadBundle if there are more than `count_max`, or if a name is not the hash of its file's content.
        """
        names = sorted(name for name in self._stored if name.startswith(folder) and not is_added_by_tool(name))
        if len(names) > count_max:
            raise BadBundle(
                f"the directory has {len(names):,} files, which is too many", field=folder, limit=str(count_max)
            )
        for name in names:
            if name_by_content(folder, self._read_document(name)) != name:
                raise _build_file_error(name, "the file was changed, renamed or added", NEW_COPY)
        return names

    def _check_git_attributes(self) -> None:
        """Raise BadBundle if `.gitattributes` is present and differs from the one that Quorate writes."""
        if stored := self._stored.get(layout.GIT_ATTRIBUTES):
            expected = layout.GIT_ATTRIBUTES_TEXT
            if stored.size_bytes != len(expected) or self._read_document(layout.GIT_ATTRIBUTES) != expected:
                raise _build_file_error(layout.GIT_ATTRIBUTES, "the file was changed", NEW_COPY)

    def _require_same_names(self, listed: dict[str, Content]) -> None:
        """Raise BadBundle if a listed file is missing, or if an unlisted one was added."""
        if missing := sorted(listed.keys() - self._stored.keys()):
            cause = "; a file manager may have skipped hidden files" if "/." in missing[0] else ""
            fix = f"{NEW_COPY}; in git, .gitignore may have left the file out"
            raise _build_file_error(missing[0], f"the file is missing{_count_others(missing)}{cause}", fix)
        others = self._stored.keys() - listed.keys() - self._contents.keys()
        if added := sorted(name for name in others if not is_added_by_tool(name)):
            raise _build_file_error(added[0], f"the file was added{_count_others(added)}", f"remove it, or {NEW_COPY}")

    def _check_content(self, name: str, content: Content) -> None:
        """Raise BadBundle unless the file has this size and digest. Record its first bytes in `heads`."""
        stored = self._stored[name]
        digest = hashlib.sha256()
        self.heads[name] = b""
        if stored.size_bytes == content.size_bytes:
            for block in stored.blocks():
                self.heads[name] = self.heads[name] or block[:HEAD_BYTES]
                digest.update(block)
            if digest.hexdigest() == content.sha256:
                return
        raise _explain_change(name, stored, content)


@contextlib.contextmanager
def open_bundle(path: Path) -> Iterator[Bundle]:
    """Open a zip or a directory as a bundle, and check its files against their digests, but not its signatures.

    Raises BadBundle, OtherVersion or UnreadableFile.
    """
    with list_files(path) as stored:
        yield Bundle(stored, locate_large_folder(path))


def _explain_change(name: str, stored: StoredFile, content: Content) -> BadBundle:
    """Return the error for a changed file, naming Git LFS or line endings if they are the cause."""
    data = b"".join(stored.blocks()) if stored.size_bytes <= _LINE_END_BYTES_MAX else b""
    if data.startswith(_LFS_POINTER):
        return _build_file_error(name, "the file is only a Git LFS pointer", "run git lfs pull")
    unix = data.replace(b"\r\n", b"\n")
    if b"\n" in data and content.sha256 in (sha256_of(unix), sha256_of(unix.replace(b"\n", b"\r\n"))):
        return _build_file_error(
            name, "the file has other line endings than it was signed with, probably from git", _LINE_END_FIX
        )
    return _build_file_error(name, "the file was changed", NEW_COPY)


def _count_others(names: list[str]) -> str:
    """Return " (the first of N)" for an error about the first of several files, or else an empty string."""
    return f" (the first of {len(names):,})" if names[1:] else ""


def _build_file_error(name: str, message: str, fix: str) -> BadBundle:
    return BadBundle(message, field=printable(name[-200:]), fix=fix)
