"""Proof `confirm`: one operator delivers, and others confirm it in an order that is drawn only then.

A threshold cannot express that, so `verify/check/` counts the claims, and `jobs/requester/checks.py` asks for them.
"""

from __future__ import annotations

from quorate.errors import ContradictoryOptions, Fix, Options
from quorate.model.job import JobCore
from quorate.model.units import ROUNDS_MAX
from quorate.verify.check.counting import COPIES
from quorate.verify.check.requirements import FURTHER_READERS, find_obstacle
from quorate.verify.method import Method


class Confirm(Method):
    summary = "one operator delivers, and others that are drawn afterwards confirm it"
    options = ("replication",)
    replicas = COPIES
    is_check = True

    def unfit_for_contracts(self) -> str:
        return "the caller's node would decide when a call is final"

    def require_options(self, core: JobCore) -> None:
        if what := find_obstacle(core):
            fix = Fix("omit ", Options("proof"), ", or choose ", Options(proof="quorum"))
            raise ContradictoryOptions(f"proof confirm cannot be used with {what}", field="proof", fix=fix)

    def runs_in_a_row(self, rounds: int) -> int:
        """Return the runs of the lead, of its confirmers and of a dispute, although the job has only one round."""
        return ROUNDS_MAX

    @property
    def meaning(self) -> str:
        return f"at least {self.least} equal claims, in an order that is drawn after the first, or of a majority"

    @property
    def further_readers(self) -> str:
        return f"Further operators read the input {FURTHER_READERS}. --operators limits who they are."


METHOD = Confirm
