"""JSON views of governors and their proposals."""

from typing import Annotated, Literal

import msgspec

from quorate.model.networks.governance import GOVERNORS_MAX
from quorate.model.units import Micro, Small

NO_DESK = (
    "no known admission endpoint is left, so all links end within 30 days unless a governor opens one: quorate "
    "network desk HOST:PORT"
)
ProposalState = Literal["waiting", "approved", "done", "withdrawn"]


class GovernorView(msgspec.Struct, frozen=True):
    """`address` is where it admits newcomers. It is empty if the ledger knows none."""

    id: str
    name: str
    organisation: str
    address: str


class ProposalView(msgspec.Struct, frozen=True):
    """`motion` says in words what is proposed. An invitation or an upgrade is `approved` until it has been used.
    `lacking` further governors must approve."""

    number: Small
    motion: str
    state: ProposalState
    approved_by: tuple[str, ...]
    lacking: Small
    expires_ms: int


class GovernorsView(msgspec.Struct, frozen=True):
    """`threshold` of the `governors` decide. `treasury` is the id to which anybody can send credits."""

    governors: tuple[GovernorView, ...]
    threshold: Small
    treasury: str
    treasury_micro: Micro
    proposals: tuple[ProposalView, ...]


class AppointmentOrder(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """`members` are names or ids, one for each organisation. Without a `threshold`, more than half of them decide."""

    members: Annotated[tuple[str, ...], msgspec.Meta(min_length=1, max_length=GOVERNORS_MAX)]
    threshold: Small | None = None


class ApprovalOrder(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """`proposal` is a number from the list of proposals."""

    proposal: Small
    withdraw: bool = False


class TreasuryOrder(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """`to` is the name or the id of an account."""

    to: str
    amount_micro: Micro
