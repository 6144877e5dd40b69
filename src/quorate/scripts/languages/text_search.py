"""Searches the text of a script for the names of files and directories. Each language builds on these functions.

The search only avoids reruns: a job records the files that the search missed, and then runs again with them.
"""

from __future__ import annotations

import glob
import os
import re
from collections.abc import Callable, Iterable, Iterator
from functools import cache
from itertools import islice
from pathlib import Path
from typing import Literal, NamedTuple, TypeAlias

from quorate.files.operating_system import is_remote_path, normal_path, relative_path
from quorate.model.runs.workspace import FILES_MAX
from quorate.model.text_encodings import plain_bytes
from quorate.model.units import MIB
from quorate.scripts.excluded_files import Sieve

SOURCE_BYTES_MAX = 4 * MIB


NAMES_MAX = 5_000
FOLDERS_MAX = 32
NAME_CHARACTERS_MAX = 200


LINE_CHARACTERS_MAX = 2_000
"""The rest of a longer line is not searched, which keeps the time of each pattern linear in the size of the text."""


_CODE_BEFORE_COMMENT = re.compile(r"""((?:[^"'#]|"[^"]*"|'[^']*'|(?<=\S)#|^#!)*+)#""")


_EXCLUSION = re.compile(r"--(exclude|ignore)[\w-]*[= ]\S+")


QUOTED = re.compile(r"""\\?"([^"\\\n]{1,200})\\?"|'([^'\n]{1,200})'""")


_WRITES = re.compile(r"\b(f?write[\w.]{0,20}|save(RDS|fig|\.image)?|ggsave|sink|pdf|png|jpeg|tiff|svg|to_\w+) ?\(")


_LISTS = re.compile(r"\b(list\.files|dir|dir_ls|listdir) ?\(")


Use: TypeAlias = Literal["read", "write", "list"]
"""What a line of a script seems to do with a name."""


class NamedFiles(NamedTuple):
    """The existing files and directories that a script names, relative to the current directory.

    The script names the `stated` files in full. The `matched` files fit a pattern, or are in a directory that it lists.
    """

    stated: list[Path]
    matched: list[Path]
    folders: list[Path]


def text_of(content: bytes) -> str:
    """Return the source without its comments."""
    lines = plain_bytes(content[:SOURCE_BYTES_MAX]).decode(errors="replace").split("\n")
    shortened = (line[:LINE_CHARACTERS_MAX] for line in lines)
    return "\n".join(code[1] if (code := _CODE_BEFORE_COMMENT.match(line)) else line for line in shortened)


def find_quoted_files(source: Path, text: str, kind: str | None) -> NamedFiles:
    """Return the files that a script names in quotes. This is the default for a language without its own search."""
    return find_named_files(list_quoted_names(text), list_start_folders(source))


def list_start_folders(source: Path) -> list[Path]:
    """Return the directories to which names in the script may be relative: the current one, then the script's own."""
    return list(dict.fromkeys((Path(), Path(relative_path(source.parent)))))


def split_lines(text: str) -> Iterator[tuple[str, list[str]]]:
    """Yield each line, with `--exclude` and `--ignore` options removed, together with its quoted strings."""
    for line in _EXCLUSION.sub("", text).splitlines():
        yield line, [double or single for double, single in QUOTED.findall(line)]


def list_quoted_names(
    text: str, compose: Callable[[str, list[str]], list[str]] = lambda line, quoted: []
) -> Iterator[tuple[str, Use]]:
    """Yield each quoted string that may be a relative path, with the way in which its line seems to use it.

    `compose` takes a line and its strings, and returns patterns for the names that the line builds from them.
    """
    for line, quoted in split_lines(text):
        use: Use = "write" if _WRITES.search(line) else "list" if _LISTS.search(line) else "read"
        commands = (word for one in quoted if " " in one for word in one.split() if "." in word[1:-1])
        yield from ((name, use) for name in keep_relative((*quoted, *commands, *compose(line, quoted))))


def find_named_files(candidates: Iterable[tuple[str, Use]], bases: list[Path]) -> NamedFiles:
    """Return the files and directories that exist under the candidate names.

    A name may be relative to one of the `bases`, or to a directory that another name refers to.
    """
    names = list(islice(dict.fromkeys(candidates), NAMES_MAX))
    folders = _find_folders(bases, [name for name, _ in names])
    found = NamedFiles([], [], [folder for folder in folders if folder.parts[:1] != ("..",)])
    for name, use in names:
        for base in (*bases, *folders) if use != "write" else ():
            path = Path(normal_path(base / name))
            if _keep_ordinary([path]):
                found.stated.append(path)
            elif use == "list" and base in bases and os.path.isdir(path):
                found.matched.extend(find_matches(path, "*"))
            elif "*" in name and base in bases and re.search(r"[^\W_]", name):
                found.matched.extend(find_matches(base, name))
    return found


def keep_relative(names: Iterable[str]) -> Iterator[str]:
    short = (name for name in names if 0 < len(name) <= NAME_CHARACTERS_MAX and "\0" not in name)
    return (name for name in short if name[0] not in "/~" and not is_remote_path(name))


def _find_folders(bases: list[Path], names: list[str]) -> list[Path]:
    """Return the directories that the names refer to or are in, including pairs such as `file.path("data", "raw")`."""
    candidates = {part: None for name in names for part in (name, os.path.dirname(name)) if part.strip("./")}
    found: dict[Path, None] = {}
    for starts in (bases, found):
        for path in [Path(normal_path(base / name)) for base in starts for name in candidates]:
            is_new = len(found) < FOLDERS_MAX and path.name.strip(".") and os.path.isdir(path)
            if is_new and all(Sieve().passes(one, Path(), is_folder=True) for one in (path, *path.parents[:-1])):
                found[path] = None
    return list(found)


def find_matches(folder: Path, pattern: str) -> list[Path]:
    names = islice(glob.iglob(glob.escape(pattern).replace("[*]", "*"), root_dir=folder), FILES_MAX + 1)
    return _keep_ordinary(Path(normal_path(os.path.join(folder, name))) for name in sorted(names))


def _keep_ordinary(paths: Iterable[Path]) -> list[Path]:
    """Return the files that neither hold secrets nor are in a tool directory such as `.git`.

    A mention in a script does not prove that a file is read, so the excluded files are sent only if the user names them
    or a run has tried to open them.
    """
    sieve = Sieve()
    here = Path()

    @cache
    def is_plain(folder: str) -> bool:
        return all(sieve.passes(one, here, is_folder=True) for one in (Path(folder), *Path(folder).parents)[:-1])

    files = (path for path in paths if os.path.isfile(path) and is_plain(os.path.dirname(path)))
    return [file for file in files if sieve.passes(file, here, is_folder=False)]
