"""Compares the files that a script uses with the files that its job has, before anything is sent.

Only files that the script surely or very probably reads are reported. The run records any other missing files.
"""

from __future__ import annotations

import glob
import os
import posixpath
import re
import stat
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from fnmatch import fnmatchcase
from itertools import islice
from pathlib import Path
from typing import Any, NamedTuple

from quorate.errors import BadScript, UnsentFiles
from quorate.files.file_formatting import some
from quorate.files.job_paths import OUTSIDE, JobFolders
from quorate.files.operating_system import is_remote_path, normal_path, relative_path
from quorate.guest.calling import FUNCTION
from quorate.guest.values import unpack
from quorate.model.runs.workspace import FILES_MAX, PACKAGES, path_problem
from quorate.scripts.excluded_files import Sieve, is_secret
from quorate.scripts.file_consent import OPTIONS_MAX, Need, common_name, too_many
from quorate.scripts.job_files import FoundFile, listed, named_as, placed
from quorate.scripts.languages.python.abstract_interpreter import Scene, file_uses
from quorate.scripts.languages.python.abstract_values import ITEMS_MAX
from quorate.scripts.languages.python.file_calls import ANY, SCRIPT_FOLDER, UNKNOWN, UP, WORKING_FOLDER, PathUse
from quorate.scripts.languages.python.script import Script
from quorate.scripts.request import RunRequest
from quorate.scripts.working_folder import usual_folders

VALUE_BYTES_MAX = 20_000
_HIDES_ARGUMENTS = rb"(?m)^\s*(import|from) .*\b(click|typer|fire|docopt|fileinput|optparse|getopt|cyclopts)\b"
_OUTPUT_OPTION = r"(?i)-o|--?(out|dest|save|target|log|report|result|export|write|to)[\w-]*"
GUESSED_ENTRIES_MAX = 3000
_SYSTEM_PATH = r"/(dev|proc|sys|run)(/|$)|/\.docker"


class Target(NamedTuple):
    """The file or directory to which a name in a script resolves.

    `path` is the job path, and `source` the local path. If the script lists files or computes their names, `pattern`
    matches them below that path. For computed names `is_guess` is set, as the script may need only some matches.
    """

    path: str
    source: Path
    pattern: str = ""
    is_guess: bool = False
    is_vague: bool = False
    """Whether so little of the name is known that the pattern would match unrelated files."""

    @property
    def shown(self) -> str:
        return normal_path(os.path.join(self.source, self.pattern))

    @property
    def is_outside(self) -> bool:
        return f"{self.path}/".startswith(OUTSIDE)


class Locator(NamedTuple):
    """Resolves a script's file names. The script's directory is `inside` in the job, and `folder` locally."""

    inside: str
    folder: Path
    job: JobFolders

    def of(self, use: PathUse, base: str | None) -> Target | None:
        """Return the target of a use, or None if its name cannot be resolved to an ordinary path.

        `base` is the directory that the script has changed to, or None if that directory is unknown.
        """
        name = use.name
        is_guess = ANY in use.name + use.pattern
        if not name.startswith(("/", "~", SCRIPT_FOLDER, WORKING_FOLDER)) or name.startswith(WORKING_FOLDER):
            if base is None:
                return None
            name = posixpath.join(base, name.replace(WORKING_FOLDER, ".", 1)) if base else name
        if re.search(r"[\0\n]|://|.[\2\3]", name) or re.match(_SYSTEM_PATH, name) or len(name) > 1024:
            return None
        if is_remote_path(name) or is_remote_path(use.pattern):
            return None
        names = name.split("/")
        stated = next((place for place, each in enumerate(names) if ANY in each), len(names))
        rest = [re.sub(r"([*?[])", r"[\1]", each) for each in names[stated:]]
        pattern = re.sub(f"{ANY}+", "*", "/".join(filter(None, (*rest, use.pattern if use.kind == "list" else ""))))
        is_bare = all(each in ("", ".", "..", "~", "tmp", UP, SCRIPT_FOLDER, WORKING_FOLDER) for each in names[:stated])
        path, source = self._resolve_paths("/".join(names[:stated]) or ("/" if name.startswith("/") else "."))
        return Target(path, source, pattern, is_guess, is_guess and is_bare and pattern.startswith("*"))

    def _resolve_paths(self, name: str) -> tuple[str, Path]:
        first, _, rest = name.partition("/")
        starts = {SCRIPT_FOLDER: (self.inside or ".", self.folder), WORKING_FOLDER: (".", Path())}
        path, folder = starts.get(first, (first or "/", Path(os.path.expanduser(first or "/"))))
        rest = rest.replace(UP, "..").lstrip("/")
        source = normal_path(folder / rest)
        return self.job.path_of(posixpath.join(path, rest)), Path(relative_path(source) if first in starts else source)


def base_after(use: PathUse, base: str | None) -> str | None:
    """Return the script's current directory after this use, or None if it is unknown."""
    if use.kind != "chdir":
        return base
    if base is None or ANY in use.name or not use.is_sure:
        return None
    is_whole = use.name.startswith(SCRIPT_FOLDER)
    return use.name if is_whole else posixpath.join(base, use.name.replace(WORKING_FOLDER, ".", 1))


def covers(place: Target, path: str) -> bool:
    """Return whether the job path equals the target, is inside it, or may match its pattern."""
    if not place.pattern:
        return f"{path}/".startswith(f"{place.path}/")
    top = f"{place.path}/" if place.path else ""
    return path.startswith(top) and fnmatchcase(path.removeprefix(top), place.pattern.replace("**/", "*"))


def kind_of(source: Path) -> str:
    """Return "file" for a regular file, "dir" for a directory, and "" for anything else."""
    with suppress(OSError, ValueError):
        mode = os.stat(source).st_mode
        return "file" if stat.S_ISREG(mode) else "dir" if stat.S_ISDIR(mode) else ""
    return ""


def matches(place: Target, *, sees_hidden: bool) -> Iterator[str]:
    """Yield the paths that match the target's pattern, relative to its directory.

    Wildcards skip directories of tools or keys, and `**` follows no links. A guess also skips very large directories.
    """
    return _walk_matches(place, "", [each for each in place.pattern.split("/") if each], sees_hidden)


def _walk_matches(place: Target, inner: str, steps: Sequence[str], sees_hidden: bool) -> Iterator[str]:
    if not steps:
        yield inner
        return
    step = steps[0]
    rest = steps[1:]
    if not re.search(r"[*?[]", step):
        if os.path.exists(place.source / inner / step):
            yield from _walk_matches(place, posixpath.join(inner, step), rest, sees_hidden)
        return
    if step == "**":
        yield from _walk_matches(place, inner, rest or ["*"], sees_hidden)
    for entry in _entries(place.source / inner, GUESSED_ENTRIES_MAX if place.is_guess else None):
        name = entry.name
        is_folder = entry.is_dir(follow_symlinks=step != "**")
        if (name[0] == "." and step[0] != "." and not sees_hidden) or not fnmatchcase(name, step):
            continue
        if is_folder and not Sieve().passes(Path(entry), place.source, is_folder=True):
            continue
        if is_folder or not (rest or step == "**"):
            yield from _walk_matches(place, posixpath.join(inner, name), steps if step == "**" else rest, sees_hidden)


def _entries(folder: Path, count_max: int | None) -> Iterator[os.DirEntry[str]]:
    with suppress(OSError, ValueError), os.scandir(folder) as entries:
        if count_max is None:
            yield from entries
        elif len(first := list(islice(entries, count_max + 1))) <= count_max:
            yield from first


class ScriptNeeds:
    """Finds the files and directories that one Python script needs and its job lacks.

    `own` holds the files that are sent with the script, and `in_data` the paths of the data sets. If the user has named
    a needed file under another path, `found` adds it to `self.request` under the path that the script uses.
    """

    def __init__(self, request: RunRequest, script: Script, own: Mapping[str, bytes], in_data: Sequence[str]) -> None:
        self.request = request
        self.folders = set[str]()
        self.sieve = Sieve()
        self.listed_folders = set[str]()
        self._script = script
        self._name = script.function or script.module or script.path
        self._given = listed(request.files, request.folders, walked := Sieve())
        self._sources = {file.path: file.source for file in self._given}
        self._has = {*self._sources, *own, *in_data}
        self._has_folders = {*walked.folders, *(top for path in self._has for top in _folders_of(path))}
        self._named = {os.path.abspath(placed(named)[1]): named for named in (*request.files, *request.folders)}
        self._places = Locator(posixpath.dirname(script.path), script.folder, usual_folders(request))
        source = "\n".join(script.notebook.cells).encode() if script.notebook else script.source
        modules = {
            path: text for path, text in own.items() if path.lower().endswith(".py") and not path.startswith(PACKAGES)
        }
        self._code = modules | {script.path: source}
        stage = Scene(
            self._code, self._file_of, [script.path, *request.arguments], request.environment, self._predict_check
        )
        uses = file_uses(stage, script.path, script.function, _calls(request, own) if script.function else ())
        self._uses = list(self._placed(uses))
        self._uses += self._placed(list(self._arguments()))

    def _file_of(self, path: str) -> str:
        return f"{SCRIPT_FOLDER}/{posixpath.relpath(path, self._places.inside or '.')}"

    def _placed(self, uses: Sequence[PathUse]) -> Iterator[tuple[PathUse, Target]]:
        base: str | None = SCRIPT_FOLDER if self._script.notebook and self._places.inside else ""  # as in Jupyter
        for use in dict.fromkeys(uses):
            if place := self._places.of(use, base):
                yield use, place
            base = base_after(use, base)

    def _predict_check(self, called: str, name: str, uses: Sequence[PathUse]) -> bool | None:
        """Predict the result of `exists`, `is_file` or `is_dir`, or return None if it is unknown before the run."""
        if ANY in name or not re.search(r"(exists|is_?file|is_?dir)$", called) or len(uses) > 300:
            return None
        *before, (use, place) = [
            (PathUse("mkdir", ""), Target("", Path())),
            *self._placed([*uses, PathUse("check", name, "?")]),
        ]
        if use.pattern != "?" or any(_makes(each, where, place.path) for each, where in before[1:]):
            return None
        kind = "file" if place.path in self._has else "dir" if place.path in self._has_folders else ""
        kind = kind or ("" if self.request.is_uploaded else kind_of(place.source))
        return bool(kind) and called.endswith((kind, "exists"))

    def _arguments(self) -> Iterator[PathUse]:
        """Yield uses for the command-line arguments that name existing files or directories.

        If the analysis found a read of an unknown name, that name probably comes from such an argument.
        """
        unknown = {use.kind for use, _ in self._uses if use.name.startswith(ANY)}
        is_hidden = not self._script.source or any(re.search(_HIDES_ARGUMENTS, text) for text in self._code.values())
        seen = {place.source for _, place in self._uses}
        words = [
            part for word in self.request.arguments for part in (word.split("=", 1) if word[:1] == "-" else [word])
        ]
        for before, word in zip(["", *words], words, strict=False):
            if self.request.is_uploaded or re.fullmatch(_OUTPUT_OPTION, before) or not (kind := kind_of(Path(word))):
                continue
            is_sure = Path(normal_path(word)) not in seen and word != ""
            if kind == "file":
                yield PathUse("read", word, is_sure=is_sure and (is_hidden or "read" in unknown))
            elif is_sure and "list" in unknown:
                yield PathUse("list", word, "**/*", sees_hidden=False)
            if "write" in unknown or not self._script.source:  # a later argument may be the output
                unknown = set()
                is_hidden = False

    def found(self) -> Iterator[Need]:
        """Yield the files that the script surely reads and the job lacks, and record the directories it expects."""
        for at, (use, place) in enumerate(self._uses):
            self._expect_folder(use, place)
            if (
                use.kind in ("write", "mkdir", "chdir")
                or place.is_vague
                or (place.pattern and not self._needs_matches(use, place))
            ):
                continue
            # A file that the script writes itself need not be sent.
            makers = [pair for pair in self._uses[: None if use.kind == "check" else at] if pair[0].kind == "write"]
            files = self._with_named(self._unsent(use, place, makers), is_stated=not place.pattern)
            if files and use.is_sure and self.request.needed != "skip":
                self._has.update(file.path for file in files)
                yield _need(place, files)

    def expected_folders(self, request: RunRequest) -> set[str]:
        """Return the directories that the job must have. `request` reflects whether the user agreed to send files."""
        return self.folders | (set() if request.needed == "skip" else self.listed_folders)

    def _needs_matches(self, use: PathUse, place: Target) -> bool:
        """Return whether the matches of a pattern count as needed.

        A guessed pattern does not count if the user has already chosen some of its matches. The run then shows whether
        more are needed.
        """
        if not use.is_sure or (place.is_guess and use.kind not in ("read", "list")):
            return False
        if self.request.needed == "skip" and not place.is_outside:
            return False
        chosen = (path for path in self._has if path not in self._code and not path.startswith(PACKAGES))
        return not (place.is_guess and any(covers(place, path) for path in chosen))

    def _unsent(self, use: PathUse, place: Target, makers: list[tuple[PathUse, Target]]) -> list[FoundFile]:
        files: list[FoundFile] = []
        sees_hidden = use.sees_hidden and not place.is_guess
        wants_secrets = not place.pattern or is_secret(
            Path(posixpath.basename(place.pattern).replace("*", "x")), Path()
        )
        for inner in matches(place, sees_hidden=sees_hidden):
            path = posixpath.join(place.path, inner).rstrip("/")
            source = place.source / inner
            if path in self._sources and not inner:
                self._require_same(place)
            if path in self._has or path_problem(path) or any(_makes(*maker, path) for maker in makers):
                continue
            if (kind := kind_of(source)) == "dir" and use.kind == "list":
                self.listed_folders.add(path)
            elif kind == "file" and (wants_secrets or self.sieve.passes(source, place.source, is_folder=False)):
                files.append(FoundFile(path, source, source.stat().st_size, "file"))
            if len(files) > FILES_MAX:
                raise too_many(self._name, place.shown)
        return sorted(files)

    def _with_named(self, files: list[FoundFile], *, is_stated: bool) -> list[FoundFile]:
        """Add the files that the user has already named to the request, and return the remaining files.

        The user may have named a file under another path, or may have named only its directory.
        """
        if not (files and self._named):
            return files
        rest = []
        added = []
        spare = set()
        given = {os.path.abspath(file.source) for file in self._given}
        for file in files:
            whole = Path(os.path.abspath(file.source))
            top = next((str(each) for each in (whole, *whole.parents) if str(each) in self._named), "")
            is_left_out = is_stated and top and not (self.request.public and is_secret(file.source, Path()))
            is_left_out = is_left_out and Path(os.path.realpath(whole)).is_relative_to(os.path.realpath(top))
            if str(whole) not in given and not is_left_out:
                rest.append(file)
                continue
            if top == str(whole) and self._is_spare(top):
                spare.add(self._named[top])
            added.append(f"{file.path}={whole}")
            self._has.add(file.path)
        kept = [named for named in self.request.files if named not in spare]
        self.request = replace(self.request, files=[*kept, *added])
        return rest

    def _is_spare(self, source: str) -> bool:
        """Return whether the user sends this file from outside the working directory under a name that is unused."""
        named = self._named[source]
        if not os.path.lexists(named) or Path(source).is_relative_to(Path.cwd()):
            return False
        return not any(place.path == placed(named)[0] or place.is_vague for _, place in self._uses)

    def _expect_folder(self, use: PathUse, place: Target) -> None:
        """Record the existing directory that this use needs in the job.

        A directory that the script creates is left out, because creating it may fail if it exists.
        """
        is_inside = use.kind in ("write", "change") and not place.pattern
        path, source = (posixpath.dirname(place.path), place.source.parent) if is_inside else place[:2]
        if use.kind == "mkdir" or path_problem(path) or path in self._has or kind_of(source) != "dir":
            return
        is_made = any(each.kind == "mkdir" and each.is_sure and where.path == path for each, where in self._uses)
        if not is_made:
            self.folders.add(path)

    def _require_same(self, place: Target) -> None:
        sent = self._sources[place.path]
        is_foreign = place.source.parts[:1] == ("..",) and kind_of(place.source) == "file"
        if is_foreign and sent == Path(place.path) and not sent.samefile(place.source):
            what = f"the script reads {place.source}, which would be the same file as {place.path} in the job"
            raise BadScript(what, field=self._name, fix="run the command in a directory above both")

    def outside_writes(self) -> Iterator[str]:
        """Yield glob patterns for the files that the analysis shows the script to write outside its directory."""
        for use, place in self._uses:
            if use.kind in ("write", "change") and place.is_outside and not place.is_vague:
                yield posixpath.join(glob.escape(place.path), place.pattern).rstrip("/")

    def require_uploads(self) -> None:
        """Raise UnsentFiles if the script surely reads a name that is not among the uploaded files.

        An upload has no local directory in which to find the file. A missing optional file only causes a note.
        """
        missing: dict[str, bool] = {}
        for at, (use, place) in enumerate(self._uses):
            if (
                not use.is_sure
                or use.kind in ("write", "mkdir", "chdir")
                or place.is_vague
                or not use.name + use.pattern
            ):
                continue
            makers = [pair for pair in self._uses[:at] if pair[0].kind in ("write", "change", "mkdir")]
            is_made = any(covers(place, where.path) or _makes(each, where, place.path) for each, where in makers)
            if not is_made and place.path + place.pattern and not any(covers(place, path) for path in self._has):
                name = (
                    posixpath.join(place.path, place.pattern).rstrip("/")
                    if use.name[:1] == SCRIPT_FOLDER
                    else place.shown
                )
                missing[name] = missing.get(name) or (use.kind in ("read", "list") and not use.is_optional)
        if self.request.needed != "skip" and (needed := [name for name, is_needed in missing.items() if is_needed]):
            advice = "use quorate run, which sends directories" if "/" in "".join(needed) else "choose it under Files"
            what = f"{self._name} reads {some(needed)}, which is not among the files"
            raise UnsentFiles(what, fix=f'{advice}; or tick "run without missing files"')
        if names := [name for name in missing if re.fullmatch(r"[^\s:]*[./][^\s:]*", name)]:
            self.request.note(f"{self._name} looks for {some(names)}, and will not find that among the files")


def _makes(use: PathUse, place: Target, path: str) -> bool:
    return use.kind in ("write", "change", "mkdir") and (
        place.path == path if use.kind == "mkdir" else covers(place, path)
    )


def _need(place: Target, files: list[FoundFile]) -> Need:
    options = [("file", named_as(file.path, file.source)) for file in files]
    typed = [("file", named_as(placed(file.source)[0], file.source)) for file in files if file.path.startswith(OUTSIDE)]
    is_clear = len({placed(named)[0].casefold() for _, named in typed}) == len(files)
    is_clear = is_clear and not any(os.path.lexists(file.source.name) for file in files)
    if len(files) > OPTIONS_MAX and place.source.parts[:1] in (("..",), ("/",)):
        typed = [("dir", common_name(files))]
        is_clear = True
    return Need(place.shown, files, options, is_stated=not place.pattern, typed=typed if is_clear else ())


def _folders_of(path: str) -> Iterator[str]:
    while path := posixpath.dirname(path):
        yield path


def searched_calls(inputs: Sequence[bytes]) -> list[bytes]:
    """Return the first packed calls of a function, to be searched for file names. Large calls become empty."""
    return [packed if len(packed) < VALUE_BYTES_MAX else b"" for packed in inputs[:ITEMS_MAX]]


def _calls(request: RunRequest, own: Mapping[str, bytes]) -> list[Any]:
    """Return the globals of a function, followed by the positional and keyword arguments of its first calls.

    Large values are skipped, because they are not file names.
    """

    def value(packed: bytes, unknown: Any) -> Any:
        with suppress(ValueError, TypeError, LookupError, ImportError):
            return unpack(packed) if len(packed) < VALUE_BYTES_MAX else unknown
        return unknown

    calls = [value(packed, ((), {"**": UNKNOWN}))[:2] for packed in searched_calls(request.inputs)]
    return [value(own.get(PACKAGES + FUNCTION, b""), [{}] * 4)[3], *calls]
