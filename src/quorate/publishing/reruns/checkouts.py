"""Takes the script and the data of a rerun from a checkout instead of the bundle.

The file names come from the untrusted bundle, so nothing outside the checkout is read.
"""

from __future__ import annotations

import contextlib
import os
import posixpath
from collections.abc import Collection, Iterator, Mapping
from dataclasses import replace
from pathlib import Path
from typing import NamedTuple

from quorate.bundle.code_files import is_code
from quorate.bundle.format import OUTCOME, RECIPE, InputFile, NativeRuntime, Recipe, RecipeFileTime
from quorate.bundle.large_folder import StampedFile, stamp_file
from quorate.bundle.startup_code import read_start
from quorate.bundle.verify import list_step_paths
from quorate.bundle.wasm_starter import read_settings
from quorate.client.drafting.input_sources import content_of
from quorate.client.records.draft_origin import Origin
from quorate.client.records.network_attempts import describe_attempts, unreached_error
from quorate.client.records.run_record_check import RunRecord
from quorate.client.results.array_elements import Element
from quorate.errors import InvalidField, PolicyRefused, UnreadableFile, UnsentFiles, UserError, quote_word
from quorate.execute.starter_packing import GUEST_PACKAGE
from quorate.files.file_formatting import printable, some
from quorate.files.job_paths import JobFolders, name_of
from quorate.files.script_source import command_source, python_source
from quorate.guest.starter import SENT_DOWNLOADS
from quorate.model.job import INPUT_BYTES_MAX
from quorate.model.runs.workspace import PACKAGES, path_problem
from quorate.publishing.notebooks import strip_outputs
from quorate.publishing.recipe_runs import RecipeRun
from quorate.scripts.excluded_files import is_secret, is_tool_directory

SECOND_NS = 10**9


class Checkout(NamedTuple):
    """A checkout. `folder` is the run's working directory in it, and `top` its git root, or else the same directory."""

    folder: Path
    top: Path

    @classmethod
    def at(cls, folder: Path) -> Checkout:
        if not folder.is_dir():
            raise InvalidField(
                f"{folder} is not a directory", field="from", fix="pass the directory in which the script runs"
            )
        real = folder.resolve()
        tops = (above for above in (real, *real.parents) if os.path.lexists(above / ".git"))
        top = next(tops, real)
        return cls(real, real if top == Path.home().resolve() else top)  # A dotfiles repository is not a project.

    def enter_working_folder(self, recipe: Recipe) -> Checkout:
        """Return the checkout with `folder` moved to the subdirectory that has the recipe's steps, if there is one.

        So a run that was recorded in `repository/notebooks` is also found from the top of the repository.
        """
        start = read_start(recipe)
        names = start.folder.split("/")[1:]
        for count in range(len(names) + 1):
            folder = self.folder.joinpath(*names[len(names) - count :])
            has_steps = all((folder / (step.path or ".")).exists() for step in start.steps)
            if has_steps and folder.resolve().is_relative_to(self.top):
                return self._replace(folder=folder.resolve())
        return self


class CheckoutFiles(NamedTuple):
    """The inputs read from a checkout. `kept` names the bundled packages that it lacks, which come from the bundle."""

    files: dict[str, bytes]
    kept: list[str]


def read_checkout(checkout: Checkout, run: RecipeRun, paths: Collection[str]) -> CheckoutFiles:
    """Return the checkout's version of these inputs. Raises a UserError if it lacks one."""
    not_in_checkout = (PACKAGES, f"{SENT_DOWNLOADS}/")
    files = {path: _read_input(checkout, run, path) for path in paths if not path.startswith(not_in_checkout)}
    kept = []
    carried = [path for path in paths if path.startswith(PACKAGES) and not path.startswith(GUEST_PACKAGE)]
    for top in dict.fromkeys(path.split("/")[1] for path in carried):
        # The project's own package is stored as files below .packages. Edits to it must take effect too.
        own = [path for path in carried if path.split("/")[1] == top]
        if top.endswith((".dist-info", ".egg-info", ".data")):
            continue
        if (home := _find_package(checkout, own[0].removeprefix(PACKAGES))) is None:
            kept.append(top)
            continue
        for path in own:
            files[path] = _read_inside(checkout, home / path.removeprefix(PACKAGES), path)
    return CheckoutFiles(files, kept)


def find_large_input(checkout: Checkout, path: str) -> StampedFile | None:
    """Return the checkout's version of a large input, or None. Such files are often not committed."""
    source = checkout.folder / name_of(path)
    if path.startswith((PACKAGES, f"{SENT_DOWNLOADS}/")) or not source.is_file():
        return None
    return stamp_file(_resolve_inside(checkout, source, path))


def matches_placeholder(checkout: Checkout, placeholder: InputFile) -> bool:
    """Return whether the checkout has this input, of which a bundle keeps only the name, and the size if not 0."""
    source = checkout.folder / name_of(placeholder.path)
    return os.path.isfile(source) and placeholder.size_bytes in (0, source.stat().st_size)


def read_further_modules(checkout: Checkout, run: RecipeRun) -> dict[str, bytes]:
    """Return the Python modules that only the checkout has, in each directory from which the run may import.

    Such a module may shadow one that the run has imported, and successful imports are not recorded.
    """
    sources = (path for path in run.files if path.endswith((".py", ".ipynb")) and not path.startswith(PACKAGES))
    folders = {*map(os.path.dirname, sources), *read_start(run.recipe).import_folders}
    found: dict[str, bytes] = {}
    for folder in sorted(folders):
        place = checkout.folder / name_of(folder)
        packages = (marker.parent for marker in place.glob("*/__init__.py"))
        for source in (*place.glob("*.py"), *(inner for package in packages for inner in package.rglob("*.py"))):
            path = posixpath.join(folder, source.relative_to(place).as_posix())
            is_inside = Path(os.path.realpath(source)).is_relative_to(checkout.top)
            is_new = path not in run.files and path not in run.large
            if is_new and is_inside and source.is_file() and not path_problem(path):
                found[path] = content_of(source, "from", INPUT_BYTES_MAX)
    return found


def _find_package(checkout: Checkout, member: str) -> Path | None:
    """Return the checkout's directory that contains a bundled package. `member` is the path of one of its files."""
    top = member.partition("/")[0]
    homes = []
    for folder, folders, files in os.walk(checkout.top):
        # Environments and unpacked bundles have copies, which are not the project's source.
        is_bundle = RECIPE in files and OUTCOME in files
        folders[:] = [
            name for name in folders if not (is_bundle or name[0] == "." or is_tool_directory(Path(folder, name)))
        ]
        is_package = top in folders and any(Path(folder, top).rglob("*.py")) and "__init__.py" not in files
        if is_package or (top in files and "__init__.py" not in files):
            homes.append(Path(folder))
    homes = [home for home in homes if os.path.lexists(home / member)] or homes
    usual = [base / inner for base in checkout for inner in ("src", "") if base / inner in homes]
    if homes[1:] and not usual:
        text = f"the package {printable(top)} exists in several places: {some([str(home) for home in homes], 3)}"
        raise InvalidField(text, field="from", fix=f"choose one with --file {quote_word(PACKAGES + top)}=PATH")
    return next(iter(usual or homes), None)


def _read_input(checkout: Checkout, run: RecipeRun, path: str) -> bytes:
    source = checkout.folder / name_of(path)
    if not source.is_file() and path.endswith(".py"):  # Jobs also get modules from parent directories.
        above = (folder / name_of(path) for folder in checkout.folder.parents if folder.is_relative_to(checkout.top))
        source = next(filter(Path.is_file, above), source)
    if not source.is_file():
        name = printable(name_of(path))
        made_in = printable(read_start(run.recipe).folder)
        text = f"nothing was run, because {printable(str(checkout.folder))} does not contain {name}"
        fix = f"restore it, or add --file {quote_word(name_of(path))}=PATH"
        fix += "" if made_in == str(checkout.folder) else f", or pass the directory that corresponds to {made_in}"
        raise UnreadableFile(text, field="from", fix=fix)
    content = _read_inside(checkout, source, path)
    if content == run.files.get(path) or not (is_code(path, content) or path in list_step_paths(run.recipe)):
        return content
    if path.lower().endswith(".ipynb") and strip_outputs(content) == run.files.get(path):
        return run.files[path]
    # A job's scripts are cleaned of what Windows editors add, so compare the cleaned content too.
    cleaned = list(_clean_source(content))
    if run.files.get(path) in cleaned:
        return run.files[path]
    is_python = path.lower().endswith((".py", ".ipynb"))
    return cleaned[0 if is_python else -1] if cleaned else content


def _clean_source(content: bytes) -> Iterator[bytes]:
    for clean in (python_source, command_source):
        with contextlib.suppress(UserError):
            yield clean(content)


def _read_inside(checkout: Checkout, source: Path, path: str) -> bytes:
    return content_of(_resolve_inside(checkout, source, path), "from", INPUT_BYTES_MAX)


def _resolve_inside(checkout: Checkout, source: Path, path: str) -> Path:
    real = Path(os.path.realpath(source))
    if not real.is_relative_to(checkout.top) or ".git" in real.relative_to(checkout.top).parts:
        why = "is outside of the checkout"
    elif is_secret(real, checkout.top):
        why = "seems to contain a key or a password"
    else:
        return real
    name = printable(name_of(path))
    fix = f"if the run may read it, add --file {quote_word(name_of(path))}={quote_word(real)}"
    raise PolicyRefused(f"the bundle asks for {name}, which {why}", field="from", fix=fix)


def replace_files(run: RecipeRun, files: Mapping[str, bytes], changed: Collection[str]) -> RecipeRun:
    """Return the run with these files added or replaced. `changed` files get the newest time, so `make` rebuilds."""
    run = replace(run, files={**run.files, **files})
    runtime = run.recipe.runtime
    if not (changed and isinstance(runtime, NativeRuntime) and runtime.settings.file_times):
        return run
    times = {one.path: int(one.modified_ns) for one in runtime.settings.file_times}
    times |= dict.fromkeys(changed, max(times.values()) + SECOND_NS)
    return run.with_native_settings(file_times=tuple(RecipeFileTime(path, str(ns)) for path, ns in times.items()))


def check_new_files(checkout: Checkout, run: RecipeRun, result: Element, published: Collection[Path]) -> list[str]:
    """Raise UnsentFiles if the script has looked for a file that only the checkout has, such as a new table.

    The `published` results and bundle do not count, because they may be committed too. Return the credentials and tool
    directories that the script's listings did not show, because a job gets those only on request.
    """
    record = RunRecord(_describe_origin(checkout, run), [result])
    unsent = record.unsent()
    places = {one.source: Path(os.path.realpath(checkout.folder / one.source)) for one in unsent}
    new = [
        source
        for source, place in places.items()
        if place.is_relative_to(checkout.top)
        and not any(other.is_relative_to(place) or place.is_relative_to(other) for other in published)
    ]
    if new:
        text = f"the script looks for {some(new)}, which the checkout has and the bundle's run did not"
        fix = f"create a new bundle, or compare with --file {quote_word(new[0])}"
        raise UnsentFiles(text, field="from", fix=fix)
    return record.unlisted()


def check_network_attempts(recipe: Recipe, published: Element, again: Element, *, is_changed: bool) -> list[str]:
    """Return a note about the rerun's attempts to reach the network, if it made any.

    Raises UnsentFiles if the reader changed the run (`is_changed`) and it made attempts that the author has not
    accepted. An unchanged rerun repeats the author's attempts, so comparing its results is enough.
    """
    origin = Origin(folder=b"", sent=(), read_ns=0)
    accepted, attempts = (RunRecord(origin, [result]).unreached() for result in (published, again))
    new = [attempt for attempt in attempts if attempt not in accepted]
    if not new:
        return [f"like the published run, it {describe_attempts(attempts)}"] if attempts else []
    text = f"the script {describe_attempts(attempts)}"
    if not is_changed:
        return [text]
    # Only a bundle with a receipt records the addresses. Other bundles record only whether a lack was accepted.
    if not published.record and _read_surroundings(recipe)[2]:
        return [f"{text}; the author has accepted failed connections"]
    raise unreached_error("the script", new, "create a new bundle with quorate run --fetch --bundle FILE")


def _describe_origin(checkout: Checkout, run: RecipeRun) -> Origin:
    folders, empty_folders, skips_missing = _read_surroundings(run.recipe)
    sent = (*run.files, *run.large, *empty_folders)
    return Origin(folder=os.fsencode(checkout.folder), sent=sent, read_ns=0, job=folders, skips_missing=skips_missing)


def _read_surroundings(recipe: Recipe) -> tuple[JobFolders, tuple[str, ...], bool]:
    if isinstance(recipe.runtime, NativeRuntime):
        native = recipe.runtime.settings
        return JobFolders(native.folder, native.home), native.empty_folders, native.skips_missing
    settings = read_settings(recipe.runtime)
    return JobFolders(settings["folder"], settings["home"]), tuple(settings["empty"]), False


def find_job_path(recipe: Recipe, name: str) -> str:
    """Return the path in the job of the file that the script calls `name`."""
    return _read_surroundings(recipe)[0].path_of(name)
