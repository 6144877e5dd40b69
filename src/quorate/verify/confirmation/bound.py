"""Bounds the number of wrong results that `rules.py` lets stand. The bound does not depend on the number of runs.

**Assumptions.** The program is repeatable. Fewer than half of the quoted operators collude, so no majority is wrong and
no honest operator is outvoted. The colluders learn of a draw only when it is made, and cannot choose who drops out.

**Proof.** Call a colluder *doomed* once an honest operator has been drawn to confirm one of its wrong results. That
operator keeps its place, so the results will differ. The difference lasts until the colluder is outvoted, and until
then nothing ends. So no result that a doomed colluder has vouched for stands at the end.

Call a draw a *gamble* if the run already has a wrong result from a colluder that is not doomed. A gamble that picks an
honest operator dooms that colluder. One that picks a doomed colluder, or an operator that will drop out, gains nothing
and is repeated. Otherwise it is *won*. If u colluders are not doomed, and j of them have a place in the run already,
the chance of a win is at most A / (A + H). A is the sum of the u - j highest weights, and H that of the honest ones.

A wrong result that stands has one claim, and `copies` - 1 more that were drawn after it was delivered, all from
colluders that are not doomed. So it has taken `copies` - 1 wins, and all but one of them with j of at least 2. The
colluders choose the order of their gambles, and `compute_risk` gives them the best.

`Confirmations.release` hands a result on before the end. It first waits for the earlier gambles of its operators, so
that none of them is doomed. The chance that any released result is wrong is therefore that of one wrong result.
"""

from __future__ import annotations

from collections.abc import Iterable
from functools import cache
from itertools import count

from quorate.verify.confirmation.state import Pool

RISK_MAX = 0.01


def compute_risk(pool: Pool, colluders: int, wrong: int = 1, lost: int = 0) -> float:
    """Return the highest chance that at least `wrong` wrong results stand.

    The `colluders` have the highest weights, and the `lost` honest operators that drop out have the next highest.
    """
    weights = sorted((operator.weight for operator in pool.operators.values()), reverse=True)
    honest = sum(weights[colluders + lost :])
    if colluders < min(pool.copies, pool.majority):
        return 0.0
    if 2 * colluders >= len(weights) or not honest:
        return 1.0

    @cache
    def play(undoomed: int, first_wins: int, further_wins: int) -> float:
        """Return the chance that the colluders get these numbers of wins with j = 1, and with a higher j."""
        if undoomed < pool.copies:
            return 0.0
        chances = [float(not (first_wins or further_wins))]
        for placed, left in _list_moves(first_wins, further_wins):
            accomplices = sum(weights[: undoomed - placed])
            win = accomplices / (accomplices + honest)
            chances.append(win * play(undoomed, *left) + (1 - win) * play(undoomed - 1, first_wins, further_wins))
        return max(chances)

    return play(colluders, wrong, wrong * (pool.copies - 2))


def _list_moves(first_wins: int, further_wins: int) -> Iterable[tuple[int, tuple[int, int]]]:
    """Yield j for each gamble that is still of use, and the wins that are missing once it is won."""
    if first_wins:
        yield 1, (first_wins - 1, further_wins)
    if further_wins:
        yield 2, (first_wins, further_wins - 1)


def bound_wrong_results(pool: Pool, colluders: int, runs: int, lost: int = 0) -> int:
    """Return the number of wrong results among this many `runs` that is exceeded with a chance of at most 1 %."""
    if compute_risk(pool, colluders, lost=lost) == 1:
        return runs
    return next(most for most in count() if most >= runs or compute_risk(pool, colluders, most + 1, lost) <= RISK_MAX)
