"""Chooses the files that are visible to a run of the user's own project. Others' bundles and requests never use this.

The sandbox gets copies of small files and read-only mounts of larger ones, so the user's files cannot be damaged. From
a very large project it gets only the top levels, the files that the scripts name, and those that earlier runs read. If
a step looks for any other file, that file is added and the step runs again.
"""

from __future__ import annotations

import contextlib
import os
import re
from collections import deque
from collections.abc import Collection, Iterable, Iterator, Sequence
from itertools import chain, islice
from pathlib import Path
from typing import NamedTuple

from quorate.client.drafting.input_tree import is_executable
from quorate.client.records.draft_origin import Origin
from quorate.environments.projects.own_package import find_own_package
from quorate.environments.projects.project import folders_above
from quorate.execute.native.step_chain import JobTree
from quorate.execute.native.step_trees import is_below_any
from quorate.execute.packages.debian import TEXLIVE
from quorate.execute.trees.input_trees import list_with_parents
from quorate.files.job_paths import OUTSIDE, name_of
from quorate.files.project_files import LOCK_FILE
from quorate.guest.starter import SENT_DOWNLOADS
from quorate.guest.starter.tool_state import BUILD_PRODUCT
from quorate.model.runs.large_files import INLINE_TOTAL_BYTES_MAX, LocalFile
from quorate.model.runs.workspace import FILES_MAX, PACKAGES, path_problem
from quorate.model.units import MIB
from quorate.publishing.notebooks import strip_outputs
from quorate.publishing.private_data.disclosure import list_given
from quorate.publishing.project_record import ProjectRecord
from quorate.scripts.excluded_files import NEVER_MISSED, has_secret_name, is_git_history, is_tool_directory
from quorate.scripts.job_files import listed, placed
from quorate.scripts.languages.latex.language import list_by_products
from quorate.scripts.languages.launchers import LAUNCHER_SUFFIX
from quorate.scripts.languages.table import LANGUAGE_OF_PROFILE, LANGUAGES
from quorate.scripts.request import RunRequest
from quorate.scripts.tracked_files import list_tracked

ENTRIES_MAX = 500
"""The limit on directory entries to add, because each visible file costs every step about 0.1 ms."""
COPY_BYTES_MAX = MIB
COPIES_BYTES_MAX = 16 * MIB
INLINE_ROOM_BYTES = INLINE_TOTAL_BYTES_MAX - 4 * MIB
"""Leaves room in a job's input for its settings and the names of its files."""
READ_BY_PRODUCTS = "read by-products"
"""The project record's key for TeX's auxiliary files that count as inputs, as no step typesets their document."""
SHOWN_FIGURE = re.compile(r"figure-\d+\.\w+")
"""Quorate's launcher saves shown figures under these names. It skips names that exist, so old figures are hidden."""


class ProjectView(NamedTuple):
    """The files that a run can see.

    `sources` maps the job path of each of the user's files to its local path. `named` are the paths that the user
    passed explicitly, and `drafted` those that the job draft had. `hidden` has the files and directories that exist but
    are not shown, such as results of an earlier run. These include the `by_products` of TeX, which a run overwrites as
    TeX itself would. `given` has the local paths that the user's options name.
    """

    tree: JobTree
    sources: dict[str, Path]
    named: frozenset[str]
    drafted: frozenset[str]
    hidden: frozenset[str]
    by_products: frozenset[str] = frozenset()
    given: tuple[str, ...] = ()


def is_users_file(path: str) -> bool:
    """Return whether a path in the job is neither a package nor a fetched download."""
    return not path.startswith((PACKAGES, f"{SENT_DOWNLOADS}/"))


def show_project(
    drafted: JobTree,
    origin: Origin,
    request: RunRequest,
    scripts: Sequence[str],
    record: ProjectRecord,
    excluded: Collection[Path],
) -> ProjectView:
    """Add the project's files to those of a draft, and hide what its `scripts` have written earlier.

    `request` is what the user has asked for. The `excluded` files and directories, such as the bundle, are hidden too.
    """
    job = origin.job
    named = frozenset({placed(name)[0] for name in (*request.files, *request.folders)} | {*scripts})
    named |= {script + LAUNCHER_SUFFIX for script in scripts}
    state = record.state
    own, own_folders = record.list_old_results(scripts, request)
    hidden = {*map(job.path_of, own)} - named
    given = {os.path.normpath(placed(name)[1]) for name in (*request.files, *request.folders)}
    caches: Iterable[Path] = (
        Path(name)
        for name in _list_caches(drafted, request)
        if not any(f"{one}/".startswith(f"{name}/") for one in given)
    )
    caches = chain(caches, () if any(".git" in Path(one).parts for one in given) else _list_history())
    excluded = (*excluded, Path(LOCK_FILE), *filter(os.path.exists, caches))
    if (package := find_own_package(Path.cwd())) and package.is_compiled:  # The job builds the package itself.
        built = (path for path in package.walk() if re.search(BUILD_PRODUCT, str(path)))
        excluded = (*excluded, *(path for path in built if job.path_of(os.path.relpath(path)) not in named))
    tops = tuple(f"{job.path_of(os.path.relpath(path))}/" for path in excluded)
    files = dict(drafted.files)
    times_ns = dict(drafted.times_ns)
    sources = find_sources(files, origin, request)
    folders = set(drafted.folders)
    room_bytes = INLINE_ROOM_BYTES - sum(len(content) for content in files.values() if isinstance(content, bytes))
    room_bytes = min(room_bytes, COPIES_BYTES_MAX)
    earlier = (name_of(path) for path in record.list_inputs(scripts))
    walked = list(_walk_project())
    for name in (*earlier, *walked, *_list_tracked_outside()):
        path = job.path_of(name.removesuffix("/"))
        if path_problem(path) or path in files or path in hidden or not is_users_file(f"{path}/"):
            continue
        if name.endswith("/"):
            folders.add(path)
        elif len(files) < FILES_MAX // 2 and (found := _load_file(path, name, _choose_copy_limit(name, room_bytes))):
            files[path], times_ns[path] = found
            sources[path] = Path(name)
            room_bytes -= len(found[0]) if isinstance(found[0], bytes) else 0
    hidden |= {path for path in (*files, *folders) if f"{path}/".startswith(tops)} | {top[:-1] for top in tops}
    old_links = {job.path_of(name) for name in own if os.path.islink(name)} - named
    hidden |= {path for path in (*files, *folders) if is_below_any(path, old_links)}
    # Include hidden files: the .aux file that identifies the other by-products may be hidden as an old result.
    by_products = _choose_by_products({*files, *hidden}, origin, record).intersection(files) - named
    hidden |= by_products
    files = {path: content for path, content in files.items() if path not in hidden}
    for path in scripts:
        if path.lower().endswith(".ipynb") and isinstance(content := files.get(path), bytes):
            files[path] = strip_outputs(content)
    hidden |= _simplify_profiles(files)
    folders |= list_parents(hidden.intersection(map(job.path_of, state.files)))  # Steps write to these.
    parents = list_parents(files)
    hidden |= {*map(job.path_of, own_folders)} - parents
    # A file that the user passed under another name may collide with a directory of the project.
    taken = {path for path in files if path in parents and path not in drafted.files}
    taken |= {path for path in (*files, *folders) if not drafted.files.keys().isdisjoint(list_parents([path]))}
    tree = JobTree(files, times_ns, frozenset(folders - hidden - taken - files.keys())).without(taken)
    tree = _add_links_and_modes(tree, sources, {name for name in walked if name not in hidden})
    return ProjectView(
        tree, sources, named, frozenset(drafted.files), frozenset(hidden), by_products, list_given(request)
    )


def _add_links_and_modes(tree: JobTree, sources: dict[str, Path], walked: Collection[str]) -> JobTree:
    """Add the executable bits, and the links whose destinations the run sees. Their copies join the `sources`."""
    tree = tree._replace(executables=frozenset(path for path, source in sources.items() if is_executable(source)))
    own = (path for path, source in sources.items() if source == Path(path))
    paths = {*walked, *(parent for path in own for parent in list_with_parents(path))}
    found = {path: os.readlink(path) for path in paths if os.path.islink(path) and not path_problem(path)}
    usable = (tree.with_copies(found) or tree).describe_inputs().symlinks
    linked = tree.with_copies({link.path: link.target for link in usable}) or tree
    sources |= {path: Path(path) for path in linked.files.keys() - tree.files.keys()}
    return linked


def _choose_by_products(paths: Collection[str], origin: Origin, record: ProjectRecord) -> frozenset[str]:
    """Return the by-products of TeX that a step may write again. For a job without TeX, they are ordinary files."""
    if TEXLIVE not in (origin.packages or ()):
        return frozenset()
    return frozenset(list_by_products(paths)).difference(record.load(READ_BY_PRODUCTS, set[str]) or ())


def list_parents(paths: Collection[str]) -> set[str]:
    """Return all directories above these paths, except OUTSIDE, the job's directory for files from outside the project.
    Creating that in the job would hide results."""
    return {path[: slash.start()] for path in paths for slash in re.finditer("/", path)} - {OUTSIDE[:-1]}


def _list_caches(drafted: JobTree, request: RunRequest) -> list[str]:
    """Return the cache directories with which a language's tools would skip work that looks up to date."""
    files = {name_of(path): content for path, content in drafted.files.items() if isinstance(content, bytes)}
    files[""] = os.fsencode("\n".join((*request.arguments, *request.then)))  # A one-liner's code is in no file.
    return [name for language in LANGUAGES for name in language.list_caches(files)]


def _simplify_profiles(files: dict[str, bytes | LocalFile]) -> set[str]:
    """Simplify the profile files that an interpreter runs at startup. Return the paths of those removed."""
    removed = set()
    for path, language in LANGUAGE_OF_PROFILE.items():
        if isinstance(content := files.get(path), bytes):
            files[path] = language.simplify_profile(content)
            if not files[path]:
                del files[path]
                removed.add(path)
    return removed


def _list_history() -> Iterator[Path]:
    """Yield the entries of `.git` that hold deleted files, URLs and logins. HEAD stays visible for scripts."""
    *_, top = folders_above(Path.cwd())
    return (Path(os.path.relpath(path)) for path in (top / ".git").glob("*") if is_git_history(path))


def _choose_copy_limit(name: str, room_bytes: int) -> int:
    """Return the size up to which a file is copied instead of mounted."""
    is_rendered = any(language.is_rendered(name) for language in LANGUAGES)
    return room_bytes if is_rendered else min(room_bytes, COPY_BYTES_MAX)


def find_sources(files: Collection[str], origin: Origin, request: RunRequest) -> dict[str, Path]:
    """Return the local path of each drafted file by its job path. A module from another directory may be missing."""
    paths = list(filter(is_users_file, files))
    sources = {path: Path(name_of(path)) for path in paths if path not in origin.renamed}
    if len(sources) < len(paths):
        data = [name for name in request.data if isinstance(name, str)]
        folders = [name for name in data if placed(name)[1].is_dir()]
        given = listed([*request.files, *(name for name in data if name not in folders)], [*request.folders, *folders])
        beside = {path: Path(request.program).parent / path for path in paths if path not in sources}
        sources |= {path: source for path, source in beside.items() if source.is_file()}
        sources |= {file.path: file.source for file in given}
    return sources


def _walk_project() -> Iterator[str]:
    """Yield the names of the project's files, and of its directories with a final slash, in breadth-first order.

    Skip secret files, hidden and tool directories, and the content of a directory that would exceed `ENTRIES_MAX`. They
    are added only if a step looks for them.
    """
    room = ENTRIES_MAX
    waiting = deque([""])
    while waiting and room > 0:
        folder = waiting.popleft()
        entries = []
        with contextlib.suppress(OSError), os.scandir(folder or ".") as found:
            entries = sorted(islice(found, room + 1), key=lambda entry: entry.name)
        if len(entries) > room:
            continue
        room -= len(entries)
        for entry in entries:
            name = folder + entry.name
            if not entry.is_dir(follow_symlinks=False):
                yield from () if has_secret_name(name) or SHOWN_FIGURE.fullmatch(name) else [name]
                continue
            if entry.name == ".git":  # Scripts use it to find the project's root.
                yield from (f"{name}/", f"{name}/HEAD")
            if not (entry.name.startswith(".") or entry.name in NEVER_MISSED or is_tool_directory(Path(name))):
                yield f"{name}/"
                waiting.append(f"{name}/")


def _list_tracked_outside() -> Iterator[str]:
    """Yield the git-tracked paths outside the current directory, such as `../data/`, like `_walk_project` does."""
    here = Path.cwd()
    outside = [] if os.path.lexists(".git") else [one for one in list_tracked() if not one.startswith(f"{here}/")]
    names = sorted(map(os.path.relpath, outside), key=lambda name: (name.count("/"), name))
    names = [name for name in names if "/." not in name.replace("../", "/") and not has_secret_name(name)]
    folders = sorted(folder for folder in list_parents(names) if not folder.endswith(".."))
    yield from (f"{folder}/" for folder in folders[:ENTRIES_MAX])
    yield from names[:ENTRIES_MAX]


def _load_file(path: str, name: str, copy_bytes_max: int) -> tuple[bytes | LocalFile, int] | None:
    """Return a file's content (or a LocalFile to mount) and its modification time, or None if neither is possible."""
    with contextlib.suppress(OSError):
        if not os.path.isfile(name):
            return None
        with open(name, "rb") as file:
            status = os.fstat(file.fileno())
            if status.st_size <= copy_bytes_max:
                content = file.read(status.st_size + 1)
                is_whole = len(content) == status.st_size and os.fstat(file.fileno()).st_mtime_ns == status.st_mtime_ns
                return (content, max(0, status.st_mtime_ns)) if is_whole else None
        if os.geteuid() or status.st_mode & 0o004:  # Under root, the sandbox runs as the user `nobody`.
            return LocalFile(path, os.path.realpath(name), status.st_size, status.st_mtime_ns), max(
                0, status.st_mtime_ns
            )
    return None
