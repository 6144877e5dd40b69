"""JSON views of invitations and members."""

from typing import Literal

import msgspec

from quorate.model.units import Small

USUAL_MINUTES = 15
MINUTES_MAX = 366 * 24 * 60
MACHINES_MAX = 4096
EACH_MACHINE = "*"
"""As the operator of an `InvitationOrder`: every machine that joins becomes an operator of its own."""
MemberState = Literal["this node", "reachable", "drained", "recovering", "left", "unreachable", "removed"]
InvitationState = Literal["open", "used", "expired", "revoked"]


def shown_role(ledger_role: str) -> str:
    """The role of a machine in the word of `--role`."""
    return "requester" if ledger_role == "node" else ledger_role


def name_separate_operators(invitation_id: str) -> str:
    """Return what an invitation for separate operators stores as its operator.

    The id follows from the secret, so nobody can choose this name for another invitation. Release 0.3.0 reads it as the
    name of a single operator, which gives fewer votes, and never more.
    """
    return f"separate-{invitation_id}"


class InvitationOrder(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """Without an `operator`, the invitation gets a new one. Without a `neighbourhood`, an operator keeps what it
    has, or is its own. `role` is provider, requester or validator; without it, a newcomer chooses one of the first
    two. With the operator `*`, each machine becomes its own operator, so whoever has the code gets several votes."""

    operator: str = ""
    neighbourhood: str = ""
    role: str = ""
    machines: int = 1
    minutes: int = USUAL_MINUTES


class _Approvals(msgspec.Struct, frozen=True, kw_only=True):
    """Only keywords, so that the released fields keep their places."""

    proposal: Small = 0
    lacking: Small = 0


class InvitationView(_Approvals, frozen=True):
    """An invitation without its secret. `used` of its `machines` have joined. It admits nobody while its
    `proposal` is `lacking` approvals of governors. Both are 0 if it has none."""

    id: str
    state: InvitationState
    roles: tuple[str, ...]
    operator: str
    neighbourhood: str
    machines: Small
    used: Small
    expires_ms: int


class NewInvitation(InvitationView, frozen=True):
    """`line` is what a newcomer pastes. It has the secret, which the node does not keep."""

    line: str

    def __repr__(self) -> str:
        return f"NewInvitation({self.id})"


class MemberView(msgspec.Struct, frozen=True):
    """A member as one node sees it. Two members that are both behind NAT see each other as `unreachable`.
    `drained`, `recovering` and `left` are the member's own word."""

    id: str
    name: str
    role: str
    operator: str
    neighbourhood: str
    state: MemberState
    joined_ms: int


class RemovalOrder(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """`node` is the name of a member, or at least eight digits of its id. The member knows the secret of its invitation
    and could come back with new keys. So that invitation is revoked, except with `keep_invitation`."""

    node: str
    keep_invitation: bool = False


class RemovalView(msgspec.Struct, frozen=True):
    """`revoked` is the id of the invitation that was revoked with the member, if one was."""

    id: str
    name: str
    revoked: str
