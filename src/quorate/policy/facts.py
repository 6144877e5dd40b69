"""The facts that policy rules can read at each of the four decision points ("places").

The fields are fixed, so a mistyped field can be detected. Credential claims are the exception: `offer.proven` and
`reader.proven` always have `region`, but have any other claim only if a credential with it was presented.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any, Literal, TypeAlias

import msgspec

from quorate.credentials.verify import IssuersClaims
from quorate.execute.sandbox.command import LAYERS
from quorate.model.job import JobCore
from quorate.model.job_parts.job_labels import LABELS
from quorate.model.offer import GPU_JAIL, Offer
from quorate.model.program import CONTAINER, NATIVE, PINNED_CONTAINER, RUNTIME
from quorate.model.runs.tensors import TENSORS
from quorate.model.users.grant import did_of
from quorate.privacy.tiers import tier_named, tier_of
from quorate.verify.methods import method_of

AskedAt: TypeAlias = Literal["start", "offer", "provider", "read"]
Fields: TypeAlias = dict[str, Any]
BESIDE_JOB: dict[AskedAt, str] = {"start": "quota", "offer": "offer", "provider": "buyer", "read": "reader"}
"""The variable that rules can read at each decision point, in addition to `job`."""
SAMPLE: dict[str, Fields] = {
    "job": {
        **dict.fromkeys((*LABELS, "clause", "step", "requester", "kind", "program", "proof", "privacy"), ""),
        **dict.fromkeys(("private", "simulated", "here", "drawn_by_ledger"), False),
        **dict.fromkeys(("replicas", "budget_micro"), 1),
    },
    "quota": {"open": 0, "limit": 1},
    "offer": {
        **dict.fromkeys(("provider", "operator", "region", "device_class"), ""),
        **dict.fromkeys(("base_micro", "per_mega_fuel_micro", "memory_bytes_max"), 1),
        "isolation": ["seccomp"],
        "proven": {"region": ""},
    },
    "buyer": {"node": "", "operator": ""},
    "reader": {"name": "", "tenant": "", "account": "", "via": "session", "proven": {"region": ""}},
}
"""Every field of every variable, with an example value of its type."""
SAME_KINDS = {PINNED_CONTAINER: CONTAINER}
"""A container with locked versions counts as an ordinary container in rules."""
OLDER_KINDS = {NATIVE: (RUNTIME, CONTAINER)}
"""A policy that does not mention a job kind may predate it. The policy must then also allow the job as each of these
older kinds, so that rules such as "no scripts" and "no containers" keep their meaning."""
JAIL_LAYERS = {NATIVE: LAYERS}
"""The isolation layers of job kinds with their own jail. They replace the offer's list, which is for WebAssembly."""


class Question(msgspec.Struct, frozen=True):
    """A request for a policy decision, for `decide`.

    Args:
        at: The point at which the decision is needed.
        job: The fields of the job that rules can read.
        other: The fields of the second variable at that point, such as the offer or the reader. If it is None, a rule
            that needs it fails. For the quota it contains only `open`, and each policy adds its own `limit`.
    """

    at: AskedAt
    job: Fields
    other: Fields | None


class JobQuestion(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """The inputs of the policy decisions before a job starts. `open` counts the other running jobs of its region. The
    log stores these inputs with each decision, so that the decision can be replayed."""

    job: Fields
    open: int
    offers: tuple[Fields, ...]


def job_facts(core: JobCore) -> Fields:
    """Return the fields of `job`. `privacy` is as in `--privacy`; to demand a real enclave, also test `simulated`."""
    tier = tier_of(core)
    is_voted_model = core.output_media == TENSORS and core.program.dependencies
    return {
        **({"voted_model": core.program.dependencies[0].hex()} if is_voted_model else {}),
        **msgspec.structs.asdict(core.labels),
        "clause": core.cause.clause.partition("@")[0] if core.cause else "",
        "step": core.cause.step if core.cause else "",
        "requester": did_of(core.requester),
        "kind": SAME_KINDS.get(core.program.kind, core.program.kind),
        "program": core.program.digest.hex(),
        "proof": core.proof.method,
        "privacy": tier_named(tier.level, tier.privacy).name,
        "private": bool(core.result_key),
        "simulated": bool(tier.simulated),
        "here": not method_of(core.proof).is_bought,
        "drawn_by_ledger": core.is_drawn_by_ledger,
        "replicas": core.proof.replicas,
        "budget_micro": core.budget_micro,
    }


def offer_facts(offer: Offer, operator: str, claims: IssuersClaims) -> Fields:
    """Return the fields of `offer`. Each policy derives `proven` from the `claims` of the issuers that it trusts.
    `operator` is omitted unless a ledger has confirmed it, so a rule that reads it then fails."""
    return {
        "provider": did_of(offer.provider),
        **({"operator": operator} if operator else {}),
        "region": offer.region,
        "device_class": offer.device_class,
        "base_micro": offer.prices.base_micro,
        "per_mega_fuel_micro": offer.prices.per_mega_fuel_micro,
        "memory_bytes_max": offer.memory_bytes_max,
        "isolation": list(GPU_JAIL if any(function.gpu for function in offer.functions) else offer.isolation),
        "claims": dict(claims),
    }


def proven_by(issuers: Iterable[str], claims: IssuersClaims) -> Fields:
    """Merge the claims of the trusted `issuers`, and omit any claim on which two of them disagree."""
    trusted = [claims[issuer] for issuer in issuers if issuer in claims]
    if len(trusted) == 1:
        return {"region": "", **trusted[0]}
    pairs = (pair for one in trusted for pair in one.items())
    return {"region": ""} | {
        name: value for name, value in pairs if all(one.get(name, value) == value for one in trusted)
    }
