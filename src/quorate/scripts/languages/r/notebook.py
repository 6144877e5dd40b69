"""Recognises a Jupyter notebook for IRkernel, and finds its code and the version of R that saved it."""

from __future__ import annotations

import json
import re
from typing import Any, NamedTuple

from quorate.model.text_encodings import plain_bytes

NOTEBOOK_SUFFIX = ".ipynb"
_OTHER_KERNELS_OF_R = ("xr", "ark")
"""IRkernel can be installed under any name, so the kernels that show other outputs are listed instead."""


class Cell(NamedTuple):
    """`number` counts all cells from 1. A cell is sure if an error in it stops the job."""

    number: int
    code: str
    is_sure: bool


def is_r_notebook(content: bytes) -> bool:
    """Accepts any bytes. Whoever reads the notebook afterwards reports its faults."""
    try:
        metadata = _parse(content)["metadata"]
        kernel = metadata.get("kernelspec", {})
        language = kernel.get("language") or metadata.get("language_info", {}).get("name")
        is_r = language.lower() == "r" if language else kernel.get("name") == "ir"
        return bool(is_r and kernel.get("name") not in _OTHER_KERNELS_OF_R)
    except (ValueError, RecursionError, LookupError, TypeError, AttributeError):
        return False


def read_cells(content: bytes) -> list[Cell]:
    """Return the cells that run. The notebook must be valid, and of format 4."""
    cells = []
    for number, cell in enumerate(_parse(content)["cells"], 1):
        tags = cell.get("metadata", {}).get("tags", ())
        if cell["cell_type"] == "code" and "skip-execution" not in tags:
            cells.append(Cell(number, "".join(cell["source"]), "raises-exception" not in tags))
    return cells


def read_code(content: bytes) -> bytes:
    """Return the code of all cells that run."""
    return "\n".join(cell.code for cell in read_cells(content)).encode(errors="replace")


def read_r_version(content: bytes) -> str:
    """Return a minor version such as "4.1", or an empty string. After a change of the kernel, the record may still be
    that of another language."""
    language = _parse(content)["metadata"].get("language_info", {})
    found = re.fullmatch(r"([2-9]\.\d{1,2})(\.\d{1,2})?", str(language.get("version", "")), re.ASCII)
    return found[1] if found and str(language.get("name")).lower() == "r" else ""


def _parse(content: bytes) -> Any:
    return json.loads(plain_bytes(content).decode(errors="replace"))
