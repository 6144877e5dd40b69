"""Validates grants, and defines what each kind of grant gives access to."""

from __future__ import annotations

from quorate.access.caller import Scope
from quorate.crypto.digests import blob_digest, value_digest
from quorate.crypto.signing import verify
from quorate.crypto.wrapping import check_seal_public, seal_key_digest
from quorate.errors import InvalidField
from quorate.model.contracts.contract import NAME
from quorate.model.units import CLOCK_SKEW_MS_MAX, DAY_MS, Digest, NodeId
from quorate.model.users.grant import GRANT_DAYS_MAX, GRANT_DOMAIN, GRANTEE_DOMAIN, Grantee, GrantKind, GrantOrder

OPENS: dict[GrantKind, tuple[str, tuple[Scope, ...]]] = {
    "job": ("job", (Scope.JOBS_READ,)),
    "result": ("job", (Scope.JOBS_READ, Scope.RESULTS_READ)),
    "blob": ("blob", (Scope.RESULTS_READ, Scope.JOBS_SUBMIT)),
    "data": ("data", (Scope.RESULTS_READ, Scope.JOBS_SUBMIT)),
    "function": ("contract", (Scope.JOBS_READ, Scope.JOBS_SUBMIT)),
}
"""For each kind of grant: the kind of resource, and the scopes of the endpoints that it opens. The recipient must also
have these scopes. No grant allows cancelling a job, wrapping keys or making further grants."""


def opens(kind: GrantKind, thing_kind: str, scope: Scope) -> bool:
    return OPENS[kind][0] == thing_kind and scope in OPENS[kind][1]


def check_grantee(grantee: Grantee, network: Digest, account: NodeId) -> None:
    """Raise PeerError unless `grantee.bundle`, the public keys of a grant's recipient, signed its encryption key
    `seal_key` for `account`. The caller must check who owns these keys."""
    verify(account, grantee.bundle, GRANTEE_DOMAIN, network, seal_key_digest(grantee.seal_key), grantee.signature)
    check_seal_public(grantee.seal_key)


def check_order(order: GrantOrder, network: Digest, node: NodeId, now_ms: int, signer: NodeId) -> None:
    """Validate a request for a grant, and its signature. `signer` is the account that owns the request's key bundle."""
    grant = order.grant
    left_ms = grant.expires_ms - now_ms
    is_call = grant.kind == "function"
    is_data = grant.kind == "data"
    rules = (
        ((grant.network, grant.node) == (network, node), "node", "this node"),
        (grant.owner == signer, "owner", "the account that signs"),
        (grant.to != grant.owner, "to", "an account other than the owner"),
        (0 < left_ms <= GRANT_DAYS_MAX * DAY_MS + CLOCK_SKEW_MS_MAX, "expires_ms", f"the next {GRANT_DAYS_MAX} days"),
        (
            NAME.fullmatch(grant.function) if is_call else not grant.function,
            "function",
            "a function name, only in the grant of a function",
        ),
        (grant.kind in ("result", "data") or not grant.sealed, "sealed", "empty, except for a result or a data set"),
        (
            blob_digest(order.data) == grant.sealed if is_data else not order.data,
            "data",
            "what a data grant has signed",
        ),
    )
    for holds, field, limit in rules:
        if not holds:
            raise InvalidField(
                f"the field {field} of this grant of access is not valid",
                field=field,
                limit=limit,
                fix="correct the field, and sign the grant again",
            )
    verify(grant.owner, order.bundle, GRANT_DOMAIN, network, value_digest(grant), order.signature)
