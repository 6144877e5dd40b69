"""On the simulated clock, the timeout of a study never comes."""

import functools
from typing import Any

from . import part

ENDLESS = (
    "this study might never end, because a checked job's clock is simulated; fix: pass n_trials to optimize(), or run "
    "it with --here or --proof trust, which have the real clock"
)


def adapt(optuna: Any) -> None:
    if part("durations").has_real_clock():
        return
    optimize = optuna.study.Study.optimize

    @functools.wraps(optimize)
    def watched(self: Any, func: Any, n_trials: Any = None, timeout: Any = None, *more: Any, **named: Any) -> Any:
        if timeout is not None:
            if n_trials is None:
                raise SystemExit(ENDLESS)
            part("durations").note_timeout(timeout)
        return optimize(self, func, n_trials, timeout, *more, **named)

    optuna.study.Study.optimize = watched
