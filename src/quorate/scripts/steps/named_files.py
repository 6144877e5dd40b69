"""Searches the text of R scripts, shell scripts, Makefiles and helper scripts for files, folders and programs.

This only saves runs. What the search misses, the job records, and then it runs again with it.
"""

from __future__ import annotations

import glob
import os
import re
from collections.abc import Iterable, Iterator
from itertools import islice
from pathlib import Path
from typing import NamedTuple

from quorate.model.text_encodings import plain_bytes
from quorate.model.units import MIB
from quorate.model.workspace import FILES_MAX
from quorate.scripts.excluded_files import Sieve
from quorate.scripts.steps.job_step import MAKEFILES, R_KINDS, kind_of_file

SOURCE_BYTES_MAX = 4 * MIB
NAMES_MAX, FOLDERS_MAX, NAME_CHARACTERS_MAX = 5_000, 32, 200
PYTHON_SUFFIXES = (".py", ".ipynb")
LINE_CHARACTERS_MAX = 2_000
"""The rest of a longer line is not searched, which keeps the time of each pattern linear in the size of the text."""
_CODE_BEFORE_COMMENT = re.compile(r"""((?:[^"'#]|"[^"]*"|'[^']*'|(?<=\S)#|^#!)*+)#""")
_EXCLUSION = re.compile(r"--(exclude|ignore)[\w-]*[= ]\S+")
_QUOTED = re.compile(r"""\\?"([^"\\\n]{1,200})\\?"|'([^'\n]{1,200})'""")
_VARIABLE = re.compile(r"\$\(\w+\)|\$\{[^}\n]{0,80}\}|\$\w+|%")
_WORD = re.compile(r"""[^\s"'`=<>|;&():,]+""")
_REDIRECTION = re.compile(r"(?<!>)>(?!>) *\S+")
_WRITES = re.compile(r"\b(f?write[\w.]{0,20}|save(RDS|fig|\.image)?|ggsave|sink|pdf|png|jpeg|tiff|svg|to_\w+) ?\(")
_LISTS = re.compile(r"\b(list\.files|dir|dir_ls|listdir) ?\(")
_COMMAND = re.compile(
    r"(?m)(?:^|[|;&`]|\$\((?:shell )?|\b(?:then|do|else|time|xargs|exec) |=)[ \t@+-]*([a-zA-Z][\w.+-]*)"
)
_BEHIND_TOOL = re.compile(
    r"\b(?:uv|poetry|pipenv|pdm|conda|(?:micro)?mamba) +run"
    r"(?: +(?:-[np]|--name|--prefix|--python) +\S+| +-\S*)*+ +(\S+)"
)
_IN_ENVIRONMENT = re.compile(
    r"""(?<![^\s"'`=;|&(@])([^\s"'`=;|&@]{1,200})/"""
    r"(?:bin/(activate|python[\d.]*|pip3?)|etc/profile\.d/conda\.sh)(?![\w.])"
)
_IN_BIN = re.compile(r"/bin/([a-zA-Z][\w.+-]*)")
_INLINE_IMPORT = re.compile(r"(?m)(?:\b(?:python[\d.]*|uv run) +-m +|(?:^|[\"';]) *(?:import|from) +)([a-zA-Z]\w*)")
_STARTS_MAKE = re.compile(r"""(?m)(^[\t@!]*|[;&|] *|[(\[]["'])make\b|\$[({]MAKE[)}]""")
_PASTED = re.compile(r"\b(?:paste0|str_c)\(([^()\n]{1,400})\)")
_PLACEHOLDER = re.compile(r"%\d{0,2}[sd]|\{\w{1,80}\}")
_PROJECT_ROOT = re.compile(r"\bhere\b|rprojroot")


class NamedFiles(NamedTuple):
    """All are relative to the current folder, and exist. The text has the whole name of the `stated` files; the
    `matched` ones fit a pattern, or are in a folder that it lists."""

    stated: list[Path]
    matched: list[Path]
    folders: list[Path]


def is_code(path: Path) -> bool:
    return path.suffix.lower() in PYTHON_SUFFIXES or kind_of_file(path) is not None


def text_of(content: bytes) -> str:
    """Return the source without its comments."""
    lines = plain_bytes(content[:SOURCE_BYTES_MAX]).decode(errors="replace").split("\n")
    shortened = (line[:LINE_CHARACTERS_MAX] for line in lines)
    return "\n".join(code[1] if (code := _CODE_BEFORE_COMMENT.match(line)) else line for line in shortened)


def files_named_in(source: Path, content: bytes, kind: str | None = None) -> NamedFiles:
    """A name may start from the current folder, from the folder of the source, or from a folder that the text names.
    Without `kind`, the name of the source says what it is."""
    kind, text = kind or kind_of_file(source), text_of(content)
    names = list(islice(dict.fromkeys(_names(text, kind)), NAMES_MAX))
    bases = list(dict.fromkeys((Path(), Path(os.path.relpath(source.parent)))))
    working_folder = bases[-1] if kind == "r_notebook" else Path()
    if kind == "r_notebook" and not _PROJECT_ROOT.search(text):
        bases = [working_folder]
    folders = _folders(bases, [name for name, _ in names])
    found = NamedFiles([], [], [folder for folder in folders if folder.parts[:1] != ("..",)])
    for name, use in names:
        for base in (*bases, *folders) if use != "write" else ():
            path = Path(os.path.normpath(base / name))
            if os.path.isfile(path) and _is_ordinary(path):
                found.stated.append(path)
            elif use == "list" and base in bases and os.path.isdir(path):
                found.matched.extend(_matches(path, "*"))
            elif "*" in name and base in bases and re.search(r"[^\W_]", name):
                found.matched.extend(_matches(base, name))
    if kind == "make":  # make lists its folder before it looks for any file there
        found.matched.extend(_matches(bases[-1], "*"))
    if kind in R_KINDS:
        found.stated.extend(filter(os.path.isfile, [working_folder / ".Rprofile"]))
        if _PROJECT_ROOT.search(text):
            roots = [*glob.glob("*.Rproj"), *glob.glob(".here")] or filter(os.path.isfile, ("renv.lock", "DESCRIPTION"))
            found.stated.extend(map(Path, roots))
            markers = (Path(os.path.relpath(folder / ".git")) for folder in (Path.cwd(), *Path.cwd().parents))
            found.folders.extend(islice(filter(os.path.isdir, markers), 1))  # it is created empty
    return found


def programs_named_in(text: str) -> set[str]:
    """Return the words that stand where a shell script or a Makefile would have the name of a program."""
    programs = {*_COMMAND.findall(text), *_BEHIND_TOOL.findall(text)}
    for folder in environments_named_in(text):  # the last name tells that the job uses the Python of this environment
        programs |= {*_IN_BIN.findall(text), f"{Path(folder).name}/bin/python"}
    return programs


def is_environment(folder: Path) -> bool:
    return os.path.isfile(folder / "pyvenv.cfg") or os.path.isdir(folder / "conda-meta")


def environments_named_in(text: str) -> list[str]:
    """Return the folders of virtual and conda environments that a shell script or a Makefile names."""
    found = []
    for folder, program in _IN_ENVIRONMENT.findall(text):
        folder = re.sub(r"^\$[({]?HOME[)}]?(?=/)", "~", folder)
        if not re.search(r"[$(){}#]", folder) and (program in ("", "activate") or "env" in Path(folder).name):
            found.append(folder)
    if "/bin/" in text:  # a variable may hold the name, or the folder above it
        words = islice(dict.fromkeys(_WORD.findall(_VARIABLE.sub(".", text.replace("$HOME", "~")))), NAMES_MAX)
        folders = (word.partition("/bin/")[0] for word in words if "\0" not in word)
        found += [folder for folder in folders if folder and is_environment(Path(os.path.expanduser(folder)))]
    return sorted({os.path.normpath(folder) for folder in found} - {".", "..", "/", "~"})


def modules_named_in(text: str) -> set[str]:
    """Return the modules that a shell script or a Makefile passes to `python -m`, or imports in inline Python."""
    return set(_INLINE_IMPORT.findall(text)) if re.search("(?i)python|uv run", text) else set()


def is_mentioned(path: str, text: str) -> bool:
    """Whether the text names this source file, or a pattern for the files with its suffix."""
    name, suffix = Path(path).name, Path(path).suffix
    if name in MAKEFILES:
        return bool(_STARTS_MAKE.search(text))
    module = re.escape(path.removesuffix(".py").replace("/", "."))
    is_module = suffix == ".py" and re.search(rf"""-m["', ]+{module}\b""", text)
    is_matched = suffix and re.search(rf"(\*|%|\$\w+|\$\{{\w+\}}|\\){re.escape(suffix)}\b", text)
    return name in text or bool(is_module or is_matched)


def _names(text: str, kind: str | None) -> Iterator[tuple[str, str]]:
    """Yield each text that may be a relative path, with what its line seems to do: read, write or list."""
    for line in _EXCLUSION.sub("", text).splitlines():
        use = "write" if _WRITES.search(line) else "list" if _LISTS.search(line) else "read"
        quoted = [double or single for double, single in _QUOTED.findall(line)]
        if kind in ("shell", "make"):
            written = [name.lstrip("> ").strip("\"'") for name in _REDIRECTION.findall(line)]
            yield from ((name, "write") for name in _relative(written))
            words = _WORD.findall(_VARIABLE.sub("*", _REDIRECTION.sub("", line)))
            # In "$HERE/clean.py", the variable most likely holds one of the folders that are tried anyway.
            words = [re.sub(r"^\*?/(?=.)", "", word) if word.startswith("*/") else word for word in words]
            yield from ((name, "read") for name in _relative((*quoted, *words)))
        else:
            commands = (word for one in quoted if " " in one for word in one.split() if "." in word[1:-1])
            patterns = _composed_patterns(line, quoted) if kind in R_KINDS else ()
            yield from ((name, use) for name in _relative((*quoted, *commands, *patterns)))


def _composed_patterns(line: str, quoted: list[str]) -> list[str]:
    """Return patterns for the names that R builds, as in `paste0("in/", month, ".csv")` or with `sprintf` and `glue`.
    Otherwise a loop over such files would need one run for each of them."""
    patterns = [_PLACEHOLDER.sub("*", text) for text in quoted]
    for arguments in _PASTED.findall(line):
        literals = (_QUOTED.fullmatch(argument.strip()) for argument in arguments.split(","))
        patterns.append("".join(found[1] or found[2] if found else "*" for found in literals))
    return [pattern for pattern in patterns if "*" in pattern and re.search(r"\.\w+$", pattern)]


def _relative(names: Iterable[str]) -> Iterator[str]:
    return (name for name in names if 0 < len(name) <= NAME_CHARACTERS_MAX and name[0] not in "/~" and "\0" not in name)


def _folders(bases: list[Path], names: list[str]) -> list[Path]:
    """Return the folders that the names lead to or through, also in two parts, as in `file.path("data", "raw")`."""
    candidates = {part: None for name in names for part in (name, os.path.dirname(name)) if part.strip("./")}
    found: dict[Path, None] = {}
    for starts in (bases, found):
        for path in [Path(os.path.normpath(base / name)) for base in starts for name in candidates]:
            is_new = len(found) < FOLDERS_MAX and path.name.strip(".") and os.path.isdir(path)
            if is_new and all(Sieve().passes(one, Path(), is_folder=True) for one in (path, *path.parents[:-1])):
                found[path] = None
    return list(found)


def _matches(folder: Path, pattern: str) -> Iterator[Path]:
    names = islice(glob.iglob(glob.escape(pattern).replace("[*]", "*"), root_dir=folder), FILES_MAX + 1)
    paths = (Path(os.path.normpath(folder / name)) for name in sorted(names))
    return (path for path in paths if os.path.isfile(path) and _is_ordinary(path))


def _is_ordinary(file: Path) -> bool:
    """A word in a text does not show that a file is read. So keys, and files in the folders of tools such as `.git`,
    are sent only if the user names them, or if a run has looked for them."""
    sieve = Sieve()
    is_in_plain_folder = all(sieve.passes(folder, Path(), is_folder=True) for folder in file.parents[:-1])
    return is_in_plain_folder and sieve.passes(file, Path(), is_folder=False)
