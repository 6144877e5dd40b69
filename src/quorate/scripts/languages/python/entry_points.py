"""Resolves a Python program, given as a script, `-m NAME`, a package or a notebook, and decides how a job starts it."""

from __future__ import annotations

import ast
import os
import re
from collections.abc import Iterator, Sequence
from pathlib import Path

from quorate.environments.import_reach import Reach
from quorate.errors import BadScript, InvalidField
from quorate.files.operating_system import relative_path
from quorate.files.script_source import parsed, python_source
from quorate.model.text_encodings import plain_bytes
from quorate.scripts.job_files import Named, placed
from quorate.scripts.languages.python.import_paths import ImportFolders, layout_of, modules_below, package_root
from quorate.scripts.languages.python.language import PYTHON
from quorate.scripts.languages.python.local_modules import OwnModules, is_provided
from quorate.scripts.languages.python.script import MODULE, Script, script_at
from quorate.scripts.languages.python.source_analysis import PythonFile
from quorate.scripts.languages.python.starter import Start

NOTEBOOK = ".ipynb"
_SUFFIXES = tuple(suffix for step_type in PYTHON.step_types for suffix in step_type.suffixes)
_COMPILED = (".wasm", ".wat", ".go", ".rs", ".onnx")
_SHEBANG = re.compile(rb"#!.*(python|pypy|\buv\b)")
_IMPORT = re.compile(rb"(?m)^(from [\w.]+ )?import \w")
_OTHER = re.compile(rb"#!|\0asm|\s*[(;]")
_RELATIVE = re.compile(rb"from\s*\.")
_RUN_FILES = ("doctest", "unittest", "pytest", "cProfile", "profile", "trace", "pdb", "runpy")
"""These modules run the files that their arguments name."""


def is_python(program: Named) -> bool:
    """Return whether the program is a Python script, notebook, package or module. `-m NAME` is passed as one word."""
    path = Path(program)
    if os.fspath(program).startswith(MODULE + " "):
        return True
    if os.path.isdir(path):
        is_built = any(os.path.lexists(path / name) for name in ("Cargo.toml", "go.mod", "main.go"))
        return not is_built and any(os.path.isfile(path / name) for name in ("__main__.py", "__init__.py"))
    if path.suffix.lower() in (*_SUFFIXES, *_COMPILED) or not os.path.isfile(path) or not os.access(path, os.R_OK):
        return path.suffix.lower() in _SUFFIXES
    with path.open("rb") as file:
        start = plain_bytes(file.read(4096))
    return bool(_SHEBANG.match(start) or (not path.suffix and _IMPORT.search(start) and not _OTHER.match(start)))


def script_of(program: Named, arguments: Sequence[str] = ()) -> Script:
    """Read the Python program that `program` names, and return it as a Script. Raises a UserError."""
    if (text := os.fspath(program)).startswith(MODULE + " "):
        return _find_module(text.removeprefix(MODULE + " "), arguments)
    if os.path.isdir(program):
        if not os.path.isfile(main := Path(program, "__main__.py")):
            fix = "add one, or run a module in the package: -m PACKAGE.MODULE"
            raise InvalidField(f"the package {text} has no __main__.py", field="program", fix=fix)
        program = main
    script = script_at(program)
    if script.path.lower().endswith(NOTEBOOK):
        from quorate.scripts.languages.python.notebooks import Notebook  # nbformat is slow to import

        notebook = Notebook(script.path, script.source)
        return script._replace(source=notebook.source, notebook=notebook, whole=notebook.declarations)
    return _in_its_package(script) if _needs_package(script) else script


def start_of(script: Script, own: OwnModules) -> tuple[Start, dict[str, object]]:
    """Return how the script starts, and the `project` setting for the job's startup code if the script needs it."""
    layout = script.layout
    main = tuple[str, ...]()
    if script.function:
        main = ("quorate.calling",)
    elif script.notebook:
        main = ("_starter.notebook", script.notebook.text, *script.notebook.cells)
    elif script.module:
        main = ("_starter.project", script.module)
    first = tuple(dict.fromkeys(map(layout.in_job, (layout.folder, *layout.first))))
    last = [folder for folder in dict.fromkeys((*map(layout.in_job, own.used), "")) if folder not in first]
    parts: dict[str, object] = {"project": (last, own.shadowing)} if last or own.shadowing else {}
    awaits = script.notebook and any("await" in cell or "async" in cell for cell in script.notebook.cells)
    return Start(script.path, first, main, (*script.needs, "asyncio") if awaits else script.needs), parts


def _needs_package(script: Script) -> bool:
    """Return whether the script's relative imports would fail if it ran as a file."""
    if not _RELATIVE.search(script.source) or not script.path.endswith(".py"):
        return False
    try:
        file = PythonFile(script.path, parsed(script.path, script.source))
    except BadScript:
        return False
    reach_min = Reach.PERHAPS if script.path.endswith("__main__.py") else Reach.SURELY
    return any(
        isinstance(node, ast.ImportFrom) and node.level and reach >= reach_min for node, reach in file.reach.items()
    )


def _in_its_package(script: Script) -> Script:
    levels = max(len(dots) for dots in re.findall(rb"from\s*(\.+)", script.source))
    local = script.folder / Path(script.path).name
    root = min(package_root(local), local.parents[min(levels, len(local.parents) - 1)], key=lambda one: len(one.parts))
    names = local.with_suffix("").relative_to(root).parts
    return _own_module(local, _layout_at(root, root / names[0]), names)


def _layout_at(root: Path, package: Path | None = None) -> ImportFolders:
    return layout_of(root, placed(root)[0] if root.is_relative_to(Path.cwd()) else "", package)


def _own_module(local: Path, layout: ImportFolders, names: Sequence[str]) -> Script:
    source = python_source(local)
    script = Script(layout.in_job(local), source, local.parent, package=".".join(names[:-1]), project=layout)
    return script._replace(module=".".join(names))


def _find_module(name: str, arguments: Sequence[str]) -> Script:
    names = name.split(".")
    layout = _layout_at(Path.cwd())
    if not re.fullmatch(r"[\w-]+(\.[\w-]+)*", name) or (names[-1] == "py" and os.path.isfile(name)):
        fix = f"omit {MODULE}" if os.path.lexists(name) else f"write it as for an import: {MODULE} tools.report"
        raise InvalidField(f"{name[:80]!r} is not a valid module name", field="program", fix=fix)
    for root in (layout.folder, *layout.first, *(() if is_provided(names[0]) else (*layout.last, *layout.spare))):
        for whole in ([*names, "__main__"], names):
            if os.path.isfile(local := root.joinpath(*whole).with_suffix(".py")) and layout.holds(local):
                return _own_module(local, layout, whole)
        if os.path.isfile(root / names[0] / "__init__.py"):
            what = (
                f"the package {name} has no __main__.py"
                if root.joinpath(*names).is_dir()
                else f"there is no module {name}"
            )
            raise InvalidField(what, field="program", fix=f"choose a module of {relative_path(root / names[0])}")
    also = tuple(_list_loaded(name, arguments)) if name in _RUN_FILES else ()
    return Script(MODULE, b"", layout.folder, needs=(names[0],), project=layout, module=name, also=also)


def _list_loaded(module: str, arguments: Sequence[str]) -> Iterator[Path | str]:
    """Yield the files and modules that a test runner or a profiler loads."""
    words = [word.rpartition("=")[2].partition("::")[0] for word in arguments if word[:1] != "-" or "=" in word]
    files = [Path(os.path.abspath(word)) for word in words if word.endswith(".py") and os.path.isfile(word)]
    yield from files
    yield from (word for word in words if not word.endswith(".py"))
    folders = [Path(os.path.abspath(word)) for word in words if os.path.isdir(word)] or [Path.cwd()]
    if module == "unittest" and not files:
        pattern = next((word for word in words if word.endswith(".py")), "test*.py")
        yield from (file for folder in folders for file in modules_below(folder, pattern))
    if module == "pytest":
        yield from (above / "conftest.py" for one in (*files, *folders) for above in (one, *one.parents))
        for pattern in () if files else ("test_*.py", "*_test.py", "conftest.py"):
            yield from (file for folder in folders for file in modules_below(folder, pattern, only_packages=False))
