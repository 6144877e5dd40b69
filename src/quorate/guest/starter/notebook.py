"""Stands in for IPython in WebAssembly: runs the cells of a notebook, and writes it again with their outputs."""

import __future__

import ast
import builtins
import json
import linecache
import os
import sys
import traceback
from functools import cache
from typing import Any

from . import figures, notebook_display, open_imports, without_own_frames
from .notebook_display import outputs

_COROUTINE = 0x80


class _Stream:
    """Text goes into the cell, and also to the job's own stream."""

    def __init__(self, name: str) -> None:
        self._name, self._stream = name, getattr(sys, name)

    def write(self, text: str) -> int:
        count: int = self._stream.write(text)
        if text:
            notebook_display.add({"output_type": "stream", "name": self._name, "text": [text]})
        return count

    def writelines(self, lines: list[str]) -> None:
        self.write("".join(lines))

    def __getattr__(self, name: str) -> Any:
        return getattr(self._stream, name)


def main(text: str, *sources: str) -> None:
    """`text` is the notebook, and `sources` has the Python of each of its cells."""
    notebook, path = json.loads(text), os.path.abspath(sys.argv[0])
    os.chdir(os.path.dirname(path))
    vars(sys.modules["__main__"]).pop("__file__", None)
    vars(builtins)["display"] = notebook_display.display
    if any("IPython" in source for source in sources):
        notebook_display.stand_in_for_ipython()
    figures.bbox = "tight"
    figures.display = notebook_display.display
    figures.deliver = lambda png: notebook_display.display(notebook_display.Image(png))
    sys.stdout, sys.stderr = _Stream("stdout"), _Stream("stderr")
    try:
        _run_all(notebook["cells"], sources)
    finally:
        for cell in notebook["cells"]:
            cell["source"] = cell["source"].splitlines(keepends=True)
        with open(path, "w", encoding="utf-8", errors="replace") as file:
            file.write(json.dumps(notebook, indent=1, sort_keys=True, ensure_ascii=False) + "\n")


def _run_all(cells: list[Any], sources: tuple[str, ...]) -> None:
    flags = ast.PyCF_ALLOW_TOP_LEVEL_AWAIT
    due = [(number, cells[number - 1], source) for number, source in enumerate(sources, 1) if source.strip()]
    for count, (number, cell, source) in enumerate(due, 1):
        cell["execution_count"], fault = count, None
        _as_in_jupyter()
        try:
            flags = _run(source, f"{sys.argv[0]}, cell {number}", flags, count)
            _show_figures()
        except BaseException as raised:
            fault = raised
        is_end = isinstance(fault, SystemExit) and not fault.code
        cell["outputs"] = [] if cell["source"].lstrip().startswith("%%capture") else list(map(_joined, outputs))
        outputs.clear()
        if is_end:
            return
        if fault:
            _fail(cell, number, fault)


def _run(source: str, name: str, flags: int, count: int) -> int:
    """Returns the flags for the next cell."""
    names = vars(sys.modules["__main__"])
    linecache.cache[name] = (len(source), None, source.splitlines(keepends=True), name)
    tree: Any = compile(source, name, "exec", flags | ast.PyCF_ONLY_AST, dont_inherit=True)
    last = tree.body.pop() if tree.body and isinstance(tree.body[-1], ast.Expr) else None
    code = compile(tree, name, "exec", flags, dont_inherit=True)
    open_imports()
    _value_of(code, names)
    if last:
        _as_in_jupyter()  # this cell may have imported pandas
        value = _value_of(compile(ast.Expression(last.value), name, "eval", flags, dont_inherit=True), names)
        rest = source.encode().splitlines()[last.end_lineno - 1][last.end_col_offset :]
        if value is not None and not rest.lstrip().startswith(b";"):
            names["_"] = names[f"_{count}"] = value
            shown = notebook_display.output_of(value)
            notebook_display.add({**shown, "output_type": "execute_result", "execution_count": count})
    return flags | int(code.co_flags & __future__.annotations.compiler_flag)


def _value_of(code: Any, names: dict[str, Any]) -> Any:
    value = eval(code, names)
    return _runner().run(value) if code.co_flags & _COROUTINE else value


@cache
def _runner() -> Any:
    """All cells share one event loop."""
    import asyncio

    return asyncio.Runner()


def _as_in_jupyter() -> None:
    """In a terminal, pandas fits a table to the width of the screen."""
    if (pandas := sys.modules.get("pandas")) and pandas.options.display.max_columns == 0:
        pandas.options.display.max_columns = 20


def _show_figures() -> None:
    if pyplot := sys.modules.get("matplotlib.pyplot"):
        for figure in map(pyplot.figure, pyplot.get_fignums()):
            is_shown = getattr(figure.canvas.manager, "is_open", False)  # closing then delivers its last view
            if not is_shown and len(figure.get_children()) > 1:  # more than the background
                notebook_display.display(figure)
        pyplot.close("all")


def _joined(output: dict[str, Any]) -> dict[str, Any]:
    return {**output, "text": "".join(output["text"]).splitlines(keepends=True)} if "text" in output else output


def _fail(cell: Any, number: int, fault: BaseException) -> None:
    trace = "".join(traceback.format_exception(type(fault), fault, without_own_frames(fault)))
    error = {"ename": type(fault).__name__, "evalue": str(fault), "traceback": trace.splitlines()}
    cell["outputs"].append({"output_type": "error", **error})
    if "raises-exception" not in cell["metadata"].get("tags", ()):
        print(f"{sys.argv[0]}: cell {number} failed\n{trace}", end="", file=sys.__stderr__)
        sys.exit(1)
