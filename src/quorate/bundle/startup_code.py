"""Rejects a recipe that could run code before the first line of a step, or code that nobody can read.

Such code could forge a result that every rerun confirms. The patterns are in `startup_rules.json`, because
`verify.html` applies them too. They mean the same in Python and in JavaScript. The section "No code runs before the
script" of docs/spec/bundles.md specifies all rules. The *starter* is Quorate's code that launches the script.
"""

from __future__ import annotations

import posixpath
import re
from collections.abc import Collection, Iterable, Mapping, Sequence
from functools import cache
from pathlib import Path
from typing import NamedTuple

import msgspec

from quorate.bundle.format import RECIPE, NativeRuntime, Recipe, RecipeStep, sha256_of
from quorate.bundle.wasm_starter import read_settings
from quorate.errors import BadBundle
from quorate.files.job_paths import OUTSIDE
from quorate.model.runs.workspace import PACKAGES, PATH_DEPTH_MAX

_INSTALLED_MODULE = "-m"
"""The placeholder path of a step that runs a module of the standard library or of an installed package."""
_MAKEFILES = ("GNUmakefile", "makefile", "Makefile")


class Rule(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """Rejects each name that matches `pattern`. If `kinds` is set, it applies only if a step has one of these kinds."""

    pattern: str
    kinds: tuple[str, ...]
    cause: str
    fix: str


class Rules(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """The content of `startup_rules.json`.

    `announced` maps a `NAME=VALUE` variable to a pattern of startup files. These are allowed if the recipe sets the
    variable, because readers then see it. `places` are the rules for the absolute paths at which a run has its files.
    `harmless_profiles` has the digests of the `.Rprofile` that renv writes, whose one line the starter skips.
    `known_files` has the published modules of simplegeneric 0.8.1 and backcall 0.1.0, which old versions of IPython
    need and which have no wheels. `step_paths` has a case-insensitive pattern for the path of each kind of step.
    """

    files: tuple[Rule, ...]
    announced: dict[str, str]
    harmless_profiles: tuple[str, ...]
    known_files: dict[str, str]
    step_paths: dict[str, str]
    wheels: tuple[Rule, ...]
    wheel_members: tuple[Rule, ...]  # for the paths inside a wheel that the bundle contains
    variables: tuple[Rule, ...]
    make_arguments: tuple[Rule, ...]
    places: tuple[Rule, ...]


class StartSettings(NamedTuple):
    """The native or WebAssembly settings that decide what runs. `import_folders` includes those of the steps."""

    steps: Sequence[RecipeStep]
    folder: str  # the working directory
    home: str
    import_folders: Sequence[str]
    root_names: Sequence[str]  # the names that the run can also open as `/NAME`


@cache
def load_rules() -> Rules:
    return msgspec.json.decode(Path(__file__).with_name("startup_rules.json").read_bytes(), type=Rules)


def require_no_startup_code(recipe: Recipe) -> None:
    """Reject a recipe whose files, wheels, variables or steps could run hidden or unreadable code.

    Raises BadBundle, or OtherVersion if the recipe names an unknown starter.
    """
    rules = load_rules()
    start = read_start(recipe)
    kinds = {step.kind for step in start.steps}
    present = {file.path for file in recipe.zipped_inputs}
    announced = [pattern for entry, pattern in rules.announced.items() if entry in recipe.variables]
    for file in recipe.inputs:
        if file.path in present and any(re.search(pattern, file.path) for pattern in announced):
            continue
        is_profile = file.sha256 in rules.harmless_profiles and re.fullmatch(r"([^./][^/]*/)*\.Rprofile", file.path)
        if file.is_withheld or not (is_profile or rules.known_files.get(file.path) == file.sha256):
            _enforce_rules(rules.files, file.path, f"the file {_quote(file.path)}", kinds)
    for wheel in recipe.carried_wheels:
        _enforce_rules(rules.wheels, wheel.file_name.lower(), f"the carried wheel {_quote(wheel.file_name)}", kinds)
    for entry in recipe.variables:
        name = entry.partition("=")[0]
        _enforce_rules(rules.variables, name, f"the variable {_quote(name)}", kinds)
    paths = {file.path for file in recipe.inputs}
    _require_ordinary_folders(start, is_native=isinstance(recipe.runtime, NativeRuntime))
    _require_ordinary_places(start, sorted(paths))
    _require_plain_imports(start, paths)
    for number, step in enumerate(start.steps):
        if not re.search(rules.step_paths.get(step.kind, ""), step.path, re.IGNORECASE):
            message = f"the step {_quote(step.path)} would run as {step.kind}, which its name does not suggest"
            raise BadBundle(message, field=RECIPE, fix="give the file the usual suffix")
        if step.kind == "make":
            _require_plain_make((*step.arguments, *(() if number else recipe.arguments)), paths, present)
        else:
            _require_readable_step(step, present)


def list_announcements(files: Mapping[str, bytes]) -> list[str]:
    """Return the `NAME=VALUE` variables that a recipe must set to declare the startup code among these files."""
    rules = load_rules()
    return [
        entry
        for entry, pattern in rules.announced.items()
        if any(re.search(pattern, path) and sha256_of(files[path]) not in rules.harmless_profiles for path in files)
    ]


def require_no_startup_code_in_wheel(file_name: str, members: Iterable[str]) -> None:
    """Raise BadBundle if one of `members`, the paths in the wheel `file_name`, could run before the script."""
    for path in members:
        _enforce_rules(load_rules().wheel_members, path, f"{_quote(path)} in the carried wheel {_quote(file_name)}")


def read_start(recipe: Recipe) -> StartSettings:
    """Return the steps, the directories and the import paths of a bundle's recipe, for either runtime."""
    if isinstance(recipe.runtime, NativeRuntime):
        native = recipe.runtime.settings
        folders = [*native.import_folders, *(folder for step in native.steps for folder in step.import_folders)]
        return StartSettings(
            steps=native.steps,
            folder=native.folder,
            home=native.home,
            import_folders=folders,
            root_names=native.root_names,
        )
    settings = read_settings(recipe.runtime)
    module = settings["main"][1] if settings["main"] else ""
    step = RecipeStep(
        kind="module" if settings["main"] else "python",
        path=settings["script"],
        module=module,
        arguments=(),
        import_folders=(),
    )
    later_folders = settings["parts"].get("project", ([], []))[0]
    return StartSettings(
        steps=[step],
        folder=settings["folder"],
        home=settings["home"],
        import_folders=[*settings["folders"], *later_folders],
        root_names=(),
    )


def _quote(name: str) -> str:
    """Return the first 120 characters of an untrusted name, quoted and escaped for an error message."""
    return ascii(name[:120])


def _enforce_rules(rules: Iterable[Rule], name: str, subject: str, kinds: Collection[str] = ()) -> None:
    """Raise BadBundle if `name`, such as a path or a variable in a bundle, matches a rule against hidden startup code.

    `subject` begins the error message. `kinds` are the kinds of the bundle's steps; some rules apply only to a few.
    """
    for rule in rules:
        if (not rule.kinds or any(kind in kinds for kind in rule.kinds)) and re.search(rule.pattern, name):
            raise BadBundle(f"{subject} {rule.cause}", field=RECIPE, fix=rule.fix)


def _is_plain_path(path: str) -> bool:
    """Return whether a relative path has no empty, `.` or `..` component, and no control character."""
    return not re.search(r"(^|/)\.{0,2}(/|$)|[\x00-\x1f]", path)


def _require_ordinary_folders(start: StartSettings, *, is_native: bool) -> None:
    """Raise BadBundle if the working directory, home directory or links in `/` could put files in system directories.

    Only a WebAssembly run, for which `is_native` is false, may have `/` as its working directory.
    """
    for name, path in (("working directory", start.folder), ("home directory", start.home)):
        is_root_of_webassembly = name == "working directory" and path == "/" and not is_native
        if not (is_root_of_webassembly or (path.startswith("/") and _is_plain_path(path[1:]))):
            raise BadBundle(f"the {name} {_quote(path)} is not a plain absolute path", field=RECIPE)
        _enforce_rules(load_rules().places, path, f"the {name} {_quote(path)}")
    if start.folder == "/tmp":
        raise BadBundle(
            "the working directory '/tmp' has the files of the starter, Quorate's own startup code, so a bundle may "
            "not run there",
            field=RECIPE,
            fix="create the bundle in another directory",
        )
    for name in start.root_names:
        if "/" in name:
            raise BadBundle(
                f"the root name {_quote(name)} would put a link into another directory, because it contains a slash; a "
                "bundle may create links only directly under /",
                field=RECIPE,
            )


def _require_ordinary_places(start: StartSettings, paths: Iterable[str]) -> None:
    """Raise BadBundle if a bundle's input would replace another file, or land in a system or configuration directory.

    `paths` are the inputs, and `start` has the run's working and home directories. `.outside/N/NAME` stands for a file
    N levels above the working directory. The rules for files have already made sure that such a path is well formed.
    """
    taken = set()
    for path in paths:
        if path.startswith(PACKAGES):
            continue
        levels, name = path.split("/", 2)[1:] if path.startswith(OUTSIDE) else ("0", path)
        place = posixpath.normpath(posixpath.join(start.folder, "../" * int(levels) + name))
        subject = f"the file {_quote(path)}, which the run has as {_quote(place)},"
        if place in taken or (levels != "0" and f"{place}/".startswith(start.folder.rstrip("/") + "/")):
            raise BadBundle(
                f"{subject} could replace another file when the bundle is rerun", field=RECIPE, fix="omit the file"
            )
        taken.add(place)
        if path.startswith(OUTSIDE):
            _enforce_rules(load_rules().places, place, subject)
        if place.startswith(f"{start.home}/."):
            fix = "move the project and its files into an ordinary directory below the home directory"
            raise BadBundle(
                f"{subject} is among the settings in the home directory, where a bundle could hide code from its "
                "readers",
                field=RECIPE,
                fix=fix,
            )


def _require_plain_imports(start: StartSettings, paths: Collection[str]) -> None:
    """Raise BadBundle if a bundle's Python import path is not a directory inside its working directory.

    `start` has the import paths, and `paths` are the bundle's input files. Python also imports from a zip file of any
    name, whose content would not appear in the list of the bundle's code.
    """
    for folder in filter(None, dict.fromkeys(start.import_folders)):
        names = folder.split("/")
        is_plain = len(names) <= PATH_DEPTH_MAX and _is_plain_path(folder)
        above = ("/".join(names[: count + 1]) for count in range(len(names)))
        if not is_plain or any(path in paths or f"{OUTSIDE}0/{path}" in paths for path in above):
            message = f"the import directory {_quote(folder)} is not a directory inside the working directory"
            raise BadBundle(message, field=RECIPE, fix="unpack the modules into the project")


def _require_readable_step(step: RecipeStep, present: Collection[str]) -> None:
    """Raise BadBundle if a bundle's step runs code that its readers cannot see.

    The code must be an installed module, or one of `present`, the paths of the files that the bundle contains.
    """
    if step.kind == "function":
        message = "the job calls a pickled function, which a reader cannot read, so it cannot be put into a bundle"
        raise BadBundle(message, field=RECIPE, fix="call the function in a script, and bundle that")
    if step.kind == "module" and step.path == _INSTALLED_MODULE:
        return
    if step.path not in present or step.path.startswith((PACKAGES, OUTSIDE)):
        message = f"the step {_quote(step.path)} is not a file of the working directory that the bundle contains"
        raise BadBundle(message, field=RECIPE, fix="keep it small and in the working directory, and do not withhold it")
    if step.kind == "module" and not f"/{step.path}".endswith(f"/{step.module.replace('.', '/')}.py"):
        raise BadBundle(f"the step {_quote(step.path)} runs another module, {_quote(step.module)}", field=RECIPE)


def _require_plain_make(arguments: Sequence[str], paths: Collection[str], present: Collection[str]) -> None:
    """Raise BadBundle if a bundle's call of make with these `arguments` could run anything but a visible Makefile.

    `paths` are all input files, and `present` those that the bundle contains.
    """
    for argument in arguments:
        _enforce_rules(load_rules().make_arguments, argument, f"the argument {_quote(argument)}")
    makefiles = [name for name in _MAKEFILES if name in paths]
    if len(makefiles) > 1:
        message = f"make would read {makefiles[0]!r} in place of {makefiles[1]!r}"
        raise BadBundle(message, field=RECIPE, fix="keep only one of them")
    # make has many options that select a Makefile, so if any option is used, no argument may name an absent file.
    has_options = any(argument.startswith("-") for argument in arguments)
    for path in sorted({*paths} - {*present}):
        name = path.rpartition("/")[2]
        if name in _MAKEFILES or (has_options and any(argument.endswith(name) for argument in arguments)):
            raise BadBundle(
                f"the Makefile {_quote(path)} is withheld or large, but the readers of a bundle must be able to see "
                "its code",
                field=RECIPE,
                fix="do not withhold code",
            )
