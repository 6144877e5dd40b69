"""Splits an executed notebook into the parts that can be shown and checked, and reports any other content."""

from __future__ import annotations

import base64
import json
from collections.abc import Callable, Iterator, Mapping
from pathlib import PurePosixPath
from typing import Any, NamedTuple

VALUES_MAX = 1_000_000
PARTS_MAX = 5000
_FIGURES = {"image/png": "png", "image/jpeg": "jpeg"}
_HIDDEN_TYPES = {
    "plotly": "a plotly figure, which holds all its rows",
    "vega": "a Vega or Altair figure, which holds all its rows",
    "widget": "widget state",
    "javascript": "JavaScript",
    "html": "HTML",
    "svg": "an SVG figure",
}
_OUTPUT_KEYS = {
    "stream": {"name", "text"},
    "error": {"ename", "evalue", "traceback"},
    "display_data": {"data", "metadata"},
    "execute_result": {"data", "metadata", "execution_count"},
}
_METADATA = "metadata that differs from the request's notebook"


class Part(NamedTuple):
    """A text or a figure of one cell. `lines` are line numbers in the notebook's `text`, and count from 1."""

    cell: int
    title: str
    lines: range
    figure_type: str = ""
    figure: bytes = b""


class Notebook(NamedTuple):
    """A split notebook. `text` joins all its texts. `findings` are warnings, which never quote the file."""

    text: bytes
    parts: tuple[Part, ...]
    findings: tuple[str, ...]

    def find_cell(self, line: int) -> int:
        """Return the number of the cell that has this line of the text."""
        return max((part.cell for part in self.parts if part.lines.start <= line), default=1)


def read_notebook(
    name: str, content: bytes, code: Mapping[str, bytes], detect_type: Callable[[bytes], str]
) -> Notebook | None:
    """Split a notebook, and compare it with the one in the request's `code`. Return None if it is malformed."""
    paths = sorted(code, key=lambda path: path != name)
    source = next((code[path] for path in paths if PurePosixPath(path).name == PurePosixPath(name).name), b"")
    try:
        original = _parse(source)
    except (ValueError, RecursionError):
        original = {"cells": []}
    try:
        return _Reader(detect_type).read(_parse(content), original)
    except (ValueError, TypeError, KeyError, AttributeError, RecursionError):
        return None


def _parse(content: bytes) -> dict[str, Any]:
    if sum(map(content.count, (b",", b"[", b"{"))) > VALUES_MAX:
        raise ValueError("too many values")
    document = json.loads(content.decode("utf-8-sig"), object_pairs_hook=_build_object)
    if not isinstance(document, dict) or not isinstance(document.get("cells"), list):
        raise ValueError("no cells")
    return document


def _build_object(pairs: list[tuple[str, Any]]) -> dict[str, Any]:
    if len(built := dict(pairs)) < len(pairs):
        raise ValueError("a repeated key hides its first value")
    return built


def _join(text: Any) -> str:
    if not isinstance(text, str | list):
        raise TypeError("not a text")
    return "".join(text)


def _list_changed_keys(new: Mapping[str, Any], old: Mapping[str, Any]) -> Iterator[str]:
    return (key for key, value in new.items() if value != old.get(key, {}))


def _is_counter(value: object) -> bool:
    return value is None or (isinstance(value, int) and 0 <= value <= PARTS_MAX)


class _Reader:
    """Collects the parts of one notebook, and the cells in which something is hidden or changed."""

    def __init__(self, detect_type: Callable[[bytes], str]) -> None:
        self._detect_type = detect_type
        self._lines: list[str] = []
        self._parts: list[Part] = []
        self._found: dict[str, set[int]] = {}
        self._cell = 0

    def read(self, document: dict[str, Any], original: dict[str, Any]) -> Notebook:
        for key in _list_changed_keys(document, original):
            if key != "cells" and not (key in ("nbformat", "nbformat_minor") and _is_counter(document[key])):
                self._hide("widget state" if key == "metadata" and "widgets" in document[key] else _METADATA)
        if len(document["cells"]) < len(original["cells"]):
            self._note("cells of the request's notebook are missing")
        olds = iter(original["cells"])
        for cell in document["cells"]:
            self._cell += 1
            self._read_cell(cell, next(olds, {}))
        findings = []
        for message, cells in self._found.items():
            listed = ", ".join(map(str, sorted(cells)[:5])) + ", …" * (len(cells) > 5)
            findings.append(message if cells == {0} else f"{message} (cell{'s' * (len(cells) > 1)} {listed})")
        text = "".join(f"{line}\n" for line in self._lines).encode(errors="backslashreplace")
        return Notebook(text, tuple(self._parts), tuple(findings))

    def _read_cell(self, cell: dict[str, Any], old: dict[str, Any]) -> None:
        if (source := _join(cell["source"])) != _join(old.get("source", "")):
            self._note("a source was not found in the request's notebook")
            self._add_text("source that was not found in the request", source)
        for key in _list_changed_keys(cell, old):
            is_plain = key == "cell_type" and cell[key] in ("code", "markdown", "raw")
            if not (is_plain or key in ("source", "outputs") or (key == "execution_count" and _is_counter(cell[key]))):
                self._hide("attachments" if key == "attachments" else _METADATA)
        for output in cell.get("outputs", ()):
            self._read_output(output)

    def _read_output(self, output: dict[str, Any]) -> None:
        kind = output["output_type"]
        if (
            output.keys() - _OUTPUT_KEYS[kind] - {"output_type"}
            or output.get("metadata", {}) not in ({}, {"needs_background": "light"})
            or output.get("name", "stdout") not in ("stdout", "stderr")
            or not _is_counter(output.get("execution_count"))
        ):
            self._hide("metadata of an output")
        if kind == "stream":
            self._add_text("printed text", _join(output["text"]))
        elif kind == "error":
            self._add_text("error", "\n".join([output["ename"], output["evalue"], *output["traceback"]]))
        for media, value in output.get("data", {}).items():
            if media == "text/plain":
                self._add_text("result", _join(value))
            elif media in _FIGURES:
                self._add_figure(_FIGURES[media], _join(value))
            else:
                names = (label for word, label in _HIDDEN_TYPES.items() if word in media)
                self._hide(next(names, "an output of another type, such as LaTeX or JSON"))

    def _add_text(self, title: str, text: str) -> None:
        lines = text.removesuffix("\n").split("\n", VALUES_MAX)
        first = len(self._lines) + 1
        self._lines += [*lines, ""]  # the empty line keeps the tables of two outputs apart
        self._add(Part(self._cell, title, range(first, first + len(lines))))

    def _add_figure(self, kind: str, encoded: str) -> None:
        try:
            figure = base64.b64decode(encoded.replace("\n", ""), validate=True)
        except ValueError:
            figure = b""
        if self._detect_type(figure) == kind:
            self._add(Part(self._cell, "figure", range(len(self._lines) + 1, 0), kind, figure))
        else:
            self._hide("a figure that is not a plain PNG or JPEG")

    def _add(self, part: Part) -> None:
        self._parts.append(part)
        if len(self._parts) > PARTS_MAX or len(self._lines) > VALUES_MAX:
            raise ValueError("too many outputs")

    def _hide(self, what: str) -> None:
        self._note(f"in the file, but neither shown nor checked: {what}")

    def _note(self, message: str) -> None:
        self._found.setdefault(message, set()).add(self._cell)
