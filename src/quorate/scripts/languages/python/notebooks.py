"""Parses a Jupyter notebook, and finds what it needs in a job. This is the only module that imports nbformat.

Cells are translated into plain Python. A native job runs the original cells on IPython, so the translation serves only
to find imports and files. WebAssembly runs the translation, and cannot run a magic that has no translation.
"""

from __future__ import annotations

import ast
import json
import re
import shlex
import textwrap
import warnings
from bisect import bisect_left
from typing import Any

import nbformat

from quorate.environments.conda.python_names import pypi_name
from quorate.environments.import_reach import Reach
from quorate.environments.projects.known_packages import WELL_KNOWN
from quorate.errors import BadScript
from quorate.files.saved_text import decode_text
from quorate.files.script_source import Syntax, syntax_of
from quorate.scripts.languages.python.preflight_checks import ScriptProblem

_PROVIDED = re.compile(r"IPython(\.(core\.)?display(\.\w+)?|\.get_ipython)?")
_RUNNER_PACKAGES = {
    "ipython": "",
    "matplotlib": r"(?m)^\s*%(matplotlib|pylab)\b|run_line_magic\(.matplotlib",
    "ipywidgets": r"tqdm[._](notebook|auto)|\btnrange\b|from tqdm import .*\bnotebook\b",
}
"""A native job needs each of these packages if a cell matches its pattern."""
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
_UNKNOWN_VALUE = "get_ipython()"  # an expression whose value the analysis of the script cannot know


class Notebook:
    """A parsed Python notebook. The constructor raises BadScript for an invalid or unsupported notebook.

    `text` is the notebook without outputs, and `source` is the file to send. `cells` holds each cell's Python code, and
    `syntax` the tree of all cells, with continuous line numbers. `python_version` is the version of the kernel that
    saved it, such as "3.6", or "". A native job needs the `runner_packages`, and passes `shell_text` to a shell.
    """

    def __init__(self, path: str, content: bytes) -> None:
        notebook, is_repaired = _read(path, content)
        _require_python(path, notebook["metadata"])
        self.text = json.dumps(notebook)
        self.source = self.text.encode() if is_repaired else content
        self.python_version = _python_version(path, notebook["metadata"])
        self.cells: list[str] = []
        self.syntax = Syntax(ast.Module([], []))
        self._translator = CellTranslator()
        self._lines_before = [0]
        sources = [cell["source"] if _is_run(cell) else "" for cell in notebook["cells"]]
        for number, source in enumerate(sources, 1):
            text, syntax = self._translator.translate(f"{path}, cell {number}", source)
            body = ast.increment_lineno(syntax.tree, self._lines_before[-1]).body
            self.syntax = Syntax(ast.Module(self.syntax.tree.body + body, []), max(self.syntax.needs, syntax.needs))
            self.cells.append(text)
            self._lines_before.append(self._lines_before[-1] + text.count("\n") + 1)
            if re.search(r"(?m)^[^#\n]*\bget_ipython\(\)\.", source):
                what = "WebAssembly has no IPython for get_ipython()"
                fix = "use the runtime native"
                error = BadScript(what, field=f"{path}, cell {number}", fix=fix)
                self._translator.obstacles.append(ScriptProblem(Reach.PERHAPS, error))
        code = "\n".join(sources)
        self.runner_packages = tuple(name for name, pattern in _RUNNER_PACKAGES.items() if re.search(pattern, code))
        self.shell_text = "\n".join(self._translator.shell_lines)
        self.webassembly_obstacles = tuple(self._translator.obstacles)

    @property
    def declarations(self) -> bytes:
        """The code, preceded by a `# /// script` block of the packages that it installs, unless it has a block."""
        code = "\n".join(self.cells) + "\n"
        installs = self._translator.installs
        block = f"# /// script\n# dependencies = {json.dumps(installs)}\n# ///\n"
        return (block + code if installs and "# /// script" not in code else code).encode(errors="replace")

    def provides(self, module: str) -> bool:
        """Return whether the module needs no package, because the job emulates it or a cell writes it."""
        is_written = any(f"{module}.".startswith(f"{name}.") for name in self._translator.written_modules)
        return is_written or bool(_PROVIDED.fullmatch(module))

    def place(self, path: str, place: str) -> str:
        """Convert a location in `syntax`, given as "PATH, line N", into a cell and a line. Other text is unchanged."""
        if not (found := re.fullmatch(rf"{re.escape(path)}, line (\d+)", place)):
            return place
        cell = bisect_left(self._lines_before, int(found[1]))
        return f"{path}, cell {cell}, line {int(found[1]) - self._lines_before[cell - 1]}"


def repair_notebook(path: str, content: bytes) -> bytes:
    """Return the file to send for a notebook of any kernel, repaired if needed. Raises BadScript if it is invalid."""
    notebook, is_repaired = _read(path, content)
    return json.dumps(notebook).encode() if is_repaired else content


def _read(path: str, content: bytes) -> tuple[Any, bool]:
    """Return the validated notebook in format 4 without outputs, and whether it was repaired.

    A repair converts the format or fixes the cell ids. It happens here because the job cannot do it.
    """
    fix = "open it in Jupyter and save it again; a script ends with .py"
    try:
        given = json.loads(decode_text(content, "it", path, BadScript))
    except (ValueError, RecursionError) as error:
        raise BadScript(f"the notebook is not valid JSON: {error}", field=path, fix=fix) from None
    if not isinstance(given, dict) or "nbformat" not in given:
        raise BadScript("the file is JSON, but not a notebook", field=path, fix=fix)
    try:
        with warnings.catch_warnings(action="ignore"):
            notebook = nbformat.convert(nbformat.reader.reads(json.dumps(given)), 4)  # type: ignore[no-untyped-call]
            is_repaired = _repair_ids(notebook, is_converted=given["nbformat"] != 4)
            _clear_outputs(notebook)
            nbformat.validate(notebook)
    except Exception as error:  # nbformat raises arbitrary exceptions for a malformed file
        reason = str(error).partition("\n")[0][:120]
        raise BadScript(f"the file is not a valid notebook: {reason}", field=path, fix=fix) from None
    return notebook, is_repaired


def _require_python(path: str, metadata: Any) -> None:
    kernel = metadata.get("kernelspec", {})
    language = str(kernel.get("language") or metadata.get("language_info", {}).get("name") or "python")
    if not language.lower().startswith("python"):
        name = f" ({str(kernel['name'])[:40]})" if kernel.get("name") else ""
        fix = "use a notebook in Python, or in R with the kernel ir"
        raise BadScript(
            f"the notebook's kernel runs {language[:40]}{name}, and Quorate does not support that kernel",
            field=path,
            fix=fix,
        )


def _repair_ids(notebook: Any, *, is_converted: bool) -> bool:
    """Assign deterministic ids to cells whose ids are missing or duplicated, and return whether anything changed.

    Editors handle ids inconsistently, and nbformat would generate random ones.
    """
    before = notebook["nbformat_minor"], [cell.get("id") for cell in notebook["cells"]]
    ids = [None if is_converted else name for name in before[1]]
    if any(ids):
        notebook["nbformat_minor"] = max(5, notebook["nbformat_minor"])
    for at, cell in enumerate(notebook["cells"]):
        if notebook["nbformat_minor"] >= 5 and (not ids[at] or ids[at] in ids[:at]):
            cell["id"] = f"cell-number-{at + 1}"
    return is_converted or before != (notebook["nbformat_minor"], [cell.get("id") for cell in notebook["cells"]])


def _clear_outputs(notebook: Any) -> None:
    """Remove the outputs, execution counts and timings of earlier runs."""
    for cell in notebook["cells"]:
        cell.setdefault("metadata", {}).pop("execution", None)
        for name, empty in (("outputs", list[object]()), ("execution_count", None)):
            cell.pop(name, None)
            if cell["cell_type"] == "code":
                cell[name] = empty


def _is_run(cell: Any) -> bool:
    return cell["cell_type"] == "code" and "skip-execution" not in cell["metadata"].get("tags", ())


def _python_version(path: str, metadata: Any) -> str:
    """Return the minor version of Python that saved the notebook, or "".

    Raises BadScript for Python 2: the same cells may run on Python 3, and compute something else.
    """
    found = re.match(r"\d\.\d{1,2}\b", str(metadata.get("language_info", {}).get("version", "")))
    version = found[0] if found else ""
    if version.startswith("2.") or (not version and metadata.get("kernelspec", {}).get("name") == "python2"):
        fix = "port it to Python 3 and save it with a kernel of Python 3"
        raise BadScript(
            f"the notebook is written for Python {version or 2}, which a job cannot run", field=path, fix=fix
        )
    return version


class CellTranslator:
    """Translates notebook cells into plain Python, and collects what they need.

    `installs` lists the requirements that the cells install, `shell_lines` their shell commands, and `written_modules`
    the modules that they write. `obstacles` lists the commands that cannot run in WebAssembly.
    """

    def __init__(self) -> None:
        self.installs: list[str] = []
        self.shell_lines: list[str] = []
        self.written_modules: set[str] = set()
        self.obstacles: list[ScriptProblem] = []

    def translate(self, cell: str, source: str) -> tuple[str, Syntax]:
        """Return the cell as Python with unchanged line numbers, and its syntax tree. Raises BadScript.

        Only a line with a syntax error is treated as a magic, because lines of strings or formulas may begin with %.
        """
        lines = textwrap.dedent(self._without_cell_magics(cell, source.replace("\r\n", "\n"))).split("\n")
        is_one_line = "\n" not in source.strip()
        while True:
            try:
                return "\n".join(lines), syntax_of(cell, "\n".join(lines), ast.PyCF_ALLOW_TOP_LEVEL_AWAIT)
            except BadScript as error:
                number = error.field.removeprefix(f"{cell}, line ")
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
                lines[at] = found[1] + self._statement(found[2] or "", command.strip(), error.field)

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
        # Settings for inline figures do not change what a notebook computes, so they only cause a warning.
        self._add_obstacle(command, place, Reach.PERHAPS if re.match(r"%config\s+Inline", command) else Reach.SURELY)
        return (f"{target}{_UNKNOWN_VALUE}; " if target else "") + self._visible_effect(command)

    def _visible_effect(self, command: str) -> str:
        """Return Python code that imports the same modules and uses the same files as a magic or shell command."""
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
            ScriptProblem(reach, BadScript(f"WebAssembly has no {lacking} for {word}", field=place, fix=fix))
        )


def _file_checks(text: str) -> str:
    """Return Python code that opens the files that the text seems to name. The run records any that this misses."""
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

    Only well-known libraries are accepted, because the matching pip package of any other is uncertain.
    """
    requirements = []
    for word in _words(_CONDA_FLAGS.sub("", text)):
        found = re.fullmatch(r"(?:conda-forge::)?(\w[\w.-]*)(?:=([\d.]*\d)\.?\*?|([<>=!]=?\d[<>=!\d.*,]*))?", word)
        name = pypi_name(found[1]) if found else ""
        if not found or name not in WELL_KNOWN or found[1] == "graphviz":  # conda's is not the Python binding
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
