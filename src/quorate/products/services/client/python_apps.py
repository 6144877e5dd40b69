"""Reads a Python web app without running it: its WSGI object, its own modules, and the packages that it needs."""

from __future__ import annotations

import ast
import re
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import NamedTuple

from packaging.requirements import InvalidRequirement, Requirement
from packaging.utils import canonicalize_name

from quorate.client.drafting.input_sources import python_source
from quorate.client.drafting.python.packages.collector import PackageGathering
from quorate.client.drafting.python.packages.importing_script import Importer
from quorate.client.drafting.python.packages.inline_metadata import declared
from quorate.client.drafting.python.packages.package import Package
from quorate.client.drafting.python.packages.project import Project
from quorate.client.drafting.python.script import Script, ScriptSources, report_faults
from quorate.client.drafting.python.source_analysis import parsed
from quorate.errors import BadScript, MissingEntry
from quorate.execute.runtimes.published import PublishedRuntime
from quorate.model.workspace import PACKAGES

FRAMEWORKS = ("bottle", "django", "falcon", "flask", "flask_cors", "flask_login", "flask_sqlalchemy", "werkzeug")
"""An import of these is enough to fetch them. Any other name could be a stranger's package."""
ASYNC_FRAMEWORKS = ("aiohttp", "fastapi", "litestar", "quart", "sanic", "starlette")
_FACTORIES = ("create_app", "make_app")
_GUARD = "_quorate_late_errors"
_TAKES_ERROR = re.compile(rb"exc_info\(\)|__traceback__|\(type\(\w+\),")
_FILE_NAME = re.compile(r"\w[\w./-]{0,200}\.(sql|html|css|js|txt|md|csv|json|svg|png|jpg|ico)")


class PythonApp(NamedTuple):
    """`beside` has paths in the folder of the app that it seems to need: its packages, and files that it names."""

    entry: str
    files: dict[str, bytes]
    beside: set[str]


def python_app(path: Path, name: str, runtime: PublishedRuntime, note: Callable[[str], None]) -> PythonApp:
    """`name` is that of the WSGI object, or empty. Raises a UserError."""
    source, folder = python_source(path), path.resolve().parent
    tree = parsed(path.name, source)
    sources = ScriptSources(Script(f"{path.stem}.py", source, folder), (), is_newer=False)
    imported = [module for module in sources.imported if module.name not in runtime.modules]
    for module in imported:
        if module.name in ASYNC_FRAMEWORKS:
            fix = "write it with Flask or another WSGI framework"
            raise BadScript(f"{module.name} needs an event loop with sockets", field=module.place, fix=fix)
    entry = f"{path.stem}:{name or _wsgi_name(path.name, tree)}"
    app = Importer(path.name, source, folder)
    wanted = declared(path.name, source)[0] if app.has_block else _listed(path.with_name("requirements.txt"))
    named = {canonicalize_name(one.name) for one in wanted}
    frameworks = sorted({module.name for module in imported if module.name in FRAMEWORKS})
    wanted += [Requirement(one) for one in frameworks if canonicalize_name(one) not in named]
    gathering, wanting = PackageGathering(app, None, [runtime]), Package(path.name, needs=tuple(wanted))
    if not gathering.add_if_installed(wanting):
        note(f"fetching {', '.join(one.name for one in wanted)}")
        gathering.add_fetched(wanting)
    packages = gathering.files()
    brought = {inner.partition("/")[0].removesuffix(".py") for inner in packages}
    lacking = [module for module in imported if module.name not in brought and not module.name.startswith("_")]
    report_faults([module.missing(runtime.name) for module in lacking], note)
    files = sources.files | {PACKAGES + inner: content for inner, content in packages.items()}
    if _may_report_late_errors(sources.files, packages):
        # Members of all releases must use the same fuel, so the harness cannot change. The guard is part of the app.
        files[f"{PACKAGES}{_GUARD}.py"] = Path(__file__).with_name("late_errors.py.txt").read_bytes()
        files[f"{path.stem}.py"] += f"\nimport {_GUARD}\n".encode()
    own_packages = {inner.partition("/")[0] for inner in sources.files if "/" in inner}
    return PythonApp(entry, files, own_packages | set(_named_files(sources.files)))


def _may_report_late_errors(sources: dict[str, bytes], packages: dict[str, bytes]) -> bool:
    """Whether the app or a middleware could give `start_response` an error after the first bytes of a page. The
    frameworks choose their status before. Other apps get no guard, and so keep the digest of their release."""
    others = (code for path, code in packages.items() if path.partition("/")[0].removesuffix(".py") not in FRAMEWORKS)
    middleware = (code for code in others if b"start_response" in code)
    return any(map(_TAKES_ERROR.search, (*sources.values(), *middleware)))


def _wsgi_name(path: str, tree: ast.Module) -> str:
    bound, made = set[str](), list[str]()
    for node in tree.body:
        if isinstance(node, ast.Assign | ast.AnnAssign):
            targets = node.targets if isinstance(node, ast.Assign) else [node.target]
            names = [part.id for one in targets for part in getattr(one, "elts", [one]) if isinstance(part, ast.Name)]
            bound.update(names)
            if isinstance(node.value, ast.Call) and ast.unparse(node.value.func).endswith(("Flask", "Bottle")):
                made += names
        elif isinstance(node, ast.FunctionDef):
            bound.add(node.name)
        elif isinstance(node, ast.ImportFrom):
            bound.update(alias.asname or alias.name for alias in node.names)
    found = [name for name in ("application", "app") if name in bound] + made[: len(made) == 1]
    for name in (*found, *(f"{factory}()" for factory in _FACTORIES if factory in bound)):
        return name
    raise MissingEntry("it has no `app`, `application` or `create_app`", field=path, fix=f"name it: {path}:NAME")


def _listed(path: Path) -> list[Requirement]:
    """An app gets all of its requirements.txt, because frameworks import much by name."""
    project, fix = Project(path.parent), "write one package on each line, as flask>=3"
    if path.is_file():
        project.read_requirements(path)
    for file, reason in project.faults:
        raise BadScript(reason, field=str(file), fix=fix)
    try:
        return [Requirement(line) for lines in project.lines.values() for line in lines]
    except InvalidRequirement as fault:
        raise BadScript(str(fault).partition("\n")[0], field=str(path), fix=fix) from None


def _named_files(sources: dict[str, bytes]) -> Iterator[str]:
    """Texts in the source that look like the path of a page, a schema or data."""
    for source in sources.values():
        for text in re.findall(r"""["'](?:\./)?([^"'\s]+)["']""", source.decode(errors="replace")):
            if _FILE_NAME.fullmatch(text) and ".." not in text:
                yield text
