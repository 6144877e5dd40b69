"""Determines the credentials that a clause's programs need. The agent checks them before each step, as do auditors.

A step relies on the programs of all earlier steps. If a model's credential is revoked during a case, the next step
therefore stops, even if it is the payment.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Sequence

from quorate.credentials.token_parser import presented, subject_of_file
from quorate.credentials.verify import ProvedClaims, TrustFiles, demanded
from quorate.errors import BadCredential, RevokedCredential
from quorate.products.clauses.rules.clause import Clause, Demand, Step


def demands_at(clause: Clause, step: Step) -> Iterator[tuple[str, Demand]]:
    """Yield each credential requirement that must be met before `step`, with the path of its program."""
    relied_on = clause.steps[: clause.steps.index(step) + 1] if step in clause.steps else (step,)
    return ((one.program, demand) for one in relied_on for demand in one.credentials)


def presentations_for(
    clause: Clause, step: Step, held: Sequence[str], trust: TrustFiles, at_ms: int
) -> tuple[str, ...]:
    """Return presentations of the credentials that the step needs. They reveal no claims, because the log is public.

    Raise BadCredential, RevokedCredential or MissingExtra.
    """
    found = []
    for program, demand in demands_at(clause, step):
        try:
            text = demanded(held, (demand.type, subject_of_file(clause.files[program])), trust, demand.issuers, at_ms)
        except (BadCredential, RevokedCredential) as error:
            error.field = f"{error.field} of {program}"
            raise
        found.append(presented(text, ()))
    return tuple(dict.fromkeys(found))


def require_demands(clause: Clause, step: Step, credentials: Collection[ProvedClaims]) -> None:
    for program, demand in demands_at(clause, step):
        about = demand.type, subject_of_file(clause.files[program])
        if not any((one.kind, one.subject) == about and one.issuer in demand.issuers for one in credentials):
            raise BadCredential(
                f"the program has no credential of the type {demand.type} from an issuer that the clause accepts",
                field=program,
            )
