"""Removes what earlier runs have left in a Jupyter notebook, so that a bundle does not publish it."""

from __future__ import annotations

import json
from typing import Any

from quorate.scripts.languages.notebook_cells import parse_notebook

_NOTEBOOK_TRACES = ("widgets", "papermill", "signature")
"""Metadata keys that a run leaves behind. In notebook format 3, `signature` is a digest that covers the outputs."""
_CELL_TRACES = (
    *("execution", "ExecuteTime", "papermill"),
    *("executionInfo", "outputId", "colab"),  # Colab
    *("execution_start", "execution_millis"),  # Deepnote
)


def strip_outputs(content: bytes) -> bytes:
    """Return a notebook without its outputs, execution counts, widget state and times of execution.

    The result has Jupyter's layout, so two saves that differ only in those give the same bytes. Content that is not a
    notebook is returned unchanged.
    """
    try:
        notebook = parse_notebook(content)
    except (ValueError, RecursionError):
        return content
    if not isinstance(notebook, dict) or "nbformat" not in notebook or not notebook.keys() & {"cells", "worksheets"}:
        return content
    _remove_metadata(notebook, _NOTEBOOK_TRACES)
    for sheet in (notebook, *_list_objects(notebook.get("worksheets"))):
        for cell in _list_objects(sheet.get("cells")):
            _clear_cell(cell, has_count=sheet is notebook)  # Cells in worksheets (format 3) need no count.
    text = json.dumps(notebook, indent=1, sort_keys=True, ensure_ascii=False) + "\n"
    return text.encode(errors="backslashreplace")  # A lone surrogate is written as a JSON escape.


def _clear_cell(cell: dict[str, Any], *, has_count: bool) -> None:
    _remove_metadata(cell, _CELL_TRACES)
    for name in ("outputs", "execution_count", "prompt_number"):
        cell.pop(name, None)
    if cell.get("cell_type") == "code":
        cell["outputs"] = []
        if has_count:
            cell["execution_count"] = None


def _list_objects(value: Any) -> list[dict[str, Any]]:
    return [one for one in value if isinstance(one, dict)] if isinstance(value, list) else []


def _remove_metadata(owner: dict[str, Any], names: tuple[str, ...]) -> None:
    if isinstance(metadata := owner.setdefault("metadata", {}), dict):
        for name in names:
            metadata.pop(name, None)
