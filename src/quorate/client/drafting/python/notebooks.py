"""Reads a Jupyter notebook, and turns its code cells into plain Python. The only file that imports nbformat."""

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

from quorate.client.drafting.python.source_analysis import Syntax, syntax_of
from quorate.errors import BadScript
from quorate.files.saved_text import decode_text

_PROVIDED = re.compile(r"IPython(\.(core\.)?display(\.\w+)?|\.get_ipython)?")
_MAGIC = re.compile(r"(\s*)([\w, ]+=\s*(?=[!%]))?([!%?].*|(?:pip|conda) install .*|[\w.]+\?\??)\s*")
_NO_EFFECT = re.compile(r"%(matplotlib|config|autoreload|aimport|autosave|xmode|(re)?load_ext\s+autoreload)\b.*")
_INSTALL = re.compile(r"[!%]?\s*(?:(?:python3?|\{sys\.executable\}) -m |uv )?pip3? (?:-q\w* )?install (.*)")
_PIP_FLAGS = re.compile(r"-[qU]+|--(quiet|upgrade|user|no-cache-dir|no-input|force-reinstall)|-e|\.")
_CELL_MAGIC = re.compile(r"\s*(%%(\w+).*)")


class Notebook:
    """`text` is the notebook without outputs. `cells` has the Python of each cell, and `syntax` that of all, whose
    lines are counted through. Raises BadScript."""

    def __init__(self, path: str, content: bytes) -> None:
        notebook = _read(path, content)
        self.text = json.dumps(notebook)
        self.cells: list[str] = []
        self.syntax = Syntax(ast.Module([], []))
        self._installs: list[str] = []
        self._lines_before = [0]
        for number, cell in enumerate(notebook["cells"], 1):
            runs = cell["cell_type"] == "code" and "skip-execution" not in cell["metadata"].get("tags", ())
            text, syntax = self._python(f"{path}, cell {number}", cell["source"] if runs else "")
            body = ast.increment_lineno(syntax.tree, self._lines_before[-1]).body
            self.syntax = Syntax(ast.Module(self.syntax.tree.body + body, []), max(self.syntax.needs, syntax.needs))
            self.cells.append(text)
            self._lines_before.append(self._lines_before[-1] + text.count("\n") + 1)

    @property
    def declarations(self) -> bytes:
        """The code, with the packages that it installs as a `# /// script` block unless it has one."""
        code = "\n".join(self.cells) + "\n"
        block = f"# /// script\n# dependencies = {json.dumps(self._installs)}\n# ///\n"
        return (block + code if self._installs and "# /// script" not in code else code).encode(errors="replace")

    def provides(self, module: str) -> bool:
        return bool(_PROVIDED.fullmatch(module))

    def place(self, path: str, place: str) -> str:
        """Names the cell, if `place` is a line of `syntax`."""
        if not (found := re.fullmatch(rf"{re.escape(path)}, line (\d+)", place)):
            return place
        cell = bisect_left(self._lines_before, int(found[1]))
        return f"{path}, cell {cell}, line {int(found[1]) - self._lines_before[cell - 1]}"

    def _python(self, cell: str, source: str) -> tuple[str, Syntax]:
        """Only a line that is no Python can be a magic: a text or a formula may have lines that begin with % too."""
        if magic := _CELL_MAGIC.match(source):
            if magic[2] != "time" and magic[1].strip() != "%%capture":
                raise _refused(magic[1], cell)
            source = source.replace(magic[1], "", 1)
        lines = textwrap.dedent(source.replace("\r\n", "\n")).split("\n")
        while True:
            try:
                return "\n".join(lines), syntax_of(cell, "\n".join(lines), ast.PyCF_ALLOW_TOP_LEVEL_AWAIT)
            except BadScript as fault:
                number = fault.field.removeprefix(f"{cell}, line ")
                at = min(int(number), len(lines)) - 1 if number.isdecimal() else 0
                if not (found := _MAGIC.fullmatch(lines[at])):
                    raise
                command, following = found[3], at + 1
                while command.endswith("\\") and following < len(lines):
                    command = command[:-1] + lines[following]
                    lines[following] = ""
                    following = following + 1
                lines[at] = found[1] + self._statement(found[2] or "", command.strip(), fault.field)

    def _statement(self, target: str, command: str, place: str) -> str:
        if command.startswith("%time "):
            return target + command.removeprefix("%time ").lstrip()
        if not target and (install := _INSTALL.fullmatch(command)):
            self._installs += _packages(install[1], place)
        elif target or not (_NO_EFFECT.fullmatch(command) or command == "%time"):
            raise _refused(command, place)
        return "pass"


def _packages(text: str, place: str) -> list[str]:
    """The project's requirements.txt counts anyway."""
    text = re.sub(r"-r\s+requirements\.txt|\s[&12]?>\s*(/dev/null|&1)", "", text)
    try:
        words = [word for word in shlex.split(text, comments=True) if not _PIP_FLAGS.fullmatch(word)]
    except ValueError:
        words = [text]
    for word in words:
        if not re.fullmatch(r"\w[\w.-]*(\[[\w, -]*\])?\s*([<>=!~][<>=!~\w.*, ]+)?", word):
            fix = "name only packages there, such as: %pip install humanize"
            raise BadScript(f"a job cannot install with {word[:40]}", field=place, fix=fix)
    return words


def _refused(command: str, place: str) -> BadScript:
    word = command.split()[0][:40]
    if command.startswith(("!", "%%bash", "%%sh", "%%script")):
        fix = "do it in Python, or run it here beforehand and remove it"
        return BadScript(f"a job has no shell for {word}", field=place, fix=fix)
    fix = "write time in place of timeit" if word.endswith("timeit") else "do it in Python, or remove it"
    return BadScript(f"a job has no IPython for {word}", field=place, fix=fix)


def _read(path: str, content: bytes) -> Any:
    fix = "open it in Jupyter and save it again; a script ends with .py"
    try:
        given = json.loads(decode_text(content, "it", path, BadScript))
    except (ValueError, RecursionError) as fault:
        raise BadScript(f"is no JSON, so no notebook: {fault}", field=path, fix=fix) from None
    if not isinstance(given, dict) or "nbformat" not in given:
        raise BadScript("is JSON, but no notebook", field=path, fix=fix)
    try:
        with warnings.catch_warnings(action="ignore"):
            notebook = _cleared(nbformat.convert(nbformat.reader.reads(json.dumps(given)), 4))  # type: ignore[no-untyped-call]
            nbformat.validate(notebook)
    except Exception as fault:  # nbformat raises what its code meets in a malformed file
        reason = str(fault).partition("\n")[0][:120]
        raise BadScript(f"is no valid notebook: {reason}", field=path, fix=fix) from None
    about = notebook["metadata"]
    language = about.get("kernelspec", {}).get("language") or about.get("language_info", {}).get("name") or "python"
    if not str(language).lower().startswith("python"):
        fix = "give a notebook in Python; other languages need --container"
        raise BadScript(f"its kernel runs {str(language)[:40]}", field=path, fix=fix)
    return notebook


def _cleared(notebook: Any) -> Any:
    """Without the traces of earlier runs. Editors differ on ids, and nbformat would fill a gap with a random one."""
    ids = [cell.get("id") for cell in notebook["cells"]]
    if any(ids):
        notebook["nbformat_minor"] = max(5, notebook["nbformat_minor"])
    for at, cell in enumerate(notebook["cells"]):
        if notebook["nbformat_minor"] >= 5 and (not ids[at] or ids[at] in ids[:at]):
            cell["id"] = f"cell-number-{at + 1}"
        cell.setdefault("metadata", {}).pop("execution", None)
        for name, empty in (("outputs", list[object]()), ("execution_count", None)):
            cell.pop(name, None)
            if cell["cell_type"] == "code":
                cell[name] = empty
    return notebook
