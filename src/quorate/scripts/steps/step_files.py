"""Finds the files that the steps of a job need, and asks once whether they may be sent."""

from __future__ import annotations

import os
from collections import deque
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import NamedTuple

from quorate.files.job_paths import name_of
from quorate.files.operating_system import relative_path
from quorate.model.job import INPUT_BYTES_MAX
from quorate.model.runs.workspace import RunFile, path_problem
from quorate.model.text_encodings import as_utf8, plain_bytes
from quorate.scripts.excluded_files import Sieve
from quorate.scripts.file_consent import Need, with_needs
from quorate.scripts.job_files import FoundFile, listed, named_as, placed
from quorate.scripts.languages.notebook_cells import NOTEBOOK_SUFFIX, read_code
from quorate.scripts.languages.python.file_needs import ScriptNeeds
from quorate.scripts.languages.shell.language import SHELL
from quorate.scripts.languages.text_search import SOURCE_BYTES_MAX, text_of
from quorate.scripts.request import RunRequest
from quorate.scripts.steps.job_step import JobStep, is_command_notebook, join_texts, kind_of_file
from quorate.scripts.steps.named_files import files_named_in, is_code, is_mentioned
from quorate.scripts.working_folder import usual_folders


class SettledFiles(NamedTuple):
    """The files and directories that a job gets, after the user's consent.

    `request` names all files that are sent. `sieve` holds the directories that the steps expect, and the files that
    were excluded from their patterns. `writes` holds patterns for files written outside the working directory.
    """

    request: RunRequest
    sieve: Sieve
    writes: list[str]


def settle_files(
    request: RunRequest, steps: Sequence[JobStep], own: Mapping[str, bytes], in_data: Sequence[str]
) -> SettledFiles:
    """Find the files that the steps need, and add them to the request with the user's consent.

    `own` holds the files that are sent with the steps, and `in_data` the paths in data sets. Raises a UserError.
    """
    needs: list[Need] = []
    scripts: list[ScriptNeeds] = []
    for number, step in enumerate(steps):
        if step.script:
            arguments = (*step.arguments, *(() if number else request.arguments))
            script = ScriptNeeds(replace(request, arguments=arguments), step.script, own, in_data)
            if request.is_uploaded:
                script.require_uploads()
            else:
                needs += script.found()
                scripts.append(script)
                request = replace(script.request, arguments=request.arguments)
    if request.is_uploaded:
        return SettledFiles(request, Sieve(), [])
    search = _TextSearch(request, {*own, *in_data}, needs)
    if any(step.read or not step.script for step in steps):  # only a native job can start other programs
        needs += search.needs(steps)
    needs += search.needs_of_record()
    if request.old_results:
        needs = [need for need in needs if not _has_only(need, request.old_results)]
    request = with_needs(request, steps[0].name if len(steps) == 1 else "the job", needs, is_guess=True)
    folders = search.folders.union(*(script.expected_folders(request) for script in scripts))
    left_out = [name for script in scripts for name in script.sieve.left_out]
    named = {os.path.abspath(placed(each)[1]) for each in request.files} if left_out else set()
    sieve = Sieve(left_out=[name for name in left_out if os.path.abspath(name) not in named], folders=sorted(folders))
    return SettledFiles(request, sieve, [pattern for script in scripts for pattern in script.outside_writes()])


def _has_only(need: Need, names: Collection[str]) -> bool:
    return bool(need.files) and all(relative_path(file.source) in names for file in need.files)


def clean_started_scripts(
    steps: Sequence[JobStep], files: Mapping[str, RunFile], arguments: Sequence[str]
) -> dict[str, RunFile]:
    """Return the shell scripts and Makefiles that shell or make steps refer to, with their line endings normalised."""
    texts = [text_of(content) for step in steps if step.kind in SHELL.kinds for content in step.files.values()]
    others = [path for path in files if texts and kind_of_file(Path(name_of(path))) in SHELL.kinds]
    cleaned: dict[str, RunFile] = {}
    text = "\n".join([*texts, *arguments])
    while named := [path for path in others if path not in cleaned and is_mentioned(path, text)]:
        for path in named:
            content = files[path].content
            is_archive = b"\0" in as_utf8(content)  # a self-extracting installer has binary data after its commands
            cleaned[path] = files[path] if is_archive else RunFile(path, plain_bytes(content))
        text = "\n".join(text_of(cleaned[path].content) for path in named)
    return cleaned


def needs_of_found_scripts(request: RunRequest, sent: Collection[str], found: Sequence[Need]) -> list[Need]:
    """Return the files named in the scripts that the last run lacked, so that each does not cost another run."""
    return list(_TextSearch(request, sent, found).needs(()))


def _read_code_of(source: Path) -> bytes:
    """Read the code of a file. For a notebook, return its cells, because its JSON escapes the quotes."""
    is_notebook = source.suffix.lower() == NOTEBOOK_SUFFIX
    with source.open("rb") as file:
        content = file.read(INPUT_BYTES_MAX if is_notebook else SOURCE_BYTES_MAX)
    with suppress(ValueError, LookupError, TypeError, AttributeError, RecursionError):  # the run reports a damaged file
        return read_code(content) if is_notebook else content
    return b""


class _TextSearch:
    """Follows file names from script to script. `has` lists the job paths that need no further consent."""

    def __init__(self, request: RunRequest, has: Collection[str], known: Sequence[Need]) -> None:
        self.folders = set[str]()
        self._request = request
        self._job = usual_folders(request)
        self._found_by_python = [file for need in known for file in need.files]
        self._has = {*has, *(file.path for file in self._found_by_python)}

    def needs(self, steps: Sequence[JobStep]) -> Iterator[Need]:
        commands = [step for step in steps if not step.script]
        texts = {Path(name): text for name, text in join_texts(steps).items()}
        pending = deque([*(step.source for step in commands if step.source and not step.texts), *texts])
        is_function = any(step.kind == "function" for step in steps)
        pending += (file.source for file in self._found_by_python if is_code(file.source) and not is_function)
        if not pending:
            return
        self._has.update(file.path for file in listed(self._request.files, self._request.folders))
        words = [word for step in commands for word in step.arguments]
        words += self._request.arguments if steps and not steps[0].script else ()
        yield from self._needs_of(filter(os.path.isfile, (Path(word.rpartition("=")[2]) for word in words)), True)
        searched = set(pending)
        notebooks = {step.source: step for step in commands if is_command_notebook(step.kind)}
        while pending:
            source = pending.popleft()
            if notebook := notebooks.get(source):
                named = files_named_in(source, read_code(notebook.files[notebook.path]), notebook.kind)
            else:
                named = files_named_in(source, texts[source] if source in texts else _read_code_of(source))
            self.folders.update(path for path in map(self._path_of, named.folders) if not path_problem(path))
            yield from self._needs_of(filter(self._may_guess, named.stated), is_stated=True)
            yield from self._needs_of(filter(self._may_guess, named.matched), is_stated=False)
            for path in (*named.stated, *named.matched):
                if path not in searched and is_code(path) and os.access(path, os.R_OK):
                    searched.add(path)
                    pending.append(path)

    def needs_of_record(self) -> Iterator[Need]:
        """Yield the additional files that an observed run read. Each would otherwise cost another run."""
        if self._request.recorded:
            given = listed(self._request.files, self._request.folders)
            self._has.update(file.path for file in given)
            named = {os.path.realpath(file.source) for file in given}
            sources = (Path(name) for name in self._request.recorded if os.path.realpath(name) not in named)
            yield from self._needs_of(filter(self._may_guess, filter(os.path.isfile, sources)), is_stated=False)

    def _may_guess(self, source: Path) -> bool:
        """Return whether the file may be sent merely because a script mentions its name.

        A mention is not enough to publish data without a prompt. The run shows whether the file is really read.
        """
        return not (self._request.public and self._request.needed == "send") or is_code(source)

    def _needs_of(self, sources: Iterable[Path], is_stated: bool) -> Iterator[Need]:
        for source in sources:
            path = self._path_of(source)
            if path not in self._has and not path_problem(path):
                self._has.add(path)
                file = FoundFile(path, source, source.stat().st_size, "file")
                yield Need(source.as_posix(), [file], [("file", named_as(path, source))], is_stated=is_stated)

    def _path_of(self, source: Path) -> str:
        return self._job.path_of(relative_path(source))
