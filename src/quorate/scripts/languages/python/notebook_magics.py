"""Turns the cells of a notebook into plain Python, and collects what their magics and shell lines need.

A native job runs the original cells on IPython, so this Python only tells the client about imports and files. In
WebAssembly it is what runs, and each magic that it cannot replace is an obstacle there.
"""

from __future__ import annotations

import ast
import re
import shlex
import textwrap

from quorate.environments.conda.python_names import pypi_name
from quorate.environments.import_reach import Reach
from quorate.environments.projects.known_packages import WELL_KNOWN
from quorate.errors import BadScript
from quorate.files.script_source import Syntax, syntax_of
from quorate.scripts.languages.python.preflight_checks import ScriptFault

_AUTOMAGICS = "cat|cd|cp|env|load_ext|ls|matplotlib|mkdir|mv|pylab|rm|run|time|timeit"
"""In a cell of one line, IPython accepts a magic without its `%`."""
_MAGIC = re.compile(r"(\s*)([\w, ]+=\s*(?=[!%]))?([!%?].*|(?:pip|conda) install .*|[\w.]+\?\??)\s*")
_AUTOMAGIC = re.compile(rf"()()((?:{_AUTOMAGICS}) .*)")
_CELL_MAGIC = re.compile(r"\s*(%%(\w+).*)")
_PYTHON_CELLS = ("time", "timeit", "capture", "prun")
_SHELL_CELLS = ("bash", "sh", "script", "system", "sx")
_NO_EFFECT = re.compile(
    r"%(matplotlib|autoreload|aimport|autosave|xmode|(re)?load_ext\s+autoreload|config\s+\w*Completer)\b.*|%time"
)
_INSTALL = re.compile(r"[!%]?\s*(?:(?:python3?|\{sys\.executable\}) -m |uv )?pip3? (?:-q\w* )?install (.*)")
_CONDA_INSTALL = re.compile(r"[!%]?\s*(?:conda|mamba|micromamba) install (.*)")
_PIP_FLAGS = re.compile(r"-[qU]+|--(quiet|upgrade|user|no-cache-dir|no-input|force-reinstall)|-e|\.")
_CONDA_FLAGS = re.compile(r"(?<!\S)(-[qy]+|--yes|--quiet|(-c|--channel)[ =]conda-forge|(-p|--prefix) \S+)(?!\S)")
_IMPORT_LINE = re.compile(r"(?m)^(?:import \w+(?:\.\w+)*|from (\w+(?:\.\w+)*) import)")
_FILE_NAME = re.compile(r"""(?<![^\s"'=<])[\w./-]*\w\.[a-zA-Z]\w*(?![^\s"';|&)])""")
_WRITTEN_NAME = re.compile(r"(>|\s-[oO])\s*\S+")
_UNKNOWN_VALUE = "get_ipython()"


class CellTranslator:
    """Translates notebook cells into plain Python, and collects what they need.

    `installs` has the requirements that the cells install, `shell_lines` what they pass to a shell, and
    `written_modules` the modules that they write themselves. `obstacles` has what cannot run in WebAssembly.
    """

    def __init__(self) -> None:
        self.installs: list[str] = []
        self.shell_lines: list[str] = []
        self.written_modules: set[str] = set()
        self.obstacles: list[ScriptFault] = []

    def translate(self, cell: str, source: str) -> tuple[str, Syntax]:
        """Return the Python of the cell, in which each line keeps its number. Raises BadScript.

        Only a line that is no Python can be a magic: a text or a formula may have lines that begin with % too."""
        lines = textwrap.dedent(self._without_cell_magics(cell, source.replace("\r\n", "\n"))).split("\n")
        is_one_line = "\n" not in source.strip()
        while True:
            try:
                return "\n".join(lines), syntax_of(cell, "\n".join(lines), ast.PyCF_ALLOW_TOP_LEVEL_AWAIT)
            except BadScript as fault:
                number = fault.field.removeprefix(f"{cell}, line ")
                at = min(int(number), len(lines)) - 1 if number.isdecimal() else 0
                found = _MAGIC.fullmatch(lines[at]) or (_AUTOMAGIC.fullmatch(lines[at]) if is_one_line else None)
                if not found:
                    raise
                command = ("%" if found.re is _AUTOMAGIC else "") + found[3]
                following = at + 1
                while command.endswith("\\") and following < len(lines):
                    command = command[:-1] + lines[following]
                    lines[following] = ""
                    following = following + 1
                lines[at] = found[1] + self._statement(found[2] or "", command.strip(), fault.field)

    def _without_cell_magics(self, cell: str, source: str) -> str:
        while magic := _CELL_MAGIC.match(source):
            source = source.replace(magic[1], "", 1)
            if magic[2] != "time" and magic[1].strip() != "%%capture":
                self._add_obstacle(magic[1], cell)
            if magic[2] not in _PYTHON_CELLS:
                return self._foreign_cell(magic[2], magic[1].split()[-1], source) + "\n" * source.count("\n")
        return source

    def _foreign_cell(self, magic: str, last_word: str, body: str) -> str:
        """Return one line of Python for a cell whose body IPython does not run as Python."""
        modules = [found[1] or found[0].removeprefix("import ") for found in _IMPORT_LINE.finditer(body)]
        statements = [f"import {module}" for module in modules if "python" in magic or last_word.endswith(".py")]
        if magic in ("writefile", "file"):
            self.written_modules.add(last_word.removesuffix(".py").replace("/", "."))
            statements.append(f"open({last_word!r}, 'w')")
        elif magic in _SHELL_CELLS:
            self.shell_lines.append(body)
            return _file_checks(body)
        return f"if {_UNKNOWN_VALUE}: {'; '.join(statements)}" if statements else ""

    def _statement(self, target: str, command: str, place: str) -> str:
        if command.startswith("%time "):
            return target + command.removeprefix("%time ").lstrip()
        if not target and (install := _INSTALL.fullmatch(command)):
            self.installs += _pip_packages(install[1], place)
            return "pass"
        if not target and (install := _CONDA_INSTALL.fullmatch(command)):
            self.installs += _conda_packages(install[1], place)
            return "pass"
        if not target and _NO_EFFECT.fullmatch(command):
            return "pass"
        # Without its settings for figures, a notebook still computes the same.
        self._add_obstacle(command, place, Reach.PERHAPS if re.match(r"%config\s+Inline", command) else Reach.SURELY)
        return (f"{target}{_UNKNOWN_VALUE}; " if target else "") + self._visible_effect(command)

    def _visible_effect(self, command: str) -> str:
        """Return Python with the imports and the files of a magic or a shell line."""
        if command.startswith("!"):
            self.shell_lines.append(command.lstrip("!"))
        if extension := re.fullmatch(r"%(?:re)?load_ext\s+([a-zA-Z_][\w.]*\w)\s*(#.*)?", command):
            return "pass" if extension[1] == "storemagic" else f"import {extension[1]}"
        if module := re.match(r"%run\s+(?:-\w\s+)*-m\s+([a-zA-Z_][\w.]*\w)", command):
            return f"import {module[1]}"
        if folder := re.fullmatch(r"""%cd\s+["']?([\w./ -]+)["']?""", command):
            return f"import os; os.chdir({folder[1]!r})"
        if command.startswith("%pylab"):
            return "import numpy, matplotlib"
        if script := re.fullmatch(r"%run\s+([\w./-]+)", command):
            command += f" {script[1]}.py"  # IPython adds the suffix
        return _file_checks(command) if re.match(r"!|%(run|cat|cp|mv|load|pycat)\s", command) else "pass"

    def _add_obstacle(self, command: str, place: str, reach: Reach = Reach.SURELY) -> None:
        word = command.split()[0][:40]
        lacking = "shell" if command.startswith(("!", "%%bash", "%%sh", "%%script")) else "IPython"
        fix = "use the runtime native, or do it in Python"
        self.obstacles.append(
            ScriptFault(reach, BadScript(f"WebAssembly has no {lacking} for {word}", field=place, fix=fix))
        )


def _file_checks(text: str) -> str:
    """Return Python that looks for the files that the text seems to name. The run records those that this misses."""
    names = dict.fromkeys(_FILE_NAME.findall(_WRITTEN_NAME.sub("", text)))
    checks = [f"os.path.isfile({name!r}) and open({name!r})" for name in names if not name.startswith("/")]
    return "; ".join(["import os", *checks])


def _pip_packages(text: str, place: str) -> list[str]:
    """Return the requirements in the arguments of `pip install`, or raise BadScript.

    `-r requirements.txt` is skipped, because the project's file is read anyway.
    """
    words = [word for word in _words(re.sub(r"-r\s+requirements\.txt", "", text)) if not _PIP_FLAGS.fullmatch(word)]
    for word in words:
        if not re.fullmatch(r"\w[\w.-]*(\[[\w, -]*\])?\s*([<>=!~][<>=!~\w.*, ]+)?", word):
            fix = "list only packages there, such as: %pip install humanize"
            raise BadScript(
                f"a job cannot install with {word[:40]}: the notebook's pip install line may contain only package "
                "names and versions",
                field=place,
                fix=fix,
            )
    return words


def _conda_packages(text: str, place: str) -> list[str]:
    """Translate the arguments of `conda install` into pip requirements, or raise BadScript.

    Only well-known libraries are accepted, because only for them is the matching pip package certain.
    """
    requirements = []
    for word in _words(_CONDA_FLAGS.sub("", text)):
        found = re.fullmatch(r"(?:conda-forge::)?(\w[\w.-]*)(?:=([\d.]*\d)\.?\*?|([<>=!]=?\d[<>=!\d.*,]*))?", word)
        name = pypi_name(found[1]) if found else ""
        if not found or name not in WELL_KNOWN or found[1] == "graphviz":  # that is the program, not its binding
            fix = "move its packages to environment.yml, or write: %pip install NAME"
            raise BadScript(
                f"a job cannot run conda install with {word[:40]}: a notebook may install only well-known Python "
                "packages in this way",
                field=place,
                fix=fix,
            )
        requirements.append(f"{name}=={found[2]}.*" if found[2] else name + (found[3] or ""))
    return requirements


def _words(text: str) -> list[str]:
    text = re.sub(r"\s[&12]?>\s*(/dev/null|&1)", "", text)
    try:
        return shlex.split(text, comments=True)
    except ValueError:
        return [text]
