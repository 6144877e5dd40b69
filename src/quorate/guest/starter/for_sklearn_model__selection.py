"""On the simulated clock, the times that scikit-learn reports for its fits and scores are NaN."""

import types
from typing import Any

from . import part


def adapt(model_selection: Any) -> None:
    if not part("durations").has_real_clock():
        unknown = types.SimpleNamespace(time=lambda: float("nan"))
        model_selection._validation.time = model_selection._search.time = unknown
