"""Finds the files of `--each`, and drafts the job of each file, seed or row from one draft of the program."""

from __future__ import annotations

import hashlib
import os
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import cache, cached_property
from pathlib import Path
from typing import NamedTuple

import msgspec

from quorate.client.batches.records import Batch, BatchKind
from quorate.client.batches.sweeps import Sweep, SweepRun
from quorate.client.draft import Draft, select_large_entries
from quorate.client.drafting.builder import Builder
from quorate.client.drafting.input_tree import add_executables, is_executable
from quorate.client.results.array_elements import packed, with_workspace
from quorate.crypto.digests import digest
from quorate.errors import InvalidField, TooLarge, UnreadableFile, UnsentFiles
from quorate.execute.containers.task import split_off_image
from quorate.execute.kinds import kind_of
from quorate.execute.native.array_elements import SEED_VARIABLE, named_seed
from quorate.execute.own_files import OWN_FILES
from quorate.execute.starter_packing import STARTER
from quorate.files.operating_system import normal_path, relative_path
from quorate.model.job import INPUT_BYTES_MAX
from quorate.model.runs.large_files import LocalFile
from quorate.model.runs.run_settings import SETTINGS_FILE, RunSettings
from quorate.model.runs.step_array import ELEMENTS_FOLDER, PLACEHOLDER
from quorate.model.runs.workspace import NO_WORKSPACE, PACKAGES, RUN_INPUT, RunFile, RunInput, path_problem
from quorate.model.serialization.codec import decode, encode
from quorate.model.units import KIB, Digest
from quorate.scripts.excluded_files import match_files
from quorate.scripts.job_files import FoundFile, named_as, read_files
from quorate.scripts.languages.python.starter import starter_settings
from quorate.scripts.request import RunRequest

FILES_MAX = 100_000
SUBMIT_AGAIN = "undo the change, or submit the batch again; finished runs that the change affects are then paid again"
HEADER_BYTES = 64 * KIB
"""The bytes that a job's input reserves for the file's name, which may occur several times in the arguments."""


class OwnFile(NamedTuple):
    """A file that only some runs get. `name` is its relative path on this machine."""

    name: str
    local: LocalFile


class EachRun(NamedTuple):
    """One run. `folder` is the directory for its results. The run of a seed or a row is an `entry` of a `sweep`."""

    name: str
    folder: str
    files: tuple[OwnFile, ...]
    sweep: Sweep | None = None
    entry: SweepRun | None = None

    @property
    def option(self) -> str:
        """The option that has given this run: each, seeds or each-row."""
        return self.sweep.option if self.sweep else "each"

    @property
    def seed(self) -> int | None:
        return int(self.entry.cells[0]) if self.entry and self.option == "seeds" else None

    @property
    def size_bytes(self) -> int:
        return sum(file.local.size_bytes for file in self.files)

    def fill(self, words: Sequence[str]) -> list[str]:
        """Return the arguments with their placeholders replaced."""
        if self.sweep and self.entry:
            return self.sweep.fill(words, self.entry)
        return _fill_path(words, self.files[0].local.path)


def find_files(pattern: str, results: Path) -> list[EachRun]:
    """Return the files that match, except earlier `results` and their unchecked files. Raises a UserError."""
    earlier = os.path.abspath(results) + os.sep
    paths: set[str] = set()  # a pattern with several ** matches a file more than once
    for path in map(os.path.abspath, match_files(pattern)):
        if not path.startswith(earlier):
            paths.add(path)
        if len(paths) > FILES_MAX:
            fix = "run it several times, with narrower patterns"
            raise TooLarge(f"too many files match {pattern}", field="each", limit=f"{FILES_MAX:,} files", fix=fix)
    if not paths:
        fix = "pass a pattern in quotes: 'data/*.csv'"
        if os.path.abspath(pattern).startswith(earlier):
            fix = f"pass --out another directory, because the results go to {results}/"
        raise UnreadableFile(f"no file matches {pattern}", field="each", fix=fix)
    here = os.getcwd()
    return describe_files(sorted(relative_path(path, here) for path in paths))


def describe_files(names: Sequence[str]) -> list[EachRun]:
    """Describe the files with these sorted, relative paths. Raises InvalidField."""
    folders = name_result_folders(names, os.getcwd())
    pairs = zip(names, folders, strict=True)
    return [EachRun(name, f"{ELEMENTS_FOLDER}/{folder}", (_describe(name),)) for name, folder in pairs]


def describe_sweep(sweep: Sweep) -> list[EachRun]:
    describe = cache(_describe)
    return [
        EachRun(run.name, f"{ELEMENTS_FOLDER}/{run.folder}", tuple(map(describe, run.files)), sweep, run)
        for run in sweep.runs
    ]


def describe_stored_runs(batch: Batch) -> list[EachRun]:
    """Describe the runs of a batch that saves elements. The current directory must be the batch's."""
    if batch.read_order().kind is BatchKind.FILES:
        return describe_files([run.file for run in batch.list_runs()])
    return describe_sweep(batch.read_sweep())


def list_result_folders(batch: Batch) -> list[str]:
    """Return the path below `elements/` for the results of each run of the batch."""
    order = batch.read_order()
    if order.kind is BatchKind.FILES:
        return name_result_folders([run.file for run in batch.list_runs()], order.directory)
    return [run.folder for run in batch.read_sweep().runs]


def name_result_folders(names: Sequence[str], directory: str) -> list[str]:
    """Return the path below `elements/` for the results of each file. The `names` are relative to `directory`."""
    folders = [Path(name).stem for name in names]
    if len({folder.casefold() for folder in folders}) < len(folders) or {".", ".."} & set(folders):
        paths = [normal_path(os.path.join(directory, name)) for name in names]
        above = os.path.commonpath([os.path.dirname(path) for path in paths])
        return [relative_path(path, above) for path in paths]
    return folders


def _describe(name: str) -> OwnFile:
    """Describe a file. In the job it keeps its path if that is valid there, and otherwise only its base name."""
    path = os.path.basename(name) if path_problem(name) else name
    if problem := path_problem(path):
        raise InvalidField(f"the name {name[:80]!r} {problem}", field="each", fix="rename the file")
    try:
        facts = os.stat(name)
    except OSError:  # this is reported when the file is read, and a batch does not read those whose runs have ended
        return OwnFile(name, LocalFile(path, os.path.realpath(name), 0, 0))
    return OwnFile(name, LocalFile(path, os.path.realpath(name), facts.st_size, facts.st_mtime_ns))


def digest_settings(draft: Draft) -> str:
    """Return a digest of the settings that a script takes from this machine, which the draft's fingerprint omits."""
    workspace = decode(draft.input, RunInput).workspace
    found: list[object] = []
    for file in workspace.files if draft.origin and draft.origin.script else ():
        if file.path == SETTINGS_FILE:
            run = decode(file.content, RunSettings)
            found += [run.zone_name, run.zone, run.home, run.import_folders]
        elif file.path == STARTER == workspace.name:
            starter = starter_settings(file.content)
            found += [starter.get(name) for name in ("environment", "home", "folders")]
            found += [starter.get("parts", {}).get(name) for name in ("zone", "native_zone")]
    return digest("draft", ascii(found).encode()).hex()


def digest_trees(template: Draft, runs: Sequence[EachRun]) -> list[str]:
    """Return for each run a digest of its inputs' modes, links and empty directories. A run's name omits them, because
    stored names must not change. The digest is empty for runs without a tree, and for the stored terms of chains."""
    has_workspace = template.input_media == RUN_INPUT and not template.segment
    if not (has_workspace and (tree := decode(template.input, RunInput).workspace.tree)):
        return [""] * len(runs)
    shared = digest("draft", msgspec.msgpack.encode(tree))
    modes = (bytes(is_executable(file.name) for file in run.files) for run in runs)
    return [digest("draft", shared, own).hex()[:16] for own in modes]


def _fill_path(words: Sequence[str], path: str) -> list[str]:
    """Replace each placeholder with the path. A path that starts with a dash gets `./`, so it is not an option."""
    filled = []
    for word in words:
        is_like_option = word.startswith(PLACEHOLDER) and path.startswith("-")
        filled.append(("./" if is_like_option else "") + word.replace(PLACEHOLDER, path))
    return filled


class FileDrafts:
    """The drafts for `runs`. `template` is what `builder` makes of the `request`, whose arguments have placeholders.

    A script's packages may depend on its arguments and files, so `draft_script` drafts each run anew.
    """

    def __init__(
        self,
        runs: Sequence[EachRun],
        request: RunRequest,
        builder: Builder,
        template: Draft,
        draft_script: Callable[[RunRequest], Draft],
    ) -> None:
        self.runs = runs
        self._option = runs[0].option
        self.may_share_jobs = runs[0].seed is None  # the elements of an array cannot have their own variables
        self.template = template
        self.image = template.origin.image if template.origin else None
        self._request = request
        self._builder = builder
        self._draft_script = draft_script
        self._given = decode(template.input, RunInput)
        self._shared = {file.path for file in self._given.workspace.files} | {
            file.path for file in template.local_files
        }
        self._arrays: dict[int, Draft] = {}
        self._script_digest = self._hash_script()
        # Large files count by their content, and not by their dates. The program of a container names its image.
        large, _ = split_off_image(template.local_files)
        large_contents = [one.path.encode() + hash_file(one.source) for one in large]
        self._large_contents = large_contents
        self.identity = self.identify(template)
        for run in runs:
            self._require_room(run)
        self.code = self._digest_code(large_contents)
        """Unlike `identity`, this stays the same if a few runs are repeated with other limits or providers."""
        self.settings = digest_settings(template)
        self.packages: dict[int, str] = {}
        """The digest of the packages of each run that is a chain, whose name omits them."""
        self.skips_missing = False
        """Whether the runs are chains with --skip-missing, which their names omit too."""
        self._submitted_settings: str | None = None
        self._identify_earlier: Callable[[], bytes] = lambda: self.identity

    def identify(self, template: Draft) -> Digest:
        """Return the `identity` that the runs would have with this template, which has the same files."""
        # Budget and timeouts do not change a result, so raising them must not repeat the finished runs.
        timeouts = msgspec.structs.replace(template.timeouts, match_ms=1, transfer_ms=1, verify_ms=1, wait_ms=0)
        plain = replace(template, budget_micro=0, timeouts=timeouts, expires_in_ms=0, local_files=())  # type: ignore[arg-type]
        return digest("draft", plain.fingerprint, *self._large_contents)

    @cached_property
    def names(self) -> list[str]:
        """A digest for each run, which changes with its files, its arguments, the program and the options."""
        hash_once = cache(hash_file)
        return [self._name_run(run, self.identity, hash_once) for run in self.runs]

    def expect(self, names: list[str], settings: str, identify_earlier: Callable[[], bytes] | None = None) -> None:
        """Draft only runs that still have these stored digests. A file is not compared before its run is drafted, so
        that a change keeps no other run's job from being collected.

        `identify_earlier` returns the `identity` that an earlier release gave to the same program. It may be slow.
        """
        self.names = names
        self._submitted_settings = settings
        self._identify_earlier = cache(identify_earlier or self._identify_earlier)

    def has_any_name(self, names: Sequence[str]) -> bool:
        """Return whether some run has its stored digest, which shows that the program is the one that was submitted."""
        for run, name in zip(self.runs, names, strict=True):
            with suppress(UnreadableFile):
                if self._name_run(run, self.identity, hash_file) == name:
                    return True
        return False

    def _require_as_submitted(self, places: Sequence[int]) -> None:
        if self._submitted_settings and self._submitted_settings != self.settings:
            message = "the time zone or the environment has changed since the batch began"
            raise UnreadableFile(message, field=self._option, fix="undo the change, and submit the batch again")
        for place in places:
            run = self.runs[place]
            if self._name_run(run, self.identity, hash_file) == self.names[place]:
                continue
            if self._name_run(run, self._identify_earlier(), hash_file) != self.names[place]:
                own = f"a file of {run.name}" if run.sweep else run.name
                what = f"{own}, the program, or a file or package that all runs share"
                raise UnreadableFile(f"{what} has changed since the batch began", field=self._option, fix=SUBMIT_AGAIN)

    def _digest_code(self, large_contents: Sequence[bytes]) -> str:
        files = sorted(
            (file.path, file.content) for file in _list_own_files(self.template) if isinstance(file, RunFile)
        )
        program = self._script_digest or self.template.program.digest
        shared = (program, files, large_contents, self._request.arguments, sorted(self._request.environment.items()))
        return digest("draft", msgspec.msgpack.encode(shared)).hex()

    def _hash_script(self) -> bytes:
        """Return the digest of the script's file, or b"" if the program is not a script that is read again."""
        is_script = self.template.origin is not None and bool(self.template.origin.script)
        program = os.fspath(self._request.program)
        return hash_file(program) if is_script and os.path.isfile(program) else b""

    def _split_by_size(self, run: EachRun) -> tuple[list[OwnFile], list[OwnFile]]:
        """Return the files that fit into the input of the run's job, and the large ones, but no shared files."""
        room_bytes = INPUT_BYTES_MAX - HEADER_BYTES - len(self.template.input)
        small: list[OwnFile] = []
        large: list[OwnFile] = []
        for file in sorted(run.files, key=lambda file: file.local.size_bytes):
            if file.local.path not in self._shared:
                room_bytes -= file.local.size_bytes
                (small if room_bytes >= 0 else large).append(file)
        return small, large

    def _require_room(self, run: EachRun) -> None:
        """Reject a file that is too large or whose path is taken, before any job is paid for."""
        for name, path in ((file.name, file.local.path) for file in run.files if file.local.path in self._shared):
            if not os.path.exists(path) or not os.path.samefile(path, name) or path in self._renamed():
                message = f"{name} and another file would both be {path} in the job"
                raise InvalidField(message, field=self._option, fix="rename one of them")
        large = self._split_by_size(run)[1]
        if large and not (kind_of(self.template.program).reads_data and self.template.private):
            name, local = large[-1]
            message = f"{name} has {local.size_bytes:,} bytes, which is too large for this kind of job"
            limit = f"{INPUT_BYTES_MAX - HEADER_BYTES:,} bytes, with the run's other files"
            raise TooLarge(message, field=self._option, limit=limit, fix="split it into smaller parts")

    def _renamed(self) -> Sequence[str]:
        return self.template.origin.renamed if self.template.origin else ()

    def _name_run(self, run: EachRun, identity: bytes, hash_content: Callable[[str], bytes]) -> str:
        parts = [part for file in run.files for part in (file.local.path.encode(), hash_content(file.name))]
        if run.sweep:  # cells that the command does not use, and the number of a row, change no result
            parts.append(msgspec.msgpack.encode((run.seed, run.fill(self._request.arguments))))
        return digest("draft", identity, *parts).hex()

    def measure(self, place: int) -> int:
        """Return the size of the run's own files, in bytes."""
        return self.runs[place].size_bytes

    def draft(self, places: Sequence[int]) -> Draft:
        """Read the files of these runs, and return their job, which is an array for several. Raises a UserError."""
        if self._submitted_settings is not None:
            self._require_as_submitted(places)
        runs = [self.runs[place] for place in places]
        if len(runs) > 1:
            draft = self._draft_array(runs)
        elif self.template.origin and self.template.origin.script:
            draft = self._draft_script_run(runs[0])
        else:
            draft = self._draft_single(runs[0])
        for file in (file for run in runs for file in run.files):
            _require_unchanged(file)
        return draft

    def _read_own_input(self, run: EachRun) -> RunInput:
        """Return the arguments of a run, and its files except the large ones and those that all runs have."""
        small = self._split_by_size(run)[0]
        found = sorted(FoundFile(local.path, Path(name), local.size_bytes, "each") for name, local in small)
        # The arguments that a container image puts before the user's are not searched for placeholders.
        arguments = self._given.arguments
        typed = max(0, len(arguments) - len(self._request.arguments))
        return RunInput(
            workspace=msgspec.structs.replace(NO_WORKSPACE, files=read_files(found)),
            arguments=(*arguments[:typed], *run.fill(arguments[typed:])),
            inputs=(),
        )

    def _draft_single(self, run: EachRun) -> Draft:
        own = self._read_own_input(run)
        draft = self.template
        if large := [file.local for file in self._split_by_size(run)[1]]:
            builder = self._builder.with_empty_inputs(1).named_by(*select_large_entries(draft.named_choices))
            draft = builder.local_files(tuple(sorted((*draft.local_files, *large)))).build()
        workspace = self._given.workspace
        files = sorted((*workspace.files, *own.workspace.files), key=lambda one: one.path)
        variables = workspace.environment
        seed = workspace.seed
        if run.seed is not None:
            unfilled = f"{SEED_VARIABLE}={PLACEHOLDER}"
            variables = tuple(f"{SEED_VARIABLE}={run.seed}" if entry == unfilled else entry for entry in variables)
            seed = seed and named_seed(run.seed)
        executables = (file.local.path for file in run.files if is_executable(file.name))
        tree = workspace.tree and add_executables(workspace.tree, executables)
        workspace = msgspec.structs.replace(workspace, files=tuple(files), environment=variables, seed=seed, tree=tree)
        content = with_workspace(packed(draft.private, [b""]), workspace, own.arguments)
        return replace(draft, input=content, name=f"{self.template.name} {run.name}")

    def _draft_array(self, runs: Sequence[EachRun]) -> Draft:
        if len(runs) not in self._arrays:
            draft = self._builder.with_empty_inputs(len(runs)).build()
            # Only providers with the second engine support such arrays, so requiring it excludes the others.
            entry = draft.program.entry + OWN_FILES
            program = msgspec.structs.replace(draft.program, entry=entry, needs_second_engine=True)
            self._arrays[len(runs)] = replace(draft, program=program, module=self.template.module, input=b"")
        inputs = packed(self.template.private, [encode(self._read_own_input(run)) for run in runs])
        return replace(self._arrays[len(runs)], input=with_workspace(inputs, self._given.workspace, ()))

    def _draft_script_run(self, run: EachRun) -> Draft:
        request = replace(
            self._request,
            arguments=run.fill(self._request.arguments),
            files=[*self._request.files, *(named_as(local.path, Path(name)) for name, local in run.files)],
            needed="skip" if self._request.needed == "skip" else "send",
            note=lambda line: None,
        )
        if run.seed is not None:
            request = replace(request, seed=run.seed, environment={**request.environment, SEED_VARIABLE: str(run.seed)})
        draft = self._draft_script(request)
        if self._hash_script() != self._script_digest:  # the result would be recorded as one of the old script
            message = f"{self._request.program} has changed since the command began"
            raise UnreadableFile(message, field=self._option, fix="undo the change, or run the command again")
        # The user has agreed to the files of the template only, and only those were checked and are in `names`.
        others = {one.path for one in _list_own_files(draft) ^ _list_own_files(self.template)}
        if others := others.difference(file.local.path for file in run.files):
            message = f"{min(others)} has changed meanwhile, or is needed only for {run.name}"
            fix = "pass it with --file, and run the command again"
            if run.sweep:
                message = f"the script reads {min(others)} for {run.name}, but that file was not named, or has changed"
                fix = "name each run's file in a cell or an argument, such as {}.in, or send all such files with --dir"
            raise UnsentFiles(message, field=self._option, fix=fix)
        return replace(draft, name=f"{self.template.name} {run.name}") if run.sweep else draft


def hash_file(name: str) -> bytes:
    try:
        with open(name, "rb") as stream:
            return hashlib.file_digest(stream, "sha256").digest()
    except OSError as error:
        raise UnreadableFile(f"{name}: {error.strerror}", field="each", fix="make it readable") from None


def _list_own_files(draft: Draft) -> set[RunFile | LocalFile]:
    workspace = decode(draft.input, RunInput).workspace
    files = (file for file in workspace.files if file.path != workspace.name and not file.path.startswith(PACKAGES))
    return {*files, *draft.local_files}


def _require_unchanged(file: OwnFile) -> None:
    """Raise UnreadableFile if the file has changed, because its result would be recorded under the old digest."""
    if not os.path.isfile(file.name) or _describe(file.name) != file:
        message = f"{file.name} has changed since the command began"
        raise UnreadableFile(message, field="each", fix="run the same command again")
