"""Divides the files of a confirmed run into public and private ones, checks the public ones, and names them."""

from __future__ import annotations

import contextlib
import dataclasses
import os
import posixpath
import re
from collections import Counter
from collections.abc import Callable, Collection, Iterator, Sequence
from itertools import islice
from pathlib import Path

from msgspec.structs import replace

from quorate import errors
from quorate.bundle.code_files import is_code
from quorate.bundle.format import InputFile, NativeRuntime, RunReport, content_of
from quorate.bundle.large_folder import locate_large_folder
from quorate.bundle.reader import open_bundle
from quorate.client.results.large_files import hash_content, list_contents, measure_content
from quorate.execute.native.array_elements import move_path
from quorate.execute.native.step_chain import list_outputs
from quorate.files.file_formatting import plural, printable, some
from quorate.files.job_paths import name_of
from quorate.files.user_notes import ImportantNote
from quorate.guest.starter import SENT_DOWNLOADS
from quorate.model.step_array import ELEMENTS_FOLDER
from quorate.model.units import MIB
from quorate.publishing import withholding
from quorate.publishing.citation import CITATION_FILE
from quorate.publishing.disclosure import (
    LOG,
    STDOUT,
    PublicFile,
    list_undisclosed,
    require_consent,
    require_numba_consent,
)
from quorate.publishing.progress import Progress
from quorate.publishing.project_record import ProjectRecord
from quorate.publishing.project_runs import ProjectRun
from quorate.publishing.project_view import is_users_file, list_parents
from quorate.publishing.recipe_runs import RecipeRun
from quorate.publishing.writing import describe_outcome, require_acceptable_recipe
from quorate.scripts.job_files import placed
from quorate.scripts.languages.launchers import LAUNCHER_SUFFIX

NAMES_MAX = 30
"""With more files of a kind, the author sees their directories."""
UNREAD_FILES_MAX = 100
UNREAD_BYTES_MAX = 64 * MIB
"""So much of the withheld files that no step has read is compared with the public ones."""


class BundleContents:
    """The files of one bundle. `public` and `private` have their names as the user knows them."""

    def __init__(self, run: ProjectRun, recipe: RecipeRun, placeholders: Collection[str], path: Path) -> None:
        assert isinstance(recipe.recipe.runtime, NativeRuntime)
        self._run = run
        self._recipe = recipe
        self._path = path
        self._result = run.ran.elements[0]
        paths = (file.path for file in recipe.recipe.inputs if is_users_file(file.path))
        self._inputs = [one for one in paths if one not in placeholders and not one.endswith(LAUNCHER_SUFFIX)]
        folders = set(recipe.recipe.runtime.settings.empty_folders) - list_parents(self._result.files)
        self._bare_names = sorted({*placeholders, *(folder for folder in folders if name_of(folder).strip("./"))})
        """The files and folders of which readers get only the names."""
        self._withheld_inputs: set[str] = set()
        self._withheld_outputs: set[str] = set()
        self._withheld_names: set[str] = set()
        self._unread: dict[str, bytes] = {}
        self._unused: list[str] = []
        self.salts: dict[str, str] = {}
        self.log: bytes | None = run.ran.logs[0]

    @property
    def public(self) -> tuple[str, ...]:
        return tuple(dict.fromkeys(map(name_of, (*self._public_inputs, *self._public_outputs))))

    @property
    def private(self) -> tuple[str, ...]:
        return tuple(map(name_of, sorted(self._withheld_inputs | self._withheld_outputs)))

    @property
    def output_salts(self) -> dict[str, str]:
        return {path: self.salts[path] for path in self._withheld_outputs}

    @property
    def _public_inputs(self) -> list[str]:
        return [path for path in self._inputs if path not in self._withheld_inputs]

    @property
    def _public_outputs(self) -> list[str]:
        return [path for path in self._result.files if path not in self._withheld_outputs]

    def withhold(self, names: Sequence[str], record: ProjectRecord, out: Path | None) -> RecipeRun:
        """Return the recipe with salted digests for the named inputs. Raises a UserError if a name matches nothing.

        An output may also be named as it was saved, in `out` or beside a file of the user.
        """
        for name in names:
            self._find_withheld(name, record, out)
            self._read_unused_files(name, record)
            self.log = None  # a warning may quote the data
        if paths := sorted(self._withheld_inputs | self._withheld_outputs):
            self.salts = withholding.choose_salts(withholding.opening_beside(self._path), paths)
        salts = {path: self.salts[path] for path in self._withheld_inputs}
        return withholding.withhold(self._recipe, salts, has_named_seed=True)

    def check(
        self, recipe: RecipeRun, disclosed: Sequence[str], ask: Callable[[str], bool] | None, progress: Progress
    ) -> None:
        """Raise a UserError if the bundle would publish something private, or if readers would refuse it."""
        result = self._result
        withholding.require_no_secret_settings(recipe)
        require_acceptable_recipe(recipe)
        if names := list_undisclosed(map(name_of, sorted(self._withheld_names)), disclosed):
            said = f"the run lists or tests the withheld {some(names)}, so the bundle would publish those names"
            fix = (
                "let the script name the files that it needs, or add --disclose with their directory to allow the names"
            )
            raise errors.PolicyRefused(said, field="withhold", fix=fix)
        # The steps may have read a copy or an extract of a withheld file, and not that file itself.
        inputs = (
            *recipe.recipe.inputs,
            *(InputFile(path, "", None) for path in self._unread if path not in recipe.files),
        )
        files = {**self._unread, **recipe.files}
        guarded = dataclasses.replace(recipe, recipe=replace(recipe.recipe, inputs=inputs), files=files)
        withholding.require_no_copies(guarded, result.written, result.files, self._withheld_outputs)
        unread = withholding.require_no_withheld_rows(
            guarded, result.written, result.files, self._withheld_outputs, disclosed
        )
        public = list(self._list_public_files())
        if guarded.recipe.withheld or self._withheld_outputs:
            require_numba_consent(public, disclosed)
        require_consent(public, disclosed, ask)
        if unread:
            progress(
                "note",
                ImportantNote(f"{some(unread)} could not be searched for withheld rows; check the results yourself"),
            )
        if self._unused:
            progress("note", f"no step has read or written {some(self._unused)}, so the bundle does not mention it")

    def list_changes(self, earlier: Path) -> tuple[str, ...] | None:
        """Return the results that differ from those of an earlier bundle, or None if that cannot be read."""
        with contextlib.suppress(errors.QuorateError, OSError):
            if not earlier.is_file():
                return None
            with open_bundle(earlier) as bundle:
                before = bundle.outcome
            after = describe_outcome(self._result, self.output_salts)
            old, new = ({file.path: file.sha256 for file in outcome.files} for outcome in (before, after))
            # Another bundle has other salts, so its withheld files cannot be compared.
            unknown = set() if earlier == self._path else {file.path for file in (*before.withheld, *after.withheld)}
            paths = sorted(path for path in (old.keys() | new.keys()) - unknown if old.get(path) != new.get(path))
            return (*map(name_of, paths), *([STDOUT] if before.stdout != content_of(self._result.written) else []))
        return None

    def announce(self, report: RunReport, changed: Sequence[str] | None, progress: Progress) -> None:
        """Name what becomes public, what stays private, what has changed, and what readers will be warned of."""
        code = [path for path in self._public_inputs if is_code(path)]
        data = [path for path in self._public_inputs if not is_code(path)]
        outputs = [path for path in self._public_outputs if path not in self._public_inputs]
        downloads = sum(file.path.startswith(f"{SENT_DOWNLOADS}/") for file in self._recipe.recipe.inputs)
        names = [name for paths in (code, data, outputs) for name in _abbreviate(paths)]
        names += [f"the names of {', '.join(_abbreviate(self._bare_names))}"] if self._bare_names else []
        names += ["the fetched downloads"] if downloads else []
        names += [
            what for what, content in (("the printed output", self._result.written), ("the log", self.log)) if content
        ]
        progress("public", printable(", ".join(names)))
        if self.private:
            progress("private", printable(", ".join(_abbreviate(self.private))))
        if changed is not None:
            progress(
                "changed", f"{some(changed, 8)}, since the last bundle" if changed else "nothing since the last bundle"
            )
        unread = sorted(
            (self._run.view.named & self._run.view.tree.files.keys())
            - self._recipe.files.keys()
            - self._recipe.large.keys()
            - self._unread.keys()
        )
        if unread:
            progress("note", f"no step has read {some([*map(name_of, unread)])}, so the bundle does not have it")
        if report.changed_versions:
            progress("note", "readers are told which versions are not the project's")
        if report.failed:
            commands = [f"{one.command[:60]} (exit code {one.exit_code})" for one in report.failed]
            progress(
                "failed",
                ImportantNote(f"{some(commands, 3)}; readers are told, because a result may be missing or old"),
            )
        for paths, what in (
            (
                report.earlier_results,
                "may be a result of an earlier run; if so, move it away or add the step that writes it",
            ),
            (report.unprobed, "could not be tested for being an old result; --file says that it is an input"),
        ):
            if paths:
                progress("note", ImportantNote(f"readers are told that {some([*map(name_of, paths)])} {what}"))

    def _find_withheld(self, name: str, record: ProjectRecord, out: Path | None) -> None:
        """Match a name by its path in the job, and by the real file, which a step may know under another name."""
        run = self._run
        assert run.draft.origin is not None
        tops = tuple({f"{run.draft.origin.job.path_of(name)}/".lstrip("/"), f"{placed(name)[0]}/".lstrip("/")})
        real = Path(os.path.realpath(name))

        def is_below(place: Path | str | None) -> bool:
            return place is not None and Path(os.path.realpath(place)).is_relative_to(real)

        inputs = [path for path in self._inputs if f"{path}/".startswith(tops) or is_below(run.view.sources.get(path))]
        saved = {one for own, file in record.state.files.items() if is_below(own) for one in file.digests}
        of_elements = {
            move_path(path, step.folder)
            for step in run.steps
            for path in (list_outputs(step.result.done) if step.folder else ())
            if f"{path}/".startswith(tops) or is_below(Path(out or ".", name_of(path)))
        }
        outputs = [
            path
            for path, content in list_contents(self._result.files).items()
            if f"{path}/".startswith(tops)
            or path in of_elements
            or is_below(Path(out or ".", name_of(path)))
            or (saved and measure_content(content) and hash_content(content) in saved)
        ]
        if large := next((path for path in inputs if path in self._recipe.large), ""):
            raise withholding.describe_large_file(large, locate_large_folder(self._path))
        if not (inputs or outputs or os.path.lexists(name)):
            fix = "pass --withhold a file or directory under the name that the script uses for it"
            raise errors.InvalidField(f"the run has no input or output {name} to withhold", field="withhold", fix=fix)
        mentioned = [path for path in self._bare_names if is_below(name_of(path))]
        self._withheld_inputs.update(inputs)
        self._withheld_outputs.update(outputs)
        self._withheld_names.update(path for path in mentioned if f"{path}/" not in tops)
        if not (inputs or outputs or mentioned or real.name == CITATION_FILE):
            self._unused.append(name)

    def _read_unused_files(self, name: str, record: ProjectRecord) -> None:
        """Read the withheld files that no step has read, so that their copies and extracts can be found."""
        run = self._run
        assert run.draft.origin is not None
        real = Path(os.path.realpath(name))
        used = {os.path.realpath(source) for path, source in run.view.sources.items() if path in run.inputs}
        for source in islice(real.rglob("*") if real.is_dir() else [real], UNREAD_FILES_MAX):
            path = run.draft.origin.job.path_of(os.path.relpath(source))
            is_saved = (
                path in self._result.files or path in run.view.hidden or record.is_own_file(os.path.relpath(source))
            )
            if is_saved or path in self._inputs or is_code(path) or str(source) in used:
                continue
            room_bytes = UNREAD_BYTES_MAX - sum(map(len, self._unread.values()))
            with contextlib.suppress(OSError):
                if source.is_file() and source.stat().st_size <= room_bytes:
                    self._unread[path] = source.read_bytes()

    def _list_public_files(self) -> Iterator[PublicFile]:
        view = self._run.view
        for path in self._public_inputs:
            large = self._recipe.large.get(path)
            head = next(large.read_blocks(), b"") if large else self._recipe.files[path]
            yield PublicFile(name_of(path), view.sources.get(path), head, path in view.named)
        for path in view.sources.keys() & set(self._bare_names) - self._withheld_names:
            yield PublicFile(name_of(path), view.sources[path], b"", False)
        contents = list_contents(self._result.files)
        for path in self._public_outputs:
            yield PublicFile(name_of(path), None, one if isinstance(one := contents[path], bytes) else b"", False)
        yield PublicFile(STDOUT, None, self._result.written, False)
        yield PublicFile(LOG, None, self.log or b"", False)


def _abbreviate(paths: Sequence[str]) -> list[str]:
    """Return the names of the files. Of many, those that share a directory and a suffix are counted."""
    names = list(map(name_of, paths))
    if len(names) <= NAMES_MAX:
        return names
    kinds = {name: posixpath.join(posixpath.dirname(name), f"*{posixpath.splitext(name)[1]}") for name in names}
    kinds = {name: re.sub(f"^{ELEMENTS_FOLDER}/[^/]+/", f"{ELEMENTS_FOLDER}/*/", kind) for name, kind in kinds.items()}
    counts = Counter(kinds.values())
    shown = (name if counts[kind] < 4 else f"{kind} ({plural(counts[kind], 'file')})" for name, kind in kinds.items())
    return list(dict.fromkeys(shown))
