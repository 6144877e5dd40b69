"""Proof `stark`: one provider runs a function of a bytecode program, and proves the run (docs/adr/proofs.md).

Such a job is public, because the statement of its proof contains the arguments and the results.
`verify/proved_claims.py` defines which statement proves which claim.
"""

from __future__ import annotations

from typing import Final

from quorate.errors import ContradictoryOptions, Fix, NotProvable, Options
from quorate.model.contracts.stark import CYCLES_MAX
from quorate.model.job import JobCore
from quorate.model.program import BYTECODE
from quorate.model.runs.trap import RunStatus
from quorate.model.sentences.sentence_wording import SHOWN, Wording
from quorate.model.verdict import Verdict
from quorate.verify.collusion_odds import Odds, odds
from quorate.verify.method import Method

AT_HOME: Final = "to hide arguments, run quorate proof make --secret on your own machine"


class Stark(Method):
    """One provider runs the job, and its claim counts only with a valid proof."""

    summary = "one provider runs it and proves the run; the proof is checked; beta, not audited"
    is_proved = True
    penalty = "An invalid proof never counts as a vote, and costs its provider the bond."

    def unfit_for_contracts(self) -> str:
        """Return why contract calls cannot be verified by a STARK proof."""
        return "a proof covers no state"

    def require_options(self, core: JobCore) -> None:
        """Raise NotProvable or ContradictoryOptions unless a STARK proof can cover this job.

        The job must be public, not preemptible, pure bytecode, and within the cycle limit.
        """
        program = core.program
        if (program.kind, program.profile) != (BYTECODE, "pure"):
            message = (
                f"proof stark can only prove pure bytecode functions, but this is a {program.kind} program of profile "
                f"{program.profile}"
            )
            raise NotProvable(message, field="proof", fix="choose --proof confirm")
        if core.privacy_level != "public" or core.privacy:
            message = (
                "proof stark publishes the arguments, so it cannot be used with privacy "
                f"{','.join(core.privacy) or 'sealed'}"
            )
            raise ContradictoryOptions(
                message, field="privacy", limit="none", fix=f"omit the privacy option; {AT_HOME}"
            )
        if core.buy and core.buy.hold.kind != "firm":
            message = f"a job with proof stark cannot be bought as {core.buy.way}, because a preempted run has no proof"
            raise ContradictoryOptions(message, field="buy", fix="omit --buy")
        if core.limits.fuel > CYCLES_MAX:
            message = f"the job allows {core.limits.fuel:,} cycles, which is more than a proof can cover"
            limit = f"{CYCLES_MAX:,}"
            raise NotProvable(
                message,
                field="fuel",
                limit=limit,
                fix=Fix("lower ", Options("fuel"), ", or choose ", Options(proof="confirm")),
            )

    def odds(self, pool: int, colluders: int, rounds: int) -> Odds:
        """Return the odds of a wrong result and of no result for a job with a STARK proof, in parts per 10^9.

        A wrong result is impossible. There is no result if all `rounds` rounds draw one of the `colluders` among the
        `pool` operators.
        """
        return Odds(wrong_ppb=0, stall_ppb=odds(pool, colluders, size=rounds, needed=rounds, rounds=1).wrong_ppb)

    def trusted(self, verdict: Verdict, wording: Wording = SHOWN) -> str:
        """Return the sentence about what a receipt's reader must trust, for a proved or an unprovably long run.

        `wording` is the table of sentence templates to use.
        """
        is_too_long = verdict.vote and verdict.vote.status == RunStatus.PROOF_TOO_LONG
        return wording.say("proof_stark_too_long" if is_too_long else "proof_stark")


METHOD = Stark
