"""The registry of proof methods. Each method has one file.

To add a method, write `NAME.py` here with a subclass of `Method` as its `METHOD`, and add NAME to `ProofMethod` in
`model/demands.py`. That list is the registry. Decoders, the command line and the published schema read it too, so they
accept the new method at once and reject unlisted ones.
"""

from __future__ import annotations

from collections.abc import Mapping
from functools import lru_cache
from importlib import import_module
from typing import get_args

from quorate.errors import ContradictoryOptions, Fix, InvalidField, Options
from quorate.model.demands import ONE_IN_MAX, Proof, ProofMethod
from quorate.model.units import COHORT_MAX
from quorate.verify.check.requirements import COPIES_MIN
from quorate.verify.method import Method, ProofOption

METHODS: Mapping[ProofMethod, type[Method]] = {
    name: import_module(f"{__name__}.{name}").METHOD for name in get_args(ProofMethod)
}

DEFAULT_FOR_ONE: ProofMethod = "rerun"
CHECK: ProofMethod = "confirm"
VOTE: ProofMethod = "quorum"
DEFAULT_IF_RESULTS_DIFFER: ProofMethod = "spot"
OWN = Proof(method="own", replicas=1, threshold=0, one_in=1)


@lru_cache(maxsize=256)
def method_of(proof: Proof) -> Method:
    """Return the object that implements a job's proof method, which is the way that its result is verified.

    Raises InvalidField if the method does not work with the number of providers in `proof`.
    """
    method = METHODS[proof.method]
    if proof.replicas != method.replicas and "replication" not in method.options:
        message = f"proof {proof.method} cannot run on {proof.replicas} providers"
        raise InvalidField(message, field="replicas", limit=str(method.replicas), fix=_format_option_fix("replication"))
    return method(proof)


def uses_check(proof: Proof) -> bool:
    """Return whether one operator delivers first, and others are asked in an order that is drawn only then."""
    return METHODS[proof.method].is_check


def method_named(name: str) -> type[Method]:
    """Return the class of the proof method with this name, such as `quorum`, or the base class for an unknown name."""
    return next((method for known, method in METHODS.items() if known == name), Method)


def choose_proof(
    name: ProofMethod | None, replicas: int | None = None, threshold: int = 0, one_in: int | None = None
) -> Proof:
    """Return the parameters for verifying a job's result, from a user's options and the defaults.

    `name` is the proof method; None selects `confirm`, but `quorum` for a threshold and `rerun` for one provider.
    `replicas` is the number of providers, `threshold` how many must agree (0 for the network's default), and one job in
    `one_in` is checked. Raises a UserError for a number that is out of range, or that the method would ignore.
    """
    name = name or (
        DEFAULT_FOR_ONE if replicas == 1 or (one_in is not None and not replicas) else VOTE if threshold else CHECK
    )
    require_options(name, {"threshold": bool(threshold), "one_in": one_in is not None})
    usual = METHODS[name].replicas
    if replicas is None and usual == 1 and "replication" in METHODS[name].options:
        fix = Fix("add ", Options(replication=3), ", or choose ", Options(proof="trust"))
        raise ContradictoryOptions(
            f"proof {name} needs several providers, because nobody would check a single one", field="proof", fix=fix
        )
    replicas = usual if replicas is None else replicas
    one_in = METHODS[name].one_in if one_in is None else one_in
    _require_between("replication", replicas, COHORT_MAX)
    require_options(name, {"replication": replicas != usual})
    if name == CHECK and replicas < COPIES_MIN:
        fix = Fix("raise ", Options("replication"), ", or choose ", Options(proof="trust"))
        raise InvalidField(
            "nobody would confirm a single run", field="replication", limit=f"at least {COPIES_MIN}", fix=fix
        )
    _require_between("threshold", threshold or 1, replicas)
    _require_between("one_in", one_in, ONE_IN_MAX)
    return Proof(method=name, replicas=replicas, threshold=threshold, one_in=one_in)


def require_options(name: ProofMethod, given: Mapping[ProofOption, bool]) -> None:
    """Raise a UserError unless the proof method `name` exists and accepts each option that is true in `given`."""
    if name not in METHODS:
        limit = ", ".join(METHODS)
        raise InvalidField(
            f"there is no proof method {name!r}", field="proof", limit=limit, fix="choose one of these methods"
        )
    for option, is_given in given.items():
        if is_given and option not in METHODS[name].options:
            raise ContradictoryOptions(
                f"proof {name} does not accept the option {option}", field=option, fix=_format_option_fix(option)
            )


def _require_between(option: ProofOption, number: int, maximum: int) -> None:
    """Raise InvalidField unless `number`, the value of a proof method's `option`, is from 1 to `maximum`."""
    if not 1 <= number <= maximum:
        raise InvalidField(
            f"the value {number} for {option} is out of range",
            field=option,
            limit=f"1 to {maximum}",
            fix="choose a number within that range",
        )


def _format_option_fix(option: ProofOption) -> Fix:
    """Return the advice to omit an option of a proof method, or to choose one of the methods that accept it."""
    proofs = [Options(proof=name) for name, method in METHODS.items() if option in method.options]
    return Fix("omit ", Options(option), ", or choose ", Fix.join(" or ", proofs))
