"""Finds the project whose files determine a job's Python environment, and the project for its other languages.

A job has one environment, but its programs may belong to different projects. These can be combined only if one
program's project files include those of all other programs in its language.
"""

from __future__ import annotations

import os
import re
from collections.abc import Callable, Collection, Iterable, Mapping
from functools import cache, cached_property, partial
from pathlib import Path

from quorate.environments.conda.project import CondaProject
from quorate.environments.projects.project_files import ProjectFiles
from quorate.environments.projects.unread_files import JobLanguages, describe_unread, require_usable
from quorate.environments.version_options import UnmetPin
from quorate.files.operating_system import relative_path
from quorate.scripts.languages.python.script import ReadScript
from quorate.scripts.languages.text_search import text_of
from quorate.scripts.steps.job_packages import JobNeeds
from quorate.scripts.steps.named_files import is_mentioned


class StepProjects:
    """Finds the project files that apply to the steps of a job. Raises a UserError.

    `python` holds the Python project files, found by a search that started in `folder`. If `is_closed` is set, only the
    scripts' own *blocks* (`# /// script`) determine the Python environment.
    """

    def __init__(self, needs: JobNeeds, *, has_python: bool) -> None:
        self._needs = needs
        others = {language.name: language.conda_packages for language in needs.code}
        self._languages = JobLanguages(has_python, others, needs.programs is not None)
        require_usable(needs.options, self._languages)
        self._files_in = cache(partial(ProjectFiles, options=needs.options))
        of_others = {path for files in needs.code.values() for path in files}
        commands = {path: folder for path, folder in needs.command_folders.items() if path not in of_others}
        scripts = [read for read in (*needs.steps, *needs.helpers) if not has_only_block(read)]
        folders = {read.script.path: read.importer.folder for read in scripts if read.importer.folder}
        self.folder = self._choose_folder(commands | folders if has_python else commands, self._python_paths)
        self.is_closed = bool(needs.steps) and all(map(has_only_block, needs.steps)) and needs.programs is None
        if self.is_closed and self.folder != needs.folder:  # a script that a step starts may have its own project
            self.is_closed = self._python_paths(self.folder) <= self._python_paths(needs.folder)
        self.python = ProjectFiles(self.folder, needs.options, is_closed=self.is_closed)
        self._other_folder = self._choose_folder(needs.command_folders, self._other_paths) if others else self.folder

    def conda_project(self) -> CondaProject:
        """Return the conda project of the job, combined from those of its languages.

        A nearer project, or a script's own block, overrides the Python of an environment file. Raises UnmetPin.
        """
        languages = self._languages
        if self.python.python_source and languages.has_python:
            project = self.python.conda
        elif not (languages.others or languages.has_shell):
            return CondaProject()
        else:
            project = self._files_in(self.folder).conda
            if languages.has_python and project.python_source:
                project = project._replace(python_source=None, environment=None)
        if self._other_folder == self.folder:
            return project
        other = self._files_in(self._other_folder).conda
        is_kept = languages.has_python or languages.has_shell
        ours = project.environment if is_kept else None
        theirs = other.environment if other.names_any(languages.others.values()) else None
        if ours and theirs and ours.path != theirs.path:
            names = " and ".join(languages.others)
            raise _conflict(f"the job has {_show([ours.path])}, but its {names} has {_show([theirs.path])}")
        return project._replace(environment=ours or theirs, language_files=other.language_files, folder=other.folder)

    def warn_of_unread(self) -> list[str]:
        languages = self._languages
        conda = self.conda_project()
        read = self.python.python_paths if languages.has_python else set()
        read = read | conda.files_of(languages.others)
        searched = [self.python]
        if languages.others or languages.has_shell:
            searched += map(
                self._files_in, dict.fromkeys((self._needs.folder, self._other_folder, *self._sourced.values()))
            )
        for files in searched:
            if conda.environment and languages.use(conda) and files.conda.environment == conda.environment:
                read |= files.conda.environment_paths
        return describe_unread(searched, read, languages)

    def _choose_folder(self, folders: Mapping[str, Path], paths_of: Callable[[Path], set[Path]]) -> Path | None:
        """Return the directory whose project files include those of all other programs, or raise UnmetPin.

        `folders` maps each program's name to its directory.
        """
        if self._needs.folder is None or len(set(folders.values())) < 2:
            return self._needs.folder and next(iter(folders.values()), self._needs.folder)
        paths = {name: paths_of(folder) for name, folder in folders.items()}
        best = max(paths, key=lambda name: len(paths[name]))
        for name in paths:
            if own := paths[name] - paths[best]:
                programs = {path: folder for path, folder in folders.items() if path not in self._sourced}
                if programs != folders:
                    return self._choose_folder(programs, paths_of)
                raise _conflict(f"{best} has {_show(paths[best] - paths[name])}, but {name} has {_show(own)}")
        return folders[best]

    @cached_property
    def _sourced(self) -> dict[str, Path]:
        """The directory of each file that another script loads with `source`, and that thus shares its environment."""
        needs = self._needs
        texts = {path: text_of(content) for files in needs.code.values() for path, content in files.items()}
        loaders = {path: text for path, text in texts.items() if re.search(r"\bsource\b", text)}
        return {
            path: folder
            for path, folder in needs.command_folders.items()
            if path in texts.keys() - needs.step_paths
            and any(is_mentioned(path, text) for other, text in loaders.items() if other != path)
            and not any(re.search(rf"Rscript.*\b{re.escape(Path(path).name)}", text) for text in texts.values())
        }

    def _python_paths(self, folder: Path | None) -> set[Path]:
        files = self._files_in(folder)
        paths = set(files.python_paths if self._languages.has_python else ())
        if self._languages.has_shell and files.conda.environment and not self._languages.has_python:
            paths.add(files.conda.environment.path)
        return _resolve(paths)

    def _other_paths(self, folder: Path) -> set[Path]:
        conda = self._files_in(folder).conda
        paths = conda.files_of(self._languages.others)
        if conda.environment and conda.names_any(self._languages.others.values()):
            paths.add(conda.environment.path)
        return _resolve(paths)


def has_only_block(read: ReadScript) -> bool:
    return read.importer.has_block and not read.script.notebook


def _resolve(paths: Iterable[Path]) -> set[Path]:
    return {Path(os.path.realpath(path)) for path in paths}


def _show(paths: Collection[Path]) -> str:
    return " and ".join(sorted(map(relative_path, paths)))


def _conflict(what: str) -> UnmetPin:
    fix = "run them as separate jobs, or choose one file for all steps with --packages-from FILE"
    return UnmetPin(f"a job has one environment: {what}", field="dependencies", fix=fix)
