"""Divides the files of a finished run into public and private ones, checks the public ones, and reports both."""

from __future__ import annotations

import contextlib
import dataclasses
import os
import re
from collections.abc import Collection, Iterator, Sequence
from itertools import islice
from pathlib import Path

from msgspec.structs import replace

from quorate import errors
from quorate.bundle.code_files import is_code, is_never_withheld
from quorate.bundle.format import (
    DOCUMENT_BYTES_MAX,
    STDIN,
    WITHHELD_STDOUT,
    InputFile,
    NativeRuntime,
    RunReport,
    StepFiles,
    encode_document,
)
from quorate.bundle.large_folder import locate_large_folder
from quorate.bundle.reader import open_bundle
from quorate.client.results.array_elements import Element
from quorate.client.results.large_files import (
    FileContent,
    FolderSource,
    ResultFiles,
    hash_content,
    list_contents,
    measure_content,
)
from quorate.execute.native.array_elements import PRINTED_FILE, move_path
from quorate.execute.native.step_chain import list_outputs
from quorate.execute.trees.result_trees import read_result_tree
from quorate.files.file_formatting import plural, printable, some
from quorate.files.job_paths import OUTSIDE, name_of
from quorate.files.user_notes import ImportantNote, WaitingNote
from quorate.guest.starter import SENT_DOWNLOADS
from quorate.model.units import MIB
from quorate.publishing.citation import CITATION_FILE
from quorate.publishing.leaks.search import Findings, LeakSearch
from quorate.publishing.private_data import decisions, withholding
from quorate.publishing.private_data.decisions import Consent
from quorate.publishing.private_data.derived_outputs import (
    JOURNAL_SUFFIXES,
    Answers,
    decide,
    find_private_steps,
    group_names,
    is_among,
    list_derived,
    list_other_names,
    name_database,
    require_answers,
)
from quorate.publishing.private_data.disclosure import (
    LOG,
    ONLY_NAME,
    STDOUT,
    UNNAMED,
    NamedInputs,
    PublicFile,
    find_doubtful,
    list_undisclosed,
    remember_consent,
    require_consent,
    require_numba_consent,
)
from quorate.publishing.private_data.found_code import FoundCode
from quorate.publishing.progress import Progress
from quorate.publishing.project_record import ProjectRecord
from quorate.publishing.project_view import is_users_file, list_parents
from quorate.publishing.projects.project_results import ProjectRun
from quorate.publishing.projects.step_results import StepRun
from quorate.publishing.recipe_runs import RecipeRun
from quorate.publishing.writing import describe_outcome, require_acceptable_recipe
from quorate.scripts.job_files import placed
from quorate.scripts.languages.latex.language import TEXT_SUFFIXES
from quorate.scripts.languages.launchers import LAUNCHER_SUFFIX

UNREAD_FILES_MAX = 100
UNREAD_BYTES_MAX = 64 * MIB
"""Limits on the withheld files that no step has read, but whose data is still searched for in the public files."""
UNPROBED_NAMES_MAX = 5
"""More untested inputs are only counted, because they are usually ordinary data for which no time was left."""


class BundleContents:
    """The files of one bundle. `public` and `private` have their names as the user knows them. `placeholders` are the
    inputs of which the run checked only the name or the size."""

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
        """The files and directories of which readers get only the names."""
        self._withheld_inputs: set[str] = set()
        self._withheld_outputs: set[str] = set()
        self._withheld_names: set[str] = set()
        self._mentioned: set[str] = set()
        """The bare names that `--withhold` covers. The user has either typed them, or they are `_withheld_names`."""
        self._answered: set[str] = set()
        """The outputs withheld only by an answer to a prompt. A public file may have the same content."""
        self._newly_public: list[str] = []
        self._steps = list_step_files(run.steps, {file.path for file in recipe.recipe.inputs}, set(self._result.files))
        self._unread: dict[str, bytes] = {}
        self._unused: list[str] = []
        self.salts: dict[str, str] = {}
        self.log: bytes | None = run.ran.logs[0]

    @property
    def public(self) -> tuple[str, ...]:
        return tuple(dict.fromkeys(map(name_of, (*self._public_inputs, *self._public_outputs))))

    @property
    def private(self) -> tuple[str, ...]:
        return tuple(map(withholding.name_output, sorted(self._withheld_inputs | self._withheld_outputs)))

    @property
    def private_contents(self) -> dict[str, bytes]:
        """The contents of the withheld files by path, including those that no step has read, but not large outputs."""
        outputs = list_contents(self.result.files)
        written = {path: one for path in sorted(self._withheld_outputs) if isinstance(one := outputs.get(path), bytes)}
        return written | self._unread | {path: self._recipe.files[path] for path in sorted(self._withheld_inputs)}

    @property
    def derived(self) -> tuple[str, ...]:
        """The public outputs of the steps that have read a withheld file, also through earlier steps."""
        withheld = self._withheld_inputs | self._withheld_outputs
        names = tuple(map(name_of, list_derived(self._steps, withheld, self._public_outputs)))
        groups = group_steps(self._run.steps)
        steps = [step for number in find_private_steps(self._steps, withheld) for step in groups[number - 1]]
        has_printed = any(step.result.done.output and not step.folder for step in steps) if self._steps else withheld
        return (*names, STDOUT) if has_printed and self.result.written else names

    @property
    def result(self) -> Element:
        """The result as the bundle records it."""
        return withholding.move_stdout(self._result) if self._withholds_stdout else self._result

    @property
    def _withholds_stdout(self) -> bool:
        return WITHHELD_STDOUT in self._withheld_outputs and WITHHELD_STDOUT not in self._result.files

    @property
    def output_salts(self) -> dict[str, str]:
        return {path: self.salts[path] for path in self._withheld_outputs}

    @property
    def _public_inputs(self) -> list[str]:
        return [path for path in self._inputs if path not in self._withheld_inputs]

    @property
    def _public_outputs(self) -> list[str]:
        return [path for path in self._result.files if path not in self._withheld_outputs]

    def list_steps(self) -> tuple[StepFiles, ...]:
        """Return what each step read and wrote. Every output needs a writer, so withheld stdout gets the last step."""
        if not (self._steps and self._withholds_stdout):
            return self._steps
        *earlier, last = self._steps
        return (*earlier, replace(last, wrote=tuple(sorted((*last.wrote, WITHHELD_STDOUT)))))

    def withhold(self, consent: Consent, record: ProjectRecord, out: Path | None) -> None:
        """Mark the private files. Raises a UserError if a name passed to `--withhold` matches nothing.

        An output may also be named by the path at which it was saved, in `out` or beside a file of the user.
        """
        for name in dict.fromkeys(consent.private_names):
            if name == STDOUT:
                self._withhold_stdout()
                printed = {f"{step.folder}/{PRINTED_FILE}" for step in self._run.steps if step.folder}
                self._answered |= printed.intersection(self._result.files)
                self._withheld_outputs |= self._answered
            if self._withhold_matches(name, record, out) or name == STDOUT:
                self._read_unused_files(name, record)
                self.log = None  # A warning may quote the data.
            elif name == STDIN and name in consent.withheld:
                message = "the standard input cannot be withheld"
                raise errors.InvalidField(message, field="withhold", fix=withholding.PRIVATE_STDIN)
            elif name in consent.withheld and name not in consent.decisions.private_outputs:
                message = f"the run has no input or output {name} to withhold"
                fix = "pass --withhold the name that the script uses, and correct the name if it is in quorate.toml"
                raise errors.InvalidField(message, field="withhold", fix=fix)
        private = self._withheld_inputs | self._withheld_outputs
        journals = {path + suffix for path in private for suffix in JOURNAL_SUFFIXES}
        for path in journals.intersection((*self._inputs, *self._result.files)):
            self._withhold_matches(name_of(path), record, out)
        self._apply_answers(consent.decisions.private_outputs)

    def list_doubtful(self, consent: Consent) -> list[PublicFile]:
        """Return the files that need the author's consent, as far as that is known before the `review`."""
        # The search for withheld rows must come first, because the --disclose that a refusal advises turns it off.
        if self.private or self._unread:
            return []
        return list(find_doubtful(self.list_public_files(), consent.disclosed, consent.decisions))

    def _find_names_from_withheld_data(self) -> Iterator[str]:
        """Yield the tested paths outside the project whose names a withheld file has, and no public input."""
        outside = [path for path in self._bare_names if path.startswith(OUTSIDE)]
        if not (outside and self.private):
            return
        private = self.private_contents.values()
        public = [self._recipe.files.get(path, b"") for path in self._public_inputs]
        for path in outside:
            word = re.compile(rb"(?<!\w)%b(?!\w)" % re.escape(os.fsencode(Path(path).stem)))
            if any(map(word.search, private)) and not any(map(word.search, public)):
                yield path

    def review(self, consent: Consent, progress: Progress, agreed: Collection[PublicFile] = ()) -> RecipeRun:
        """Get the author's missing decisions, and return the recipe with salted digests for the withheld inputs.

        On a remote host (`consent.is_hosted`), nothing is asked or saved, because the user's machine does that later.
        The author has already `agreed` to publish some files.
        Raises a UserError if the bundle would publish something private, or if readers would refuse it.
        """
        recipe = self._salt_inputs()
        withholding.require_no_secret_settings(recipe)
        require_acceptable_recipe(recipe)
        if not consent.is_hosted:
            outputs = sorted(map(name_of, self._withheld_outputs - self._answered - {WITHHELD_STDOUT}))
            decisions.save_withheld(consent.withheld, list_other_names(consent, outputs), progress)
        private_names = sorted(self._withheld_names.union(self._find_names_from_withheld_data()))
        if names := list_undisclosed(map(name_of, private_names), consent.disclosed):
            message = f"the run lists or tests the withheld {some(names)}, so the bundle would publish those names"
            fix = (
                "let the script name the files that it needs, or add --disclose with their directory to allow the names"
            )
            raise errors.PolicyRefused(message, field="withhold", fix=fix)
        findings = self._search(consent.disclosed, progress)
        answers = Answers()
        if not consent.is_hosted:
            leaking = {name_database(name): leak.what for name, leak in findings.leaks.items()}
            answers = decide(self.derived, leaking, consent)
            decisions.save_answers(answers.private, answers.public, progress)
            self._apply_answers(answers.private)
            recipe = self._salt_inputs()
        self._require_no_leaks(recipe, findings)
        public = self.list_public_files()
        if self.private or self._unread:
            require_numba_consent(public, consent.disclosed)
        require_consent(public, consent, agreed)
        remember_consent(public, consent, progress)
        require_answers(answers, public, consent)
        self._report_caveats(findings, consent, progress)
        return recipe

    def _salt_inputs(self) -> RecipeRun:
        if paths := sorted(self._withheld_inputs | self._withheld_outputs):
            self.salts = withholding.choose_salts(withholding.opening_beside(self._path), paths)
        salts = {path: self.salts[path] for path in self._withheld_inputs}
        return withholding.withhold(self._recipe, salts)

    def _withhold_stdout(self) -> None:
        if WITHHELD_STDOUT in self._result.files:
            message = f"the printed output cannot be withheld, because the run writes a file {WITHHELD_STDOUT}"
            raise errors.PolicyRefused(message, field="withhold", fix="give that file another name")
        if self._result.written:
            self._withheld_outputs.add(WITHHELD_STDOUT)

    def _apply_answers(self, private: Sequence[str]) -> None:
        """Withhold the outputs that the author answered are `private`, even if they are also inputs."""
        answers = set(private)
        earlier = set(self._withheld_outputs)
        self._withheld_outputs.update(path for path in self._result.files if is_among(name_of(path), answers))
        if STDOUT in answers:
            self._withhold_stdout()
        self._answered |= self._withheld_outputs - earlier
        covered = [path for path in self._inputs if is_among(name_of(path), answers)]
        # Code that an answer names directly is marked too, so that a later check fails instead of publishing it.
        self._withhold_inputs([one for one in covered if name_of(one) in answers or not is_never_withheld(one, ())])
        if self.private:
            self.log = None

    def _withhold_inputs(self, paths: Sequence[str]) -> None:
        if large := next((path for path in paths if path in self._recipe.large), ""):
            raise withholding.describe_large_file(large, locate_large_folder(self._path))
        self._withheld_inputs.update(paths)

    def _prepare_search(self, progress: Progress) -> LeakSearch | None:
        # Include unread files: the steps may have read only a copy or an extract of a withheld file.
        withheld = self._unread | {path: self._recipe.files[path] for path in sorted(self._withheld_inputs)}
        if not withheld:
            return None
        progress("searching", WaitingNote("the public files for withheld data"))
        search = LeakSearch({name_of(path): content for path, content in withheld.items()})
        if not search.unread:
            return search
        text = f"no table could be read from {some(search.unread)}, so the results could not be searched for its rows"
        progress("note", ImportantNote(f"{text}; check them yourself"))
        # A step may have converted such a file into a readable table that is withheld too.
        contents = list_contents(self._result.files)
        paths = sorted(self._withheld_outputs - self._answered)
        converted = {path: content for path in paths if isinstance(content := contents.get(path), bytes)}
        return LeakSearch({name_of(path): one for path, one in (converted | withheld).items()}) if converted else search

    def _search(self, disclosed: Sequence[str], progress: Progress) -> Findings:
        """Search the public, undisclosed files for withheld data. Raises PolicyRefused if output names leak it."""
        recipe = self._recipe
        if not (search := self._prepare_search(progress)):
            return Findings({}, [])
        tree = read_result_tree(self._result.record)
        paths = (*self._result.files, *tree.folders, *tree.links)
        names = list_undisclosed((*map(name_of, paths), *tree.links.values()), disclosed)
        if leak := search.search_names(names):
            text = f"the names of the outputs, which are always public, repeat {leak.what} of {printable(leak.source)}"
            fix = "let the script number its files, or add --disclose with their directory to allow the names"
            raise errors.PolicyRefused(text, field="withhold", fix=fix)
        contents = list_contents(self._result.files)
        outputs = [(name_of(path), _locate(contents[path])) for path in self._public_outputs]
        inputs = [
            (name_of(path), recipe.large[path].place if path in recipe.large else recipe.files[path])
            for path in withholding.list_public_inputs(recipe)
            if path not in self._withheld_inputs
        ]
        allowed = set(map(os.path.abspath, disclosed))
        files = [*outputs, (STDOUT, self.result.written), (STDIN, recipe.stdin), *inputs]
        derived = {*self.derived, *(name for name, _ in inputs if name.endswith(TEXT_SUFFIXES))}
        return search.search([file for file in files if os.path.abspath(file[0]) not in allowed], derived)

    def _require_no_leaks(self, recipe: RecipeRun, findings: Findings) -> None:
        unread = (InputFile(path, "", None) for path in self._unread if path not in recipe.files)
        listed = replace(recipe.recipe, inputs=(*recipe.recipe.inputs, *unread))
        guarded = dataclasses.replace(recipe, recipe=listed, files={**self._unread, **recipe.files})
        outputs = {path: one for path, one in list_contents(self._result.files).items() if path not in self._answered}
        withholding.require_no_copies(guarded, self.result.written, ResultFiles(outputs), self._withheld_outputs)
        private = {*self.private} - {*self.public}  # An input may be public although its new version is not.
        if leaks := {name: leak for name, leak in findings.leaks.items() if name not in private}:
            raise withholding.describe_leaks(recipe, leaks)

    def _report_caveats(self, findings: Findings, consent: Consent, progress: Progress) -> None:
        private = set(self.private)
        if derived := self.derived:
            message = f"from private data, and public: {printable(', '.join(_abbreviate(derived)))}"
            progress("derived", f"{message}; a search cannot show that they reveal nothing")
        if incomplete := [name for name in findings.incomplete if name not in private]:
            message = f"{some(_abbreviate(incomplete), 8)} could not be searched completely for withheld rows"
            progress("note", ImportantNote(f"{message}; look at such files yourself"))
        if kept := [name for name in consent.disclosed if name and os.path.relpath(name) in private]:
            message = f"{some(kept)} stays private in spite of --disclose, because --withhold or quorate.toml covers it"
            progress("note", ImportantNote(message))
        if self._unused:
            progress("note", f"no step has read or written {some(self._unused)}, so the bundle does not mention it")

    def list_changes(self, earlier: Path) -> tuple[str, ...] | None:
        """Return what has become public or differs since an earlier bundle, or None if that cannot be read."""
        with contextlib.suppress(errors.QuorateError, OSError):
            if not earlier.is_file():
                return None
            with open_bundle(earlier) as bundle:
                before = bundle.outcome
                shown = {file.path for file in bundle.recipe.inputs if not file.is_withheld}
            shown.difference_update(before.report.placeholders if before.report else ())
            after = describe_outcome(self.result, self.output_salts)
            public = {*self._public_outputs, *([WITHHELD_STDOUT] if self.result.written else [])}
            opened = [path for path in self._public_inputs if path not in shown]
            opened += [file.path for file in before.withheld if file.path in public]
            self._newly_public = list(map(withholding.name_output, opened))
            old, new = ({file.path: file.sha256 for file in outcome.files} for outcome in (before, after))
            # A bundle at another path has other salts, so its withheld files cannot be compared.
            unknown = set() if earlier == self._path else {file.path for file in (*before.withheld, *after.withheld)}
            paths = sorted(path for path in (old.keys() | new.keys()) - unknown if old.get(path) != new.get(path))
            printed = [STDOUT] if before.stdout != after.stdout else []
            return tuple(dict.fromkeys((*self._newly_public, *map(withholding.name_output, paths), *printed)))
        return None

    def announce(self, report: RunReport, changed: Sequence[str] | None, progress: Progress) -> None:
        """Report what becomes public, what stays private, what has changed, and which warnings readers will see."""
        code = [path for path in self._public_inputs if is_code(path)]
        data = [path for path in self._public_inputs if not is_code(path)]
        outputs = [path for path in self._public_outputs if path not in self._public_inputs]
        downloads = sum(file.path.startswith(f"{SENT_DOWNLOADS}/") for file in self._recipe.recipe.inputs)
        names = [name for paths in (code, data, outputs) for name in _abbreviate(paths)]
        names += [f"the names of {', '.join(_abbreviate(self._bare_names))}"] if self._bare_names else []
        tree = read_result_tree(self._result.record)
        names += _abbreviate([*tree.links, *(f"{folder}/" for folder in tree.folders)])
        names += ["the fetched downloads"] if downloads else []
        names += ["the standard input"] if self._recipe.stdin else []
        names += [
            what for what, content in (("the printed output", self.result.written), ("the log", self.log)) if content
        ]
        progress("public", printable(", ".join(names)))
        if self.private:
            progress("private", printable(", ".join(_abbreviate(self.private))))
        if changed is not None:
            others = [name for name in changed if name not in self._newly_public]
            parts = [f"{printable(name)} (now public)" for name in _abbreviate(self._newly_public)]
            parts += [some(others, 8)] if others else []
            progress(
                "changed", f"{', '.join(parts)}, since the last bundle" if parts else "nothing since the last bundle"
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
        unprobed = report.unprobed
        if len(unprobed) > UNPROBED_NAMES_MAX:
            progress("note", f"the search for old results left out {plural(len(unprobed), 'input')}; readers are told")
            unprobed = ()
        for paths, what in (
            (
                report.earlier_results,
                "may be a result of an earlier run; if so, move it away or add the step that writes it",
            ),
            (unprobed, "could not be tested for being an old result; --file says that it is an input"),
        ):
            if paths:
                progress("note", ImportantNote(f"readers are told that {some([*map(name_of, paths)])} {what}"))

    def _withhold_matches(self, name: str, record: ProjectRecord, out: Path | None) -> bool:
        """Withhold the files that the name matches, and return whether there is such a file.

        A file matches by its path in the job, or by its real path, because a step may use it under another name.
        """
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
        if not (inputs or outputs or os.path.lexists(name)):
            return False
        mentioned = [path for path in self._bare_names if is_below(name_of(path))]
        self._withhold_inputs(inputs)
        self._withheld_outputs.update(outputs)
        self._mentioned.update(mentioned)
        self._withheld_names.update(path for path in mentioned if f"{path}/" not in tops)
        if not (inputs or outputs or mentioned or real.name == CITATION_FILE):
            self._unused.append(name)
        return True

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

    def list_public_files(self) -> list[PublicFile]:
        return list(self._find_public_files())

    def _find_public_files(self) -> Iterator[PublicFile]:
        view = self._run.view
        named = NamedInputs(view.given, self._recipe.files)
        results = [step.result for step in self._run.steps]
        code = FoundCode(self._recipe.recipe, (name for result in results for name in result.programs))
        for path in self._public_inputs:
            large = self._recipe.large.get(path)
            head = next(large.read_blocks(), b"") if large else self._recipe.files[path]
            source = view.sources.get(path)
            is_found = code.may_be_data(path, head) and not named.covers(path, source)
            yield PublicFile(name_of(path), source, head, path in view.named, UNNAMED if is_found else "")
        # A directory that no step has listed is one that the code itself names, such as the place for its results.
        folders = [path for path in self._bare_names if path not in view.sources]
        listed = {path for result in results for path in result.list_matches(folders)} if folders else set()
        for path in (view.sources.keys() & set(self._bare_names) | listed) - self._withheld_names:
            source = view.sources.get(path)
            is_known = path in self._mentioned or path in self._result.files
            is_found = code.may_be_data(path, b"") and not (
                is_known or named.covers(path, source or Path(name_of(path)))
            )
            yield PublicFile(name_of(path), source, b"", False, ONLY_NAME if is_found else "")
        contents = list_contents(self._result.files)
        for path in self._public_outputs:
            yield PublicFile(name_of(path), None, one if isinstance(one := contents[path], bytes) else b"", False)
        yield PublicFile(STDIN, None, self._recipe.stdin, False)
        yield PublicFile(STDOUT, None, self.result.written, False)
        yield PublicFile(LOG, None, self.log or b"", False)


def _abbreviate(paths: Sequence[str]) -> list[str]:
    """Return the names of the files. If there are many, those that share a directory and a suffix become one count."""
    return list(group_names([*map(name_of, paths)]).values())


def _locate(content: FileContent) -> bytes | Path:
    if isinstance(content, bytes):
        return content
    assert isinstance(content.source, FolderSource), "a project runs on this machine"
    return content.source.locate(content.file)


def group_steps(steps: Sequence[StepRun]) -> list[Sequence[StepRun]]:
    """Group the runs by step of the recipe. All elements of an array belong to the first step."""
    count = max(1, sum(bool(step.folder) for step in steps))
    return [steps[:count], *([step] for step in steps[count:])]


def list_step_files(
    steps: Sequence[StepRun], inputs: Collection[str], outputs: Collection[str]
) -> tuple[StepFiles, ...]:
    """Return the files that each step of the recipe read and wrote, or () if that is too large for the outcome.

    Only the bundle's `inputs` and `outputs` are listed, so a file that a later step has removed is not disclosed.
    """
    groups = group_steps(steps)
    last_writers = {path: number for number, group in enumerate(groups, 1) for step in group for path in step.outputs}
    writers: dict[str, int] = {}
    entries = []
    for number, group in enumerate(groups, 1):
        read = sorted({path for step in group for path in step.result.read if not path.endswith(LAUNCHER_SUFFIX)})
        entry = StepFiles(
            inputs=tuple(path for path in read if path in inputs and path not in writers),
            results=tuple(path for path in read if path in outputs and writers.get(path, 0) == last_writers.get(path)),
            after=tuple(sorted({writers[path] for path in read if path in writers})),
            wrote=tuple(sorted(path for path in outputs if last_writers.get(path) == number)),
        )
        entries.append(entry)
        writers |= {path: number for step in group for path in step.outputs}
    size_bytes = sum(len(encode_document(entry)) for entry in entries)
    return tuple(entries) if size_bytes <= DOCUMENT_BYTES_MAX // 4 else ()
