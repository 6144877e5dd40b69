"""Proof `spot`: one provider runs the job, and the requester checks one job in N against a known answer.

The checked jobs are real jobs that are chosen in secret (`client/submission/spot_checks.py`), so a provider cannot
distinguish them from the others.
"""

from __future__ import annotations

from math import ceil, log

from quorate.verify.method import Method

LIE_IN, CERTAINTY = 10, 0.95
"""The example in the price quote: a provider that falsifies one answer in ten is caught with 95% certainty."""


class Spot(Method):
    summary = "one provider; 1 in N of its answers is compared with a known one: statistical"
    options = ("one_in",)
    one_in = 20
    is_checked_by_owner = True

    def unfit_for_contracts(self) -> str:
        """Return why contract calls cannot be verified by the requester's spot checks."""
        return "only the caller would check it"

    @property
    def meaning(self) -> str:
        """A phrase for the job's price quote: how often results are spot-checked, and how soon a liar is caught."""
        jobs = ceil(log(1 - CERTAINTY) / log(1 - 1 / (LIE_IN * self.proof.one_in)))
        return (
            f"one provider; about 1 in {self.proof.one_in} of its answers is checked; one lie in {LIE_IN} answers is "
            f"found within {jobs:,} jobs, with {CERTAINTY:.0%} certainty"
        )

    @property
    def further_readers(self) -> str:
        """The warning that other providers may see a job's private input if they repeat it for a spot check."""
        return "Your machine runs a checked job again. If it cannot, other providers do, and they see the input too."


METHOD = Spot
