"""Describes the executable files, empty directories and symbolic links among a job's inputs (docs/spec/trees.md)."""

from __future__ import annotations

import os
import stat
from collections.abc import Collection, Iterable, Mapping
from pathlib import Path

from quorate.errors import TooLarge
from quorate.execute.trees.input_trees import arrange_inputs, list_empty_folders
from quorate.files.job_paths import name_of
from quorate.files.operating_system import IS_WINDOWS
from quorate.model.runs.workspace import FILES_MAX, PACKAGES, InputTree, RunFile, Symlink, is_link_target
from quorate.scripts.excluded_files import Sieve


def describe_input_tree(
    files: Collection[RunFile], large_paths: Collection[str], sources: Mapping[str, Path], sieve: Sieve
) -> InputTree:
    """Return the tree of these inputs. `sources` has their local paths, where those are not their paths in the job."""
    paths = [file.path for file in files if not file.path.startswith(PACKAGES)]
    paths += filter(sources.__contains__, large_paths)  # a stored data set has no modes
    executables = sorted(path for path in paths if is_executable(sources.get(path) or name_of(path)))
    links = (Symlink(path, target) for path, target in sorted(sieve.links.items()) if is_link_target(target))
    folders = list_empty_folders(sieve.folders, (*paths, *large_paths))
    found = InputTree(tuple(executables), tuple(folders), tuple(links))
    if max(map(len, (found.executables, found.folders, found.symlinks))) > FILES_MAX:
        message = "the job has too many empty directories, links or executable files"
        raise TooLarge(message, field="dir", limit=f"{FILES_MAX:,} of each", fix="pack them into an archive")
    return arrange_inputs(found, files, large_paths).tree


def is_executable(source: str | Path) -> bool:
    """Return whether a local file has the executable bit. Windows has none, so any of its files may be a script."""
    try:
        return IS_WINDOWS or bool(os.stat(source).st_mode & stat.S_IXUSR)
    except OSError:  # Quorate has added the file
        return False


def add_executables(tree: InputTree, paths: Iterable[str]) -> InputTree:
    return InputTree(tuple(sorted({*tree.executables, *paths})), tree.folders, tree.symlinks)
