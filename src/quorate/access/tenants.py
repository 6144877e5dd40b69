"""The stored records of tenants, tokens and invitations, and the functions that add and remove a tenant's people."""

from __future__ import annotations

from hmac import compare_digest

import msgspec
from msgspec.structs import replace

from quorate.access.caller import ROLES, Scope
from quorate.crypto.digests import digest
from quorate.errors import AboveCap, InvitationRefused, NotAllowed
from quorate.model.responses.access_views import Quotas, RoleName
from quorate.model.units import CLOCK_SKEW_MS_MAX, Digest, NodeId

PEOPLE_MAX = 1_000
INVITATIONS_MAX = 256
PAYMENT_MS = 2 * CLOCK_SKEW_MS_MAX  # how long a transfer of credits to a person stays valid


class SavedToken(msgspec.Struct, frozen=True):
    """A stored token. `maker` is its creator's `Caller.holder`. `space` is the tenant's id, or empty for the owner."""

    id: str
    check: bytes  # the hash of the token
    name: str
    space: bytes
    scopes: tuple[Scope, ...]
    maker: str
    expires_ms: int


class SavedInvitation(msgspec.Struct, frozen=True):
    """An invitation for one key. `check` is the hash of its secret, and `owed_micro` the credits that the new person
    gets. After it is used, `expires_ms` is also the expiry of the transfer of these credits. A repeated join therefore
    creates an identical transfer, which the ledger applies only once."""

    check: bytes
    role: RoleName
    maker: str
    owed_micro: int
    expires_ms: int
    used_by: bytes = b""  # the account that has redeemed it, or empty


class Tenant(msgspec.Struct, frozen=True):
    """A stored tenant. A key that has lost its role stays in `people` with the role None, because its jobs still belong
    to the tenant. Nobody can sign in while the tenant is `paused`."""

    space: bytes
    name: str
    quotas: Quotas
    credits_micro: int
    people: dict[NodeId, RoleName | None] = {}
    invitations: tuple[SavedInvitation, ...] = ()
    removed: bool = False
    paused: bool = False

    def valid(self, now_ms: int) -> tuple[SavedInvitation, ...]:
        return tuple(one for one in self.invitations if one.expires_ms > now_ms)

    def promised_micro(self, now_ms: int) -> int:
        return sum(one.owed_micro for one in self.valid(now_ms))

    def welcome(self, check: bytes) -> SavedInvitation | None:
        """Return the invitation whose secret has the hash `check`, even if it is used or expired, or None."""
        return next((one for one in self.invitations if compare_digest(one.check, check)), None)


def invitation_check(secret: bytes) -> Digest:
    return digest("tenant invitation", secret)


def is_paid(role: RoleName) -> bool:
    """Return whether a person who joins with this role receives credits."""
    return Scope.JOBS_SUBMIT in ROLES[role]


def with_invitation(tenant: Tenant, invitation: SavedInvitation, now_ms: int) -> Tenant:
    others = [one for one in tenant.valid(now_ms) if one.check != invitation.check]
    if len(others) >= INVITATIONS_MAX:
        raise AboveCap(
            "the tenant has too many unused invitations",
            field="invitations",
            limit=str(INVITATIONS_MAX),
            fix="wait until some invitations expire",
        )
    return replace(tenant, invitations=(*others, invitation))


def joined(tenant: Tenant, check: bytes, account: NodeId, now_ms: int) -> tuple[Tenant, SavedInvitation]:
    """Redeem an invitation, and return the updated tenant and invitation. A repeat by the same key changes nothing."""
    invitation = tenant.welcome(check)
    if invitation is None or invitation.expires_ms <= now_ms or invitation.used_by not in (b"", account):
        raise no_invitation()
    if invitation.used_by:
        return tenant, invitation
    if account not in tenant.people and len(tenant.people) >= PEOPLE_MAX:
        raise AboveCap(
            "the tenant is full, so no more people can join it",
            field="people",
            limit=f"{PEOPLE_MAX} keys",
            fix="ask the node's owner for another tenant",
        )
    invitation = replace(invitation, used_by=account, expires_ms=now_ms + PAYMENT_MS)
    return with_invitation(with_role(tenant, account, invitation.role), invitation, now_ms), invitation


def with_role(tenant: Tenant, account: NodeId, role: RoleName | None) -> Tenant:
    """Set an account's role. A change revokes the invitations that it made or used, so it cannot regain its old one."""
    if tenant.people.get(account) == role:
        return tenant
    kept = tuple(one for one in without_maker(tenant, account.hex()).invitations if one.used_by != account)
    return replace(tenant, people=tenant.people | {account: role}, invitations=kept)


def without_maker(tenant: Tenant, maker: str) -> Tenant:
    return replace(tenant, invitations=tuple(one for one in tenant.invitations if one.used_by or one.maker != maker))


def require_active(tenant: Tenant) -> None:
    if tenant.paused:
        fix = f"ask the node's owner to review the tenant's people and run quorate tenant resume {tenant.name}"
        raise NotAllowed("the tenant is paused, because the node was restored from a backup", field="tenant", fix=fix)


def no_invitation() -> InvitationRefused:
    fix = "ask for a new invitation from quorate tenant invite"
    return InvitationRefused("the invitation is unknown, used or expired", field="invitation", limit="one key", fix=fix)
