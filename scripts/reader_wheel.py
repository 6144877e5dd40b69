"""Build the wheel of `quorate-verify`, the small distribution that checks bundles and receipts.

    python scripts/reader_wheel.py dist

Its modules are those that `quorate.bundle.command` imports. They are copied into the package `quorate_verify`, so that
the two distributions share no file, and only their import statements are changed. A module that a function imports is
left out if it needs a node, a process, Unix or another dependency. The command then refuses the file that needs it.
"""

from __future__ import annotations

import argparse
import ast
import json
import os
import re
import subprocess
import sys
import tempfile
import tomllib
from collections.abc import Iterator
from functools import cache
from pathlib import Path
from typing import NamedTuple

ROOT = Path(__file__).resolve().parent.parent
SOURCE = ROOT / "src"
FULL_PACKAGE, PACKAGE, ENTRY = "quorate", "quorate_verify", "quorate.bundle.command"
DEPENDENCIES = {
    "blake3": "blake3",
    "cachetools": "cachetools",
    "cbor2": "cbor2",
    "cryptography": "cryptography",
    "msgspec": "msgspec",
    "nacl": "pynacl",
    "rbcl": "rbcl",
}
"""The distribution of each package that the reader may import. The versions are those of `pyproject.toml`."""
UNIX_MODULES = frozenset({"fcntl", "grp", "posix", "pty", "pwd", "resource", "syslog", "termios", "tty"})
RUNNING_MODULES = frozenset({"asyncio", "multiprocessing", "socket", "sqlite3", "ssl", "subprocess"})
"""A reader starts no process and opens no connection."""
NODE_PARTS = re.compile(
    r"quorate\.(access|adapters|api\.(?!error_codes)\w+|cli|client|dashboard|enclave|guest|home|jobs|messaging|node|products"
    r"|execute\.(functions|native|parties|pins))\b"
)
DESCRIPTION = "Check a Quorate bundle or receipt offline, without running anything."
README = f"""# quorate-verify

{DESCRIPTION}

    quorate-verify study.zip --signer DID
    quorate-verify receipt.json --network-id ID
    quorate-verify --page verify.html

It is built from the source of Quorate, and gives the answers of `quorate verify`. A rerun needs Quorate itself.
"""


class Imports(NamedTuple):
    """The modules that a file imports while it is loaded, and those that its functions import later."""

    at_once: frozenset[str]
    later: frozenset[str]


@cache
def find_source(module: str) -> Path | None:
    place = SOURCE.joinpath(*module.split("."))
    return next((path for path in (place / "__init__.py", place.with_suffix(".py")) if path.is_file()), None)


def is_ours(module: str) -> bool:
    return module.partition(".")[0] == FULL_PACKAGE


@cache
def read_imports(module: str) -> Imports:
    path = find_source(module)
    if path is None:
        raise SystemExit(f"reader_wheel: the module {module} does not exist")
    package = module if path.name == "__init__.py" else module.rpartition(".")[0]
    found = list(_walk_imports(ast.parse(path.read_bytes()), package, is_in_function=False))
    if path.name == "__init__.py" and b'import_module(f"{__name__}.' in path.read_bytes():
        # A registry loads the modules of its package by their names.
        found += ((f"{module}.{file.stem}", False) for file in path.parent.glob("[!_]*.py"))
    parents = {module.rpartition(".")[0]} - {""}
    at_once = frozenset(name for name, is_later in found if not is_later) | parents
    return Imports(at_once, frozenset(name for name, is_later in found if is_later))


def _walk_imports(node: ast.AST, package: str, is_in_function: bool) -> Iterator[tuple[str, bool]]:
    if isinstance(node, ast.Import):
        yield from ((alias.name, is_in_function) for alias in node.names)
    elif isinstance(node, ast.ImportFrom):
        start = [package.rsplit(".", node.level - 1)[0]] if node.level else []
        module = ".".join([*start, *filter(None, [node.module])])
        members = (f"{module}.{alias.name}" for alias in node.names)
        yield from ((name, is_in_function) for name in (module, *filter(find_source, members)))
    is_for_types = isinstance(node, ast.If) and ast.unparse(node.test) == "TYPE_CHECKING"
    is_in_function = is_in_function or isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef)
    for child in node.orelse if isinstance(node, ast.If) and is_for_types else ast.iter_child_nodes(node):
        yield from _walk_imports(child, package, is_in_function)


def collect_loaded(module: str) -> dict[str, str]:
    """Return every module that is loaded with `module`, each with a module that imports it."""
    importers, waiting = {module: module}, [module]
    while waiting:
        importer = waiting.pop()
        new = sorted(read_imports(importer).at_once - importers.keys())
        importers |= dict.fromkeys(new, importer)
        waiting += filter(is_ours, new)
    return importers


def is_allowed(module: str) -> bool:
    if is_ours(module):
        return not NODE_PARTS.match(module)
    top = module.partition(".")[0]
    return top in DEPENDENCIES or (top in sys.stdlib_module_names and top not in UNIX_MODULES | RUNNING_MODULES)


def select_modules(entry: str = ENTRY) -> list[str]:
    """Return the modules of the distribution. Raises SystemExit if `entry` cannot be loaded by a reader."""
    loaded = collect_loaded(entry)
    if refused := sorted(f"{importer} imports {name}" for name, importer in loaded.items() if not is_allowed(name)):
        raise SystemExit(f"reader_wheel: {'; '.join(refused[:5])}; fix: import it in the function that needs it")
    selected = set(filter(is_ours, loaded))
    waiting = list(selected)
    while waiting:
        for later in filter(is_ours, read_imports(waiting.pop()).later - selected):
            needed = collect_loaded(later)
            new = set(filter(is_ours, needed)) - selected if all(map(is_allowed, needed)) else set()
            selected |= new
            waiting += new
    return sorted(selected)


def list_data_files(package_folder: Path) -> Iterator[Path]:
    """Yield the files of a package that are no modules, also those in folders that are no packages."""
    for path in sorted(package_folder.iterdir()):
        if path.is_file() and path.suffix != ".py":
            yield path
        elif path.is_dir() and path.name != "__pycache__" and not (path / "__init__.py").exists():
            yield from (inner for inner in path.rglob("*") if inner.is_file() and "__pycache__" not in inner.parts)


def rename_imports(source: bytes) -> bytes:
    """Return a module's source with the new name of the package in its imports. Texts keep their bytes."""
    lines = source.splitlines(keepends=True)
    for node in ast.walk(ast.parse(source)):
        if isinstance(node, ast.Import) and any(is_ours(alias.name) for alias in node.names):
            raise SystemExit(f"reader_wheel: cannot rename `{ast.unparse(node)}`; fix: write `from ... import ...`")
        if isinstance(node, ast.ImportFrom) and not node.level and is_ours(node.module or ""):
            line = lines[node.lineno - 1]
            renamed = line[node.col_offset :].replace(FULL_PACKAGE.encode(), PACKAGE.encode(), 1)
            lines[node.lineno - 1] = line[: node.col_offset] + renamed
    return b"".join(lines)


def collect_files() -> dict[str, bytes]:
    """Return the content of each file of the package, by its path in the package."""
    sources = [path for module in select_modules() if (path := find_source(module))]
    data = (path for source in sources if source.name == "__init__.py" for path in list_data_files(source.parent))
    contents = {path: rename_imports(path.read_bytes()) for path in sources} | {it: it.read_bytes() for it in data}
    files = {path.relative_to(SOURCE / FULL_PACKAGE).as_posix(): content for path, content in contents.items()}
    # The original offers the client's names, which this package does not have.
    files["__init__.py"] = f'"""{DESCRIPTION}"""\n\n__version__ = "{read_version()}"\n'.encode()
    files["__main__.py"] = (
        f"from {ENTRY.replace(FULL_PACKAGE, PACKAGE)} import main\n\nraise SystemExit(main())\n".encode()
    )
    return files


def read_version() -> str:
    text = (SOURCE / FULL_PACKAGE / "__init__.py").read_text("utf-8")
    return str(re.findall(r'^__version__ = "(.+)"$', text, re.MULTILINE)[0])


def format_project() -> str:
    """Return the `pyproject.toml` of the distribution."""
    project = tomllib.loads((ROOT / "pyproject.toml").read_text("utf-8"))["project"]
    requirements = {re.split(r"[^\w.-]", line)[0]: line for line in project["dependencies"]}
    fields = {
        "name": "quorate-verify",
        "version": read_version(),
        "description": DESCRIPTION,
        "readme": "README.md",
        # The upper bound of Quorate is that of a dependency which a reader does not have.
        "requires-python": project["requires-python"].partition(",")[0],
        "license": project["license"],
        "license-files": project["license-files"],
        "dependencies": [requirements[name] for name in DEPENDENCIES.values()],
    }
    lines = ["[project]", *(f"{name} = {json.dumps(value)}" for name, value in fields.items())]
    lines += ["[project.scripts]", f'quorate-verify = "{ENTRY.replace(FULL_PACKAGE, PACKAGE)}:main"']
    return "\n".join([*lines, "[tool.hatch.build.targets.wheel]", f'packages = ["{PACKAGE}"]', ""])


def build_reader_wheel(folder: Path) -> Path:
    """Build the wheel in `folder`, and return its path. The same checkout gives the same bytes."""
    files = {f"{PACKAGE}/{path}": content for path, content in collect_files().items()}
    files |= {"pyproject.toml": format_project().encode(), "README.md": README.encode()}
    files["LICENSE"] = (ROOT / "LICENSE").read_bytes()
    # Without SOURCE_DATE_EPOCH, hatchling gives all files one fixed date.
    variables = {name: value for name, value in os.environ.items() if name != "SOURCE_DATE_EPOCH"}
    command = [sys.executable, "-m", "hatchling", "build", "-t", "wheel", "-d", str(folder.resolve())]
    with tempfile.TemporaryDirectory() as project:
        for path, content in files.items():
            Path(project, path).parent.mkdir(parents=True, exist_ok=True)
            Path(project, path).write_bytes(content)
        subprocess.run(command, cwd=project, env=variables, check=True, capture_output=True, text=True)
    return folder / f"{PACKAGE}-{read_version()}-py3-none-any.whl"


def main(arguments: list[str]) -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("folder", type=Path, help="the folder for the wheel")
    try:
        print(build_reader_wheel(parser.parse_args(arguments).folder))
    except subprocess.CalledProcessError as fault:
        raise SystemExit(f"reader_wheel: hatchling failed:\n{fault.stderr.strip()[-1000:]}") from None
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
