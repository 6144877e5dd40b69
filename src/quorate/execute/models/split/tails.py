"""Makes the input of a tail from what the middle has returned."""

from __future__ import annotations

from typing import Any

from quorate.execute.models.numpy_arrays import NamedArrays, unpacked_arrays
from quorate.execute.models.split.worker_messages import TailNeeds


def tail_input(returned: NamedArrays, needs: TailNeeds) -> dict[str, Any]:
    """The tensor of the cut comes first. Whether the arrays fit is for the tail to say."""
    given = dict(returned)
    for name in list(given)[: bool(needs.length)]:
        given[name] = given[name][:, : needs.length] if given[name].ndim > 1 else given[name]
    return given | unpacked_arrays(needs.sides)
