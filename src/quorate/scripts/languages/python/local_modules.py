"""Finds the user's own modules that a script imports, in the directories that a local `python` would search.

Modules come only from the working directory, the script's directory and its project, and keep their relative paths. The
*reach* of an import says how surely its failure would stop the run.
"""

from __future__ import annotations

import ast
import os
import re
import sys
from collections import deque
from collections.abc import Callable, Iterable, Iterator, Mapping
from enum import IntEnum
from fnmatch import fnmatchcase
from functools import cache
from importlib.machinery import FrozenImporter
from itertools import filterfalse, islice, product
from pathlib import Path
from typing import NamedTuple

from quorate.environments.import_reach import Reach
from quorate.environments.projects.known_packages import PACKAGE_OF
from quorate.errors import BadScript, TooLarge
from quorate.execute.runtimes.published import published
from quorate.files.operating_system import is_remote_path, normal_path
from quorate.files.script_source import python_source, syntax_of
from quorate.model.runs.workspace import FILES_MAX, path_problem
from quorate.scripts.languages.python.import_paths import ImportFolders, modules_below, package_root
from quorate.scripts.languages.python.source_analysis import PythonFile

_BY_NAME = ("importlib.import_module", "__import__", "runpy.run_module", "importlib.util.find_spec", "pydoc.locate")
_BY_PACKAGE = ("importlib.resources.", "importlib_resources.", "pkgutil.get_data", "pkgutil.resolve_name")
_BY_PATH = ("run_path", "spec_from_file_location", "SourceFileLoader")
_BY_FOLDER = ("pkgutil.iter_modules", "pkgutil.walk_packages")
_ADDS_FOLDER = ("sys.path.insert", "sys.path.append", "sys.path.extend", "site.addsitedir")
_COMPUTES = re.compile(rb"sys\b.*\bpath|import_?(lib|_)|runpy|pkgutil|pydoc|addsitedir|discover")
_HAS_ALNUM = re.compile(r"[^\W_]")
"""A module pattern must contain a letter or a digit, or it would match the whole directory."""
_EXAMPLE = re.compile(r"(?m)^\s*>>> (?:from ([\w.]+) )?import ([\w., ]+)")  # an import in a doctest
ANY = "*"
"""A wildcard for the part of a string that is unknown before the run."""
VALUES_MAX = 200
_DEPTH_MAX = 24
_SAME = ("str", "fspath", "as_posix", "expanduser", "list", "sorted", "lower", "strip")  # treated as identity functions
_CALLS: Mapping[str, Callable[..., str]] = {
    **dict.fromkeys(_SAME, lambda text: text),
    **dict.fromkeys(("abspath", "realpath", "resolve", "absolute"), os.path.abspath),
    **dict.fromkeys(("Path", "PurePath", "PosixPath", "join", "joinpath"), lambda *parts: os.path.join(*parts or ".")),
    **dict.fromkeys(("getcwd", "cwd"), os.getcwd),
    "dirname": os.path.dirname,
    "normpath": normal_path,
    "with_name": lambda path, name: os.path.join(os.path.dirname(path), name),
    "format": lambda text, *_: re.sub(r"\{[^{}]*\}", ANY, text),
}


class Rank(IntEnum):
    """The priority of an import directory, as `ImportFolders` describes it."""

    SPARE = 0
    LAST = 1
    FIRST = 2


class WantedModule(NamedTuple):
    """An import to resolve.

    `name` may be a pattern. If `is_guessed`, the module need not exist. `relative` is a relative import's target file.
    """

    name: str
    place: str
    reach: Reach
    is_guessed: bool = False
    relative: Path | None = None


class OwnModule(NamedTuple):
    local: Path  # its path on this machine
    source: bytes
    reach: Reach
    file: PythonFile | BadScript


class OwnModules:
    """Collects the user's own modules that a script imports.

    `found` holds the modules by job path, and `used` their import directories. `foreign` lists the imports that resolve
    to none of them. `needs` is the Python version that their syntax requires. `is_released` returns whether a top-level
    module is in the user's site-packages, which take precedence over all directories except those of `Rank.FIRST`.
    """

    def __init__(
        self, layout: ImportFolders, is_released: Callable[[str], bool], *, has_doctests: bool = False
    ) -> None:
        self._is_released = cache(is_released)
        self._layout = layout
        self._has_doctests = has_doctests
        self._roots = dict.fromkeys(layout.spare, Rank.SPARE) | dict.fromkeys(layout.last, Rank.LAST)
        self._roots |= dict.fromkeys((layout.folder, *layout.first), Rank.FIRST)
        self.tops: set[str] = set()  # the top-level names of the modules that were found
        self._imports: dict[WantedModule, bool] = {}
        self._pending: deque[WantedModule] = deque()
        self.found: dict[str, OwnModule] = {}
        self.used: dict[Path, None] = {}
        self.needs: tuple[int, ...] = ()
        self.is_searching = False
        """Whether a file adds an entry to `sys.path` that is not a local directory, or is unknown before the run."""

    @property
    def foreign(self) -> list[WantedModule]:
        unserved = (one for one, is_own in self._imports.items() if not is_own and not one.is_guessed)
        return [one for one in unserved if one.name not in self.tops]

    @property
    def imports(self) -> dict[WantedModule, bool]:
        """Each import, and whether it resolves to a module or package of the user."""
        return self._imports

    @property
    def shadowing(self) -> list[str]:
        """The user's modules that have the same name as a module of the standard library or of a runtime."""
        return sorted(filter(is_provided, self.tops))

    def start_at(self, file: PythonFile, local: Path, source: bytes, package: str) -> None:
        self.found[file.path] = OwnModule(local, source, Reach.SURELY, file)
        self._scan(self.found[file.path], file, package)
        self._follow()

    def add_module(self, name: str) -> None:
        """Add the module `name` and its imports, if it exists."""
        self._want([name])
        self._follow()

    def add_file(self, local: Path, reach: Reach) -> None:
        """Add a file that is run by its path, and its imports."""
        if local.suffix == ".py" and os.path.isfile(local) and self._layout.holds(local):
            root = package_root(local)
            self._add_root(root, is_first=True)
            for folder in local.parents[: len(local.relative_to(root).parts) - 1]:
                self._read(folder / "__init__.py", root, reach)
            self._read(local, root, reach)
            self._follow()

    def _follow(self) -> None:
        while self._pending:
            one = self._pending.popleft()
            top = one.name.partition(".")[0]
            if top == "quorate" or top in sys.builtin_module_names or FrozenImporter.find_spec(top):
                continue
            # If two directories of `sys.path` have the module, send both copies and let the run choose.
            for root, rank in sorted(self._roots.items(), key=lambda pair: -pair[1]):
                may_win = rank is Rank.FIRST or not is_provided(top)
                if may_win and (rank is not Rank.SPARE or self._may_be_installed(one, top)):
                    self._search_root(one, root, rank)

    def _may_be_installed(self, one: WantedModule, top: str) -> bool:
        """Return whether to search the directories that are importable only if the project is installed.

        A script with an optional import must not get a module that a local `python` would not find.
        """
        others = (root for root, rank in self._roots.items() if rank is not Rank.SPARE)
        is_needed = one.reach is not Reach.HARMLESS or top in self.tops
        return is_needed and not any(any(_files_of(root, [top])) for root in others if ANY not in top)

    def _search_root(self, one: WantedModule, root: Path, rank: Rank) -> None:
        is_name = "." not in one.name and not one.is_guessed and not is_provided(one.name)
        is_name = is_name and one.name not in PACKAGE_OF  # prefer a known package to a directory of that name
        is_bare = is_name and not any(_files_of(root, [one.name]))  # it may be a namespace package
        for local in _files_of(root, [one.name, ANY] if is_bare else one.name.split(".")):
            top = local.relative_to(root).parts[0].removesuffix(".py")
            if rank is not Rank.FIRST and self._is_released(top):
                continue
            wins = rank is Rank.FIRST and (local.parent == root or os.path.isfile(root / top / "__init__.py"))
            if self._layout.holds(local) and (wins or not is_provided(top)):
                self._read(local, root, min(one.reach, Reach.PERHAPS) if is_bare else one.reach)
                self._imports[one] = True
                self.used[root] = None
                self.tops.add(top)

    def _read(self, local: Path, root: Path, reach: Reach) -> None:
        path = self._layout.in_job(local)
        if known := self.found.get(path):
            if os.path.realpath(known.local) != os.path.realpath(local):
                fix = f"run the command from {os.path.commonpath((known.local, local))}"
                raise BadScript(f"{known.local} and {local} would have the same path in the job", field=path, fix=fix)
            if known.reach >= reach:
                return
        if problem := path_problem(path):
            if reach is not Reach.SURELY:
                return
            raise BadScript(
                f"the path of this module {problem}",
                field=path,
                fix="rename the module, or run the command from another directory",
            )
        if len(self.found) > FILES_MAX:
            raise TooLarge(
                "the script imports too many local modules",
                field=path,
                limit=f"{FILES_MAX:,} files",
                fix="import fewer modules",
            )
        source = python_source(local)
        try:
            syntax = syntax_of(path, source)
        except BadScript as error:
            self.found[path] = OwnModule(local, source, reach, error)
            return
        self.needs = max(self.needs, syntax.needs)
        file = PythonFile(path, syntax.tree, is_main=False)
        self.found[path] = OwnModule(local, source, reach, file)
        self._scan(self.found[path], file, ".".join(local.relative_to(root).parts[:-1]))

    def _scan(self, module: OwnModule, file: PythonFile, package: str) -> None:
        for name, node in file.imports(package):
            place = f"{file.path}, line {node.lineno}"
            reach = min(module.reach, file.reach[node])
            if name.endswith(".*"):
                name = name.removesuffix(".*")
                self._want(f"{name}.{one}" for root in list(self._roots) for one in _exported(root, name))
            self._add(WantedModule(name, place, reach, relative=_relative_file(module.local, node, name)))
        if self._has_doctests or b"doctest" in module.source:
            for start, names in _EXAMPLE.findall(module.source.decode(errors="replace")):
                self._want(f"{start}.{one.split()[0]}".lstrip(".") for one in names.split(",") if one.strip())
        if _COMPUTES.search(module.source):
            self._scan_computed(module, file, package)

    def _scan_computed(self, module: OwnModule, file: PythonFile, package: str) -> None:
        name = package if module.local.stem == "__init__" else f"{package}.{module.local.stem}".lstrip(".")
        known = {"__file__": str(module.local), "__name__": name, "__package__": package}
        known |= {"__path__": str(module.local.parent), "sys.path": str(self._layout.folder)}
        names = ComputedNames(file, known)
        for node, reach in file.reach.items():
            if isinstance(node, ast.Call) and (node.args or node.keywords):
                place = WantedModule("", f"{file.path}, line {node.lineno}", min(module.reach, reach))
                self._call(node, file, names, place)
            elif isinstance(node, ast.Assign | ast.AugAssign):
                target = node.targets[0] if isinstance(node, ast.Assign) else node.target
                if file.dotted(target.value if isinstance(target, ast.Subscript) else target) == "sys.path":
                    lists: list[ast.expr] = [part for part in ast.walk(node.value) if isinstance(part, ast.List)]
                    added = [text for one in lists or [node.value] for text in names.values(one)]
                    self._add_roots(added, isinstance(node, ast.Assign))

    def _call(self, call: ast.Call, file: PythonFile, names: ComputedNames, place: WantedModule) -> None:
        called = file.dotted(call.func)
        given = [*call.args, *(keyword.value for keyword in call.keywords)]
        if called in _ADDS_FOLDER:
            self._add_roots(names.values(given[-1]), called.endswith("insert"))
        elif called in _BY_NAME or called.startswith(_BY_PACKAGE):
            starts = names.values(given[-1]) if called.endswith("import_module") and given[1:] else [""]
            wanted = [_absolute(name.partition(":")[0], start) for name in names.values(given[0]) for start in starts]
            if called in _BY_NAME[:2] and isinstance(given[0], ast.Constant) and ANY not in wanted[0]:
                self._add(WantedModule(wanted[0], place.place, min(place.reach, Reach.PERHAPS)))  # may be generated
            if not all(map(_HAS_ALNUM.search, wanted)):
                wanted = list(filter(_HAS_ALNUM.search, wanted + _list_constants(file)))
            self._want(f"{name}.__main__" if called.startswith("runpy") else name for name in wanted)
            if called == "__import__" and given[1:]:
                self._want(f"{name}.{one}" for name in wanted for one in names.values(given[-1]))
        elif called.endswith(_BY_PATH):
            texts = names.values(given[0 if called.endswith("run_path") else min(1, len(given) - 1)])
            for text in filterfalse(is_remote_path, texts):
                self.add_file(Path(os.path.abspath(text)), min(place.reach, Reach.PERHAPS))
        elif called in _BY_FOLDER and (listed := file.dotted(given[0])).endswith(".__path__"):
            packages = [name for name, _ in file.imports("") if name.endswith(listed.split(".")[-2])]
            deep = "**" if called.endswith("packages") else ANY
            self._want(f"{name}.{deep}" for name in (listed.removesuffix(".__path__"), *packages))
        elif called in _BY_FOLDER or called.endswith(".discover"):
            pattern = "*.py" if called in _BY_FOLDER else "test*.py"
            for folder in (Path(os.path.abspath(text)) for text in names.values(given[0])):
                for local in modules_below(folder, pattern) if self._layout.holds(folder) else ():
                    self.add_file(local, Reach.PERHAPS)

    def _want(self, names: Iterable[str]) -> None:
        for name in names:
            self._add(WantedModule(name, "", Reach.PERHAPS, is_guessed=True))

    def _add(self, one: WantedModule) -> None:
        if one not in self._imports:
            self._imports[one] = False
            self._pending.append(one)

    def _add_roots(self, texts: list[str], is_first: bool) -> None:
        for text in texts:
            if not is_remote_path(text) and os.path.isdir(text or "."):
                self._add_root(Path(os.path.abspath(text)), is_first)
            else:
                self.is_searching = True

    def _add_root(self, root: Path, is_first: bool) -> None:
        if self._roots.get(root, -1) < (rank := Rank.FIRST if is_first else Rank.LAST):
            self._roots[root] = rank
            self._pending.extend(self._imports)


def _files_of(folder: Path, names: list[str]) -> Iterator[Path]:
    """Yield the files below `folder` that an import runs. A name may be a pattern, and `**` matches recursively."""
    if not names or not re.fullmatch(r"[\w* -]+", names[0]):
        return
    if names[0] == "**":
        yield from modules_below(folder, "*.py")
        return
    for name in _matching(folder, names[0]) if ANY in names[0] else names[:1]:
        if os.path.isfile(folder / name / "__init__.py"):
            yield folder / name / "__init__.py"
        elif os.path.isfile(folder / f"{name}.py"):
            yield folder / f"{name}.py"
            continue
        if os.path.isdir(folder / name):
            yield from _files_of(folder / name, names[1:])


def _relative_file(importer: Path, statement: ast.stmt, name: str) -> Path | None:
    """Return the file that a relative import of `name` refers to, or None if the import is absolute."""
    if not isinstance(statement, ast.ImportFrom) or not statement.level:
        return None
    path = (statement.module or name.rpartition(".")[2]).replace(".", "/")
    return Path(normal_path(importer.joinpath(*[".."] * statement.level, f"{path}.py")))


def _matching(folder: Path, pattern: str) -> list[str]:
    try:
        names = {entry.name.removesuffix(".py") for entry in os.scandir(folder) if not entry.is_symlink()}
    except OSError:
        return []
    return sorted(name for name in names if fnmatchcase(name, pattern) and "." not in name)


def _exported(root: Path, package: str) -> list[str]:
    """Return the modules that `from package import *` may import: those in its `__all__`."""
    start = root.joinpath(*package.split("."), "__init__.py")
    text = python_source(start).decode(errors="replace") if os.path.isfile(start) else ""
    stated = re.findall(r"__all__[^=\n]*=\s*[\[(]((?:\s*(?:#.*\n|[\"']\w+[\"']\s*,?))*)\s*[\])]", text)
    return re.findall(r"\w+", " ".join(stated)) if len(stated) == text.count("__all__") else [ANY]


def _absolute(name: str, package: str) -> str:
    rest = name.lstrip(".")
    return f"{package.rsplit('.', len(name) - len(rest) - 1)[0]}.{rest}".strip(".") if rest != name else name


def _list_constants(file: PythonFile) -> list[str]:
    """Return the string constants that could be module names."""
    values = (node.value for node in file.reach if isinstance(node, ast.Constant) and isinstance(node.value, str))
    return [value.partition(":")[0] for value in values if re.fullmatch(r"[\w.:]{1,200}", value)]


def is_provided(module: str) -> bool:
    """Return whether the standard library or a published runtime has this top-level module."""
    return module in sys.stdlib_module_names or any(module in each.modules for each in published())


class ComputedNames:
    """Finds the strings that a file's expressions may evaluate to. `known` gives values for names like `__file__`."""

    def __init__(self, file: PythonFile, known: Mapping[str, str]) -> None:
        self._file = file
        self._known = {"os.pardir": "..", "os.path.pardir": "..", "os.curdir": ".", "os.sep": "/", **known}
        self._given: dict[str, list[ast.expr]] = {}
        self._open: set[str] = set()
        for node in file.reach:
            if isinstance(node, ast.Assign):
                self._given.setdefault(file.dotted(node.targets[0]), []).append(node.value)
            elif isinstance(node, ast.AnnAssign | ast.NamedExpr) and node.value:
                self._given.setdefault(file.dotted(node.target), []).append(node.value)
            elif isinstance(node, ast.For | ast.comprehension):
                self._given.setdefault(file.dotted(node.target), []).append(node.iter)

    def values(self, node: ast.AST, depth: int = 0) -> list[str]:
        """Return the strings that an expression may evaluate to or contain."""
        found = self._values(node, depth + 1) if depth < _DEPTH_MAX else ()
        return list(dict.fromkeys(islice(found, VALUES_MAX))) or [ANY]

    def _values(self, node: ast.AST, depth: int) -> Iterator[str]:
        def each(*nodes: ast.AST) -> Iterator[tuple[str, ...]]:
            return product(*(self.values(one, depth) for one in nodes))

        match node:
            case ast.Constant(str() | int() as value):
                yield str(value)
            case ast.Name() | ast.Attribute() if self._file.dotted(node) in self._known:
                yield self._known[self._file.dotted(node)]
            case ast.Name(name) if name not in self._open:
                self._open.add(name)
                found = [text for given in self._given.get(name, ()) for text in self.values(given, depth)]
                self._open.remove(name)
                yield from found
            case ast.List(items) | ast.Tuple(items) | ast.Set(items) | ast.BoolOp(_, items) | ast.Dict(_, items):
                yield from (text for item in items for text in self.values(item, depth))
            case ast.IfExp(_, one, other):
                yield from self.values(one, depth) + self.values(other, depth)
            case ast.JoinedStr(parts):
                yield from map("".join, each(*parts))
            case ast.FormattedValue(value, _, None):
                yield from self.values(value, depth)
            case ast.BinOp(left, ast.Add(), right):
                yield from map("".join, each(left, right))
            case ast.BinOp(left, ast.Div(), right):
                yield from (os.path.join(*pair) for pair in each(left, right))
            case ast.BinOp(left, ast.Mod()):
                yield from (re.sub(r"%(\(\w+\))?\d*\w", ANY, text) for text in self.values(left, depth))
            case ast.Attribute(path, "parent"):
                yield from map(os.path.dirname, self.values(path, depth))
            case ast.Subscript(ast.Attribute(path, "parents"), ast.Constant(int(up))) if up < _DEPTH_MAX:
                yield from (normal_path(text + "/.." * (up + 1)) for text in self.values(path, depth))
            case ast.Subscript(ast.Call(called, [path]), ast.Constant(0)) if self._is(called, "os.path.split"):
                yield from map(os.path.dirname, self.values(path, depth))
            case ast.Subscript(listed, ast.Constant(0)) if self._is(listed, "sys.argv"):
                yield self._known["__file__"]
            case ast.Subscript(listed):
                yield from self.values(listed, depth)
            case ast.Call(called, given) if self._file.dotted(called).endswith((".getfile", ".getsourcefile")):
                yield self._known["__file__"]
            case ast.Call(called, given):
                name = self._file.dotted(called)
                is_method = isinstance(called, ast.Attribute) and not name.startswith(("os.", "pathlib."))
                yield from _evaluate_call(name, each(*([called.value] if is_method else []), *given))  # type: ignore[attr-defined]

    def _is(self, node: ast.AST, name: str) -> bool:
        return self._file.dotted(node) == name


def _evaluate_call(name: str, choices: Iterator[tuple[str, ...]]) -> Iterator[str]:
    if name.endswith(".join") and not name.startswith("os."):
        return
    if work := _CALLS.get(name.rpartition(".")[2]):
        try:
            yield from (work(*texts) for texts in choices)
        except (TypeError, ValueError):  # an unrelated function with the same name
            return
