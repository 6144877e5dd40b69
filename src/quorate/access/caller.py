"""The identity of an API caller (`Caller`), the permissions (`Scope`), and the permissions of each role."""

from __future__ import annotations

from collections.abc import Iterable
from collections.abc import Set as AbstractSet
from enum import StrEnum

import msgspec

from quorate.errors import InvalidField, NotAllowed, NotSignedIn
from quorate.model.responses.access_views import RoleName, Via
from quorate.model.signing.signed_statements import Signed
from quorate.model.units import NodeId

SIGN_IN = "sign in, or send the header `Authorization: Bearer TOKEN` with a token from `quorate token new`"
ALL_HOLDERS = b"holders of tickets"  # the one group of all callers who signed in with a ticket


class Scope(StrEnum):
    """A permission that an endpoint requires. The last three follow from authentication, and cannot be granted."""

    JOBS_READ = "jobs:read"
    JOBS_SUBMIT = "jobs:submit"
    JOBS_CANCEL = "jobs:cancel"
    RESULTS_READ = "results:read"
    GRANTS_WRITE = "grants:write"
    TENANT_MANAGE = "tenant:manage"
    NODE_OPERATE = "node:operate"
    METRICS_READ = "metrics:read"
    CLAUSES_READ = "clauses:read"
    CLAUSES_WRITE = "clauses:write"
    PUBLIC = "public"
    SIGNED_IN = "signed-in"
    OWNER = "owner"

    @property
    def sentence(self) -> str:
        return _SENTENCES.get(self, f"The caller needs the scope {self}.")


_SENTENCES = {
    Scope.PUBLIC: "Anybody may call this, without signing in.",
    Scope.SIGNED_IN: "Any session or token may call this.",
    Scope.OWNER: "Only the node's owner may call this, through the node's Unix socket.",
}
GIVEN = tuple(scope for scope in Scope if scope not in _SENTENCES)  # the scopes that can be granted
KNOWN = frozenset({Scope.PUBLIC, Scope.SIGNED_IN})  # the scopes of every authenticated caller
OF_AGENT = frozenset({Scope.CLAUSES_READ, Scope.CLAUSES_WRITE})
"""The agent's scopes. The agent uses the node owner's keys, so only operators get them, and they see all its cases."""
_VIEWER = KNOWN | {Scope.JOBS_READ, Scope.RESULTS_READ}
_SUBMITTER = _VIEWER | {Scope.JOBS_SUBMIT, Scope.JOBS_CANCEL, Scope.GRANTS_WRITE}
ROLES: dict[RoleName, frozenset[Scope]] = {
    "viewer": _VIEWER,
    "submitter": _SUBMITTER,
    "manager": _SUBMITTER | {Scope.TENANT_MANAGE},
    "operator": _SUBMITTER | {Scope.TENANT_MANAGE, Scope.NODE_OPERATE, Scope.METRICS_READ} | OF_AGENT,
}


class Caller(msgspec.Struct, frozen=True, eq=False):
    """The sender of an API request.

    `identities` is the live set of the tenant's accounts, or None for the owner and the owner's tokens, who see
    everything. `space` is the tenant's id, which is never reused, even for a later tenant of the same name. `account`
    is the key that signed in, and `credential` is the id of the session or token.
    """

    name: str
    via: Via  # how the caller was authenticated, if at all
    scopes: frozenset[Scope]
    identities: AbstractSet[NodeId] | None
    tenant: str = ""
    space: bytes = b""
    account: NodeId | None = None
    credential: str = ""

    @property
    def holder(self) -> str:
        """An id for the person or token, which is the same for all sessions of one key."""
        return self.account.hex() if self.account else self.credential or self.name

    @property
    def party(self) -> bytes:
        """The group whose memory and disk use is counted together: the tenant. Tickets are cheap, so all callers who
        signed in with a ticket form one group."""
        return ALL_HOLDERS if self.space == self.account else self.space

    def sees(self, account: bytes) -> bool:
        return self.identities is None or account in self.identities

    def owns(self, signed: Signed) -> bool:
        return self.sees(signed.signer)

    def shares(self, space: bytes) -> bool:
        """Return whether the caller may access the resources of the tenant whose id is `space`."""
        return self.identities is None or (bool(space) and space == self.space)

    def require(self, scope: Scope, deed: str) -> None:
        if scope in self.scopes:
            return
        if self.via == "stranger":
            raise NotSignedIn(f"you must be signed in to {deed}", field="Authorization", limit=scope.value, fix=SIGN_IN)
        fix = (
            "send the request through the node's Unix socket, as its owner"
            if scope is Scope.OWNER
            else "ask for a role or a token with this scope"
        )
        raise NotAllowed(f"you may not {deed}", field="scope", limit=scope.value, fix=fix)

    def require_all(self, scopes: Iterable[Scope], deed: str) -> None:
        """Raise unless the caller has all of `scopes`. A caller may grant or revoke only scopes that it has."""
        for scope in sorted(scopes):
            self.require(scope, deed)


OWNER = Caller("owner", "socket", frozenset(Scope), None)
"""The owner of the node's socket, who may do everything."""


def stranger(address: str) -> Caller:
    return Caller(address, "stranger", frozenset({Scope.PUBLIC}), frozenset())


def holder_of_ticket(account: NodeId, session: str) -> Caller:
    """Return the caller for a key that has redeemed a ticket. It has its own `space`, and belongs to no tenant."""
    scopes = _SUBMITTER - {Scope.GRANTS_WRITE}
    return Caller(account.hex()[:16], "session", scopes, frozenset({account}), "", account, account, session)


def scopes_named(names: Iterable[str]) -> tuple[Scope, ...]:
    wanted = set(names)
    if (unknown := wanted - set(GIVEN)) or not wanted:
        message = f"{min(unknown)[:40]!a} is not a valid scope" if unknown else "no scope was given"
        raise InvalidField(message, field="scope", limit=", ".join(GIVEN), fix="choose one or more of these scopes")
    return tuple(scope for scope in GIVEN if scope in wanted)
