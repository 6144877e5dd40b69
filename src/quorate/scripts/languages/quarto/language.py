"""Defines Quarto as a `Language`. A document's chunks contain R, Python or shell code."""

from __future__ import annotations

from pathlib import Path

from quorate.scripts.languages.r.files import find_files as find_files_of_r
from quorate.scripts.languages.record import Language, StepType
from quorate.scripts.languages.text_search import NamedFiles

PROJECT_FILES = ("_quarto.yml", "_quarto.yaml")


def _list_commands(text: str) -> str:
    """Return shell text that names the programs which the document needs. With R code, Quarto needs no Jupyter."""
    from quorate.scripts.languages.r.markdown import read_document  # lazy: only Quarto jobs need it

    chunks = [chunk for chunk in read_document(text, is_sure=True).chunks if chunk.engine in ("r", "python", "bash")]
    engines = {chunk.engine for chunk in chunks}
    runner = "Rscript" if "r" in engines else "jupyter\npython -m yaml" if "python" in engines else ""
    others = (f"{chunk.engine}\n{chunk.code}" for chunk in chunks if chunk.engine != "r")
    return "\n".join(["quarto", runner, *others])


def _find_files(source: Path, text: str, kind: str | None) -> NamedFiles:
    found = find_files_of_r(source, text, kind)
    found.stated.extend(path for top in source.parents for name in PROJECT_FILES if (path := top / name).is_file())
    return found


QUARTO = Language(
    name="Quarto",
    interpreter="",
    step_types=(
        StepType(
            kind="quarto",
            title="a Quarto document",
            suffixes=(".qmd",),
            launcher="NO_COLOR=1 exec quarto render",
            own_command="quarto render",
            list_commands=_list_commands,
        ),
    ),
    find_files=_find_files,
)
