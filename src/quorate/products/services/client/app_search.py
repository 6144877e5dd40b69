"""Finds the Python web app that a user means, as gunicorn, uvicorn and `flask run` would, but without running it."""

from __future__ import annotations

import ast
import os
import re
import shlex
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

from quorate.environments.projects.project import Project
from quorate.errors import BadScript, InvalidField, MissingEntry, UnreadableFile, UserError
from quorate.files.file_formatting import printable, some
from quorate.files.script_source import parsed, python_source
from quorate.scripts.excluded_files import is_tool_directory
from quorate.scripts.languages.python.import_paths import package_root

USUAL_FILES = ("wsgi.py", "asgi.py", "application.py", "main.py", "run.py", "server.py")
DEPTH_MAX = 2
"""How many levels below the user's directory the search for an app goes."""
CHOICES_MAX = 12  # the most commands that are suggested if several apps are found
_NO_APP_INSIDE = ("tests", "test", "docs", "examples", "migrations", "static", "templates", "build", "__pycache__")
_FACTORIES = ("create_app", "make_app")
_MAKERS = ("Flask", "Bottle", "Quart", "Starlette", "FastAPI", "falcon.App", *_FACTORIES)  # calls that create an app
_WEB_WORDS = re.compile(r"(?i)flask|bottle|quart|starlette|fastapi|falcon|[wa]sgi|start_response|_app\b|import.* app")
_DOTTED = re.compile(r"[\w-]+(\.\w+)*")
_SETTINGS = re.compile(r"""(?m)^[^#\n]*DJANGO_SETTINGS_MODULE["'][\s,\]=]*(?:["']([\w.]+)["'])?""")
_PROCFILE = re.compile(
    r"""(?m)^web:.*?\s(?:"([a-z_][\w.]*:[a-z_].*?)"|'([a-z_][\w.]*:[a-z_].*?)'|([a-z_][\w.]*:[a-z_]\S*))"""
)
_FLASK_APP = re.compile(r"""(?m)^(?:export )?\s*FLASK_APP\s*=\s*(["']?)(.+?)\1\s*(?:#.*)?$""")


class AppPlace(NamedTuple):
    """The location of an app. Imports start from `base`, and `expression` evaluates to the app in the module `file`.

    For Django, `settings` is the name of the settings module, or "" if that name is computed. If `file` is `manage.py`,
    the expression is empty. `top` is the project directory if the app imports modules from above `base`.
    """

    base: Path
    file: Path
    expression: str
    settings: str | None = None
    top: Path | None = None

    @property
    def module(self) -> str:
        return ".".join(self.file.relative_to(self.base).with_suffix("").parts).removesuffix(".__init__")

    @property
    def root(self) -> Path:
        """The directory to upload. It depends only on the app's location, as the service's stored paths start at it."""
        is_in_src = self.base.name == "src" and self.file.parent != self.base
        return self.top or (self.base.parent if is_in_src else self.base)

    @property
    def inside(self) -> str:
        """The path of `base` within the uploaded directory."""
        return "/".join(self.base.relative_to(self.root).parts)


def find_app(target: str, within: Path | None = None) -> AppPlace | None:
    """Return the app that `target` names, or None if it is something else, such as a site. Raises a UserError."""
    within = within or Path()
    name, _, expression = (target, "", "") if os.path.exists(within / target) else target.partition(":")
    path = within / name
    if os.path.isfile(path) and path.suffix.lower() == ".py":
        return _in_file(path.resolve(), expression)
    if os.path.isdir(path) and not expression:
        return _in_folder(path.resolve())
    for base in (within.resolve(), within.resolve() / "src") if _DOTTED.fullmatch(name) else ():
        if file := module_file(base, name):
            return _in_file(file, expression, base)
    if os.path.isfile(path / "__init__.py"):
        return _in_file(path.resolve() / "__init__.py", expression)
    if expression and not name.endswith(".py"):
        fix = "run the command in the directory where you would run gunicorn or uvicorn"
        raise UnreadableFile(f"{within.resolve()} has no module {name[:80]!r}", field="program", fix=fix)
    return None


def module_file(base: Path, module: str) -> Path | None:
    path = module.replace(".", "/")
    return next(filter(os.path.isfile, (base / path / "__init__.py", base / f"{path}.py")), None)


def _in_folder(folder: Path) -> AppPlace | None:
    if os.path.isfile(folder / "Cargo.toml") or any(folder.glob("*.go")):
        return _in_file(folder / "app.py", "") if os.path.isfile(folder / "app.py") else None
    level = [folder]
    for depth in range(1 if os.path.isfile(folder / "index.html") else DEPTH_MAX + 1):
        found = list(dict.fromkeys(app for one in level for app in _apps_at_top(one)))
        if found[1:]:
            raise _ambiguity_error([app.file for app in (*found, *_find_apps_below(level, DEPTH_MAX - depth))])
        if found:
            return _with_routes(found[0])
        level = _list_inner_folders(level)
    pages = [*folder.glob("*.html"), *folder.glob("*/index.html"), *folder.glob("package.json")]
    for name in USUAL_FILES if all(page.parent.name in ("templates", "static") for page in pages) else ():
        with suppress(MissingEntry, UnreadableFile):  # not a static site, so accept any object named `app`
            return _in_file(folder / name, "")
    # raises an error that says why
    return _in_file(folder / "app.py", "") if os.path.isfile(folder / "app.py") else None


def _list_inner_folders(folders: list[Path]) -> list[Path]:
    return [inner for one in folders for inner in sorted(one.glob("[!.]*/")) if _may_hold_app(inner)]


def _find_apps_below(folders: list[Path], depth: int) -> Iterator[AppPlace]:
    """Yield the apps in deeper directories, since the intended app may be nested below some example apps."""
    for _ in range(depth):
        for folder in (folders := _list_inner_folders(folders)):
            with suppress(UserError):
                yield from _apps_at_top(folder)


def _ambiguity_error(files: list[Path], suffix: str = "") -> InvalidField:
    names = list(dict.fromkeys(map(os.path.relpath, files)))
    commands = [f"`quorate serve {printable(shlex.quote(name + suffix))}`" for name in names]
    fix = f"choose one, and keep your other options: {some(commands, CHOICES_MAX)}"
    return InvalidField(f"the directory contains several apps: {some(names)}", field="program", fix=fix)


def _with_routes(app: AppPlace) -> AppPlace:
    """Return the script that defines the routes, if a module such as config/app.py only creates the app object."""
    if not app.top or ".run(" in _text(app.file):
        return app
    module, name = re.escape(app._replace(base=app.top).module), re.escape(app.expression)
    runs = re.compile(rf"(?ms)^from {module} import [^\n]*(\*|\b{name}\b).*\b{name}\.run\(")
    files = (file for depth in range(DEPTH_MAX + 1) for file in sorted(app.top.glob("[!.]*/" * depth + "*.py")))
    scripts = [file for file in files if _may_hold_app(file.parent) and runs.search(_text(file))]
    if scripts[1:]:
        raise _ambiguity_error(scripts, f":{app.expression}")
    return _in_file(scripts[0], app.expression) if scripts else app


def _may_hold_app(folder: Path) -> bool:
    return os.path.isdir(folder) and not (
        folder.name in _NO_APP_INSIDE or folder.is_symlink() or is_tool_directory(folder)
    )


def _apps_at_top(folder: Path) -> list[AppPlace]:
    """Return the apps directly in `folder`. For compatibility, app.py takes priority over declared targets."""
    with suppress(MissingEntry, UnreadableFile):
        return [_in_file(folder / "app.py", "")]
    for target in _declared_targets(folder):
        with suppress(UnreadableFile, MissingEntry):  # the target may be left over from an older layout
            if app := find_app(target, folder):
                return [app]
    if _SETTINGS.search(_text(folder / "manage.py")):
        return [_in_file(folder / "manage.py", "")]
    for name in (*USUAL_FILES, "__init__.py"):
        if _WEB_WORDS.search(_text(folder / name)):
            with suppress(MissingEntry, UnreadableFile):
                return [_in_file(folder / name, "")]
    found = []
    for file in sorted(folder.glob("*.py")):
        if not re.match("(conf)?test", file.name) and any(f"{maker}(" in _text(file) for maker in _MAKERS):
            with suppress(MissingEntry, BadScript):
                found.append(_in_file(file, ""))
    # A script that only imports the factory, to fill the database, is no second app.
    return [app for app in found if ".run(" in _text(app.file)] or found


def _declared_targets(folder: Path) -> Iterator[str]:
    targets = ["".join(spellings).replace("\\", "") for spellings in _PROCFILE.findall(_text(folder / "Procfile"))]
    targets += [value for name in (".env", ".flaskenv") for _, value in _FLASK_APP.findall(_text(folder / name))]
    for target in targets:
        if folder in (folder / target).resolve().parents:
            yield target


def _in_file(file: Path, expression: str, base: Path | None = None) -> AppPlace:
    tree, text = parsed(file.name, python_source(file)), _text(file)
    settings = _SETTINGS.search(text)
    if settings and file.name == "manage.py" and not expression:
        package = file.parent / (settings[1] or "").partition(".")[0]
        for server in filter(os.path.isfile, (package / "wsgi.py", *sorted(file.parent.glob("*/wsgi.py")))):
            found = _in_file(server, "", file.parent)
            has_own = found.settings is not None and not _is_stale(found.settings, file.parent)
            return found if has_own else found._replace(settings=settings[1] or "")
        return AppPlace(file.parent, file, "", settings[1] or "")
    expression = _parse_expression(expression, tree) if expression else _app_in(file, tree)
    place = AppPlace(base or _find_base(file, text), file, expression, settings_in(file))
    return place._replace(top=_find_top(place.base, text))


def _is_stale(settings: str, base: Path) -> bool:
    """Return whether the settings module is missing or empty, as when a rename has updated only manage.py."""
    file = module_file(base, settings) if settings else None
    return bool(settings) and not (file and re.search(r"(?m)^\s*[^#\s]", _text(file)))


def _find_top(base: Path, text: str) -> Path | None:
    """Return the parent directory that contains the modules that `text` imports and `base` lacks.

    The search stops at the working directory. It considers only dotted imports, as a plain name may be a library.
    """
    modules = re.findall(r"(?m)^(?:from|import) (\w+\.[\w.]+)", text)
    lacking = [module for module in modules if not module_file(base, module)]
    above = (folder for folder in base.parents[:DEPTH_MAX] if folder.is_relative_to(Path.cwd()))
    return next((folder for folder in above if any(module_file(folder, one) for one in lacking)), None)


def settings_in(file: Path) -> str | None:
    """Return the Django settings module that the file sets, in the format of `AppPlace.settings`."""
    settings = _SETTINGS.search(_text(file))
    return settings[1] or "" if settings else None


def _find_base(file: Path, text: str) -> Path:
    """Return the import root. The file's imports decide if it is in a package, as stray __init__.py are common."""
    for folder in file.parents[: DEPTH_MAX + 1]:
        name = re.escape(folder.name)
        is_named = re.search(rf"""(?m)^\s*(from|import) {name}\b|SETTINGS_MODULE\W+{name}\.""", text)
        modules = ("__init__", *re.findall(rf"\b{name}\.(\w+)", text))
        has_namesake = module_file(folder, folder.name) or os.path.isdir(folder / folder.name)
        if is_named and not has_namesake and any(module_file(folder, one) for one in modules):
            return folder.parent
    if file.name == "__init__.py" or re.search(r"(?m)^from \.", text):
        return package_root(file.parent)
    return file.parent


def _parse_expression(expression: str, tree: ast.Module) -> str:
    """Validate an app expression: a name or a call with literal arguments, as in gunicorn. Add `()` to a factory."""
    try:
        node = ast.parse(expression.strip(), mode="eval").body
        for argument in (*node.args, *(one.value for one in node.keywords)) if isinstance(node, ast.Call) else ():
            ast.literal_eval(argument)
        is_plain = bool(re.fullmatch(r"[\w.]+", ast.unparse(node.func if isinstance(node, ast.Call) else node)))
    except (SyntaxError, ValueError, TypeError, RecursionError):
        is_plain = False
    if not is_plain:
        fix = "write module:name, or module:factory('text') with literal arguments"
        raise InvalidField(f"{expression[:80]!r} is not a valid reference to an app", field="program", fix=fix)
    name = ast.unparse(node)
    own = [
        one.args
        for one in tree.body
        if isinstance(one, ast.FunctionDef) and one.name == name and not one.decorator_list
    ]
    is_factory = any(len(one.args + one.posonlyargs) == len(one.defaults) and not one.vararg for one in own)
    return f"{name}()" if is_factory or name in _FACTORIES else name


def _app_in(file: Path, tree: ast.Module) -> str:
    bound, made = set[str](), list[str]()
    for node in _run_on_import(tree.body):
        if isinstance(node, ast.Assign | ast.AnnAssign):
            targets = node.targets if isinstance(node, ast.Assign) else [node.target]
            names = [part.id for one in targets for part in getattr(one, "elts", [one]) if isinstance(part, ast.Name)]
            bound.update(names)
            if isinstance(node.value, ast.Call) and ast.unparse(node.value.func).endswith(_MAKERS):
                made += names
        elif isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef):
            bound.add(node.name)
        elif isinstance(node, ast.ImportFrom):
            bound.update(alias.asname or alias.name for alias in node.names)
    found = [name for name in ("application", "app") if name in bound] + made[: len(made) == 1]
    for name in (*found, *(_find_call(factory, tree) for factory in _FACTORIES if factory in bound)):
        if name:
            return name
    shown = os.path.relpath(file)
    raise MissingEntry(
        "the file defines no `app`, no `application`, and no `create_app()` without arguments",
        field=shown,
        fix=f"specify the app as {shown}:NAME",
    )


def _find_call(factory: str, tree: ast.Module) -> str:
    """Return a call of the factory, with the arguments that the file itself passes, or "" if it needs others."""
    for node in ast.walk(tree):
        if isinstance(node, ast.Call) and ast.unparse(node.func) == factory:
            with suppress(InvalidField):
                return _parse_expression(ast.unparse(node), tree)
    own = (one.args for one in tree.body if isinstance(one, ast.FunctionDef) and one.name == factory)
    return "" if any(len(one.args) > len(one.defaults) for one in own) else f"{factory}()"


def _run_on_import(statements: list[ast.stmt]) -> Iterator[ast.stmt]:
    for node in statements:
        yield node
        if isinstance(node, ast.Try | ast.If):
            is_script = isinstance(node, ast.If) and ast.unparse(node.test) == "__name__ == '__main__'"
            yield from _run_on_import(node.orelse if is_script else node.body + node.orelse)


def _text(path: Path) -> str:
    """Return the text of the file, or "" if it cannot be read."""
    return Project(path.parent).text(path)
