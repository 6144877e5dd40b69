"""Chooses a draft's proof method from the user's options for the proof and for where the job runs."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Literal, NamedTuple

import msgspec

from quorate.client.drafting.buy_terms import is_of_one
from quorate.client.drafting.defaults import CONFIRM, QUORUM, TRUST
from quorate.errors import ContradictoryOptions, Fix, NotProvable, Options, PolicyRefused
from quorate.execute.kinds import kind_of
from quorate.model.buying import Buy
from quorate.model.demands import Proof, ProofMethod
from quorate.model.program import Program
from quorate.privacy.tiers import tier_named
from quorate.verify.methods import (
    DEFAULT_FOR_ONE,
    DEFAULT_IF_RESULTS_DIFFER,
    METHODS,
    OWN,
    choose_proof,
    method_of,
    require_options,
)

CHECKED_BY_VOTE = ("trust", "rerun")
"""The methods that a quorum is at least as strong as."""


def unprovable(what: str, fix: str = "choose --proof confirm") -> NotProvable:
    limit = "a function of a contract, or an integer function of a module"
    return NotProvable(f"{what} cannot be run with proof stark", field="program", limit=limit, fix=fix)


def _suits_check(rest: Mapping[str, Any]) -> bool:
    """Return whether a job with these fields can have the proof `confirm` (`verify.check.requirements`)."""
    return not (rest.get("privacy") or rest.get("buy") or ("demands" in rest and rest["demands"].bond_micro))


def _defaults_to_vote(rest: Mapping[str, Any]) -> bool:
    """Return whether a job that cannot have a check gets a vote even without the defaults of `quorate run`."""
    tier = tier_named("private", rest.get("privacy", ()))
    return not tier.privacy or (bool(tier.step_ms) and not tier.enclave)


class RequestedProof(NamedTuple):
    """The user's proof options. A spot check reruns one job in `one_in`. `rest` holds the draft's other fields."""

    method: ProofMethod | None = None
    replicas: int | None = None
    threshold: int = 0
    one_in: int | None = None
    place: Literal["", "here", "away"] = ""  # on the user's own node, or at providers
    has_native_form: bool = False  # whether the program is a model that runs natively if its results are compared

    @property
    def names_only_replicas(self) -> bool:
        return bool(self.replicas) and self.method is None

    @property
    def is_proved(self) -> bool:
        return self.method is not None and METHODS[self.method].is_proved

    @property
    def is_unchecked(self) -> bool:
        """Whether the user has asked for one run of a container, with which no other run is ever compared."""
        if self.place == "here":
            return True
        return not METHODS[self.method].is_compared if self.method else self.replicas == 1

    def for_way(self, buy: Buy | None) -> RequestedProof:
        """Default to a single provider if the way of buying calls for that and the user chose no proof or replicas."""
        is_unset = self.replicas is None and self.method is None
        return self._replace(method=TRUST.method) if is_unset and is_of_one(buy) else self

    def for_model(self, one_in: int | None, rest: Mapping[str, Any]) -> RequestedProof:
        """Have a model checked like any other program, unless the user has asked for one provider, or for spot checks
        of `one_in` jobs. With a method in which providers check each other, that rate is the method's. Raises
        ContradictoryOptions."""
        if one_in is None:
            return self._replace(has_native_form=self.replicas != 1 and _suits_check(rest))
        name = self.method or (CONFIRM.method if (self.replicas or 1) > 1 else None)
        if name is None or name not in (CONFIRM.method, QUORUM.method, DEFAULT_FOR_ONE):
            return self
        require_options(name, {"one_in": True})
        return self._replace(one_in=self.one_in or one_in)

    def decided(self, program: Program, rest: dict[str, Any], *, is_everyday: bool) -> tuple[Proof, tuple[str, ...]]:
        """Return the proof, and the settings that `Client.fit` may still change. May update `rest["model"].one_in`.
        `is_everyday` selects the defaults of `quorate run`."""
        # Whether the results of a sold function can be compared is only known from the offers.
        is_everyday = is_everyday or (bool(program.function) and self.method is None and _suits_check(rest))
        is_unsure = is_everyday and bool(program.function) and self.replicas is None
        name = self.method if is_unsure else self._method_for(program)
        if self.place == "here":
            return OWN, ()
        is_open = is_everyday and self.replicas is None and not self.threshold
        if name is None and not _suits_check(rest):
            has_numbers = self.replicas is not None or self.threshold or self.one_in
            is_open = is_open or (_defaults_to_vote(rest) and not has_numbers)
            name = QUORUM.method if is_open or (self.replicas or 1) > 1 else DEFAULT_FOR_ONE
        if is_open and name in (None, CONFIRM.method, QUORUM.method):
            proof = QUORUM if name == QUORUM.method else CONFIRM
            return proof, ("proof", "profile") if is_unsure and self.method is None else ("proof",)
        return self._proof(name, program, rest), ()

    def require_met_by(self, fixed: Proof) -> None:
        """Raise ContradictoryOptions if the proof that a contract's owner `fixed` is weaker than the caller's options,
        which are a minimum. Invalid options raise as in `choose_proof`. Without options, the minimum is a vote, and
        PolicyRefused is raised."""
        if fixed.replicas == 1 and self.method is None and self.replicas is None:
            message = "one provider alone decides this contract's results, state and money, and nobody checks it"
            raise PolicyRefused(message, field="proof", fix=Fix("accept that with ", Options(proof="trust")))
        if self.replicas is not None:
            choose_proof(
                self.method or (QUORUM.method if self.replicas > 1 else None),
                self.replicas,
                self.threshold,
                self.one_in,
            )
        least, replicas = method_of(fixed).least, self.replicas or 1
        is_weaker = self.method in CHECKED_BY_VOTE and fixed.method == QUORUM.method
        unmet = {
            "proof": self.method not in (None, fixed.method) and not is_weaker,
            "replication": replicas > fixed.replicas or (not self.threshold and 10 * least < 7 * replicas),
            "threshold": self.threshold > least,
        }
        for name in (name for name, is_unmet in unmet.items() if is_unmet):
            limit = f"proof {fixed.method}, {least} of {fixed.replicas} must agree, as its owner chose"
            fix = "omit this option, or deploy the contract again with it"
            raise ContradictoryOptions(
                f"the requested {name} differs from the one that was fixed when this contract was deployed",
                field=name,
                limit=limit,
                fix=fix,
            )

    def leaves_place_open(self, rest: Mapping[str, Any]) -> bool:
        """Return whether the job may run either on the user's node or at providers. Raises ContradictoryOptions."""
        if self.place == "here" and (self.replicas or self.method not in (None, OWN.method)):
            fix = "omit one of them: a job that runs on this machine has no proof"
            raise ContradictoryOptions(
                "the options proof and replication cannot be used together with here",
                field="proof" if self.method else "replication",
                fix=fix,
            )
        if self.place == "away" and self.method == OWN.method:
            raise ContradictoryOptions(
                f"the options away and proof {OWN.method} cannot be used together", field="away", fix="omit one of them"
            )
        return not (self.method or self.replicas or rest.get("privacy") or self.place)

    def _method_for(self, program: Program) -> ProofMethod | None:
        """Return the user's method. The default is `trust` if providers cannot vote on the program, or else None."""
        differs = not (self.has_native_form or kind_of(program).is_repeatable(program))
        return self.method or (TRUST.method if differs and self.replicas in (None, 1) else None)

    def _proof(self, name: ProofMethod | None, program: Program, rest: dict[str, Any]) -> Proof:
        """Build the proof. A lone provider gets spot checks if results are comparable, at the model's rate if any."""
        terms = rest.get("model")
        is_exempt = rest.get("privacy") or (terms and not terms.one_in)
        if name == TRUST.method and not self.method and kind_of(program).compared(program) and not is_exempt:
            name = DEFAULT_IF_RESULTS_DIFFER
        if not (terms and name and METHODS[name].is_checked_by_owner):
            return choose_proof(name, self.replicas, self.threshold, self.one_in)
        rest["model"] = msgspec.structs.replace(terms, one_in=self.one_in or terms.one_in)
        return choose_proof(name, self.replicas, self.threshold, rest["model"].one_in)
