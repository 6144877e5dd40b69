"""Compares what TeX has looked for in a run with the author's own installation, and explains why TeX has stopped."""

from __future__ import annotations

import os
import re
import shutil
import subprocess
from collections.abc import Collection, Iterator
from pathlib import Path

from quorate.execute.native.step_chain import list_recorded
from quorate.execute.packages.debian import TEXLIVE_YEAR
from quorate.files.file_formatting import printable, some
from quorate.files.job_paths import name_of
from quorate.files.user_notes import ImportantNote
from quorate.guest.starter.latex import LOG_SUFFIXES, TEX_INPUTS
from quorate.publishing.progress import Progress
from quorate.publishing.projects.outside_files import OutsideFiles
from quorate.publishing.projects.project_results import ProjectRun

SEARCH_S = 20
LOG_END_BYTES = 8000
_INPUT_NAME = re.compile(r"\w[\w.+-]*\.(sty|cls|clo|cfg|def|ldf|fd|rtx|tex|bib|bst|bbx|cbx|ist|otf|ttf|pdf|png|jpg)")
"""The metrics and maps of traditional fonts are left out, because a copy of one file does not install such a font."""
_LISTS_OF_PATHS = (".fls", ".fdb_latexmk", ".synctex.gz")
"""These by-products name directories of the author's machine, so they must not become inputs."""
_NOT_FOUND = re.compile(r"File `([^'\n]{1,200})' not found|couldn't open (?:style|database) file (\S{1,200})")
_NO_FONT = re.compile(r"Font \S+=(\S{1,80}?)(?: at \S+)? not loadable|Font (\S{1,80}) at \d+ not found")
_NO_SYSTEM_FONT = re.compile(r'The font "([^"\n]{1,80})" cannot be')
_WAITS = re.compile(r"cannot \\read from terminal|End of file on the terminal|Emergency stop\.\s+<read")


def find_tex_files(run: ProjectRun, progress: Progress) -> OutsideFiles:
    """Return the files that the author's TeX would have read in place of the job's, or that the job's TeX lacks."""
    sources: dict[str, Path] = {}
    supplied = run.list_recorded("tex_supplied")
    if supplied and shutil.which("kpsewhich"):
        sought = {*map(os.path.basename, run.list_recorded("missing")), *supplied}
        # A copy of a step's result would hide the new one from TeX.
        known = run.input_names | {name_of(path) for step in run.steps for path in step.outputs}
        try:
            found = _locate_own(sorted(filter(_INPUT_NAME.fullmatch, sought)), supplied)
            sources = {f"{TEX_INPUTS}/{path.name}": path for path in found if os.path.relpath(path) not in known}
        except (OSError, subprocess.SubprocessError):
            text = "kpsewhich did not answer, so it is unknown whether your own TeX tree has files for this run"
            progress("note", ImportantNote(f"{text}; if it does, copy them into {TEX_INPUTS}/"))
    for path, source in sources.items():
        if isinstance(copy := run.view.tree.files.get(path), bytes) and copy != source.read_bytes():
            text = f"the steps use {path}, which differs from your {source}; copy yours there to use it"
            progress("note", ImportantNote(printable(text)))
    lacked = {path: source for path, source in sources.items() if path not in run.view.tree.files}
    text = f"LaTeX ran without your {', '.join(map(os.path.realpath, lacked.values()))}"
    return OutsideFiles(lacked, TEX_INPUTS, text, any(path.endswith((".otf", ".ttf")) for path in lacked))


def _locate_own(names: Collection[str], supplied: Collection[str]) -> Iterator[Path]:
    """Yield the author's file for each name. Their distribution's version of a `supplied` file does not count."""
    distribution = _ask_kpsewhich("-expand-var=$TEXMFDIST:$TEXMFDEBIAN:$TEXMFSYSVAR:$TEXMFSYSCONFIG")[0].split(":")
    for place in _ask_kpsewhich(*names)[:-1]:
        is_distributed = any(place.startswith(f"{tree}/") for tree in distribution if tree)
        is_new = not (is_distributed and os.path.basename(place) in supplied)
        if is_new and _may_be_offered(Path(os.path.abspath(place))) and os.access(place, os.R_OK):
            yield Path(place)


def _may_be_offered(place: Path) -> bool:
    """Return whether to offer a copy. Project files qualify only outside TeX's default search path, and not as
    links."""
    if not place.is_relative_to(Path.cwd()):
        return True
    return place == place.resolve() and place.parent not in (Path.cwd(), Path.cwd() / TEX_INPUTS)


def _ask_kpsewhich(*words: str) -> list[str]:
    command = ("kpsewhich", "-progname=pdflatex", *words)
    done = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, timeout=SEARCH_S)
    return os.fsdecode(done.stdout).split("\n")


def list_lacked_by_products(run: ProjectRun) -> set[str]:
    """Return the hidden by-products that the run sought and did not create, such as a .bbl file without BibTeX."""
    rewritten = {path for step in run.steps for path in step.outputs}
    stems = {path.removesuffix(".aux") for path in rewritten if path.endswith(".aux")}
    cleaned = {stem for stem, suffix in map(os.path.splitext, rewritten) if suffix in (".pdf", ".dvi")} - stems
    rewritten.update(stem + suffix for stem in stems for suffix in LOG_SUFFIXES)  # the starter has removed those
    sought = {place.lstrip("/") for place in run.list_recorded("missing")}
    # A step that cleans up looks for all by-products of its document, but needs only the bibliography.
    needed = (one for one in run.view.by_products if one.endswith(".bbl") or os.path.splitext(one)[0] not in cleaned)
    lacked = {path for path in needed if name_of(path) in sought and not path.endswith(_LISTS_OF_PATHS)} - rewritten
    return set() if run.steps[-1].result.done.exit_code and run.list_recorded("tex_supplied") else lacked


def _list_later_labels(run: ProjectRun) -> list[str]:
    """Return the .aux files that the last writer of a PDF has looked for, and that only a later step has written."""
    last_writers = {path: step for step in run.steps for path in step.outputs if path.endswith(".pdf")}
    later: set[str] = set()
    found: set[str] = set()
    for step in reversed(run.steps):
        own = {name_of(path) for path in step.outputs if path.endswith(".aux")}
        if any(step is writer for writer in last_writers.values()):
            found |= (later - own) & {place.lstrip("/") for place in list_recorded(step.result.done, "missing")}
        later |= own
    return sorted(found)


def explain_tex_failure(run: ProjectRun) -> str:
    """Return the cause and the fix if TeX has stopped or left references open, where a plain run may not have."""
    done = run.steps[-1].result.done
    if not run.list_recorded("tex_supplied"):
        return ""
    if not done.exit_code:
        if names := _list_later_labels(run):
            cause = f"a document lacks the labels of {some(names)}, which only a later step writes"
            return f"{cause}; typeset that document again at the end"
        last_pass = done.output.rpartition(b"LaTeX2e <")[2]
        is_unfinished = run.view.by_products and b"Rerun to get cross-references right" in last_pass
        return "TeX did not see your old .aux file, and needs another pass; use latexmk" if is_unfinished else ""
    text = (done.output[-LOG_END_BYTES:] + done.log[-LOG_END_BYTES:]).decode(errors="replace")
    texlive = f"the job's TeX Live {TEXLIVE_YEAR}"
    if found := _NOT_FOUND.search(text):
        fix = f"let an earlier step write it, or put it beside the document or into {TEX_INPUTS}/"
        fix += "; --env TEXINPUTS passes your search path on" if "TEXINPUTS" in os.environ else ""
        return printable(f"TeX found {found[1] or found[2]} neither in the project nor in {texlive}; {fix}")
    if found := _NO_SYSTEM_FONT.search(text):
        return printable(f"the job lacks the font {found[1]}; copy it into {TEX_INPUTS}/ if its licence allows that")
    if found := _NO_FONT.search(text):
        return printable(f"{texlive} lacks the font {found[1] or found[2]}; use another, such as lmodern or mathptmx")
    if _WAITS.search(text):
        return "TeX waited for an answer, but a job has no terminal; write that value into the document"
    return ""
