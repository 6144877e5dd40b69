"""Searches a shell script or a Makefile for the programs, environments and Python modules that it uses."""

from __future__ import annotations

import os
import re
from itertools import islice
from pathlib import Path

from quorate.files.operating_system import normal_path
from quorate.scripts.languages.shell.files import VARIABLE, WORD
from quorate.scripts.languages.text_search import NAMES_MAX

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


def programs_named_in(text: str) -> set[str]:
    """Return the words in command position in a shell script or a Makefile."""
    programs = {*_COMMAND.findall(text), *_BEHIND_TOOL.findall(text)}
    for folder in environments_named_in(text):  # the entry ENV/bin/python says that the job uses ENV's Python
        programs |= {*_IN_BIN.findall(text), f"{Path(folder).name}/bin/python"}
    return programs


def is_environment(folder: Path) -> bool:
    return os.path.isfile(folder / "pyvenv.cfg") or os.path.isdir(folder / "conda-meta")


def environments_named_in(text: str) -> list[str]:
    """Return the directories of the virtual and conda environments that a shell script or a Makefile names."""
    found = []
    for folder, program in _IN_ENVIRONMENT.findall(text):
        folder = re.sub(r"^\$[({]?HOME[)}]?(?=/)", "~", folder)
        if not re.search(r"[$(){}#]", folder) and (program in ("", "activate") or "env" in Path(folder).name):
            found.append(folder)
    if "/bin/" in text:  # a variable may hold the environment's directory or its parent
        words = islice(dict.fromkeys(WORD.findall(VARIABLE.sub(".", text.replace("$HOME", "~")))), NAMES_MAX)
        folders = (word.partition("/bin/")[0] for word in words if "\0" not in word)
        found += [folder for folder in folders if folder and is_environment(Path(os.path.expanduser(folder)))]
    return sorted({normal_path(folder) for folder in found} - {".", "..", "/", "~"})


def modules_named_in(text: str) -> set[str]:
    """Return the modules that a shell script or a Makefile passes to `python -m`, or imports in inline Python."""
    return set(_INLINE_IMPORT.findall(text)) if re.search("(?i)python|uv run", text) else set()
