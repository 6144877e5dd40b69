"""Proof `stark`: one provider runs a function of a bytecode program, and proves the run (docs/adr/0133).

Such a job is public: the statement of its proof has the arguments and the results. `verify/proved_claims.py` says which
statement proves which claim.
"""

from __future__ import annotations

from typing import Final

from quorate.errors import ContradictoryOptions, NotProvable
from quorate.model.job import JobCore
from quorate.model.program import BYTECODE
from quorate.model.sentence_wording import SHOWN, Wording
from quorate.model.stark import CYCLES_MAX
from quorate.model.trap import RunStatus
from quorate.model.verdict import Verdict
from quorate.verify.collusion_odds import Odds, odds
from quorate.verify.method import Method

AT_HOME: Final = "quorate proof make --secret hides arguments, on your own machine"


class Stark(Method):
    summary = "one provider runs it and proves the run; the proof is checked; beta, not audited"
    is_proved = True
    penalty = "A proof that does not hold is never a vote, and costs its provider the bond."

    def unfit_for_contracts(self) -> str:
        return "a proof covers no state"

    def require_options(self, core: JobCore) -> None:
        program = core.program
        if (program.kind, program.profile) != (BYTECODE, "pure"):
            what = f"stark proves functions of bytecode, and this is {program.kind} of profile {program.profile}"
            raise NotProvable(what, field="proof", fix="choose --proof quorum")
        if core.privacy_level != "public" or core.privacy:
            what = f"{','.join(core.privacy) or 'sealed'} with proof stark, whose statement shows the arguments"
            raise ContradictoryOptions(what, field="privacy", limit="none", fix=f"leave it out; {AT_HOME}")
        if core.buy and core.buy.hold.kind != "firm":
            what = f"{core.buy.way} with proof stark: a run that was stopped has no proof"
            raise ContradictoryOptions(what, field="buy", fix="leave it out")
        if core.limits.fuel > CYCLES_MAX:
            what = f"{core.limits.fuel:,} cycles are more than the largest table holds"
            limit = f"{CYCLES_MAX:,}"
            raise NotProvable(what, field="fuel", limit=limit, fix="lower it, or choose --proof quorum")

    def odds(self, pool: int, colluders: int, rounds: int) -> Odds:
        """A liar can only waste its round."""
        return Odds(wrong_ppb=0, stall_ppb=odds(pool, colluders, rounds, rounds, 1).wrong_ppb)

    def trusted(self, verdict: Verdict, wording: Wording = SHOWN) -> str:
        is_too_long = verdict.vote and verdict.vote.status == RunStatus.PROOF_TOO_LONG
        return wording.say("proof_stark_too_long" if is_too_long else "proof_stark")


METHOD = Stark
