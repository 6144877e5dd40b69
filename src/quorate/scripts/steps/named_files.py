"""Distinguishes code from data by file name, and finds the files to which a script refers."""

from __future__ import annotations

import re
from pathlib import Path

from quorate.scripts.languages.shell.language import MAKEFILES
from quorate.scripts.languages.snakemake.language import SNAKEFILES, SNAKEMAKE_COMMAND
from quorate.scripts.languages.table import LANGUAGE_OF_KIND
from quorate.scripts.languages.text_search import NamedFiles, text_of
from quorate.scripts.steps.job_step import kind_of_file

PYTHON_SUFFIXES = (".py", ".ipynb")
_STARTS_MAKE = re.compile(r"""(?m)(^[\t@!]*|[;&|] *|[(\[]["'])make\b|\$[({]MAKE[)}]""")


def is_code(path: Path) -> bool:
    return path.suffix.lower() in PYTHON_SUFFIXES or kind_of_file(path) is not None


def files_named_in(source: Path, content: bytes, kind: str | None = None) -> NamedFiles:
    """Return the files that a script seems to read. If `kind` is None, it is inferred from the source file."""
    kind = kind or kind_of_file(source)
    return LANGUAGE_OF_KIND[kind or "python"].find_files(source, text_of(content), kind)


def is_mentioned(path: str, text: str) -> bool:
    """Return whether the text names this source file, or a pattern for the files with its suffix."""
    name = Path(path).name
    suffix = Path(path).suffix
    if name in MAKEFILES:
        return bool(_STARTS_MAKE.search(text))
    if name in SNAKEFILES and SNAKEMAKE_COMMAND in text:
        return True
    module = re.escape(path.removesuffix(".py").replace("/", "."))
    is_module = suffix == ".py" and re.search(rf"""-m["', ]+{module}\b""", text)
    is_matched = suffix and re.search(rf"(\*|%|\$\w+|\$\{{\w+\}}|\\){re.escape(suffix)}\b", text)
    return name in text or bool(is_module or is_matched)
