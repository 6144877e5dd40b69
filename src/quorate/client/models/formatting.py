"""Formats a model's outputs for display: one line each, and a .npy file for an output that does not fit a line."""

from __future__ import annotations

import io
import re
from collections.abc import Mapping, Sequence
from typing import Any, NamedTuple

from quorate.client.formatting.mpc_results import plain_value
from quorate.client.formatting.units import printable
from quorate.client.models.results import arrays_in
from quorate.client.results.array_elements import Element
from quorate.execute.models.signature import shape_text

NUMBERS_MAX = 16
LINES_MAX = 6
LABELS_MAX = 8
JSON_NUMBERS_MAX = 4096


class ShownOutputs(NamedTuple):
    """Formatted outputs. `element` has the text lines as its output, and the .npy files. `facts` is the JSON form."""

    element: Element
    facts: dict[str, Any]


def shown_outputs(run: Element, labels: Sequence[str], *, save_all: bool = False) -> ShownOutputs:
    """Format a run's outputs. A failed run is returned unchanged. Raises MalformedBytes or MissingExtra."""
    if not run.ok:
        return ShownOutputs(run, {})
    arrays = arrays_in(run.written)
    lines: list[str] = []
    files: dict[str, bytes] = {}
    facts = {}
    for name, array in arrays.items():
        chosen = _top_labels(array, labels)
        short = _short(array, chosen) if len(lines) < LINES_MAX else ""
        if save_all or not short:
            files[_file_name(name, files)] = _npy(array)
        lines.append(f"{printable(name[:80])}: {short or _summary(array)}")
        values = plain_value(array) if 0 < array.size <= JSON_NUMBERS_MAX else None
        facts[name] = {"dtype": array.dtype.name, "shape": array.shape, "values": values, "labels": chosen or None}
    if len(lines) > LINES_MAX + 1:
        lines[LINES_MAX:] = [f"and {len(lines) - LINES_MAX} more outputs"]
    text = "".join(f"{line}\n" for line in lines)
    return ShownOutputs(Element(run.place, run.status, run.exit_code, text.encode(), files), facts)


def _top_labels(array: Any, labels: Sequence[str]) -> list[str]:
    """Return the label of the highest score in each row, or [] if the array is not a table of class scores."""
    if len(labels) < 2 or array.dtype.kind != "f" or array.shape[-1:] != (len(labels),):
        return []
    rows = array.reshape(-1, len(labels))
    if len(rows) > JSON_NUMBERS_MAX or (rows != rows).any():  # NaN would count as the highest
        return []
    return [labels[place] for place in rows.argmax(axis=1)]


def _short(array: Any, chosen: Sequence[str]) -> str:
    if 0 < len(chosen) <= LABELS_MAX:
        return ", ".join(printable(label[:80]) for label in chosen)
    if not 0 < array.size <= NUMBERS_MAX:
        return ""
    rows = array.reshape(-1, array.shape[-1] if array.ndim else 1).tolist()
    return "; ".join(" ".join(f"{one:.6g}" if isinstance(one, float) else str(one) for one in row) for row in rows)


def _summary(array: Any) -> str:
    form = f"{array.dtype.name} {shape_text(array.shape)}"
    return f"{form}, from {array.min():.4g} to {array.max():.4g}" if array.size else form


def _file_name(name: str, taken: Mapping[str, bytes]) -> str:
    """Return a safe and unused file name for an output, whose `name` comes from the untrusted provider."""
    stem = re.sub(r"[^A-Za-z0-9_]+", "_", name[:80]).strip("_") or "output"
    return f"{stem}.npy" if f"{stem}.npy" not in taken else f"{stem}-{len(taken)}.npy"


def _npy(array: Any) -> bytes:
    import numpy as np

    file = io.BytesIO()
    np.save(file, array, allow_pickle=False)
    return file.getvalue()
