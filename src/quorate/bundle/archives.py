"""Finds a bundle in a download from a data archive: a zip or a directory that contains it among other files."""

from __future__ import annotations

import contextlib
import os
import re
import tempfile
import unicodedata
from collections.abc import Collection, Iterator, Mapping
from itertools import islice
from pathlib import Path
from typing import NamedTuple

from quorate.bundle.format import OUTCOME, RECIPE, REQUEST_MARKS
from quorate.bundle.large_folder import locate_large_folder
from quorate.bundle.listing import ENTRIES_MAX, StoredFile, is_added_by_tool, is_bundle, list_files
from quorate.errors import BadBundle, UnreadableFile
from quorate.files.disk_names import require_plain_names
from quorate.files.file_formatting import printable, some
from quorate.model.units import MIB

INNER_BYTES_FREE = 16 * MIB
INNER_RATIO_MAX = 4
"""Against zip bombs, nested zips may total `INNER_BYTES_FREE` plus this multiple of the outer zip's size."""
_MARKS = (RECIPE, OUTCOME, *REQUEST_MARKS)
_SIGNATURE = re.compile(r"(|.*/)signatures/[0-9a-f]{16}\.json", re.DOTALL)
"""Like the files in `_MARKS`, a signature marks a bundle. Otherwise one that lost its documents would be passed over
for an intact copy elsewhere."""
_INVISIBLE = re.compile(r"[\x00-\x1f\x7f\u200c-\u200f\u202a-\u202e\u206a-\u206f\ufeff]")
_PROJECT_METADATA = re.compile(r"(\.zenodo|codemeta|datapackage|package(-lock)?|ro-crate-metadata)\.json")
_DEPTH_MAX = 200
_UNPACK = "unpack the archive, and pass the bundle itself"


class FoundBundle(NamedTuple):
    """The `path` of a bundle. If the bundle was found among other files, `inner` is its relative path there."""

    path: Path
    inner: str = ""


@contextlib.contextmanager
def find_bundle(path: Path) -> Iterator[FoundBundle]:
    """Yield the only bundle in a zip or a directory, or `path` itself if that is a bundle or contains none.

    A bundle from a zip is a temporary copy, with its large files. Raises UnreadableFile if there are several.
    """
    with contextlib.ExitStack() as stack:
        found = FoundBundle(path)
        if path.is_dir():
            found = _search_directory(path) or found
        elif path.name.lower().endswith((".tar", ".tar.gz", ".tgz", ".tar.xz", ".tar.bz2", ".7z")) and not is_bundle(
            path
        ):
            raise UnreadableFile(f"nothing was judged, because {path} is not a zip", field="bundle", fix=_UNPACK)
        elif path.is_file():
            stored: Mapping[str, StoredFile] = {}
            with contextlib.suppress(BadBundle, UnreadableFile):  # verifying the file reports these later
                stored = stack.enter_context(list_files(path, allows_links=True))
            if stored and not _has_mark(stored):
                folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="quorate-")))
                found = _search_zip(path, stored, folder) or found
        yield found


def may_hold_receipts(path: Path) -> bool:
    """Return whether a directory has files that may be receipts, even damaged ones, which a bundle must not mask."""
    return path.is_dir() and not all(_PROJECT_METADATA.fullmatch(file.name) for file in path.glob("*.json"))


def _has_mark(names: Collection[str]) -> bool:
    return any(name in _MARKS or ((found := _SIGNATURE.fullmatch(name)) and not found[1]) for name in names)


def _search_directory(top: Path) -> FoundBundle | None:
    if any(os.path.lexists(top / mark) for mark in _MARKS):
        return None
    names = list(islice(_walk_visible(top), ENTRIES_MAX + 1))
    if names[ENTRIES_MAX:]:
        message = f"{top} has too many files to search it for a bundle"
        raise UnreadableFile(message, field="bundle", limit=f"{ENTRIES_MAX:,} files", fix="pass the bundle itself")
    if _has_mark(names):
        return None
    folders, zips = _list_candidates(names)
    return _choose(top, [*folders, *(name for name in zips if _is_bundle_zip(top / name))], "pass one of them")


def _walk_visible(top: Path) -> Iterator[str]:
    for folder, below, files in os.walk(top):
        below[:] = [name for name in below if not name.startswith(".")]
        yield from (Path(folder, name).relative_to(top).as_posix() for name in files)


def _search_zip(path: Path, stored: Mapping[str, StoredFile], folder: Path) -> FoundBundle | None:
    candidates, zips = _list_candidates(stored)
    zips = [name for name in zips if not stored[name].is_link]
    if sum(stored[name].size_bytes for name in zips) > INNER_BYTES_FREE + INNER_RATIO_MAX * path.stat().st_size:
        raise UnreadableFile(f"the zips in {path} are too large to search them", field="bundle", fix=_UNPACK)
    for name in zips:
        _unpack(stored[name], "inner.zip", folder)
        candidates += [name] if _is_bundle_zip(folder / "inner.zip") else []
        (folder / "inner.zip").unlink()
    if not (found := _choose(folder, candidates, "unpack the archive, and pass one of them")):
        return None
    tops = (f"{found.inner}/", f"{locate_large_folder(Path(found.inner)).as_posix()}/")
    folded_tops = tuple(map(_fold, tops))
    for name, file in stored.items():
        folded = _fold(f"{name}/")
        if f"{name}/".startswith(tops) and not file.is_link:
            _unpack(file, name, folder)
        elif folded.startswith(folded_tops) or folded_tops[0].startswith(folded):
            # Otherwise a reader who unpacks the archive could get different files from those that were checked.
            message = printable(f"{name[-200:]} is a link in the bundle, or would be unpacked over it")
            raise UnreadableFile(message, field="bundle", fix=_UNPACK)
    return found


def _fold(name: str) -> str:
    """Return a name without the differences that unzip, macOS or Windows ignore."""
    folded = _INVISIBLE.sub("", unicodedata.normalize("NFKC", name)).upper().lower()
    return "".join(f"{kept}/" for part in folded.split("/") if (kept := part.rstrip(". ")))


def _list_candidates(names: Collection[str]) -> tuple[list[str], list[str]]:
    """Return the directories that are bundles or requests to run code on private data, and the zips. Anything inside
    such a directory is skipped."""
    own = {name for name in names if not is_added_by_tool(name) and not re.search(r"(^|/)\.[^/]*/", name)}
    tops = {name.removesuffix(mark) for name in own for mark in REQUEST_MARKS if name.endswith(f"/{mark}")}
    parents = (name.removesuffix(RECIPE) for name in own if name.endswith(f"/{RECIPE}"))
    tops |= {parent for parent in parents if parent + OUTCOME in own}
    tops |= {found[1] for name in own if (found := _SIGNATURE.fullmatch(name))}
    folders: list[str] = []
    zips = []
    for name in sorted({*tops, *(name for name in own if name.lower().endswith(".zip"))}):
        if folders and name.startswith(f"{folders[-1]}/"):
            continue
        if name in tops:
            folders.append(name[:-1])
        else:
            zips.append(name)
    return folders, zips


def _is_bundle_zip(path: Path) -> bool:
    """Return whether a zip is a bundle, even a damaged one, and not an archive around one."""
    with contextlib.suppress(BadBundle, UnreadableFile), list_files(path, allows_links=True) as stored:
        return _has_mark(stored)
    return is_bundle(path)


def _choose(top: Path, candidates: list[str], fix: str) -> FoundBundle | None:
    if candidates[1:]:
        message = f"nothing was judged, because there are {len(candidates):,} bundles: {some(sorted(candidates), 10)}"
        raise UnreadableFile(message, field="bundle", fix=fix)
    return FoundBundle(top / candidates[0], candidates[0]) if candidates else None


def _unpack(file: StoredFile, name: str, folder: Path) -> None:
    """Write a file of the archive below `folder`."""
    require_plain_names([name], "bundle")
    if name.count("/") > _DEPTH_MAX:
        raise UnreadableFile(f"cannot unpack {name[-200:]!a}", field="bundle", fix=_UNPACK)
    try:
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        with (folder / name).open("xb") as target:
            target.writelines(file.blocks())
    except (OSError, BadBundle) as error:
        cause = error.strerror if isinstance(error, OSError) else "the archive is damaged"
        raise UnreadableFile(printable(f"cannot unpack {name[-200:]}: {cause}"), field="bundle", fix=_UNPACK) from None
