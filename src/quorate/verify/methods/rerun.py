"""Proof `rerun`: one provider runs the job, and another operator runs one job in N again (protocol R13).

The first provider's commitment and a secret seed of the requester's node select the jobs to repeat, so that provider
cannot predict the choice before it commits. If the two claims differ, rounds of two providers follow.
"""

from __future__ import annotations

from fractions import Fraction
from math import ceil

from quorate.crypto.digests import digest
from quorate.model.sentences.sentence_wording import SHOWN, Wording
from quorate.model.verdict import Verdict
from quorate.verify.collusion_odds import Odds
from quorate.verify.method import Method


class Rerun(Method):
    """One provider runs the job, and a second one sometimes repeats it."""

    summary = "1 in N re-executed by another provider: statistical"
    options = ("one_in",)

    def unfit_for_contracts(self) -> str:
        """Return why contract calls cannot be verified by re-executing a random sample."""
        return "the caller's node would choose what is re-run"

    @property
    def places(self) -> int:
        """The maximum number of providers in a round: one that runs the job, and one that checks it."""
        return 2

    def width_at_start(self, number: int) -> int:
        """Return how many providers start round `number` of the job: one in the first round, and two in later ones."""
        return 2 if number > 1 else 1

    def width(self, number: int, audit_seed: bytes, first_commitment: bytes) -> int:
        """Return how many providers run round `number`: two for a re-executed job or after round 1, else one.

        A hash of `audit_seed`, a secret of the requester's node, and `first_commitment`, the hash of the first
        provider's result, selects the jobs to check. So that provider cannot predict it.
        """
        lot = int.from_bytes(digest("audit", audit_seed, first_commitment), "big")
        return 2 if lot % self.proof.one_in == 0 else self.width_at_start(number)

    def odds(self, pool: int, colluders: int, rounds: int) -> Odds:
        """Return the odds of a wrong result and of no result in up to `rounds` rounds, in parts per 10^9.

        `colluders` of `pool` operators vote together. Their result is accepted unless an honest operator re-executes
        the job.
        """
        one_in = self.proof.one_in
        pair = super().odds(pool, colluders, rounds)
        alone_ppb = Fraction(colluders, pool) * 10**9
        return Odds(
            wrong_ppb=ceil((alone_ppb * (one_in - 1) + pair.wrong_ppb) / one_in),
            stall_ppb=ceil(Fraction(pair.stall_ppb, one_in)),
        )

    def trusted(self, verdict: Verdict, wording: Wording = SHOWN) -> str:
        """Return the sentence about what a receipt's reader must trust, depending on whether the job was re-executed.

        `wording` is the table of sentence templates to use.
        """
        return wording.say("proof_rerun_done" if verdict.reexecuted else "proof_rerun", one_in=self.proof.one_in)

    @property
    def meaning(self) -> str:
        """A phrase for the job's price quote that says how often another provider re-executes a job."""
        return f"1 in {self.proof.one_in} re-executed by another provider: statistical"

    @property
    def further_readers(self) -> str:
        """The warning that a second provider sees a job's private input if it re-executes the job."""
        return (
            f"1 in {self.proof.one_in} jobs is executed again, and then one more provider sees the input. Nobody can "
            "predict which job, until the first provider has committed to its claim (R13)."
        )


METHOD = Rerun
