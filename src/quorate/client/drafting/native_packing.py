"""Packs a job's steps for the native runtime: locks their packages, and builds the program and its settings. A step of
kind "function" calls a Python function. An interrupted `map` of such calls can resume only if its jobs are
unchanged."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import cast, get_args

import msgspec

from quorate.client.drafting.seeds import choose_seed
from quorate.client.script_variants import Choices, Packing
from quorate.crypto.digests import blob_digest
from quorate.environments.conda.c_libraries import C_SUFFIXES, list_c_libraries
from quorate.environments.conda.requirement import R_BASE
from quorate.environments.conda.system_packages import COMPILER_PROGRAMS, PACKAGE_OF_PROGRAM, PROGRAMS_OF_SHELL_TOOLS
from quorate.errors import InvalidField, UserError
from quorate.execute.native.editions import EDITIONS, FIRST_EDITION, SECOND_EDITION, Edition
from quorate.execute.native.program import native_program
from quorate.execute.packages.debian import TEXLIVE, TEXLIVE_YEAR, list_texlive
from quorate.files.job_paths import name_of
from quorate.files.user_notes import ImportantNote
from quorate.model.demands import MISSING_PACKAGES, NO_NETWORK
from quorate.model.locks.environment_lock import PYTHON_2_VERSION, EnvironmentLock
from quorate.model.locks.source_lock import SourceLock
from quorate.model.locks.wheel_lock import WheelLock
from quorate.model.runs.run_settings import SETTINGS_FILE, FileTime, Observer, RunSettings, Step, StepKind
from quorate.model.runs.workspace import PACKAGES, RunFile
from quorate.model.serialization.codec import encode
from quorate.model.text_encodings import plain_bytes
from quorate.model.units import Millis
from quorate.scripts.languages.latex.language import LATEX_HELPERS, LATEX_PROGRAMS
from quorate.scripts.languages.launchers import LAUNCHER_SUFFIX, write_launcher
from quorate.scripts.languages.notebook_cells import read_code
from quorate.scripts.languages.python.entry_points import script_of
from quorate.scripts.languages.python.script import ReadScript, read_script
from quorate.scripts.languages.python.starter import file_patterns, starter_file
from quorate.scripts.languages.python2.imports import list_imports
from quorate.scripts.languages.r.own_settings import warn_of_own_settings
from quorate.scripts.languages.record import Language
from quorate.scripts.languages.shell.commands import modules_named_in, programs_named_in
from quorate.scripts.languages.shell.differences import list_shell_differences
from quorate.scripts.languages.shell.language import SHELL
from quorate.scripts.languages.table import COMMAND_TYPES, LANGUAGES
from quorate.scripts.languages.text_search import text_of
from quorate.scripts.request import RunRequest, find_large_demand
from quorate.scripts.settings.host_settings import (
    JobSurroundings,
    list_code_differences,
    own_code,
    read_file_times,
)
from quorate.scripts.steps.entered_environments import describe_environment
from quorate.scripts.steps.installed_packages import list_sure_modules
from quorate.scripts.steps.job_packages import JobNeeds, LockedPackages
from quorate.scripts.steps.job_step import JobStep, is_command_notebook, join_texts, kind_of_file
from quorate.scripts.steps.locking import lock_packages
from quorate.scripts.steps.named_files import PYTHON_SUFFIXES, is_mentioned
from quorate.scripts.steps.own_builds import find_built_package, report_unbuilt
from quorate.scripts.steps.private_packages import require_consent
from quorate.scripts.steps.unsupported_programs import RENDER_VARIABLE, require_runnable, starts_latex

_EXTRA_PROGRAMS = frozenset({*PACKAGE_OF_PROGRAM, *COMPILER_PROGRAMS, *PROGRAMS_OF_SHELL_TOOLS}).union(
    language.program for language in LANGUAGES if language.program
)
_COMPILING_MODULES = frozenset({"brian2", "cmdstanpy", "pyximport", "pythran"})
"""Python libraries that need a compiler at run time."""
_CONDA_HEADERS = re.compile(r"""CONDA_PREFIX[)}"]*/include\b""")
"""Matches a use of the environment's headers. Packages keep their headers only in a job that has a compiler."""
_FIRST_WITH_OTHER_SOURCES = 4
"""The first edition that can download from the sources added after release 0.5.0, such as Bioconda and Debian."""


class NativeJob:
    """Packs one job for the native runtime. `files` are the user's; `modules` are imports that no source names."""

    def __init__(
        self, request: RunRequest, steps: Sequence[JobStep], files: Sequence[RunFile], modules: Sequence[str]
    ) -> None:
        self._request = request
        self._steps = steps
        self._files = {file.path: file.content for file in files}
        self._code = {path: content for path, content in self._files.items() if _is_source(path)}
        self._modules = modules

    def pack(self, surroundings: JobSurroundings, makers: Sequence[str], note: Callable[[str], None]) -> Packing:
        """Return the programs and files that the runtime adds to the job, with one program for each processor vendor in
        `makers`. Raises a UserError, or a WorldError if a package index fails."""
        require_runnable(self._steps, self._request.environment)
        needs, shell_text = self._find_needs()
        if needs.own_package is None:
            report_unbuilt(needs.steps, needs.helpers, note)
        locked = (self._request.lock_packages or lock_packages)(needs, note)
        locked = _add_texlive(locked) if needs.has_latex or locked.has_latex else locked
        for line in locked.warnings:
            note(ImportantNote(line))
        differences = tuple(self._list_differences(needs, shell_text, locked))
        for line in differences:
            note(line)
        require_consent(self._request, locked)
        imported = {path: content for read in needs.helpers for path, content in read.sources.files.items()}
        files = (*locked.files, *(RunFile(*file) for file in imported.items() if file[0] not in self._files))
        files += describe_environment(shell_text, needs, locked, note)
        files += self._write_launchers()
        # The user has been told these already, but the readers of a bundle have not.
        code = own_code(self._steps[0].path, (RunFile(*file) for file in self._code.items()))
        in_code = list_code_differences(self._request, code)
        packing = Packing(
            choices=(),
            files=files,
            dependencies=locked.dependencies,
            job=surroundings.folders,
            packages=locked.versions,
            named=locked.named,
            summary=locked.summary,
            private=locked.private,
            warnings=(*locked.warnings, *differences, *in_code),
            lookups=locked.lookups,
            spare=locked.spare,
            unchecked_imports=tuple(sorted(list_sure_modules(needs.steps))) if locked.is_exact else (),
        )
        settings = RunFile(SETTINGS_FILE, encode(self._settings(surroundings, files)))
        packing_with_settings = packing._replace(files=(*files, settings), name=SETTINGS_FILE)
        packings: list[Packing] = []
        for edition in reversed(EDITIONS):
            if not edition.has_starter or (edition == SECOND_EDITION and self._needs_third_edition(locked.lock, needs)):
                break
            if edition.number < _FIRST_WITH_OTHER_SOURCES and locked.lock.has_newer_sources:
                break
            rebuild = None
            # The lock of source packages names their builds, which differ between editions.
            if packings and isinstance(locked.lock, SourceLock):
                rebuild = partial(_rebuild_choices, locked.lock, locked.dependencies, makers, edition, note)
            choices = _choices(locked.lock, locked.dependencies, makers, edition)
            packings.append(packing_with_settings._replace(choices=choices, rebuild=rebuild))
        if first_edition := self._for_first_edition(packing, locked, surroundings, makers):
            packings.append(first_edition)
        return packings[0]._replace(older=tuple(packings[1:]))

    def _list_differences(self, needs: JobNeeds, shell_text: str, locked: LockedPackages) -> Iterator[str]:
        """Yield warnings about settings of the user's shell and R that the job does not have."""
        if self._request.is_uploaded:  # this process does not have the user's environment
            return
        yield from list_shell_differences(shell_text, self._request.environment, has_tree=self._request.has_tree)
        if needs.folder and R_BASE in locked.versions and any(language.name == "R" for language in needs.code):
            yield from warn_of_own_settings(needs.folder, self._request.environment)

    def _has_latex(self) -> bool:
        request = self._request
        was_lacked = not LATEX_PROGRAMS.isdisjoint(request.programs)
        return was_lacked or starts_latex(self._steps, self._files, request.environment, request.arguments)

    def _needs_third_edition(self, lock: EnvironmentLock, needs: JobNeeds) -> bool:
        """Return whether the job needs a feature that edition 2 lacks: --render-to, activation scripts or builds."""
        is_new_kind = any(step.kind in COMMAND_TYPES and COMMAND_TYPES[step.kind].list_commands for step in self._steps)
        has_builds = lock.has_compiler or isinstance(lock, SourceLock) or needs.own_package is not None
        is_new_kind |= lock.conda_python == PYTHON_2_VERSION
        return is_new_kind or has_builds or RENDER_VARIABLE in self._request.environment

    def _write_launchers(self) -> tuple[RunFile, ...]:
        """Return the launchers that the steps need. Raises InvalidField if a user's file has the same name as one."""
        launchers = {write_launcher(command, step.path) for step in self._steps if (command := _find_launcher(step))}
        if taken := sorted(file.path for file in launchers if file.path in self._files):
            raise InvalidField(f"the job needs the name {taken[0]} for its own file", field="file", fix="rename yours")
        return tuple(sorted(launchers, key=lambda file: file.path))

    def _for_first_edition(
        self, packing: Packing, locked: LockedPackages, surroundings: JobSurroundings, makers: Sequence[str]
    ) -> Packing | None:
        """Return the same job in edition 1, if that can run it."""
        step, *later = self._steps
        if later or locked.lock.conda or step.start is None or find_large_demand(self._request):
            return None
        start = step.start._replace(main=("_starter.ipython_notebook",)) if step.kind == "notebook" else step.start
        files = (*(RunFile(*file) for file in self._files.items()), *packing.files)
        place = surroundings.place
        parts = {**surroundings.parts, **step.parts}
        if step.kind != "function":  # changed settings would stop a function's unfinished map from resuming
            place |= {"kind": step.kind, "skips_missing": self._tolerates_lacks()}
            parts["missed_packages"] = None
        starter = starter_file(start, place, parts, files, is_native=True)
        choices = _choices(WheelLock(wheels=locked.lock.wheels), locked.dependencies, makers, FIRST_EDITION)
        return packing._replace(choices=choices, files=(*packing.files, starter))

    def _find_needs(self) -> tuple[JobNeeds, str]:
        """Return what the job needs installed, and the text of its shell scripts and Makefiles."""
        first = self._steps[0]
        sources = {path: content for step in self._steps for path, content in step.files.items()}
        notebooks = {step.path: sources[step.path] for step in self._steps if is_command_notebook(step.kind)}
        sources |= {path: read_code(content) for path, content in notebooks.items()}
        sources |= join_texts(self._steps)
        helpers = tuple(self._read_helpers(sources))
        kinds = {path: kind_of_file(Path(name_of(path))) for path in sources}
        kinds |= {step.path: step.kind for step in self._steps}
        shell_texts = {path: text_of(sources[path]) for path in sources if kinds[path] in SHELL.kinds}
        documents = {path: _list_commands(kinds[path], sources[path]) for path in sources}
        shell_texts |= {path: text for path, text in documents.items() if text}
        for read in (*(step.read for step in self._steps), *helpers):
            notebook = read.script.notebook if read else None
            # Skip shell lines that only use the base system's programs, since these need no conda packages.
            if read and notebook and programs_named_in(notebook.shell_text) & _EXTRA_PROGRAMS:
                shell_texts[read.script.path] = notebook.shell_text
        shell_text = "\n".join(shell_texts.values())
        own_names = {name.removesuffix(".py") for path in self._files for name in path.split("/")}
        programs = {*programs_named_in(shell_text), *self._request.programs}
        programs |= {"typst"} if self._request.environment.get(RENDER_VARIABLE) == "typst" else set()
        programs |= LATEX_HELPERS if self._has_latex() else set()
        imported = {one.name for step in self._steps if step.read for one in step.read.foreign}
        programs |= set() if imported.isdisjoint(_COMPILING_MODULES) else {"gcc"}
        programs |= {"gcc"} if _CONDA_HEADERS.search(shell_text) else set()
        own_package = find_built_package(self._steps, self._request.arguments, shell_text)
        programs |= {"gcc"} if own_package and own_package.is_compiled else set()
        if not COMPILER_PROGRAMS.isdisjoint(programs):
            programs |= list_c_libraries(f"{shell_text}\n{self._join_sources(C_SUFFIXES)}")
        modules = modules_named_in(shell_text)
        if self._request.versions.python == PYTHON_2_VERSION:
            modules |= list_imports(self._join_sources((".py",)))
            modules |= {one.name for read in helpers for one in read.foreign}
        needs = JobNeeds(
            folder=first.script.importer.folder if first.script else first.source and first.source.resolve().parent,
            options=self._request.versions,
            steps=tuple(step.read for step in self._steps if step.read),
            helpers=helpers,
            modules=(*self._modules, *sorted(modules - own_names - {"pip"})),
            code=_sort_by_language(sources | notebooks, kinds, shell_texts),
            programs=frozenset(programs) if programs or shell_texts else None,
            r_packages=tuple(self._request.r_packages),
            command_folders=self._find_folders([path for path in sources if kinds[path] in COMMAND_TYPES]),
            own_package=own_package,
            has_latex=self._has_latex(),
            opened=self._request.opened,
            missed_modules=tuple(self._request.modules),
            is_observed=self._request.is_observed,
            is_of_old_batch=self._request.is_of_old_batch,
            step_paths=frozenset(step.path for step in self._steps),
        )
        return needs, shell_text

    def _join_sources(self, suffixes: tuple[str, ...]) -> str:
        sources = (content for path, content in self._files.items() if path.lower().endswith(suffixes))
        return "\n".join(plain_bytes(content).decode(errors="replace") for content in sources)

    def _find_folders(self, paths: Sequence[str]) -> dict[str, Path]:
        """Return the directory on this machine of each of these job files."""
        sources = {step.path: step.source for step in self._steps}
        found = {path: sources.get(path) or self._request.sources.get(path) for path in paths}
        return {path: source.resolve().parent for path, source in found.items() if source}

    def _read_helpers(self, sources: dict[str, bytes]) -> Iterator[ReadScript]:
        """Add the helper scripts that a step may start to `sources`, and yield those in Python. A directory may hold
        many scripts, so only those count that a step mentions, directly or through another helper."""
        if self._request.is_uploaded or self._steps[0].kind == "function":
            return
        others = {path: None for path in self._code if path not in sources}
        text = "\n".join([*map(text_of, sources.values()), *self._request.arguments])
        while mentioned := [path for path in others if is_mentioned(path, text)]:
            for path in mentioned:
                del others[path]
                sources[path] = self._files[path]
                if path.lower().endswith(PYTHON_SUFFIXES) and path in self._request.sources:
                    with suppress(UserError):  # an unreadable script fails later, if the run starts it
                        yield self._read_helper(path, self._request.sources[path])
            text = "\n".join(text_of(sources[path]) for path in mentioned)

    def _read_helper(self, path: str, source: Path) -> ReadScript:
        script = script_of(source)._replace(versions=self._request.versions)
        if script.path != path:  # it is renamed in the job, so its neighbouring modules are not beside it there
            script = script._replace(path=path, project=None)
        return read_script(script, list(self._files), lambda line: None)

    def _settings(self, surroundings: JobSurroundings, packages: Sequence[RunFile]) -> RunSettings:
        request = self._request
        parts = surroundings.parts
        steps = tuple(map(_step_value, self._steps))
        zone_name, zone = parts.get("native_zone", ("", b""))
        sources = self._code | {file.path: file.content for file in packages if _is_source(file.path)}
        if self._steps[0].kind == "function":  # changed settings would stop an unfinished map from resuming
            file_times = [*parts.get("file_times", {}).items(), *surroundings.large_file_times]
            observers = tuple(name for name in get_args(Observer) if name in parts)
        else:  # a script can observe these settings, so they must not depend on words in its source
            file_times = self._list_file_times()
            observers = get_args(Observer)
        return RunSettings(
            steps=steps,
            seed=choose_seed(request),
            clock_ms=Millis(0),
            folder=surroundings.folders.folder,
            home=surroundings.folders.home,
            empty_folders=tuple(surroundings.empty_folders),
            root_names=tuple(parts.get("root_names", ())),
            import_folders=tuple(dict.fromkeys(folder for step in self._steps for folder in _later_folders(step))),
            preloaded_modules=tuple(name for step in self._steps if step.start for name in step.start.needs),
            patterns=tuple(file_patterns(sources.values())),
            zone_name=zone_name,
            zone=zone,
            file_times=tuple(FileTime(*pair) for pair in file_times),
            observers=observers,
            findings=tuple(parts["static_findings"]),
            skips_missing=self._tolerates_lacks(),
            has_real_clock=request.has_real_clock,
        )

    def _tolerates_lacks(self) -> bool:
        """Return whether a step may succeed although it has lacked something. The job has one switch for all kinds, so
        `RunRecord` then rejects those that the user has not named.

        The switch is part of a run's name in a batch. So NO_NETWORK sets it only where it must: a command would fail at
        the attempt, and a bundle tells its readers by it.
        """
        request = self._request
        needs_switch = request.is_project or any(step.start is None for step in self._steps)
        is_offline = NO_NETWORK in request.allow and needs_switch
        return request.needed == "skip" or MISSING_PACKAGES in request.allow or is_offline

    def _list_file_times(self) -> list[tuple[str, int]]:
        request = self._request
        if request.public or request.anonymous:  # the times could identify the user
            return []
        large = ((file.path, max(0, file.modified_ns)) for file in request.local_files)
        return [*read_file_times(request, self._files).items(), *large]


def _add_texlive(locked: LockedPackages) -> LockedPackages:
    """Add TeX Live to the locked packages. It is the same for all jobs, so it needs no solver."""
    conda = tuple(sorted((*locked.lock.conda, *list_texlive()), key=lambda one: one.package))
    summary = (*locked.summary, ("latex", f"TeX Live {TEXLIVE_YEAR}, from Debian 12"))
    versions = {**locked.versions, TEXLIVE: TEXLIVE_YEAR}
    return locked._replace(lock=msgspec.structs.replace(locked.lock, conda=conda), versions=versions, summary=summary)


def _sort_by_language(
    sources: Mapping[str, bytes], kinds: Mapping[str, str | None], shell_texts: Mapping[str, str]
) -> dict[Language, dict[str, bytes]]:
    """Return the code of the job for each language whose interpreter comes from conda-forge."""
    code = {}
    for language in LANGUAGES:
        files = {path: content for path, content in sources.items() if kinds[path] in language.kinds}
        if pattern := language.start_in_shell:
            starting = {path: text for path, text in shell_texts.items() if re.search(pattern, text)}
            files |= {
                path: sources[path] if kinds.get(path) == "quarto" else starting[path].encode() for path in starting
            }
        if files and language.find_needs:
            code[language] = files
    return code


def _list_commands(kind: str | None, content: bytes) -> str:
    list_commands = COMMAND_TYPES[kind].list_commands if kind in COMMAND_TYPES else None
    return list_commands(text_of(content)) if list_commands else ""


def _is_source(path: str) -> bool:
    is_code = path.lower().endswith(PYTHON_SUFFIXES) or kind_of_file(Path(name_of(path))) is not None
    return is_code and not path.startswith(PACKAGES)


def _find_launcher(step: JobStep) -> str:
    return COMMAND_TYPES[step.kind].launcher if step.kind in COMMAND_TYPES else ""


def _step_value(step: JobStep) -> Step:
    if _find_launcher(step):
        path = step.path + LAUNCHER_SUFFIX
        return Step(kind="shell", path=path, module="", arguments=step.arguments, import_folders=())
    return Step(
        kind=cast(StepKind, step.kind),
        path="" if step.kind == "make" else step.path,
        module=step.script.module if step.script and step.kind == "module" else "",
        arguments=step.arguments,
        import_folders=step.start.folders if step.start else (),
    )


def _later_folders(step: JobStep) -> Sequence[str]:
    project = step.parts.get("project")
    return project[0] if isinstance(project, tuple) else ()


def _rebuild_choices(
    lock: SourceLock,
    dependencies: Sequence[bytes],
    makers: Sequence[str],
    edition: Edition,
    note: Callable[[str], None],
) -> Choices:
    from quorate.environments.edition_builds import rebuild_lock  # slow: it imports the native engine

    return _choices(rebuild_lock(lock, edition, note), dependencies, makers, edition)


def _choices(
    lock: WheelLock | EnvironmentLock, dependencies: Sequence[bytes], makers: Sequence[str], edition: Edition
) -> Choices:
    digests = tuple(map(blob_digest, dependencies))
    programs = (native_program(lock, maker, edition) for maker in makers)
    return tuple((msgspec.structs.replace(program, dependencies=digests), text) for program, text in programs)
