"""Reports the state of a confirmation: who has left it, what was corrected, and why it has stopped."""

from __future__ import annotations

from collections import Counter
from typing import TYPE_CHECKING

import msgspec

from quorate import errors
from quorate.client.formatting.units import plural
from quorate.files.file_formatting import some
from quorate.model.units import DAY_MS
from quorate.verify.confirmation.state import WAIT_MS, Cause, Standing

if TYPE_CHECKING:
    from quorate.verify.confirmation.rules import Confirmations

CAUSES: dict[Cause, str] = {
    "absent": f"did not deliver a copy within {WAIT_MS // DAY_MS} days",
    "overcharged": "billed far more than a majority did for the same run",
    "undelivered": "was paid for several jobs that it did not deliver",
}


class Outvoted(msgspec.Struct, frozen=True):
    """An operator that a majority has contradicted. Its other claims are `repeated`: they need other operators."""

    operator: str
    wrong: int
    repeated: int


class ConfirmProgress(msgspec.Struct, frozen=True):
    """The confirmation of a batch by `copies` of its `operators`. While it is `provisional`, any result may change.

    `repeating` counts the saved results that are being confirmed again, and `corrected` names those that were wrong.
    `removed` runs are no longer part of the batch, but still need copies, which check their operators.
    """

    copies: int
    operators: int
    provisional: bool = True
    repeating: int = 0
    removed: int = 0
    corrected: tuple[str, ...] = ()
    outvoted: tuple[Outvoted, ...] = ()
    dropped: dict[str, Cause] = {}

    @property
    def done_word(self) -> str:
        return "provisional" if self.provisional else "confirmed"

    def list_events(self) -> list[str]:
        """Return a phrase for each operator that has left, and one for the corrected results."""
        events = []
        for one in self.outvoted:
            event = f"{one.operator} gave {plural(one.wrong, 'wrong result')} and was left out"
            if one.repeated:
                verb = "must be" if self.provisional else "were" if one.repeated > 1 else "was"
                event += f"; its {plural(one.repeated, 'other run')} {verb} confirmed again"
            events.append(event)
        events += [f"{operator} {CAUSES[cause]}, and was dropped" for operator, cause in self.dropped.items()]
        if self.removed:
            events.append(f"{plural(self.removed, 'removed run')} must still be confirmed, to check for a lie")
        if self.corrected:
            events.append(f"a wrong result was replaced for {some(self.corrected)}")
        return events


def list_outvoted(state: Confirmations) -> tuple[Outvoted, ...]:
    """Count the claims of each outvoted operator that a confirmed result contradicts, and its others."""
    wrong: Counter[str] = Counter()
    repeated: Counter[str] = Counter()
    for key, run in state.runs.items():
        for claim in run.claims:
            if claim.operator in state.standing.outvoted:
                right = state.find_result(key)
                if right and claim.outcome != right[0].outcome:
                    wrong[claim.operator] += 1
                elif claim not in right:
                    repeated[claim.operator] += 1
    return tuple(Outvoted(name, max(1, wrong[name]), repeated[name]) for name in state.standing.outvoted)


def explain_stop(standing: Standing, run: str, restart: str, resume: str, difference: str = "") -> errors.JobError:
    """Return the error for the stop of a confirmation. `run` names its dispute for the user.

    `restart` says how to begin with a vote or with new draws, and `resume` how to go on waiting. `difference` says how
    two of the results differ, if that is known.
    """
    assert standing.stop is not None
    pool = standing.pool
    operators = len(pool.operators)
    days = WAIT_MS // DAY_MS
    doubt = "the program may not be repeatable or be close to its limits, or several operators lie"
    doubt += f"; {difference}" if difference else ""
    match standing.stop.cause:
        case "split":
            message = f"no result for {run} has a majority of {pool.majority} of the {operators} operators: {doubt}"
            return errors.JobRejected(message, field="proof", fix=restart)
        case "outvoted":
            lost = some([*standing.outvoted, *standing.dropped])
            message = f"more than a third of the {operators} operators were outvoted or dropped ({lost}): {doubt}"
            return errors.JobRejected(message, field="proof", fix=restart)
        case "unanswered":
            message = f"the dispute on {run} needs {pool.majority} equal results, and none has come for {days} days"
        case "dropped":
            message = f"{standing.stop.subject} does not deliver or overcharges, and a third have left already"
    return errors.TransferTimeout(message, field="proof", fix=f"{resume}; or {restart}")
