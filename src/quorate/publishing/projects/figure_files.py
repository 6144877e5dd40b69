"""Finds the settings, styles and fonts that matplotlib would have used on the author's machine.

The module `matplotlib_files`, which runs inside the job, records which of them a run has requested.
"""

from __future__ import annotations

import contextlib
import os
import re
import subprocess
import sys
from collections.abc import Collection, Iterator
from pathlib import Path

from quorate.files.file_formatting import printable
from quorate.files.user_notes import ImportantNote
from quorate.guest.starter.matplotlib_files import MATPLOTLIB_CONFIG
from quorate.publishing.progress import Progress
from quorate.publishing.projects.outside_files import OutsideFiles
from quorate.publishing.projects.project_results import ProjectRun

FONT_LIST_S = 20
_SETTING = re.compile(rb"(?m)^[ \t]*(?!backend\b)\w")


def find_figure_files(run: ProjectRun, progress: Progress) -> OutsideFiles:
    """Return the author's files that matplotlib has lacked in the run."""
    settings = dict(_find_settings(run))
    for path, source in settings.items():
        if isinstance(copy := run.view.tree.files.get(path), bytes) and copy != source.read_bytes():
            message = f"the steps use {path}, which differs from your {source}; copy yours there to use it"
            progress("note", ImportantNote(printable(message)))
    lacked = {path: source for path, source in settings.items() if path not in run.view.tree.files}
    names = [f"your {source}" for source in lacked.values()]
    fonts = _find_fonts(run, progress)
    for family, faces in fonts.items():
        names.append(f"the font {family}")
        lacked |= faces
    message = f"matplotlib ran with its defaults in place of {', '.join(names)}"
    return OutsideFiles(lacked, MATPLOTLIB_CONFIG, message, has_fonts=bool(fonts))


def _find_settings(run: ProjectRun) -> Iterator[tuple[str, Path]]:
    """Yield the path in the project and the local path of each settings file that matplotlib would have used here."""
    folder = Path(os.path.expanduser("~/.matplotlib"))
    if sys.platform.startswith(("linux", "freebsd")):
        folder = Path(os.environ.get("XDG_CONFIG_HOME") or os.path.expanduser("~/.config"), "matplotlib")
    folder = Path(os.environ.get("MPLCONFIGDIR") or folder)
    named = os.environ.get("MATPLOTLIBRC", "")
    places = (Path(named), Path(named, "matplotlibrc")) if named else ()
    source = next(filter(os.path.isfile, (*places, folder / "matplotlibrc")), None)
    with contextlib.suppress(OSError):
        if source and run.list_recorded("matplotlibrc") and _SETTING.search(source.read_bytes()):
            yield f"{MATPLOTLIB_CONFIG}/matplotlibrc", source
        used = run.list_recorded("styles")
        for style in sorted(folder.glob("stylelib/*.mplstyle")) if used else ():
            if style.stem in used and os.access(style, os.R_OK):
                yield f"{MATPLOTLIB_CONFIG}/stylelib/{style.name}", style


def _find_fonts(run: ProjectRun, progress: Progress) -> dict[str, dict[str, Path]]:
    """Return the families that the run has lacked and this machine has, with the files of their faces."""
    requests = [text.split("\n") for text in run.list_recorded("fonts")]
    if not requests:
        return {}
    try:
        installed = _list_installed({name for names in requests for name in names})
    except (OSError, subprocess.SubprocessError):
        message = printable(f"matplotlib replaced the font {requests[0][0]}, and fc-list could not look for it here")
        progress("note", ImportantNote(f"{message}; if you have it, copy it into {MATPLOTLIB_CONFIG}/fonts/"))
        return {}
    # If the job already had a family's files, matplotlib lists them under another name, so a copy would not help.
    new = {family.lower(): family for family, faces in installed.items() if faces.keys() - run.view.tree.files.keys()}
    best = (next((new[name] for name in names if name in new), "") for names in requests)
    return {family: installed[family] for family in best if family}


def _list_installed(names: Collection[str]) -> dict[str, dict[str, Path]]:
    """Return the installed families with these lower-case names. Unlike fc-match, fc-list never gives a substitute."""
    command = ("fc-list", "--format", "%{file}\t%{family}\n")
    listing = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, timeout=FONT_LIST_S, check=True)
    installed: dict[str, dict[str, Path]] = {}
    for line in sorted(os.fsdecode(listing.stdout).splitlines()):
        file, _, families = line.partition("\t")
        for family in families.split(","):
            if family.lower() in names and file.lower().endswith((".ttf", ".otf", ".ttc")):
                installed.setdefault(family, {})[f"{MATPLOTLIB_CONFIG}/fonts/{os.path.basename(file)}"] = Path(file)
    return installed
