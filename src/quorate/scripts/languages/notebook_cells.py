"""Reads the code cells of a Jupyter notebook of any language, without nbformat."""

from __future__ import annotations

import json
from typing import Any, NamedTuple

from quorate.model.text_encodings import plain_bytes

NOTEBOOK_SUFFIX = ".ipynb"


class Cell(NamedTuple):
    """A code cell of a notebook. `number` counts all cells from 1. `is_sure` is true if an error in it stops the
    job."""

    number: int
    code: str
    is_sure: bool


def read_cells(content: bytes) -> list[Cell]:
    """Return the cells that run. The notebook must be valid, and of format 4."""
    cells = []
    for number, cell in enumerate(parse_notebook(content)["cells"], 1):
        tags = cell.get("metadata", {}).get("tags", ())
        if cell["cell_type"] == "code" and "skip-execution" not in tags:
            cells.append(Cell(number, "".join(cell["source"]), "raises-exception" not in tags))
    return cells


def read_code(content: bytes) -> bytes:
    """Return the code of all cells that run."""
    return "\n".join(cell.code for cell in read_cells(content)).encode(errors="replace")


def parse_notebook(content: bytes) -> Any:
    return json.loads(plain_bytes(content).decode(errors="replace"))
