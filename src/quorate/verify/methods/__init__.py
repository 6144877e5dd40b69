"""The registry of proof methods. Each method has one file.

To add a method, write `NAME.py` here with a subclass of `Method` as its `METHOD`, and add NAME to `ProofMethod` in
`model/demands.py`. That list is the registry. Decoders, the command line and the published schema read it too, so they
know the new method at once and refuse all others.
"""

from __future__ import annotations

from collections.abc import Mapping
from functools import lru_cache
from importlib import import_module
from typing import get_args

from quorate.errors import ContradictoryOptions, InvalidField
from quorate.model.demands import ONE_IN_MAX, Proof, ProofMethod
from quorate.model.units import COHORT_MAX
from quorate.verify.method import Method, ProofOption

METHODS: Mapping[ProofMethod, type[Method]] = {
    name: import_module(f"{__name__}.{name}").METHOD for name in get_args(ProofMethod)
}

DEFAULT_FOR_ONE: ProofMethod = "rerun"
DEFAULT_FOR_SEVERAL: ProofMethod = "quorum"
DEFAULT_IF_RESULTS_DIFFER: ProofMethod = "spot"
OWN = Proof(method="own", replicas=1, threshold=0, one_in=1)


@lru_cache(maxsize=256)
def method_of(proof: Proof) -> Method:
    """The method of a job. Raises InvalidField if the method does not work with this number of members."""
    method = METHODS[proof.method]
    if proof.replicas != method.replicas and "replication" not in method.options:
        what = f"{proof.replicas} with proof {proof.method}"
        raise InvalidField(what, field="replicas", limit=str(method.replicas), fix=_choose("replication"))
    return method(proof)


def method_named(name: str) -> type[Method]:
    """For a view, which has only the name. A name that this program does not know promises nothing."""
    return next((method for known, method in METHODS.items() if known == name), Method)


def chosen(
    name: ProofMethod | None, replicas: int | None = None, threshold: int = 0, one_in: int | None = None
) -> Proof:
    """The proof that a user asks for. Raises a UserError for a number that is out of range, or that the
    method would ignore."""
    name = name or (DEFAULT_FOR_SEVERAL if (replicas or 1) > 1 else DEFAULT_FOR_ONE)
    require_options(name, {"threshold": bool(threshold), "one_in": one_in is not None})
    usual = METHODS[name].replicas
    if replicas is None and usual == 1 and "replication" in METHODS[name].options:
        fix = "add replication 3, or choose proof trust"
        raise ContradictoryOptions(f"one provider is no {name}: nobody would check it", field="proof", fix=fix)
    replicas = usual if replicas is None else replicas
    one_in = METHODS[name].one_in if one_in is None else one_in
    _require_between("replication", replicas, COHORT_MAX)
    require_options(name, {"replication": replicas != usual})
    _require_between("threshold", threshold or 1, replicas)
    _require_between("one_in", one_in, ONE_IN_MAX)
    return Proof(method=name, replicas=replicas, threshold=threshold, one_in=one_in)


def require_options(name: ProofMethod, given: Mapping[ProofOption, bool]) -> None:
    """Raises a UserError unless there is such a method, and it takes the options that were given."""
    if name not in METHODS:
        limit = ", ".join(METHODS)
        raise InvalidField(f"{name!r} is not built here", field="proof", limit=limit, fix="choose one of these")
    for option, is_given in given.items():
        if is_given and option not in METHODS[name].options:
            raise ContradictoryOptions(f"given with proof {name}", field=option, fix=_choose(option))


def _require_between(option: ProofOption, number: int, most: int) -> None:
    if not 1 <= number <= most:
        raise InvalidField(str(number), field=option, limit=f"1 to {most}", fix="choose a number in between")


def _choose(option: ProofOption) -> str:
    names = [name for name, method in METHODS.items() if option in method.options]
    return f"leave it out, or choose proof {' or '.join(names)}"
