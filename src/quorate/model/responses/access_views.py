"""JSON views of tenants, tokens and the access log."""

from typing import Annotated, Literal, TypeAlias

import msgspec

from quorate.model.units import MIB, Count, Small, Word

RoleName: TypeAlias = Literal["viewer", "submitter", "manager", "operator"]
Via: TypeAlias = Literal["socket", "session", "token", "stranger"]
DAYS_MAX = 90  # the longest lifetime of a token, or of an invitation to a tenant
Days: TypeAlias = Annotated[int, msgspec.Meta(ge=1, le=DAYS_MAX)]
TOKEN_DAYS = 30
INVITATION_DAYS = 7
NEWCOMER_MICRO = 500_000_000  # the default credits for a tenant's new user


class Quotas(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """What a tenant may use. Days are in UTC. Without `spend_day_micro`, only its users' credits limit spending. `rate`
    is in points per second, for each person and token; reading a status costs one point."""

    jobs_open: Small = 1_000
    spend_day_micro: Count | None = None
    upload_day_bytes: Count = 4_096 * MIB
    streams: Small = 100  # streaming responses that are open at once
    rate: Annotated[int, msgspec.Meta(ge=1, le=1_000_000)] = 1_000


class QuotaUse(msgspec.Struct, frozen=True):
    """What a tenant currently uses. Until a job is settled, it counts with its highest possible price."""

    jobs_open: Small = 0
    spend_day_micro: int = 0
    upload_day_bytes: int = 0
    streams: Small = 0


class TenantOrder(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """A request to set up a tenant. Each new user who may submit jobs gets `credits_micro` from the tenant's pool."""

    name: Word
    quotas: Quotas = Quotas()
    credits_micro: Count = NEWCOMER_MICRO


class PersonView(msgspec.Struct, frozen=True):
    """A user's account and role. The node stores nothing else about a person."""

    account: str
    role: RoleName


class TenantView(msgspec.Struct, frozen=True):
    """A tenant. `pool` is its account on the ledger, from which the open invitations will take `promised_micro`. After
    a restore from backup it is `paused`: its users cannot sign in."""

    name: str
    quotas: Quotas
    used: QuotaUse
    people: tuple[PersonView, ...]
    invitations_open: Small
    credits_micro: int
    pool: str
    promised_micro: int
    paused: bool


class TenantInvitationOrder(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """Asks for an invitation with which one key gets a role in a tenant."""

    tenant: Word
    role: RoleName
    days: Days = INVITATION_DAYS


class TenantInvitation(msgspec.Struct, frozen=True):
    """An invitation to a tenant. `invitation` is the secret text for `quorate tenant join`; the API is at `url`."""

    invitation: str
    tenant: str
    role: RoleName
    url: str
    credits_micro: int
    expires_ms: int


class SessionView(msgspec.Struct, frozen=True):
    """A session. Send `token` as a bearer token until `expires_ms`, or until the node restarts."""

    token: str
    expires_ms: int
    tenant: str
    role: RoleName


class CallerView(msgspec.Struct, frozen=True):
    """The caller as the node has authenticated it. Only a person has a `role`, and only a tenant has `quotas`."""

    tenant: str
    name: str
    via: Via  # how it was authenticated; a `stranger` was not
    role: RoleName | None
    scopes: tuple[str, ...]
    quotas: Quotas | None
    used: QuotaUse | None


class TokenOrder(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """A request for a token. `tenant` defaults to the caller's; for the node's owner, the default is all tenants."""

    name: Word
    scopes: Annotated[tuple[Word, ...], msgspec.Meta(max_length=16)]
    days: Days = TOKEN_DAYS
    tenant: Word = ""


class TokenView(msgspec.Struct, frozen=True):
    """A token without its secret."""

    id: str
    name: str
    tenant: str
    scopes: tuple[str, ...]
    expires_ms: int


class NewToken(TokenView, frozen=True):
    """A token with its secret, which the node does not keep."""

    token: str


class AccessLine(msgspec.Struct, frozen=True):
    """One API call. `verb` is the endpoint, and `about` is its subject. `outcome` is ok, or the name of the error."""

    time_ms: int
    tenant: str
    caller: str
    via: Via
    verb: str
    about: str
    outcome: str


class AccessPage(msgspec.Struct, frozen=True):
    """Lines of the access log, newest first. For older lines pass `before`, unless 0, even if this page is empty."""

    lines: tuple[AccessLine, ...]
    before: int
