"""Builds the input of a split model's last part (the tail) from the output of its middle part."""

from __future__ import annotations

from typing import Any

from quorate.execute.models.numpy_arrays import NamedArrays, unpacked_arrays
from quorate.execute.models.split.worker_messages import TailNeeds


def tail_input(returned: NamedArrays, needs: TailNeeds) -> dict[str, Any]:
    """Cut the padding off the middle's first output, and add the inputs that stayed at the client (`needs.sides`). The
    tail checks the shapes."""
    given = dict(returned)
    for name in list(given)[: bool(needs.length)]:
        given[name] = given[name][:, : needs.length] if given[name].ndim > 1 else given[name]
    return given | unpacked_arrays(needs.sides)
