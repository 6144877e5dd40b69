"""Rejects a job before its run if a step needs licensed software, and finds the documents that need LaTeX.

These checks only save time, because the run also reports when a script starts such a program.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence
from pathlib import PurePath

from quorate.errors import BadScript, InvalidField
from quorate.guest.starter.step_failures import LICENSED_FIX
from quorate.scripts.languages.latex.language import LATEX_PROGRAMS
from quorate.scripts.languages.launchers import COMMAND_SUFFIX, LAUNCHER_SUFFIX
from quorate.scripts.languages.octave.language import OCTAVE_VARIABLE
from quorate.scripts.languages.quarto.language import PROJECT_FILES
from quorate.scripts.languages.text_search import text_of
from quorate.scripts.steps.job_step import JobStep

RENDER_VARIABLE = "QUORATE_RENDER_TO"
"""`--render-to` sets this variable of the job."""
RENDER_FORMATS = ("typst", "html", "docx")
_LATEX_FORMAT = re.compile(
    r"(\w+::)?(pdf_document2?|pdf_book|beamer_presentation2?|tufte_(handout|book)2?|apa6_pdf)|rticles::\w+"
    r"|([\w-]+-)?(pdf|beamer)"
)
_HEADER = re.compile(r"\s*---[ \t]*\n(.*?)\n(?:---|\.\.\.)[ \t]*$", re.DOTALL | re.MULTILINE)
_FORMATS = re.compile(r"(?m)^format *:(.*)((?:\n(?:[ \t].*)?)*)")


def variables_for(render_to: str, octave: bool) -> dict[str, str]:
    """Return the job variables for `--render-to` and `--octave`. Readers of a bundle can see them."""
    return {name: value for name, value in ((RENDER_VARIABLE, render_to), (OCTAVE_VARIABLE, octave and "1")) if value}


def require_runnable(steps: Sequence[JobStep], variables: Mapping[str, str]) -> None:
    """Raise a UserError for a step that cannot run."""
    if (chosen := variables.get(RENDER_VARIABLE)) and chosen not in RENDER_FORMATS:
        message = f"a document cannot be rendered to {chosen[:40]!r}"
        raise InvalidField(message, field="render-to", limit=", ".join(RENDER_FORMATS), fix="choose one of them")
    for step in steps:
        if step.kind == "octave" and not variables.get(OCTAVE_VARIABLE):
            fix = "put --octave before the program's name to run it with Octave, whose results may differ"
            raise BadScript("a job cannot run MATLAB, which needs a licence", field=step.path, fix=fix)


def starts_latex(
    steps: Sequence[JobStep], files: Mapping[str, bytes], variables: Mapping[str, str], arguments: Sequence[str]
) -> bool:
    """Return whether a step certainly starts LaTeX. `arguments` are those of the first step.

    A Makefile often has an unused target for the paper, so other jobs get TeX Live only after a run has lacked it.
    """
    for number, step in enumerate(steps):
        if step.kind == "latex" or step.path.removesuffix(COMMAND_SUFFIX + LAUNCHER_SUFFIX) in LATEX_PROGRAMS:
            return True
        words = (*step.arguments, *(() if number else arguments))
        has_format = step.kind == "quarto" and any(word == "-t" or word.startswith("--to") for word in words)
        is_chosen = has_format or RENDER_VARIABLE in variables
        if not is_chosen and any(map(_LATEX_FORMAT.fullmatch, _list_formats(step, files))):
            return True
    return False


def refuse_licensed_file(program: str) -> None:
    """Raise BadScript if the file is code for Stata, Mplus, SAS or SPSS."""
    names = {".do": "Stata", ".ado": "Stata", ".inp": "Mplus", ".sas": "SAS", ".sps": "SPSS", ".mlx": "MATLAB"}
    if name := names.get(PurePath(program).suffix.lower()):
        raise BadScript(f"a job cannot run {name}, which needs a licence", field=program, fix=LICENSED_FIX)


def _list_formats(step: JobStep, files: Mapping[str, bytes]) -> Iterator[str]:
    """Yield the step's output formats: R Markdown's first, or all in a Quarto header or else in its project file."""
    if step.kind == "r_markdown":
        from quorate.scripts.languages.r.markdown import read_document  # lazy: only R Markdown needs it

        yield read_document(text_of(step.files[step.path]), is_sure=True).output_format
    elif step.kind == "quarto":
        header = _HEADER.match(text_of(step.files[step.path]))
        of_project = (files.get(str(top / name), b"") for top in PurePath(step.path).parents for name in PROJECT_FILES)
        texts = (header[1] if header else "", *map(text_of, of_project))
        if found := next(filter(None, map(_FORMATS.search, texts)), None):
            keys = re.findall(r"(?m)^([ \t]+)(?:- )?([\w-]+)", found[2])
            yield from re.findall(r"[\w-]+", found[1].partition("#")[0])
            yield from (name for indent, name in keys if indent == keys[0][0])
