"""Finds the long options that a script and its own modules read from the command line."""

from __future__ import annotations

import ast
import re
from collections.abc import Iterator, Sequence

from quorate.scripts.languages.python.source_analysis import PythonFile

_ABBREVIATING = {"argparse", "configargparse", "optparse", "getopt", "docopt"}  # these accept abbreviated options
_FROM_PARAMETERS = {"fire", "typer", "cyclopts", "defopt", "argh", "plac", "clize", "tyro", "jsonargparse"}
_FROM_FIELDS = {"tyro", "jsonargparse", "simple_parsing", "tap", "pydantic_settings", "draccus"}
_WITH_HELP = (_ABBREVIATING - {"getopt"}) | _FROM_PARAMETERS | _FROM_FIELDS | {"click", "rich_click", "absl", "hydra"}
_READERS = _WITH_HELP | {"getopt", "fileinput", "unittest", "pytest", "doctest", "runpy"}  # these read the command line
_OPTION = re.compile(r"(?<![\w-])--\w[\w-]*|(?<![\w-])-h\b")
_ONLY_OPTIONS = re.compile(r"\^?(--\w[\w-]*|-h)(=.*|\s*/\s*--[\w-]+)?")


class DeclaredOptions:
    """The command-line options that a set of Python files declares. The keys of a file's `reach` are its syntax nodes.

    `reads_arguments` is true if any of the files may read the command line.
    """

    def __init__(self, files: Sequence[PythonFile]) -> None:
        nodes = [(file, node) for file in files for node in file.reach]
        imports = {name for file in files for name, _ in file.imports("")}
        self._libraries = {name.partition(".")[0] for name in imports} & _READERS
        has_argv = any(getattr(node, "attr", getattr(node, "id", "")) in ("argv", "orig_argv") for _, node in nodes)
        self.reads_arguments = bool(self._libraries) or has_argv or "sys.argv" in imports
        self._texts = [
            node.value for _, node in nodes if isinstance(node, ast.Constant) and isinstance(node.value, str)
        ]
        self._calls = [(file.dotted(node.func), node) for file, node in nodes if isinstance(node, ast.Call)]
        self._nodes = [node for _, node in nodes]
        self._names = {name.replace("_", "-") for name in self._declared()} if self.reads_arguments else set()
        self._abbreviates = bool(self._libraries & _ABBREVIATING) and not self._is_off("allow_abbrev")

    def takes(self, option: str) -> bool:
        """Return whether the script accepts this option, also as an abbreviation."""
        option = option.replace("_", "-")
        longer = [name for name in self._names if name.startswith(option)]
        return option in longer or (self._abbreviates and len(longer) == 1)

    def default_of(self, option: str) -> str | None:
        """Return the option's default as a string, or None if its declaration has no constant default."""
        for _, call in self._calls:
            if any(isinstance(flag, ast.Constant) and flag.value == option for flag in call.args):
                given = (each.value for each in call.keywords if each.arg == "default")
                return next((str(one.value) for one in given if isinstance(one, ast.Constant)), None)
        return None

    def _declared(self) -> Iterator[str]:
        for text in self._texts:
            if "docopt" in self._libraries or _ONLY_OPTIONS.fullmatch(text):
                yield from _OPTION.findall(text)
        if self._libraries & _WITH_HELP and not self._is_off("add_help"):
            yield from ("--help", "-h") if self._libraries & {*_ABBREVIATING, "fire"} else ("--help",)
        if any(name.endswith("version_option") for name, _ in self._calls):
            yield "--version"
        yield from (f"--{name.removesuffix('=')}" for name in self._bare_names())

    def _bare_names(self) -> Iterator[str]:
        """Yield the names that become options, but have no leading hyphens in the source."""
        is_computed = "getopt" in self._libraries or "absl" in self._libraries or self._computes_names()
        if is_computed:
            yield from (text for text in self._texts if re.fullmatch(r"[\w-]+=?", text))
        if is_computed or self._libraries & _FROM_FIELDS:
            fields = (one for node in self._nodes if isinstance(node, ast.ClassDef) for one in node.body)
            yield from (getattr(one.target, "id", "") for one in fields if isinstance(one, ast.AnnAssign))
            yield from (each.arg or "" for name, call in self._calls if name == "dict" for each in call.keywords)
        if self._libraries & _FROM_PARAMETERS:
            yield from (one.arg for node in self._commands() for one in (*node.args.args, *node.args.kwonlyargs))

    def _computes_names(self) -> bool:
        """Return whether the code computes option names, as in `f"--{name}"`, `word.lstrip("-")` or `word[2:]`."""
        if any(text in ("--", "--%s", "--{}") for text in self._texts):
            return True
        if not self._libraries and any(map(_cuts_hyphens, self._nodes)):
            return True
        return any(
            getattr(call.func, "attr", "") in ("strip", "lstrip", "replace")
            and [getattr(one, "value", None) for one in call.args] in (["-"], ["-", ""])
            for _, call in self._calls
        )

    def _commands(self) -> list[ast.FunctionDef | ast.AsyncFunctionDef]:
        """Return the functions that may be CLI commands: those that are decorated or passed to a call.

        Return all functions and methods if `fire.Fire` is called with anything other than a single function.
        """
        functions = [node for node in self._nodes if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef)]
        passed = {getattr(one, "id", "") for _, call in self._calls for one in call.args}
        fired = [call.args[:1] for name, call in self._calls if name.endswith(".Fire")]
        if any(not given or getattr(given[0], "id", "") not in {one.name for one in functions} for given in fired):
            return functions
        return [node for node in functions if node.decorator_list or node.name in passed]

    def _is_off(self, setting: str) -> bool:
        """Return whether every `ArgumentParser` turns this setting off.

        Checking a single parser is not enough, because parent parsers usually set `add_help=False`.
        """
        parsers = [call for name, call in self._calls if name.endswith("ArgumentParser")]
        values = [next((each.value for each in call.keywords if each.arg == setting), None) for call in parsers]
        return bool(values) and all(isinstance(value, ast.Constant) and not value.value for value in values)


def _cuts_hyphens(node: ast.AST) -> bool:
    """Return whether the node is a slice like `word[2:]`, other than `sys.argv[2:]`, which drops whole arguments."""
    match node:
        case ast.Subscript(value=whole, slice=ast.Slice(lower=ast.Constant(value=2), upper=None)):
            return getattr(whole, "attr", getattr(whole, "id", "")) != "argv"
    return False
