"""Copies the author's files from outside the project into it, with their consent. A copy serves clones, hosts and
bundles alike, and publishing asks about it as about any other file."""

from __future__ import annotations

import os
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import NamedTuple

from quorate.errors import InvalidField, Options
from quorate.files.file_formatting import printable
from quorate.files.user_notes import ImportantNote
from quorate.publishing.progress import Progress
from quorate.publishing.project_record import ProjectRecord

_DECLINED = "declined figure files"


class OutsideFiles(NamedTuple):
    """Files that a run without Quorate would have used. `sources` maps each path in the project, below `folder`, to the
    local file. `replacement` describes what the run has used instead."""

    sources: Mapping[str, Path]
    folder: str
    replacement: str
    has_fonts: bool = False


def offer_copies(
    files: OutsideFiles, record: ProjectRecord, progress: Progress, ask: Callable[[str], bool] | None
) -> bool:
    """Copy the files and return True if the author agrees. Otherwise, report what was replaced."""
    if not files.sources:
        return False
    message = printable(files.replacement)
    licence = " (a font's licence may forbid publishing it)" if files.has_fonts else ""
    declined = record.load(_DECLINED, set[str]) or set()
    if ask and not declined.issuperset(files.sources) and not any(map(os.path.lexists, files.sources)):
        if ask(f"{message}. Copy that into {files.folder}/, which bundles publish{licence}?"):
            _copy_files(files)
            return True
        record.store(_DECLINED, declined.union(files.sources))
    options = Options(files=[f"{path}={source}" for path, source in files.sources.items()]).for_command_line()
    progress("note", ImportantNote(f"{message}; to include that{licence}, add {options}"))
    return False


def _copy_files(files: OutsideFiles) -> None:
    fix = f"make {files.folder} an ordinary directory in which you can write, or answer no"
    for path, source in files.sources.items():
        if not Path(os.path.realpath(path)).is_relative_to(Path.cwd()):  # a cloned repository may contain a symlink
            raise InvalidField(printable(f"{path} leads out of the project"), fix=fix)
        try:
            Path(path).parent.mkdir(parents=True, exist_ok=True)
            Path(path).write_bytes(source.read_bytes())
        except OSError as error:
            raise InvalidField(printable(f"{source} was not copied to {path}: {error.strerror}"), fix=fix) from None
