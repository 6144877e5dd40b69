"""The base class of the proof methods in `verify/methods/`, which define who must agree on a job's result.

`Method` implements the simplest method: all members run the job, and all must agree. A subclass overrides what differs,
and has its user-facing sentences in `model/sentences/frozen_sentences.py`. Matching, rounds, ledger, quote and receipt
use this interface, and never branch on a method's name.
"""

from __future__ import annotations

from typing import ClassVar, Literal

from msgspec.structs import asdict

from quorate.model.demands import Proof
from quorate.model.job import JobCore
from quorate.model.network import Genesis
from quorate.model.sentences.sentence_wording import CARRIED, SHOWN, Wording
from quorate.model.verdict import Verdict
from quorate.verify.collusion_odds import Odds, odds

ProofOption = Literal["replication", "threshold", "one_in"]


class Method:
    """One proof method, with the parameters of one job. Get it from `method_of`."""

    summary: ClassVar[str]
    """What the method does, in a few words, for lists of all methods."""
    options: ClassVar[tuple[ProofOption, ...]] = ()
    """The parameters that a user may set. All others are rejected."""
    replicas: ClassVar[int] = 1
    """How many members run a job if the user does not choose."""
    needs_enclave: ClassVar[bool] = False
    """Whether the method relies on the attestation of an enclave."""
    one_in: ClassVar[int] = 10
    """The default N for checking one job in N, if the method has that option."""
    is_checked_by_owner: ClassVar[bool] = False
    """Whether the client compares some results with answers that it knows (`client/submission/spot_checks.py`)."""
    is_proved: ClassVar[bool] = False
    """Whether a claim counts only with a proof of its run. Proving has its own timeout and price."""
    penalty: ClassVar[str] = ""
    """The sentence about the penalty for a wrong result. If it is empty, the privacy tier's sentence applies."""
    is_check: ClassVar[bool] = False
    """Whether the node asks members one after another, in place of rounds (`jobs/requester/checks.py`)."""
    is_compared: ClassVar[bool] = True
    """Whether anybody may run the job again to check it, so that it must give the same bytes."""
    is_bought: ClassVar[bool] = True
    """Whether providers run the job. If not, the requester's node runs it, and no agreement may name the method."""

    def __init__(self, proof: Proof) -> None:
        self.proof = proof

    @property
    def is_single_run(self) -> bool:
        """Whether the result is never compared with that of another run, unless a jury is called."""
        return self.proof.replicas == 1 and "one_in" not in self.options

    # Terms of the agreement

    def agreed(self, genesis: Genesis) -> Proof:
        """Return the job's verification parameters as its agreement states them, with the network's defaults."""
        return self.proof

    def unfit_for_contracts(self) -> str:
        """Return why a contract may not use this method for its calls, or an empty string if it may."""
        return ""

    def require_options(self, core: JobCore) -> None:
        """Raise a UserError if the method cannot do what the job requests."""
        return

    # Rounds

    @property
    def places(self) -> int:
        """The maximum number of members in one round. The escrow covers them all."""
        return self.proof.replicas

    def width_at_start(self, number: int) -> int:
        """Return how many providers are assigned the job at the start of round `number`, counting rounds from 1."""
        return self.places

    def width(self, number: int, audit_seed: bytes, first_commitment: bytes) -> int:
        """Return how many providers run the job in round `number`, including one that is added to check the first.

        `audit_seed`, a secret of the requester's node, and `first_commitment`, the hash of the first provider's result,
        decide on such a re-execution. Providers do not learn the seed before the round closes, so they cannot predict
        it (R13).
        """
        return self.width_at_start(number)

    def needed(self, width: int) -> int:
        """Return how many members must agree in a round of `width` members."""
        return width

    def odds(self, pool: int, colluders: int, rounds: int) -> Odds:
        """Return the odds of a wrong result and of no result, if `colluders` of `pool` operators vote together.

        The job has up to `rounds` rounds. The odds are in parts per 10^9.
        """
        return odds(pool, colluders, self.places, self.needed(self.places), rounds)

    # Derived values, which no subclass overrides

    @property
    def least(self) -> int:
        """The smallest number of providers that must report the same result for it to be accepted."""
        return self.needed(self.width_at_start(1))

    def reexecuted(self, width: int) -> bool:
        """Return whether a round with `width` providers includes one that was added to rerun the job as a check."""
        return width > self.width_at_start(1)

    @property
    def may_reexecute(self) -> bool:
        """Whether the method may add a member that runs the job again."""
        return self.reexecuted(self.places)

    def runs_in_a_row(self, rounds: int) -> int:
        """Return the maximum number of consecutive runs of a job that allows `rounds` rounds.

        A re-execution as a check adds one run to the rounds.
        """
        return rounds + self.may_reexecute

    # Sentences for users

    @property
    def rule(self) -> str:
        """The sentence that states when this job's result is accepted. It has the fixed wording `CARRIED`, because the
        ledger hashes it in the verdict."""
        return self._format_sentence("rule", CARRIED)

    def trusted(self, verdict: Verdict, wording: Wording = SHOWN) -> str:
        """Return the sentence about what the reader of a receipt still has to trust under this method.

        `verdict` is the decision on the job's result. `wording` is the table of sentence templates to use.
        """
        return self._format_sentence("proof", wording)

    def _format_sentence(self, about: str, wording: Wording) -> str:
        """Return a sentence about this proof method, filled in with the job's parameters.

        `about` is `rule` for when a result is accepted, or `proof` for what must still be trusted. `wording` is the
        table of sentence templates to use.
        """
        return wording.say(f"{about}_{self.proof.method}", **asdict(self.proof))

    @property
    def meaning(self) -> str:
        """A short description of how the job's result is verified, for its price quote."""
        return self.summary

    @property
    def further_readers(self) -> str:
        """A warning about who may see a private input besides the first providers, or an empty string if nobody may."""
        return ""
